//! One running program: its connection, its random choices, and the ways in which its calls are interrupted.
//!
//! Owner: the program's task. Invariant: it is listed in [`Run::programs`] until it is dropped.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use client_core::{Error, Maintenance, Pair, Result};
use futures_util::TryStreamExt;
use storage::mvcc::timestamp;

use super::super::features::Feature;
use super::super::run::{Call, Run, Scope, span};
use crate::ext::transactions::own_client::{Process, World};
use crate::ext::transactions::port::Port;
use crate::ext::transactions::workload::Workload;
use crate::show::Show;
use crate::sim::driver::Simulation;
use crate::snapshot_isolation::Read;

pub(super) struct Client {
    pub(super) run: Rc<Run>,
    pub(super) process: Process,
    /// The model of the official clients, and its transactions.
    pub(super) protocol: (Port, Rc<Workload>),
    pub(super) round: u64,
    /// Whether a timeout violates L-CALL.
    pub(super) must_be_served: bool,
    /// `None` for the acceptance test.
    feature: Option<Feature>,
}

impl Client {
    pub(super) fn new(sim: &Simulation, run: &Rc<Run>, id: u64, feature: Option<Feature>, death_permille: u32) -> Self {
        let process = sim.ext.transactions.process(id, death_permille, sim.seed, &sim.true_time);
        let protocol = (sim.ext.transactions.port(id, death_permille, sim.seed), sim.ext.transactions.workload.clone());
        Self { run: run.clone(), process, protocol, round: 0, must_be_served: false, feature }
    }

    /// Waits for the keyspace at this position of [`Run::keyspaces`], if there is one, and uses it from now on.
    pub(super) async fn connect(&mut self, position: usize) {
        if let Some(keyspace) = self.run.keyspaces.get(position) {
            while keyspace.get().is_none() {
                self.process.pause(100_000).await;
            }
            self.process.sender = self.process.sender.clone().in_keyspace(keyspace.get());
        }
        self.run.claims.borrow_mut().scopes.insert(self.process.client, self.scope());
        self.report("is running");
    }

    pub(super) fn scope(&self) -> Scope {
        self.process.sender.keyspace()
    }

    pub(super) fn world(&self) -> &World {
        self.process.sender.cluster()
    }

    pub(super) fn maintenance(&self) -> Maintenance<World> {
        Maintenance::new(self.process.sender.clone())
    }

    fn name(&self) -> String {
        let scope = self.scope().map(|id| format!(" in keyspace {id}")).unwrap_or_default();
        format!("client {} ({}{scope})", self.process.client, self.feature.map_or("acceptance", Feature::name))
    }

    /// Says what the program does, for the trace and for the report of a stuck run.
    pub(super) fn report(&self, state: &str) {
        let line = format!("{} {state}", self.name());
        self.process.env.log(line.clone());
        self.run.programs.borrow_mut().insert(self.process.client, line);
    }

    /// Fails the run with the invariant `rule`, unless it `holds`.
    pub(super) fn require(&self, rule: &'static str, holds: bool, details: impl FnOnce() -> String) {
        self.process.env.require(rule, holds, || format!("{}: {}", self.name(), details()));
    }

    /// Counts the program as in progress on these sorted keys, until the result is dropped.
    #[must_use]
    pub(super) fn begin_call(&self, keys: &[Bytes]) -> Option<Rc<Call>> {
        let (feature, sender) = (self.feature?, &self.process.sender);
        let is_raw = matches!(feature, Feature::Raw | Feature::Ttl);
        Some(self.run.begin_call(feature, if is_raw { sender.raw_layout() } else { sender.txn_layout() }, keys))
    }

    pub(super) async fn now(&self) -> u64 {
        self.world().sure_timestamp().await
    }

    /// A past timestamp: often exactly that of a transaction or a safe point, and sometimes one that GC has passed.
    pub(super) async fn draw_timestamp(&mut self) -> u64 {
        let (now, safe_point) = (self.now().await, self.safe_point());
        let Process { env, rng, .. } = &mut self.process;
        let ts = match rng.below(8) {
            0..3 => env.history().transactions().nth_back(rng.below(3) as usize).map_or(now, |txn| txn.start_ts),
            3 => safe_point,
            4 => rng.within(0..=now),
            5 if safe_point > 0 => rng.within(0..=safe_point),
            _ => now.saturating_sub(timestamp(rng.within(0..=400), 0)),
        };
        ts.clamp(1, now.max(1))
    }

    /// Some adjacent shared keys.
    pub(super) fn draw_keys(&mut self) -> Vec<Bytes> {
        let mut ends = [(); 2].map(|()| self.process.rng.below(self.run.keys.len() as u64) as usize);
        ends.sort_unstable();
        self.run.keys[ends[0]..=ends[1]].to_vec()
    }

    /// The highest GC safe point that the program's scope has ever had.
    pub(super) fn safe_point(&self) -> u64 {
        self.world().scheduler().highest_safe_point(self.scope())
    }

    /// Makes one attempt, during which the process may be killed while the faults last.
    pub(super) async fn attempt<T>(
        &mut self,
        name: &'static str,
        call: impl AsyncFnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let permille = if self.process.env.is_closed() { 0 } else { 250 };
        let within = *self.process.rng.pick(&[5_000, 20_000, 60_000, 300_000]).unwrap_or(&0);
        let result = self.process.draw_deadline(permille, within).cuts_short(Box::pin(call(self))).await;
        let result = result.unwrap_or_else(|| Err(Error::Undetermined("the process was killed".to_owned())));
        self.process.count(name, &result);
        match &result {
            Ok(_) => self.report(&format!("has finished: {name}")),
            Err(error) => {
                self.report(&format!("failed in {name}: {error}"));
                let is_late = error.to_string().contains("deadline exceeded");
                self.require("L-CALL", !(self.must_be_served && is_late), || format!("{name} failed: {error}"));
                // After healing, a restart would hide a client that cannot recover.
                if self.process.env.is_closed() { self.process.use_defaults() } else { self.process.restart() }
            }
        }
        result
    }

    /// Repeats a call until it succeeds.
    pub(super) async fn repeat<T>(&mut self, name: &'static str, call: impl AsyncFn(&mut Self) -> Result<T>) -> T {
        loop {
            match self.attempt(name, &call).await {
                Ok(result) => return result,
                Err(_) => self.process.pause(200_000).await,
            }
        }
    }

    /// Reads adjacent keys at `ts` in a random way, and records the result.
    pub(super) async fn read(&mut self, keys: &[Bytes], ts: u64) -> Result<BTreeMap<Bytes, Bytes>> {
        let snapshot = self.process.transactions().snapshot_at(ts);
        let pairs: Result<Vec<Pair>> = match self.process.rng.below(3) {
            0 => snapshot.batch_get(keys.to_vec()).await.map(Vec::from_iter),
            1 => snapshot.scan(span(keys)).try_collect().await,
            _ => snapshot.scan_backwards(span(keys)).try_collect().await,
        };
        if let Err(Error::Refused(reason)) = &pairs {
            self.require_collected(ts, reason);
        }
        Ok(self.record_read(keys, ts, pairs?))
    }

    /// Records that of `keys`, exactly these pairs exist at `ts`.
    pub(super) fn record_read(&self, keys: &[Bytes], ts: u64, pairs: Vec<Pair>) -> BTreeMap<Bytes, Bytes> {
        let found = BTreeMap::from_iter(pairs.clone());
        let is_valid = found.len() == pairs.len() && found.keys().all(|key| keys.contains(key));
        self.require("C-SCAN", is_valid, || format!("a read returned duplicate or foreign keys: {}", pairs.show()));
        let read = |key: &Bytes| (self.scope(), Read { key: key.clone(), value: found.get(key).cloned(), ts });
        self.run.claims.borrow_mut().reads.extend(keys.iter().map(read));
        found
    }

    /// A-FINAL: a read or a feed at `ts` has ended with a final error, for which GC is the only valid reason.
    pub(super) fn require_collected(&self, ts: u64, reason: &str) {
        let safe_point = self.safe_point();
        self.require("A-FINAL", ts < safe_point, || {
            format!("a final error at timestamp {ts}, although the GC safe point is {safe_point}: {reason}")
        });
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.run.programs.borrow_mut().remove(&self.process.client);
    }
}
