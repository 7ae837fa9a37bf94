//! The end of every run: requires progress, restarts everything, reads all data, and checks the histories.

use std::collections::BTreeSet;

use bytes::Bytes;
use design_harness::sim_kit::faults::Fault;
use design_harness::sim_kit::history::Operation;
use design_harness::sim_kit::snapshot_isolation::{self, Fate};
use design_harness::sim_kit::verdict::FailureKind;
use design_harness::{Broken, Checked, FIRST_CLIENT, MILLISECOND, SECOND, check_linearizable};
use design_stack::{Layer, RegionStatus, describe_boundary};
use store_interface::{Command, Reply};
use txn_interface::{KeyRange, join_all};

use crate::clients::{Client, KEYS, WITNESS};
use crate::cluster::Cluster;
use crate::size::Size;

/// How long anything may take without faults.
pub const PROGRESS_LIMIT: u64 = 60 * SECOND;

impl Cluster<'_> {
    pub fn audit(&mut self) -> Checked {
        self.world().heal();
        self.late_permille = 0;
        self.await_clients()?;
        // Only a new gateway reads the transactions' data from the stores.
        self.crash_gateway()?;
        self.require(every_request)?;
        if !self.settings.layers.is_given(Layer::Store) {
            self.require(every_change)?;
            self.await_moves()?;
        }
        self.world().inject(&Fault::CrashAll { down: MILLISECOND });
        self.crash_gateway()?;
        self.require(async |client| {
            let mut start = Bytes::new();
            if client.size == Size::Many {
                start = KEYS[0].into();
                check_preloaded(client).await;
            }
            client.insist(Operation::Scan { start, end: Bytes::new(), limit: 100 }).await;
            client.scan(&mut client.begin().await, KeyRange::default()).await;
        })?;
        // The trace viewer opens at the last event.
        let what = "checks the histories; the operations that the report names are earlier in the clients' lanes";
        self.world().begin("note", FIRST_CLIENT, 0, vec![("what", what.into())]);
        self.settle_undetermined();
        self.check_histories()
    }

    /// Runs a task of client 0 to its end.
    pub fn require(&mut self, task: impl AsyncFnOnce(&mut Client) + 'static) -> Checked {
        self.clients.start(&self.gateway, 0, self.rng.fork("client 0"), task);
        self.await_clients()
    }

    /// Like [`Self::require`], while one store is down.
    pub fn require_failover(&mut self, task: impl AsyncFnOnce(&mut Client) + 'static) -> Checked {
        match self.require(task) {
            Err(stall) if stall.id == "K-PROGRESS" => {
                // The missing store is the cause only if its return ends the stall.
                self.world().heal();
                self.await_clients()?;
                let details = format!("{}\nthe clients continued only when the crashed store was back", stall.details);
                Err(self.worst(Broken { details, ..stall }.rule("stack-5").at_node(0)))
            }
            result => result,
        }
    }

    pub fn await_clients(&mut self) -> Checked {
        if self.run_until(PROGRESS_LIMIT, |cluster| cluster.clients.busy().next().is_none())? {
            return Ok(());
        }
        let latest = &self.clients.record.borrow().latest;
        let waiting =
            self.clients.busy().filter_map(|id| Some(format!("client {id} is stuck at: {}", latest.get(&id)?)));
        Err(self.stuck("K-PROGRESS", &Vec::from_iter(waiting).join("\n")))
    }

    pub fn await_moves(&mut self) -> Checked {
        let is_done = |cluster: &Self| cluster.regions().iter().all(|it| it.region.peers.len() == 3);
        let is_done = self.run_until(PROGRESS_LIMIT, is_done)?;
        if is_done { Ok(()) } else { Err(self.stuck("K-PROGRESS", "a move does not end: its region keeps four peers")) }
    }

    pub fn regions(&self) -> Vec<RegionStatus> {
        self.gateway.database().status().regions
    }

    pub fn stuck(&self, id: &'static str, what: &str) -> Broken {
        let regions = self.regions().into_iter().map(|RegionStatus { region, leader, term, .. }| {
            let [start, end] = [&region.start, &region.end].map(|key| describe_boundary(&key[..key.len().min(16)]));
            let stores = Vec::from_iter(region.peers.iter().map(|peer| peer.store));
            let leader = leader.map_or("no leader reports".to_owned(), |store| format!("store {store} leads"));
            format!("\nregion {} [{start}, {end}) on stores {stores:?}: {leader}, term {term}", region.id)
        });
        // A move waits for its new peer. In any other stall, no store is more suspect than another.
        let moving = self.regions().into_iter().find(|it| it.region.peers.len() > 3);
        let store =
            moving.and_then(|it| it.region.peers.into_iter().max_by_key(|peer| peer.id)).map_or(0, |it| it.store);
        self.worst(Broken::stuck(id, what.to_owned() + &String::from_iter(regions)).at_node(store))
    }

    /// The failure that ends the run, unless it would hide a breach of safety in the histories so far.
    pub fn worst(&self, ending: Broken) -> Broken {
        if !matches!(ending.kind, FailureKind::Stuck | FailureKind::Resource) {
            return ending;
        }
        self.check_histories().err().filter(|it| it.kind == FailureKind::Safety).map_or(ending, |it| it.at_node(0))
    }

    /// A transaction without an outcome has aborted if the last scan has not found its witness.
    fn settle_undetermined(&self) {
        let history = &mut self.clients.record.borrow_mut().transactions;
        let last_scan = &history.transactions().next_back().expect("the audit has run a transaction").reads;
        let missing = last_scan.iter().filter(|read| read.key.starts_with(WITNESS.as_bytes()) && read.value.is_none());
        let missing = BTreeSet::from_iter(missing.map(|read| &read.key));
        let unknown = history.transactions().filter(|txn| txn.told.is_empty());
        let aborted = unknown.filter(|txn| txn.writes.keys().any(|key| missing.contains(key)));
        for start_ts in Vec::from_iter(aborted.map(|txn| txn.start_ts)) {
            history.tell(start_ts, Fate::RolledBack);
        }
    }

    fn check_histories(&self) -> Checked {
        let record = self.clients.record.borrow();
        check_linearizable(&record.raw)?;
        // The last scan has read every witness, which makes its line of the drawing very long.
        snapshot_isolation::check(&record.transactions).map_err(|violation| {
            let lines = violation.to_string().replace(".0", "");
            let lines = Vec::from_iter(lines.lines().map(|line| String::from_iter(line.chars().take(200))));
            Broken::safety(violation.rule, lines.join("\n")).rule("stack-1")
        })
    }
}

impl Client {
    /// Repeats a raw request until it succeeds.
    pub async fn insist(&mut self, operation: Operation) {
        while self.request(operation.clone()).await.is_none() {
            self.pause(100).await;
        }
    }

    /// Writes the keys in new transactions until one commits. Values are padded to `size` bytes.
    pub async fn insist_on_commit(&mut self, keys: &[Bytes], size: usize) {
        loop {
            let txn = self.begin().await;
            let value = Bytes::from(format!("{:.<size$}", format!("v{}", txn.start_ts())));
            if self.commit(txn, keys.iter().map(|key| (key.clone(), Some(value.clone()))).collect()).await {
                return;
            }
            self.pause(1000).await;
        }
    }
}

/// Writes raw pairs concurrently, outside the history.
pub async fn preload(client: &Client, pairs: Vec<(Bytes, Bytes)>) {
    client.note(format!("writes {} raw keys at once", pairs.len()));
    let put = async |(key, value): &(Bytes, Bytes)| {
        while client.database.raw(Command::Put { key: key.clone(), value: value.clone() }).await.is_err() {}
    };
    join_all(pairs.iter().map(put)).await;
}

async fn check_preloaded(client: &mut Client) {
    let written = client.size.preloaded();
    client.note(format!("scans the {} raw keys that it wrote first", written.len()));
    let scan = Command::Scan { start: Bytes::new(), end: KEYS[0].into(), limit: usize::MAX };
    let found = loop {
        match client.database.raw(scan.clone()).await {
            Ok(Reply::Pairs(found)) => break found,
            _ => client.pause(100).await,
        }
    };
    if let Some(at) = (0..=written.len()).find(|&at| found.get(at) != written.get(at)) {
        let (count, found, written) = (written.len(), found.get(at), written.get(at));
        let details = format!("a scan of {count} raw keys has {found:?} at position {at}, instead of {written:?}");
        client.fail(Broken::safety("LINEARIZABLE", details));
    }
}

/// Reads every key before it overwrites any, so that it hides no lost write.
async fn every_request(client: &mut Client) {
    let (keys, mut txn) = (KEYS.map(Bytes::from), client.begin().await);
    for key in &keys {
        client.get(&mut txn, key.clone()).await;
        client.insist(Operation::Get { key: key.clone() }).await;
    }
    client.insist_on_commit(&keys, 0).await;
    let [first, second, third, ..] = keys;
    client.insist(Operation::Put { key: first, value: "audit-1".into() }).await;
    client.insist(Operation::Delete { key: second }).await;
    client.insist(Operation::CompareAndSwap { key: third, expected: None, value: "audit-2".into() }).await;
}

pub async fn every_change(client: &mut Client) {
    while client.split("m".into()).await.is_err() || client.move_region(None).await.is_err() {
        client.pause(200).await;
    }
}
