//! Every command in every order, against a model that fits on a page or two (`model.rs`): each answer has to be the model's, and in the end
//! every moment reads alike. The commands need not make sense together; some are late, repeated, or from clients that have mixed things up.

mod model;

use model::{Key, Kind, Prewrite, Said, Way};
use pollster::block_on;
use proptest::{prelude::*, sample::select};
use proto::kvrpcpb::*;

use crate::leaders::Leaders;
use crate::txn_fixture::{keys, mutation};

const KEYS: [&str; 2] = ["a", "b"];

#[derive(Clone, Copy, Debug)]
enum Command {
    Get,
    Lock,
    Share,
    Prewrite,
    PrewriteShared,
    Flush,
    Buffered,
    Commit,
    RollBack,
    Unlock,
    HeartBeat,
    Status,
    Secondary,
    Resolve,
    Collect,
    /// Another store leads from now on.
    Move,
}

const COMMANDS: [Command; 21] = {
    use Command::*;
    // What makes a history comes more often.
    [
        Get,
        Get,
        Lock,
        Prewrite,
        Prewrite,
        Prewrite,
        Commit,
        RollBack,
        Unlock,
        HeartBeat,
        Status,
        Secondary,
        Resolve,
        Collect,
        Move,
        Share,
        Share,
        PrewriteShared,
        Flush,
        Flush,
        Buffered,
    ]
};

/// A command of a transaction at a key; what the rest means depends on the command.
#[derive(Clone, Debug)]
struct Step {
    command: Command,
    txn: usize,
    key: usize,
    number: u64,
    flag: bool,
    kind: Kind,
    way: Way,
}

prop_compose! {
    fn step()(
        command in select(&COMMANDS[..]), txn in 0..5usize, key in 0..KEYS.len(), number in 1..20u64, flag in any::<bool>(),
        kind in select(&[Kind::Put, Kind::Delete, Kind::Lock][..]), way in select(&[Way::TwoPhases, Way::Async, Way::AtOnce][..]),
    ) -> Step {
        Step { command, txn, key, number, flag, kind, way }
    }
}

struct World {
    leaders: Leaders,
    model: [Key; KEYS.len()],
    /// When each transaction began, and when its client wants it to be committed; 0 if that has not come yet.
    txns: [(u64, u64); 5],
    safe_point: u64,
    newest_read: u64,
}

/// What an answer with an error says.
fn refused(error: &KeyError) -> Said {
    error.locked.as_ref().map_or(Said::Refused, |lock| Said::Locked(lock.lock_version))
}

/// Which transaction has written a value.
fn value(value: &[u8]) -> Said {
    Said::Value(std::str::from_utf8(value).unwrap().trim_end_matches('.').parse().ok())
}

/// What an answer says that has no error.
fn ended(commit_ts: u64) -> Said {
    if commit_ts == 0 { Said::RolledBack } else { Said::Committed(commit_ts) }
}

impl World {
    fn new() -> Self {
        let (leaders, model) = (Leaders::new(), Default::default());
        Self { leaders, model, txns: [(0, 0); 5], safe_point: 0, newest_read: 0 }
    }

    fn get(&mut self, key: usize, version: u64) {
        let answer = self.leaders.run(GetRequest { key: KEYS[key].into(), version, ..Default::default() });
        let said = answer.error.as_ref().map_or(value(&answer.value), refused);
        let expected = match self.model[key].get(version) {
            Said::Value(_) if version < self.safe_point => Said::Refused,
            said => said,
        };
        assert_eq!(said, expected, "{} at {version}: {:?}", KEYS[key], self.model[key]);
        self.newest_read = self.newest_read.max(version);
    }

    /// Runs a command that may lock a key. Whoever began before the safe point locks nothing new.
    fn compare_locking(&mut self, step: &Step, start: u64, said: Said, act: impl FnOnce(&mut Key) -> Said) {
        let key = &mut self.model[step.key];
        let mut after = key.clone();
        let mut expected = act(&mut after);
        if after != *key && start < self.safe_point {
            expected = Said::Refused;
        } else if after != *key {
            *key = after;
        }
        assert_eq!(said, expected, "{step:?} of {start}: {key:?}");
    }

    fn prewrite(&mut self, step: &Step, start: u64, name: &str) {
        let for_update_ts = if step.flag { self.leaders.tick() } else { 0 };
        let is_alone = step.way == Way::AtOnce || step.number.is_multiple_of(2);
        let op = [Op::Put, Op::Del, Op::Lock][step.kind as usize];
        let answer = self.leaders.run(PrewriteRequest {
            mutations: vec![mutation(op, name, &start.to_string())],
            primary_lock: if is_alone { name.to_owned().into() } else { "another".into() },
            start_version: start,
            lock_ttl: step.number,
            for_update_ts,
            pessimistic_actions: vec![i32::from(step.flag)],
            min_commit_ts: start + 1,
            use_async_commit: step.way == Way::Async,
            try_one_pc: step.way == Way::AtOnce,
            ..Default::default()
        });
        let promise = answer.min_commit_ts.max(answer.one_pc_commit_ts);
        let said = match answer.errors.first() {
            Some(error) => refused(error),
            None if promise == 0 => Said::Done,
            None => Said::Committed(promise),
        };
        let (newest_read, now, way, kind, ttl) =
            (self.newest_read, self.leaders.now(), step.way, step.kind, step.number);
        let asked = Prewrite { txn: start, kind, for_update_ts, way, is_alone, promise, ttl };
        self.compare_locking(step, start, said, |key| {
            let before = key.clone();
            let said = key.prewrite(&asked);
            let is_promised = way != Way::TwoPhases && *key != before && promise != 0;
            assert!(!is_promised || (newest_read < promise && promise <= now + 1), "{promise} is promised at {now}");
            said
        });
    }

    fn prewrite_shared(&mut self, step: &Step, start: u64, name: &str) {
        let answer = self.leaders.run(PrewriteRequest {
            mutations: vec![mutation(Op::SharedLock, name, "")],
            primary_lock: "another".into(),
            start_version: start,
            lock_ttl: step.number,
            for_update_ts: start,
            pessimistic_actions: vec![1],
            min_commit_ts: start + 1,
            use_async_commit: step.way == Way::Async,
            ..Default::default()
        });
        assert_eq!(answer.min_commit_ts, 0, "a shared lock commits in two phases");
        let said = answer.errors.first().map_or(Said::Done, refused);
        self.compare_locking(step, start, said, |key| key.prewrite_shared(start, step.number));
    }

    fn flush(&mut self, step: &Step, start_ts: u64, name: &str) {
        let op = [Op::Put, Op::Del, Op::Lock][step.kind as usize];
        let (mutations, generation) = (vec![mutation(op, name, &start_ts.to_string())], step.number);
        let answer =
            self.leaders.run(FlushRequest { mutations, start_ts, generation, lock_ttl: 1, ..Default::default() });
        let said = answer.errors.first().map_or(Said::Done, refused);
        self.compare_locking(step, start_ts, said, |key| key.flush(start_ts, step.kind, generation));
    }

    fn step(&mut self, step: &Step) {
        let (name, number) = (KEYS[step.key], step.number);
        if self.txns[step.txn].0 == 0 {
            self.txns[step.txn].0 = self.leaders.tick();
        }
        if matches!((step.command, step.flag), (Command::Commit, _) | (Command::Resolve, true))
            && self.txns[step.txn].1 == 0
        {
            // As it was promised, or now.
            let promised = self.model[step.key].promised(self.txns[step.txn].0);
            let promised = promised.filter(|_| !self.model.iter().any(|key| key.is_shared_by(self.txns[step.txn].0)));
            self.txns[step.txn].1 = promised.unwrap_or_else(|| self.leaders.tick());
        }
        let (start, commit_version) = self.txns[step.txn];
        let key = &mut self.model[step.key];
        let (said, expected) = match step.command {
            Command::Get => return self.get(step.key, self.leaders.now().saturating_sub(number - 1).max(1)),
            // No client locks another key when it has begun to commit.
            Command::Lock | Command::Share | Command::Prewrite | Command::Flush
                if commit_version != 0 && !key.knows(start) =>
            {
                return;
            }
            Command::Prewrite => return self.prewrite(step, start, name),
            Command::PrewriteShared => return self.prewrite_shared(step, start, name),
            Command::Flush => return self.flush(step, start, name),
            Command::Buffered => {
                let answer =
                    self.leaders.run(BufferBatchGetRequest { keys: keys(&[name]), version: start, context: None });
                let said = answer.pairs.first().map_or(Said::Done, |pair| value(&pair.value));
                let expected = if start < self.safe_point { Said::Refused } else { key.buffered(start) };
                (answer.error.as_ref().map_or(said, refused), expected)
            }
            Command::Lock | Command::Share => {
                let is_shared = matches!(step.command, Command::Share);
                let op = if is_shared { Op::SharedPessimisticLock } else { Op::PessimisticLock };
                let for_update_ts =
                    self.leaders.tick() - if step.flag { 0 } else { number.min(self.leaders.now() - start) };
                let answer = self.leaders.run(PessimisticLockRequest {
                    mutations: vec![mutation(op, name, "")],
                    primary_lock: if is_shared { "another" } else { name }.into(),
                    start_version: start,
                    for_update_ts,
                    lock_ttl: number,
                    min_commit_ts: 1,
                    ..Default::default()
                });
                let said = answer.errors.first().map_or(Said::Done, refused);
                return self
                    .compare_locking(step, start, said, |key| key.lock(start, for_update_ts, number, is_shared));
            }
            Command::Commit => {
                let request =
                    CommitRequest { keys: keys(&[name]), start_version: start, commit_version, ..Default::default() };
                let answer = self.leaders.run(request);
                (answer.error.as_ref().map_or(Said::Done, refused), key.commit(start, commit_version))
            }
            Command::RollBack => {
                let answer =
                    self.leaders.run(CleanupRequest { key: name.into(), start_version: start, ..Default::default() });
                (answer.error.as_ref().map_or(ended(answer.commit_version), refused), key.roll_back(start))
            }
            Command::Unlock => {
                let (start_version, for_update_ts, keys) = (start, u64::MAX, keys(&[name]));
                let answer = self.leaders.run(PessimisticRollbackRequest {
                    start_version,
                    for_update_ts,
                    keys,
                    ..Default::default()
                });
                (answer.errors.first().map_or(Said::Done, refused), key.unlock(start))
            }
            Command::HeartBeat => {
                let (primary_lock, start_version, advise_lock_ttl) = (name.into(), start, number);
                let answer = self.leaders.run(TxnHeartBeatRequest {
                    primary_lock,
                    start_version,
                    advise_lock_ttl,
                    ..Default::default()
                });
                (answer.error.as_ref().map_or(Said::Alive(answer.lock_ttl), refused), key.heart_beat(start, number))
            }
            Command::Status => {
                let caller_start_ts = self.leaders.tick();
                let answer = self.leaders.run(CheckTxnStatusRequest {
                    primary_key: name.into(),
                    lock_ts: start,
                    caller_start_ts,
                    current_ts: if step.flag { u64::MAX } else { 0 },
                    rollback_if_not_exist: true,
                    ..Default::default()
                });
                let said = if answer.lock_info.is_some() {
                    Said::Alive(answer.lock_ttl)
                } else {
                    ended(answer.commit_version)
                };
                (answer.error.as_ref().map_or(said, refused), key.status(start, caller_start_ts, step.flag))
            }
            Command::Secondary => {
                let request =
                    CheckSecondaryLocksRequest { keys: keys(&[name]), start_version: start, ..Default::default() };
                let answer = self.leaders.run(request);
                let said = answer.locks.first().map_or(ended(answer.commit_ts), |lock| Said::Alive(lock.lock_ttl));
                (answer.error.as_ref().map_or(said, refused), key.secondary(start))
            }
            Command::Resolve => {
                let (keys, commit_version) = (keys(&[name]), if step.flag { commit_version } else { 0 });
                let answer = self.leaders.run(ResolveLockRequest {
                    start_version: start,
                    commit_version,
                    keys,
                    ..Default::default()
                });
                (answer.error.as_ref().map_or(Said::Done, refused), key.resolve(start, commit_version))
            }
            Command::Collect => return self.collect(),
            Command::Move => {
                if step.flag {
                    self.leaders.hand_over()
                } else {
                    self.leaders.change()
                }
                return self.model.iter_mut().for_each(|key| key.change_leader(step.flag));
            }
        };
        assert_eq!(said, expected, "{step:?} of {start}: {key:?}");
    }

    fn collect(&mut self) {
        let safe_point = self.leaders.tick();
        if self.model.iter().any(|key| key.is_open(safe_point)) {
            return;
        }
        for _store in 0..2 {
            self.leaders.leader().safe_point().advance(safe_point);
            self.leaders.change();
        }
        let swept = block_on(self.leaders.leader().sweep(&Context::default(), b"", safe_point)).unwrap();
        assert_eq!(swept.next, None);
        self.model.iter_mut().for_each(|key| key.collect(safe_point));
        self.safe_point = safe_point;
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 4096, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "slow: make test-all PARTS=ci"]
    fn every_answer_is_that_of_the_model(steps in prop::collection::vec(step(), 1..60)) {
        let mut world = World::new();
        steps.iter().for_each(|step| world.step(step));
        for ts in 1..=world.leaders.now() {
            (0..KEYS.len()).for_each(|key| world.get(key, ts));
        }
    }
}
