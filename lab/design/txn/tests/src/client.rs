//! Runs a solution's transactions, records what they see, and checks what one operation alone can show.
//!
//! Invariant: no key gets the same value from two transactions, so a value identifies its writer.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::rc::Rc;

use design_harness::sim_kit::clock::VirtualTime;
use design_harness::{Broken, Checked, FIRST_CLIENT};
use txn_interface::{Bytes, KeyRange, Outcome, Timestamp};

use crate::inputs::{MAX_LENGTH, draw_value, padded};
use crate::link::{Call, ClientLink, traced};
use crate::mishap::Faults;
use crate::report::Subject;
use crate::sim::{ClientId, Sim, State};
use crate::size::Size;
use crate::solution::AnyTransaction;

/// A key of a scenario.
pub type Key = &'static [u8];

/// What the tests know of one transaction. `began` and `ended` are serial numbers, which order the events of a run.
#[derive(Default)]
pub struct Record {
    pub client: ClientId,
    pub began: u64,
    pub ended: Option<u64>,
    /// What it has read from its snapshot.
    pub reads: BTreeSet<(Bytes, Option<Bytes>)>,
    pub writes: BTreeMap<Bytes, Option<Bytes>>,
    pub called_commit: bool,
    /// What `commit` returned, or what the audit found out.
    pub outcome: Option<Outcome>,
    /// The timestamps that it got from the oracle during `commit`.
    pub timestamps: Vec<Timestamp>,
    /// Whether one of its calls timed out, or its client stalled.
    pub may_be_undetermined: bool,
    /// The keys of its latest operation.
    pub scope: Rc<[KeyRange]>,
    /// Its latest calls.
    pub calls: Vec<Rc<Call>>,
    /// The calls of its latest operation since [`State::engine_changes`] reached `engine_changes`.
    pub idle_calls: usize,
    pub engine_changes: u64,
}

impl Record {
    /// Whether it puts back what it has read, which is the one value that does not identify it.
    pub fn rewrites(&self, key: &Bytes, value: &Option<Bytes>) -> bool {
        value.is_some() && self.reads.contains(&(key.clone(), value.clone()))
    }

    pub fn is_committing(&self) -> bool {
        self.called_commit && self.ended.is_none()
    }
}

/// An operation that has not returned.
pub struct Operation {
    pub client: ClientId,
    pub what: String,
    pub since: VirtualTime,
    is_commit: bool,
}

impl Operation {
    /// When its time limit starts to run. A commit must return during faults too, if its client runs.
    pub fn counted_from(&self, faults: &Faults) -> u64 {
        let stalled_until = faults.stalled_until.get(&self.client).copied().unwrap_or(0);
        self.since.as_micros().max(if self.is_commit { stalled_until } else { faults.until })
    }
}

impl State {
    pub fn record(&mut self, start_ts: Timestamp) -> &mut Record {
        self.records.get_mut(&start_ts).expect("every link has a record")
    }

    /// Checks that the transaction had a reason for its outcome.
    fn check_outcome(&mut self, start_ts: Timestamp, outcome: Outcome) {
        let record = &self.records[&start_ts];
        let is_rival = |(other_ts, other): (&Timestamp, &Record)| {
            let is_concurrent = other.called_commit && other.ended.is_none_or(|ended| ended > record.began);
            *other_ts != start_ts && is_concurrent && other.writes.keys().any(|key| record.writes.contains_key(key))
        };
        let (id, rule, fault) = match outcome {
            Outcome::Committed(_) if record.writes.is_empty() => return,
            _ if record.writes.is_empty() => ("X-COMMITS", "txn-16", "it wrote nothing"),
            Outcome::Committed(commit_ts) if !record.timestamps.contains(&commit_ts) => {
                ("X-COMMIT-TS", "txn-15", "it did not get that timestamp from the oracle during its commit")
            }
            Outcome::Undetermined if !record.may_be_undetermined => {
                ("X-UNDETERMINED", "txn-35", "none of its calls timed out, and its client did not stall")
            }
            Outcome::Aborted if !self.faults.occurred && !self.records.iter().any(is_rival) => {
                ("X-COMMITS", "txn-22", "there was no fault, and no concurrent commit wrote one of its keys")
            }
            _ => return,
        };
        let broken = self.blame(id, start_ts, format!("transaction {start_ts} returned {outcome:?}, but {fault}"));
        self.tolerate(rule, broken);
    }

    /// A failure whose report shows the calls that concern the transaction.
    pub fn blame(&mut self, id: &'static str, start_ts: Timestamp, what: String) -> Broken {
        let keys = self.records[&start_ts].writes.keys().cloned().collect();
        self.subject = Subject { transactions: vec![start_ts], keys };
        Broken::contract(id, what).at_node(FIRST_CLIENT + self.records[&start_ts].client)
    }
}

fn only(key: &Bytes) -> KeyRange {
    KeyRange { start: key.clone(), end: Some([key, &[0][..]].concat().into()) }
}

/// Marks its record as ended when it is dropped, as it is when the client dies.
struct Session(Rc<ClientLink>);

impl Session {
    fn open(sim: &Sim, client: ClientId, start_ts: Timestamp, began: u64) -> Self {
        sim.state().records.insert(start_ts, Record { client, began, ..Record::default() });
        Self(Rc::new(ClientLink { sim: sim.clone(), client, start_ts }))
    }

    /// Runs an operation under the watchdog, and shows it in the trace.
    async fn perform<T: Debug>(&self, what: String, scope: Vec<KeyRange>, operation: impl Future<Output = T>) -> T {
        let ClientLink { ref sim, client, start_ts } = *self.0;
        {
            let mut state = sim.state();
            let fields = vec![("client", client.into()), ("what", what.clone().into())];
            state.world.begin("invoke", FIRST_CLIENT + client, 0, fields);
            state.record(start_ts).scope = scope.into();
            state.record(start_ts).idle_calls = 0;
            let (since, is_commit) = (state.world.now(), state.record(start_ts).called_commit);
            state.operations.insert(start_ts, Operation { client, what, since, is_commit });
        }
        let result = operation.await;
        let mut state = sim.state();
        state.operations.remove(&start_ts);
        let fields = vec![("client", client.into()), ("outcome", traced(format_args!("{result:?}")).into())];
        state.world.begin("complete", FIRST_CLIENT + client, 0, fields);
        result
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let mut state = self.0.sim.state();
        state.operations.remove(&self.0.start_ts);
        state.record(self.0.start_ts).ended = Some(state.serial());
    }
}

/// An open transaction of the solution.
pub struct Txn {
    pub start_ts: Timestamp,
    sim: Sim,
    inner: Box<dyn AnyTransaction>,
    session: Session,
}

impl Sim {
    pub(crate) async fn begin(&self, client: ClientId) -> Txn {
        let began = self.state().serial();
        self.begin_at(client, self.timestamp().await, began)
    }

    pub(crate) fn begin_at(&self, client: ClientId, start_ts: Timestamp, began: u64) -> Txn {
        let session = Session::open(self, client, start_ts, began);
        Txn { start_ts, sim: self.clone(), inner: (self.solution.begin)(session.0.clone(), start_ts), session }
    }

    /// Begins a transaction that puts the keys. With random inputs, it deletes some instead, but never all.
    pub(crate) async fn begin_writer(&self, client: ClientId, keys: &[impl AsRef<[u8]>]) -> Txn {
        let (mut txn, mut keys) = (self.begin(client).await, Vec::from_iter(keys.iter().map(AsRef::as_ref)));
        if self.inputs.is_random {
            self.state().rng.shuffle(&mut keys);
        }
        for (index, key) in keys.iter().enumerate() {
            if index + 1 < keys.len() && self.varies(400) { txn.delete(key) } else { txn.put(key) }
        }
        txn
    }

    /// Gives the keys new values in one transaction, which must commit.
    pub(crate) async fn load(&self, client: ClientId, keys: &[impl AsRef<[u8]>]) -> Checked {
        let mut txn = self.begin(client).await;
        keys.iter().for_each(|key| txn.put(key.as_ref()));
        txn.must_commit("nothing interfered with it").await
    }

    /// Reads the keys in a new transaction. The audit checks the values.
    pub(crate) async fn read(&self, client: ClientId, keys: &[impl AsRef<[u8]>]) {
        self.begin(client).await.get_all(keys).await;
    }

    pub(crate) async fn collect_garbage(&self, client: ClientId, safe_point: Timestamp) {
        let session = Session::open(self, client, safe_point, 0);
        let collection = (self.solution.collect_garbage)(session.0.clone(), safe_point);
        session.perform(format!("collect_garbage({safe_point})"), vec![KeyRange::default()], collection).await;
    }
}

impl Txn {
    /// Writes a value that no other transaction writes.
    pub fn put(&mut self, key: &[u8]) {
        let length = if self.sim.inputs.size == Size::Long { MAX_LENGTH } else { 0 };
        if self.sim.varies(500) { self.put_unusual(key) } else { self.put_padded(key, length) }
    }

    /// Like [`Txn::put`], with a plain value of at least `length` bytes.
    pub fn put_padded(&mut self, key: &[u8], length: usize) {
        let value = padded(format!("v{}", self.sim.state().serial()).as_bytes(), length);
        self.write(key, Some(value));
    }

    /// Writes a value of any length and any bytes that the key has never had.
    pub fn put_unusual(&mut self, key: &[u8]) {
        let value = loop {
            let mut state = self.sim.state();
            let label = format!("v{}", state.serial());
            let value = draw_value(&mut state.rng, &label);
            let looks_plain = value.starts_with(b"v") && value.get(1).is_some_and(u8::is_ascii_digit);
            if !looks_plain && state.values.insert((self.sim.inputs.key(key), value.clone())) {
                break value;
            }
        };
        self.write(key, Some(value));
    }

    pub fn delete(&mut self, key: &[u8]) {
        self.write(key, None);
    }

    pub fn write(&mut self, key: &[u8], value: Option<Bytes>) {
        let key = self.sim.inputs.key(key);
        self.inner.write(key.clone(), value.clone());
        let mut state = self.sim.state();
        state.keys.insert(key.clone());
        state.record(self.start_ts).writes.insert(key, value);
    }

    pub async fn get(&mut self, key: &[u8]) -> Option<Bytes> {
        let key = self.sim.inputs.key(key);
        let what = format!("get({key:?}) of transaction {}", self.start_ts);
        let value = self.session.perform(what.clone(), vec![only(&key)], self.inner.get(key.clone())).await;
        self.observe(&what, key, value.clone());
        value
    }

    pub async fn get_all(&mut self, keys: &[impl AsRef<[u8]>]) {
        for key in keys {
            self.get(key.as_ref()).await;
        }
    }

    pub async fn scan_all(&mut self) {
        self.scan(b"", None, usize::MAX).await;
    }

    /// Scans, and records the result as a read of every key that the scan covered.
    pub async fn scan(&mut self, start: &[u8], end: Option<&[u8]>, limit: usize) {
        let range = KeyRange { start: self.sim.inputs.key(start), end: end.map(|end| self.sim.inputs.key(end)) };
        let what = format!("scan({:?}..{:?}, limit {limit}) of transaction {}", range.start, range.end, self.start_ts);
        let pairs =
            self.session.perform(what.clone(), vec![range.clone()], self.inner.scan(range.clone(), limit)).await;
        let faults = [
            (pairs.len() > limit, "more pairs than the limit"),
            (!pairs.is_sorted_by(|left, right| left.0 < right.0), "keys that are not in strictly ascending order"),
            (!pairs.iter().all(|(key, _)| range.contains(key)), "a key outside the range"),
        ];
        if let Some((_, fault)) = faults.iter().find(|(is_present, _)| *is_present) {
            return self.sim.state().fail(Broken::safety("X-SCAN", format!("{what} returned {fault}: {pairs:?}")));
        }
        let is_reached = |key: &Bytes| pairs.len() < limit || pairs.last().is_some_and(|(last, _)| key <= last);
        let mut covered = BTreeMap::new();
        let is_covered = |key: &&Bytes| range.contains(key) && is_reached(key);
        covered.extend(self.sim.state().keys.iter().filter(is_covered).map(|key| (key.clone(), None)));
        covered.extend(pairs.into_iter().map(|(key, value)| (key, Some(value))));
        covered.into_iter().for_each(|(key, value)| self.observe(&what, key, value));
    }

    fn observe(&self, what: &str, key: Bytes, value: Option<Bytes>) {
        let mut state = self.sim.state();
        match state.record(self.start_ts).writes.get(&key).cloned() {
            None => drop(state.record(self.start_ts).reads.insert((key, value))),
            Some(own) if own == value => {}
            Some(own) => {
                let details = format!("{what} found {value:?} at {key:?}, but its own latest write there is {own:?}");
                state.fail(Broken::safety("X-OWN-WRITES", details));
            }
        }
    }

    pub async fn commit(mut self) -> Outcome {
        self.sim.clone().widen(&mut self);
        let Self { start_ts, sim, inner, session } = self;
        sim.state().record(start_ts).called_commit = true;
        let writes = traced(format_args!("{:?}", sim.state().record(start_ts).writes));
        let scope = sim.state().record(start_ts).writes.keys().map(only).collect();
        let what = format!("commit({writes}) of transaction {start_ts}");
        let outcome = session.perform(what, scope, inner.commit()).await;
        let mut state = sim.state();
        state.record(start_ts).outcome = Some(outcome);
        state.check_outcome(start_ts, outcome);
        drop(state);
        outcome
    }

    /// Commits, and fails the test with `because` unless the outcome is `Committed`.
    pub async fn must_commit(self, because: &str) -> Checked {
        self.must_commit_by("txn-22", because).await
    }

    /// The same under another rule. After a breach the writes are retried, because the scenario relies on them.
    pub async fn must_commit_by(self, rule: &'static str, because: &str) -> Checked {
        let (sim, start_ts, client) = (self.sim.clone(), self.start_ts, self.session.0.client);
        let outcome = self.commit().await;
        if matches!(outcome, Outcome::Committed(_)) {
            return Ok(());
        }
        let what = format!("transaction {start_ts} returned {outcome:?}, but {because}");
        let broken = sim.state().blame("X-COMMITS", start_ts, what);
        sim.state().tolerate(rule, broken);
        let writes = sim.state().record(start_ts).writes.clone();
        // The retry would hide writes that are visible despite the outcome.
        sim.read(client, &Vec::from_iter(writes.keys())).await;
        let write = |txn: &mut Txn| {
            for (key, value) in &writes {
                match value {
                    Some(value) => txn.put_padded(key, value.len()),
                    None => txn.delete(key),
                }
            }
        };
        sim.retry(client, &write).await
    }
}
