//! Transactions in every order: clients that stop in the middle, requests that come late and twice, answers that get lost, leaders that
//! change, readers that settle what they come upon. In the end the history has to be that of snapshot isolation.
//!
//! The rules are checked from the clients' side alone, by what they were told:
//!
//! - who is told that a transaction is committed at a timestamp, or has failed, has been told the truth, and whoever asks for a timestamp now sees it;
//! - a read at a timestamp gives what the transactions committed up to it have written, whenever it was made (so it can be repeated, and no
//!   transaction is seen by halves);
//! - of two transactions that wrote the same key, one began after the other was committed;
//! - nobody writes a key between the moment that a transaction has locked it shared and that transaction's commit.

use bytes::Bytes;
use proptest::prelude::*;
use proto::kvrpcpb::{
    BatchRollbackRequest, CheckSecondaryLocksRequest, CheckTxnStatusRequest, CommitRequest, FlushRequest, GetRequest,
    KeyError, Op, PessimisticLockRequest, PrewriteRequest, PrewriteResponse, ResolveLockRequest,
    prewrite_request::PessimisticAction,
};

use crate::leaders::Leaders;
use crate::txn_fixture::{keys, locked, mutation};

const KEYS: [&str; 4] = ["a", "b", "c", "d"];

/// How a transaction wants to be committed.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    TwoPhases,
    Async,
    AtOnce,
    /// An optimistic transaction flushes a draft of each key, and then its value. A pessimistic one shares all keys but
    /// its primary. Both commit in two phases.
    PipelinedOrShared,
}

/// What may happen next. The numbers choose among what there is.
#[derive(Clone, Debug)]
enum Step {
    /// A transaction begins that will write these keys, the first of which is its primary. It falls back to two phases if its commit
    /// timestamp would be further off than `patience`.
    Begin { first: usize, count: usize, pessimistic: bool, way: Way, patience: u64 },
    /// A transaction goes on: it locks the next key, or commits its primary, or another key. If the answer is not `heard`, it will send the
    /// request again.
    GoOn { txn: usize, heard: bool },
    /// The last request of a transaction, or an earlier one, comes once more.
    Repeat { request: usize },
    /// A transaction gives up.
    RollBack { txn: usize },
    /// Somebody reads a key, now or as of an earlier time.
    Read { key: usize, back: u64 },
    /// Another store leads from now on.
    Move,
}

fn step() -> impl Strategy<Value = Step> {
    let way = prop_oneof![Just(Way::TwoPhases), Just(Way::Async), Just(Way::AtOnce), Just(Way::PipelinedOrShared)];
    let patience = prop_oneof![3 => Just(u64::MAX), 1 => 1..20u64];
    prop_oneof![
        2 => (0..KEYS.len(), 1..=KEYS.len(), any::<bool>(), way, patience).prop_map(
            |(first, count, pessimistic, way, patience)| Step::Begin { first, count, pessimistic, way, patience }),
        9 => (0..64usize, prop::bool::weighted(0.8)).prop_map(|(txn, heard)| Step::GoOn { txn, heard }),
        2 => (0..64usize).prop_map(|request| Step::Repeat { request }),
        1 => (0..64usize).prop_map(|txn| Step::RollBack { txn }),
        4 => (0..KEYS.len(), 0..12u64).prop_map(|(key, back)| Step::Read { key, back }),
        1 => Just(Step::Move),
    ]
}

#[derive(Clone, Debug)]
enum Request {
    Lock(PessimisticLockRequest),
    Prewrite(PrewriteRequest),
    Flush(FlushRequest),
    Commit(CommitRequest),
    RollBack(BatchRollbackRequest),
}

#[derive(Clone)]
struct Txn {
    start_ts: u64,
    /// When it is committed, as far as its client knows or demands.
    commit_ts: u64,
    names: Vec<&'static str>,
    pessimistic: bool,
    way: Way,
    max_commit_ts: u64,
    /// Keys that are locked, if it is pessimistic; prewritten; committed; flushed as drafts.
    done: [usize; 4],
    /// As of when each key was locked, if it is pessimistic.
    locked_at: Vec<u64>,
    /// Its client was told so.
    committed: bool,
    /// Its client was told that it will never be.
    failed: bool,
    over: bool,
}

struct World {
    leaders: Leaders,
    txns: Vec<Txn>,
    sent: Vec<Request>,
    /// Timestamp, key, and the transaction whose value was read.
    reads: Vec<(u64, &'static str, Option<u64>)>,
}

impl Txn {
    fn primary(&self) -> Bytes {
        Bytes::from_static(self.names[0].as_bytes())
    }

    fn shares(&self, name: &str) -> bool {
        self.way == Way::PipelinedOrShared && self.pessimistic && self.names[1..].contains(&name)
    }

    fn writes(&self, name: &str) -> bool {
        self.names.contains(&name) && !self.shares(name)
    }

    /// The next request, and its phase.
    fn next(&mut self, now: u64) -> Option<(usize, Request)> {
        let (start_version, primary_lock) = (self.start_ts, self.primary());
        let [locked, prewritten, committed, drafted] = self.done;
        if self.pessimistic && locked < self.names.len() {
            let op = if self.shares(self.names[locked]) { Op::SharedPessimisticLock } else { Op::PessimisticLock };
            let lock = mutation(op, self.names[locked], "");
            let (mutations, for_update_ts) = (vec![lock], now);
            let request = PessimisticLockRequest {
                mutations,
                primary_lock,
                start_version,
                for_update_ts,
                min_commit_ts: 1,
                ..Default::default()
            };
            return Some((0, Request::Lock(request)));
        }
        if prewritten < self.names.len() && self.way == Way::PipelinedOrShared && !self.pessimistic {
            let (phase, generation, value) = if drafted < self.names.len() { (3, 1, 0) } else { (1, 2, start_version) };
            let mutations = vec![mutation(Op::Put, self.names[self.done[phase]], &value.to_string())];
            let (primary_key, start_ts) = (primary_lock, start_version);
            let request = FlushRequest { mutations, primary_key, start_ts, generation, ..Default::default() };
            return Some((phase, Request::Flush(request)));
        }
        if prewritten < self.names.len() {
            let op = |name| if self.shares(name) { Op::SharedLock } else { Op::Put };
            let names = match self.way {
                Way::AtOnce => &self.names[..],
                _ => &self.names[prewritten..=prewritten],
            };
            let action = PessimisticAction::DoPessimisticCheck as i32;
            let request = PrewriteRequest {
                mutations: names.iter().map(|name| mutation(op(name), name, &start_version.to_string())).collect(),
                primary_lock,
                start_version,
                lock_ttl: 1,
                for_update_ts: if self.pessimistic { now } else { 0 },
                pessimistic_actions: if self.pessimistic { vec![action; names.len()] } else { Vec::new() },
                use_async_commit: self.way == Way::Async,
                try_one_pc: self.way == Way::AtOnce,
                secondaries: if prewritten == 0 { keys(&self.names[1..]) } else { Vec::new() },
                min_commit_ts: start_version + 1,
                max_commit_ts: self.max_commit_ts,
                ..Default::default()
            };
            return Some((1, Request::Prewrite(request)));
        }
        if committed == self.names.len() {
            return None;
        }
        if self.commit_ts == 0 {
            self.commit_ts = now;
        }
        let (names, commit_version) = (keys(&self.names[committed..=committed]), self.commit_ts);
        let request = CommitRequest { keys: names, start_version, commit_version, ..Default::default() };
        Some((2, Request::Commit(request)))
    }

    /// A prewrite has succeeded.
    fn prewritten(&mut self, answer: &PrewriteResponse) {
        self.done[1] = if self.way == Way::AtOnce { self.names.len() } else { self.done[1] + 1 };
        match (self.way, answer.one_pc_commit_ts, answer.min_commit_ts) {
            (Way::TwoPhases | Way::PipelinedOrShared, 0, 0) => {}
            (Way::AtOnce, 0, 0) | (Way::Async, 0, 0) => (self.way, self.commit_ts) = (Way::TwoPhases, 0),
            (Way::AtOnce, at, 0) => (self.commit_ts, self.committed, self.over) = (at, true, true),
            (Way::Async, 0, at) => {
                self.commit_ts = self.commit_ts.max(at);
                self.committed = self.done[1] == self.names.len();
            }
            _ => panic!("transaction {} does not understand {answer:?}", self.start_ts),
        }
    }
}

impl World {
    fn new() -> Self {
        Self { leaders: Leaders::new(), txns: Vec::new(), sent: Vec::new(), reads: Vec::new() }
    }

    fn send(&mut self, request: Request) -> Result<PrewriteResponse, Box<KeyError>> {
        self.sent.push(request.clone());
        let (mut errors, mut answer) = (Vec::new(), PrewriteResponse::default());
        match request {
            Request::Lock(request) => errors = self.leaders.run(request).errors,
            Request::Prewrite(request) => {
                answer = self.leaders.run(request);
                errors = answer.errors.clone();
            }
            Request::Flush(request) => errors = self.leaders.run(request).errors,
            Request::Commit(request) => errors.extend(self.leaders.run(request).error),
            Request::RollBack(request) => errors.extend(self.leaders.run(request).error),
        }
        errors.into_iter().next().map_or(Ok(answer), |error| Err(Box::new(error)))
    }

    fn go_on(&mut self, index: usize, heard: bool) {
        let now = self.leaders.tick();
        let Some((phase, request)) = self.txns[index].next(now) else { return };
        let answer = self.send(request);
        if !heard {
            return;
        }
        let txn = &mut self.txns[index];
        match answer {
            Ok(answer) if phase == 1 => txn.prewritten(&answer),
            Ok(_) => {
                txn.done[phase] += 1;
                txn.locked_at.extend((phase == 0).then_some(now));
                txn.committed |= phase == 2;
            }
            Err(error) => {
                assert!(!txn.committed, "transaction {} is committed by halves: {error:?}", txn.start_ts);
                if phase != 0 && error.txn_lock_not_found.is_some() {
                    // Requests that are late may lock the key again, and prewrite it. Only a rollback is the end.
                    return self.roll_back(index);
                }
                // Whose key is locked by somebody else comes again.
                txn.failed = phase != 0 && error.locked.is_none();
                txn.over = txn.failed;
            }
        }
        if txn.committed {
            assert!(
                txn.commit_ts <= self.leaders.now() + 1,
                "who begins now does not see transaction {}",
                txn.start_ts
            );
        }
    }

    fn roll_back(&mut self, index: usize) {
        let txn = &mut self.txns[index];
        txn.over = true;
        if txn.committed && txn.way == Way::Async {
            return; // Its locks are its commit. No client takes that back.
        }
        let request =
            BatchRollbackRequest { keys: keys(&txn.names), start_version: txn.start_ts, ..Default::default() };
        let rolled_back = self.send(Request::RollBack(request)).is_ok();
        let txn = &mut self.txns[index];
        assert!(!rolled_back || !txn.committed, "transaction {} was committed", txn.start_ts);
        txn.failed = rolled_back;
    }

    /// Finds out, as clients do, when a transaction was committed (0: it was rolled back). It is decided thereby.
    fn outcome(&self, start_version: u64, primary_key: Bytes, caller_start_ts: u64) -> u64 {
        let check = |force_sync_commit| {
            let status = self.leaders.run(CheckTxnStatusRequest {
                primary_key: primary_key.clone(),
                lock_ts: start_version,
                caller_start_ts,
                current_ts: u64::MAX,
                rollback_if_not_exist: true,
                force_sync_commit,
                ..Default::default()
            });
            assert_eq!(status.error, None);
            status
        };
        let status = check(false);
        let Some(primary) = status.lock_info else { return status.commit_version };
        assert!(primary.use_async_commit, "nobody's time is left: {primary:?}");
        let mut commit_ts = primary.min_commit_ts;
        for key in primary.secondaries {
            let request = CheckSecondaryLocksRequest { keys: vec![key], start_version, ..Default::default() };
            let answer = self.leaders.run(request);
            match answer.locks.first() {
                Some(lock) if lock.use_async_commit => commit_ts = commit_ts.max(lock.min_commit_ts),
                Some(_) => return check(true).commit_version,
                None => return answer.commit_ts,
            }
        }
        commit_ts
    }

    /// Reads as clients do: a lock that is in the way is settled, and only this one.
    fn read(&mut self, name: &'static str, ts: u64) {
        for _ in 0..3 {
            let answer = self.leaders.run(GetRequest { key: name.into(), version: ts, ..Default::default() });
            let Some(error) = answer.error else {
                let text = answer.value.split(|byte| *byte == b'.').next().unwrap_or_default();
                let writer = std::str::from_utf8(text).ok().and_then(|text| text.parse().ok());
                return self.reads.push((ts, name, writer));
            };
            let lock = locked(Some(error));
            let start_version = lock.lock_version;
            let commit_version = self.outcome(start_version, lock.primary_lock, ts);
            let request =
                ResolveLockRequest { start_version, commit_version, keys: keys(&[name]), ..Default::default() };
            assert_eq!(self.leaders.run(request).error, None);
        }
        panic!("the key {name} is locked again and again");
    }

    fn step(&mut self, step: Step) {
        let open: Vec<usize> = (0..self.txns.len()).filter(|index| !self.txns[*index].over).collect();
        let chosen = |txn: usize| open.get(txn % open.len().max(1)).copied();
        match step {
            Step::Begin { first, count, pessimistic, way, patience } => {
                let start_ts = self.leaders.tick();
                let names = (0..count).map(|offset| KEYS[(first + offset) % KEYS.len()]).collect();
                let max_commit_ts = start_ts.saturating_add(patience);
                let (done, commit_ts, [committed, failed, over]) = ([0; 4], 0, [false; 3]);
                self.txns.push(Txn {
                    start_ts,
                    commit_ts,
                    names,
                    pessimistic,
                    way,
                    max_commit_ts,
                    done,
                    locked_at: Vec::new(),
                    committed,
                    failed,
                    over,
                });
            }
            Step::GoOn { txn, heard } => {
                if let Some(index) = chosen(txn) {
                    self.go_on(index, heard);
                }
            }
            Step::Repeat { request } if !self.sent.is_empty() => {
                let request = self.sent[request % self.sent.len()].clone();
                let _whatever_it_says = self.send(request);
            }
            Step::Repeat { .. } => {}
            Step::RollBack { txn } => {
                if let Some(index) = chosen(txn) {
                    self.roll_back(index);
                }
            }
            Step::Read { key, back } => {
                let ts = self.leaders.tick().saturating_sub(back).max(1);
                self.read(KEYS[key], ts);
            }
            Step::Move => self.leaders.change(),
        }
    }

    /// The rules at the head of the file.
    fn check(&self) {
        let mut committed = Vec::new();
        for txn in &self.txns {
            let commit_ts = self.outcome(txn.start_ts, txn.primary(), self.leaders.now());
            assert!(!txn.committed || txn.commit_ts == commit_ts, "{} is committed at {commit_ts}", txn.start_ts);
            assert!(!txn.failed || commit_ts == 0, "{} has failed and is committed at {commit_ts}", txn.start_ts);
            if commit_ts != 0 {
                committed.push((commit_ts, txn));
            }
        }
        committed.sort_by_key(|(commit_ts, _)| *commit_ts);
        for (ts, name, seen) in &self.reads {
            let writer = committed.iter().rfind(|(commit_ts, txn)| commit_ts <= ts && txn.writes(name));
            assert_eq!(*seen, writer.map(|(_, txn)| txn.start_ts), "{name} as of {ts}");
        }
        for (commit_ts, txn) in &committed {
            for (name, since) in txn.names.iter().zip(&txn.locked_at).filter(|(name, _)| txn.shares(name)) {
                let writer = committed.iter().find(|(ts, other)| since < ts && ts <= commit_ts && other.writes(name));
                assert_eq!(writer.map(|(_, other)| other.start_ts), None, "{} shares {name}", txn.start_ts);
            }
            let since = if txn.pessimistic { *commit_ts } else { txn.start_ts + 1 };
            for (_, other) in committed
                .iter()
                .filter(|(ts, other)| (since..=*commit_ts).contains(ts) && other.start_ts != txn.start_ts)
            {
                let shared = other.names.iter().find(|name| txn.names.contains(name));
                assert_eq!(shared, None, "{} overwrites {} unseen", txn.start_ts, other.start_ts);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, ..ProptestConfig::default() })]

    #[test]
    fn any_order_of_commands_gives_a_history_of_snapshots(steps in prop::collection::vec(step(), 1..120)) {
        let mut world = World::new();
        for step in steps {
            world.step(step);
        }
        // Everything is read once more, now and as of every moment.
        for ts in (1..=world.leaders.tick()).rev() {
            for name in KEYS {
                world.read(name, ts);
            }
        }
        world.check();
    }
}
