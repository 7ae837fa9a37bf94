//! One transaction, as the official clients carry it out: pessimistic locks if it wants those, then Percolator's two phases. Some ask for less: with
//! async commit the transaction is committed when all its keys are locked, with one-phase commit there is one request.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::kvrpcpb::{Context, KeyError, LockInfo, TxnHeartBeatRequest};

use super::locks::{Standing, lock_of};
use super::port::{Port, Step, Stop};
use super::queries;
use super::requests::{Plan, Write, commit};
use crate::snapshot_isolation::{Fate, Read, Transaction as Record};

/// How often a transaction waits for others before it gives way.
pub(super) const PATIENCE: u32 = 12;

/// What the answers to the prewrites promise.
enum Promise {
    /// Nothing: the second phase decides.
    Nothing,
    /// It is committed at this timestamp, and its keys are still locked.
    Locked(u64),
    /// It is committed at this timestamp, and nothing is left to be done.
    Committed(u64),
}

/// See the module.
pub struct Transaction<'a> {
    pub(super) port: &'a mut Port,
    /// Its name.
    pub start_ts: u64,
    /// What the others need to know of it.
    pub(super) plan: Plan,
    /// Transactions whose locks do not matter for its reads, and those whose values are read from their locks.
    passed: (Vec<u64>, Vec<u64>),
}

impl<'a> Transaction<'a> {
    /// Begins.
    pub async fn begin(port: &'a mut Port) -> Step<Self> {
        if !port.env().is_closed() && port.rng.chance(50) {
            let now = port.timestamp().await?;
            port.send_future_timestamp(now).await?;
        }
        let began = port.history().stamp();
        let start_ts = port.timestamp().await?;
        port.start_ts = start_ts;
        port.history().begin(Record { client: port.client, start_ts, began, ..Record::default() });
        let ttl = *port.rng.pick(&[5, 50, 200, 1_000]).unwrap_or(&200);
        let min_commit_ts = if port.rng.chance(500) { start_ts + 1 } else { 0 };
        let (primary, writes, forced) = Default::default();
        let (asks_for_less, wait_timeout) = (port.rng.chance(500), *port.rng.pick(&[-1, 20, 100]).unwrap_or(&-1));
        let plan = Plan {
            start_ts,
            ttl,
            min_commit_ts,
            primary,
            for_update_ts: 0,
            asks_for_less,
            wait_timeout,
            writes,
            forced,
        };
        Ok(Self { port, start_ts, plan, passed: Default::default() })
    }

    /// What a reader knows of the transactions of locks.
    pub(super) fn context(&self) -> Option<Context> {
        let (resolved_locks, committed_locks) = self.passed.clone();
        Some(Context { resolved_locks, committed_locks, ..Default::default() })
    }

    pub(super) fn note_read(&self, key: &Bytes, value: Option<Bytes>, ts: u64) {
        self.port.history().of(self.start_ts).reads.push(Read { key: key.clone(), value, ts });
    }

    /// Does something about a lock that stops a read.
    pub(super) async fn clear(&mut self, error: KeyError) -> Step<()> {
        let lock = lock_of(error);
        let standing = self.port.standing(&lock, self.start_ts).await?;
        let (name, goes_past) = (lock.lock_version, self.port.rng.chance(500));
        let visible = |commit_ts: u64| commit_ts <= self.start_ts;
        match standing {
            Standing::Open { later: true } => self.passed.0.push(name),
            Standing::Open { later: false } => {
                let micros = self.port.rng.within(1_000..=20_000);
                return self.port.pause(micros).await;
            }
            Standing::Ended(Fate::Committed(commit_ts)) if goes_past && visible(commit_ts) => self.passed.1.push(name),
            Standing::Ended(_) if goes_past => self.passed.0.push(name),
            _ => return self.port.resolve(&lock, standing).await,
        }
        self.port.env().counters().passed += 1;
        Ok(())
    }

    /// Locks keys and reads them in the same step, as of now.
    pub async fn lock(&mut self, keys: &[Bytes]) -> Step<Vec<Option<Bytes>>> {
        if self.plan.primary.is_empty() {
            self.plan.primary = keys.first().cloned().unwrap_or_default();
        }
        keys.iter().for_each(|key| self.hold(key));
        if keys.iter().all(|key| self.plan.writes[key] != Write::SharedLock) && self.port.rng.chance(300) {
            let mut values = Vec::new();
            for key in keys {
                values.push(self.force_lock(key).await?);
            }
            return Ok(values);
        }
        for _ in 0..PATIENCE {
            self.plan.for_update_ts = self.port.timestamp().await?;
            let plan = &self.plan;
            let answers = self.port.ask(keys, |keys| plan.pessimistic_lock(keys)).await?;
            let (mut values, mut errors) = (BTreeMap::new(), Vec::new());
            for (keys, answer) in answers {
                errors.extend(answer.errors);
                let found = answer.values.into_iter().zip(answer.not_founds);
                let found = found.map(|(value, absent)| (!absent).then_some(value));
                values.extend(keys.into_iter().zip(found));
            }
            if errors.is_empty() {
                let ts = self.plan.for_update_ts;
                for key in keys {
                    self.note_read(key, values.get(key).cloned().flatten(), ts);
                    self.port.history().of(self.start_ts).holds.insert(key.clone(), ts);
                }
                return Ok(keys.iter().map(|key| values.remove(key).flatten()).collect());
            }
            self.give_way(errors).await?;
        }
        Err(self.abort().await?)
    }

    /// The same with shared locks, once the transaction has locked its primary.
    pub async fn share(&mut self, keys: &[Bytes]) -> Step<Vec<Option<Bytes>>> {
        self.plan.writes.extend(keys.iter().map(|key| (key.clone(), Write::SharedLock)));
        self.port.env().shares.borrow_mut().extend(keys.iter().map(|key| (self.start_ts, key.clone())));
        self.lock(keys).await
    }

    /// Others are in the way of a write. Those that have ended are removed; if one has won already, this transaction ends.
    pub(super) async fn give_way(&mut self, errors: Vec<KeyError>) -> Step<()> {
        let is_pessimistic = self.plan.for_update_ts > 0;
        for error in errors {
            let may_go_on = error.locked.is_some() || (is_pessimistic && error.conflict.is_some());
            if !may_go_on {
                return Err(self.abort().await?);
            }
            let Some(lock) = error.locked else { continue };
            let standing = self.port.standing(&lock, 0).await?;
            self.port.resolve(&lock, standing).await?;
            if matches!(standing, Standing::Open { .. }) {
                self.think(20_000).await?;
            }
        }
        Ok(())
    }

    /// Time passes. A transaction that has locks says that it is alive.
    pub async fn think(&mut self, longest: u64) -> Step<()> {
        let micros = self.port.rng.within(0..=longest);
        self.port.pause(micros).await?;
        if self.plan.for_update_ts == 0 || self.port.rng.chance(500) {
            return Ok(());
        }
        self.port.env().counters().heartbeats += 1;
        let request = TxnHeartBeatRequest {
            primary_lock: self.plan.primary.clone(),
            start_version: self.start_ts,
            advise_lock_ttl: self.plan.ttl + micros / 1_000 + 100,
            ..Default::default()
        };
        // If others have rolled it back, the next step fails.
        self.port.ask_for(&self.plan.primary, request).await.map(drop)
    }

    /// Writes, when it is committed.
    pub fn put(&mut self, key: &Bytes, value: Bytes) {
        self.plan.writes.insert(key.clone(), Write::Put(value));
    }

    /// Removes, when it is committed.
    pub fn delete(&mut self, key: &Bytes) {
        self.plan.writes.insert(key.clone(), Write::Delete);
    }

    /// Wants that nobody else writes a key from the start of this transaction on.
    pub fn hold(&mut self, key: &Bytes) {
        self.plan.writes.entry(key.clone()).or_insert(Write::Lock);
    }

    /// Makes all of it take effect, or nothing.
    pub async fn commit(mut self) -> Step<()> {
        let keys: Vec<Bytes> = self.plan.writes.keys().cloned().collect();
        if self.plan.primary.is_empty() {
            let Some(primary) = self.port.rng.pick(&keys).cloned() else { return Ok(()) };
            self.plan.primary = primary;
        }
        self.announce();
        if self.plan.for_update_ts == 0 && self.port.rng.chance(200) {
            return self.commit_pipelined().await;
        }
        if self.plan.asks_for_less {
            // Behind all that was acknowledged before, even if the stores of its keys have not heard of that.
            self.plan.min_commit_ts = self.port.timestamp().await? + 1;
        }
        let (start_ts, mut left) = (self.start_ts, keys.clone());
        let absent = self.insert_and_delete();
        let promise = self.prewrite(keys.into_iter().chain(absent.clone()).collect()).await?;
        if let Some(key) = absent {
            self.note_read(&key, None, start_ts);
        }
        let commit_ts = match promise {
            Promise::Committed(_) => return Ok(()),
            Promise::Locked(commit_ts) => {
                self.race_with_recovery().await?;
                commit_ts
            }
            Promise::Nothing => {
                left.retain(|key| *key != self.plan.primary);
                self.commit_primary().await?
            }
        };
        let answers = self.port.ask(&left, |keys| commit(start_ts, commit_ts, keys)).await?;
        if answers.iter().any(|(_, answer)| answer.error.is_some()) {
            self.port.history().tell(start_ts, Fate::RolledBack);
        }
        Ok(())
    }

    /// Sometimes inserts a key and deletes it again, which an optimistic transaction sends as `CheckNotExists`.
    fn insert_and_delete(&mut self) -> Option<Bytes> {
        if self.plan.for_update_ts > 0 || self.port.rng.chance(600) {
            return None;
        }
        let mut key = queries::any_key(&mut self.port.rng);
        // Most keys of the workload exist, and would end the transaction.
        if self.plan.writes.contains_key(&key) || self.port.rng.chance(900) {
            key = [&key[..], b"-"].concat().into();
        }
        self.plan.writes.insert(key.clone(), Write::CheckNotExists);
        Some(key)
    }

    /// Sometimes derives the commit timestamp from the locks, as a resolver beside a slow client does. It must find the
    /// one that the client was promised (T-FATE).
    async fn race_with_recovery(&mut self) -> Step<()> {
        if self.port.rng.chance(300) {
            let (primary_lock, lock_version) = (self.plan.primary.clone(), self.start_ts);
            let lock = LockInfo { primary_lock, lock_version, ..Default::default() };
            self.port.ask_primary(&lock, 0, u64::MAX, true).await?;
        }
        Ok(())
    }

    /// Notes what others may see from now on.
    fn announce(&self) {
        let mut history = self.port.history();
        let record = history.of(self.start_ts);
        record.primary = Some(self.plan.primary.clone());
        for (key, write) in &self.plan.writes {
            record.holds.entry(key.clone()).or_insert(self.start_ts);
            match write {
                Write::Put(value) => _ = record.writes.insert(key.clone(), Some(value.clone())),
                Write::Delete => _ = record.writes.insert(key.clone(), None),
                Write::Lock | Write::SharedLock | Write::CheckNotExists => {}
            }
        }
    }

    async fn prewrite(&mut self, mut keys: Vec<Bytes>) -> Step<Promise> {
        let mut promises = Vec::new();
        for _ in 0..PATIENCE {
            let plan = &self.plan;
            let answers = self.port.ask(&keys, |keys| plan.prewrite(keys)).await?;
            let (refused, granted): (Vec<_>, Vec<_>) =
                answers.into_iter().partition(|(_, answer)| !answer.errors.is_empty());
            promises.extend(granted.into_iter().map(|(_, answer)| (answer.one_pc_commit_ts, answer.min_commit_ts)));
            if refused.is_empty() {
                return Ok(self.take_promises(&promises));
            }
            keys = refused.iter().flat_map(|(keys, _)| keys.clone()).collect();
            let errors: Vec<KeyError> = refused.into_iter().flat_map(|(_, answer)| answer.errors).collect();
            if errors.iter().any(|error| error.locked.is_none()) {
                return Err(self.abort().await?);
            }
            self.give_way(errors).await?;
        }
        Err(self.abort().await?)
    }

    /// All keys are locked. Are some of them committed, and so all of them?
    fn take_promises(&self, promises: &[(u64, u64)]) -> Promise {
        let in_one_phase = promises.iter().map(|(one_phase, _)| *one_phase).max().unwrap_or_default();
        let promise = match promises.iter().map(|(_, least)| *least).min() {
            _ if in_one_phase > 0 => Promise::Committed(in_one_phase),
            None | Some(0) => return Promise::Nothing,
            Some(_) => Promise::Locked(promises.iter().map(|(_, least)| *least).max().unwrap_or_default()),
        };
        if let Promise::Committed(commit_ts) | Promise::Locked(commit_ts) = promise {
            self.port.env().counters().promised += 1;
            self.acknowledge(commit_ts);
        }
        promise
    }

    fn acknowledge(&self, commit_ts: u64) {
        let mut history = self.port.history();
        history.tell(self.start_ts, Fate::Committed(commit_ts));
        let now = history.stamp();
        history.of(self.start_ts).acknowledged = Some(now);
    }

    /// The transaction is committed as soon as its primary key is.
    pub(super) async fn commit_primary(&mut self) -> Step<u64> {
        loop {
            let commit_ts = self.port.timestamp().await?;
            let primary = &self.plan.primary;
            let request = commit(self.start_ts, commit_ts, std::slice::from_ref(primary));
            let answer = self.port.ask_for(primary, request).await?;
            match answer.error {
                Some(error) if error.commit_ts_expired.is_some() => {} // somebody has read past its locks
                Some(_) => {
                    self.port.history().tell(self.start_ts, Fate::RolledBack);
                    return Err(Stop::Aborted);
                }
                None => {
                    self.acknowledge(commit_ts);
                    return Ok(commit_ts);
                }
            }
        }
    }

    /// Gives the transaction up, and sometimes leaves it to others to find out.
    pub(super) async fn abort(&mut self) -> Step<Stop> {
        let keys: Vec<Bytes> = self.plan.locked_keys().cloned().collect();
        // If only a `CheckNotExists` has failed, an async commit has all its locks and a resolver may commit it.
        let is_undetermined = self.plan.asks_for_less && keys.len() < self.plan.writes.len();
        if is_undetermined || self.port.rng.chance(200) {
            return Ok(Stop::Aborted);
        }
        let plan = &self.plan;
        if plan.for_update_ts > 0 {
            self.port.ask(&keys, |keys| plan.pessimistic_rollback(keys)).await?;
        }
        if self.port.history().of(self.start_ts).primary.is_none() {
            return Ok(Stop::Aborted);
        }
        let answers = self.port.ask(&keys, |keys| plan.rollback(keys)).await?;
        let is_refused = answers.iter().any(|(_, answer)| answer.error.is_some());
        // It was never asked to be committed: being told that it is contradicts all that anybody may be told.
        let fate = if is_refused { Fate::Committed(0) } else { Fate::RolledBack };
        self.port.history().tell(self.start_ts, fate);
        Ok(Stop::Aborted)
    }
}
