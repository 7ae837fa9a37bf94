//! Random interleavings of transactions, with every response compared to snapshot isolation's.
//!
//! A history follows from its seed. Clients retry requests, but none fails, so no lock needs resolving (project 4C).

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::kvrpcpb::prewrite_request::PessimisticAction;
use proto::kvrpcpb::{CommitRequest, GetRequest, Mutation, Op, PrewriteRequest};
use storage::mvcc::{Lock, LockKind};

use crate::histories::{Failure, Random, describe_value};
use crate::txn_fixture::Fixture;

const KEYS: [&str; 3] = ["a", "ab", "b"];
const STEPS: usize = 60;
const MAX_OPEN_TRANSACTIONS: usize = 3;

/// The transactions of a history.
#[derive(Clone, Copy, PartialEq)]
pub enum Workload {
    /// Optimistic ones without inserts, which need no addition.
    Optimistic,
    /// Also inserts and pessimistic transactions.
    Mixed,
}

/// Panics at the first wrong response, with the steps that led to it.
pub fn check(test: &str, workload: Workload, seed: u64) {
    for random in Random::for_histories(seed) {
        let mut history = History::new(workload, random);
        if let Err(wrong) = (0..STEPS).try_for_each(|_| history.step()) {
            let replay = format!("make replay-test TEST={test} SEEDS={seed}");
            let related = history.steps_on_last_key().join("\n  ");
            let failure = Failure { reason: wrong, history: history.log.into_iter().map(|(_, step)| step).collect() };
            let page = failure.write_page(test, seed, &replay);
            panic!("{}\nreplay: {replay}\n  trace   {page}\nsteps on that key:\n  {related}", failure.reason);
        }
    }
}

/// What clients have been told about one key.
#[derive(Default)]
struct KeyState {
    /// Values by commit timestamp; `None` is a delete.
    versions: BTreeMap<u64, Option<Bytes>>,
    last_commit_ts: u64,
    /// The transaction that holds the key, and whether it has prewritten a new value or a delete.
    holder: Option<(u64, bool)>,
}

struct Transaction {
    start_ts: u64,
    /// The mutations that are not committed yet.
    mutations: Vec<(&'static str, Op, Bytes)>,
    for_update_ts: u64,
    is_prewritten: bool,
    commit_ts: Option<u64>,
}

struct History {
    fixture: Fixture,
    workload: Workload,
    random: Random,
    now: u64,
    keys: BTreeMap<&'static str, KeyState>,
    open: Vec<Transaction>,
    log: Vec<(Vec<&'static str>, String)>,
}

impl History {
    fn new(workload: Workload, random: Random) -> Self {
        let keys = KEYS.map(|key| (key, KeyState::default())).into();
        Self { fixture: Fixture::new(), workload, random, now: 0, keys, open: Vec::new(), log: Vec::new() }
    }

    fn timestamp(&mut self) -> u64 {
        self.now += 1;
        self.now
    }

    fn state(&mut self, key: &str) -> &mut KeyState {
        self.keys.get_mut(key).expect("one of KEYS")
    }

    fn steps_on_last_key(&self) -> Vec<&str> {
        let last = self.log.last().map_or(&[][..], |(keys, _)| keys);
        let is_related = |keys: &[&str]| keys.iter().any(|key| last.contains(key));
        self.log.iter().filter(|(keys, _)| is_related(keys)).map(|(_, step)| step.as_str()).collect()
    }

    fn step(&mut self) -> Result<(), String> {
        if self.random.below(3) == 0 {
            return self.read();
        }
        let chosen = self.random.below(MAX_OPEN_TRANSACTIONS);
        if chosen >= self.open.len() {
            self.begin();
            return Ok(());
        }
        let mut txn = self.open.remove(chosen);
        let is_retry = txn.commit_ts.is_none() && self.random.below(4) == 0;
        if txn.is_prewritten && !is_retry {
            self.commit(&mut txn)?;
        } else if !self.lock_pessimistically(&mut txn) {
            self.prewrite(&mut txn)?;
        }
        self.open.extend((!txn.mutations.is_empty()).then_some(txn));
        Ok(())
    }

    fn begin(&mut self) {
        let (start_ts, first, count) = (self.timestamp(), self.random.below(KEYS.len()), 1 + self.random.below(2));
        let insert = if self.workload == Workload::Mixed { Op::Insert } else { Op::Put };
        let mutation = |key: &&'static str| {
            let op = [Op::Put, Op::Put, insert, Op::Del, Op::Lock][self.random.below(5)];
            let value = self.random.value(format!("v{start_ts}"));
            (*key, op, if matches!(op, Op::Put | Op::Insert) { value } else { Bytes::new() })
        };
        let mutations = KEYS.iter().skip(first).take(count).map(mutation).collect();
        self.open.push(Transaction { start_ts, mutations, for_update_ts: 0, is_prewritten: false, commit_ts: None });
    }

    /// Sometimes makes a new transaction pessimistic, if its keys are free.
    fn lock_pessimistically(&mut self, txn: &mut Transaction) -> bool {
        let is_possible = |(key, op, _): &(&str, Op, Bytes)| self.keys[key].holder.is_none() && *op != Op::Insert;
        if self.workload == Workload::Optimistic || !txn.mutations.iter().all(is_possible) || self.random.below(2) == 0
        {
            return false;
        }
        txn.for_update_ts = self.timestamp();
        let (start_ts, for_update_ts, primary) = (txn.start_ts, txn.for_update_ts, txn.mutations[0].0.into());
        let lock = Lock { kind: LockKind::Pessimistic as i32, primary, start_ts, for_update_ts, ..Default::default() };
        for (key, ..) in &txn.mutations {
            self.fixture.locked(key, &lock);
            self.state(key).holder = Some((start_ts, false));
            self.log.push((
                vec![key],
                format!("transaction {start_ts} takes a pessimistic lock on {key} at {for_update_ts}"),
            ));
        }
        true
    }

    /// Why the prewrite must fail, if it must.
    fn obstacle(&self, txn: &Transaction) -> Option<String> {
        txn.mutations.iter().find_map(|(key, op, _)| {
            let state = &self.keys[key];
            let has_value = state.versions.values().next_back().is_some_and(Option::is_some);
            match state.holder {
                Some((holder, _)) => (holder != txn.start_ts).then(|| format!("transaction {holder} has locked {key}")),
                None if state.last_commit_ts > txn.start_ts => {
                    Some(format!("another transaction committed {key} at {}", state.last_commit_ts))
                }
                None => (*op == Op::Insert && has_value).then(|| format!("{key} has a value")),
            }
        })
    }

    fn prewrite(&mut self, txn: &mut Transaction) -> Result<(), String> {
        let Transaction { start_ts, for_update_ts, .. } = *txn;
        let mutation = |(key, op, value): &(&'static str, Op, Bytes)| Mutation {
            op: *op as i32,
            key: (*key).into(),
            value: value.clone(),
            ..Default::default()
        };
        let checks = if for_update_ts > 0 { txn.mutations.len() } else { 0 };
        let response = self.fixture.run(PrewriteRequest {
            mutations: txn.mutations.iter().map(mutation).collect(),
            primary_lock: txn.mutations[0].0.into(),
            start_version: start_ts,
            for_update_ts,
            pessimistic_actions: vec![PessimisticAction::DoPessimisticCheck as i32; checks],
            ..Default::default()
        });
        let writes: Vec<String> =
            txn.mutations.iter().map(|(key, op, _)| format!("{} {key}", op.as_str_name())).collect();
        let outcome = if response.errors.is_empty() { "accepted" } else { "rejected" };
        let step = format!("transaction {start_ts} prewrites {}: {outcome}", writes.join(", "));
        self.log.push((txn.mutations.iter().map(|(key, ..)| *key).collect(), step));
        match (self.obstacle(txn), response.errors.is_empty()) {
            (Some(obstacle), true) => {
                return Err(format!("the prewrite of transaction {start_ts} was accepted, although {obstacle}"));
            }
            (None, false) => {
                return Err(format!("the prewrite of transaction {start_ts} was rejected without a conflict"));
            }
            (Some(_), false) => txn.mutations.clear(),
            (None, true) => txn.is_prewritten = true,
        }
        for (key, op, _) in &txn.mutations {
            self.state(key).holder = Some((start_ts, *op != Op::Lock));
        }
        Ok(())
    }

    /// Commits the transaction's next key, the primary first. The request may arrive twice.
    fn commit(&mut self, txn: &mut Transaction) -> Result<(), String> {
        let (start_ts, commit_ts) = (txn.start_ts, *txn.commit_ts.get_or_insert_with(|| self.timestamp()));
        let (key, op, value) = txn.mutations.remove(0);
        let request = CommitRequest {
            keys: vec![key.into()],
            start_version: start_ts,
            commit_version: commit_ts,
            ..Default::default()
        };
        for _ in 0..=self.random.below(2) {
            self.log.push((vec![key], format!("transaction {start_ts} commits {key} at {commit_ts}")));
            if self.fixture.run(request.clone()).error.is_some() {
                return Err(format!(
                    "the commit of transaction {start_ts} was rejected, although it had prewritten {key}"
                ));
            }
        }
        let state = self.state(key);
        (state.holder, state.last_commit_ts) = (None, commit_ts);
        if op != Op::Lock {
            state.versions.insert(commit_ts, (op != Op::Del).then_some(value));
        }
        Ok(())
    }

    fn read(&mut self) -> Result<(), String> {
        let key = KEYS[self.random.below(KEYS.len())];
        let ts = self.timestamp().saturating_sub(self.random.below(4) as u64);
        let state = &self.keys[key];
        let expected = match state.holder {
            Some((holder, true)) if holder <= ts => format!("the lock of transaction {holder}"),
            _ => describe_value(state.versions.range(..=ts).next_back().and_then(|(_, value)| value.as_ref())),
        };
        let response = self.fixture.run(GetRequest { key: key.into(), version: ts, ..Default::default() });
        let found = match response.error.map(|error| error.locked) {
            Some(Some(lock)) => format!("the lock of transaction {}", lock.lock_version),
            Some(None) => "an error".to_owned(),
            None => describe_value((!response.not_found).then_some(&response.value)),
        };
        self.log.push((vec![key], format!("a get of {key} at {ts} returns {found}")));
        if found == expected {
            Ok(())
        } else {
            Err(format!("a get of {key} at {ts} returned {found} instead of {expected}"))
        }
    }
}
