//! The calls of one transaction of a [program](super::program), each checked against what the earlier ones promised.
//!
//! Owned by the program's task. What it reads of other transactions goes into the history. The rest is checked at once:
//!
//! | invariant | |
//! |---|---|
//! | C-OWN | a transaction reads its own writes, a locked key keeps its value, a failed call has no effect, and the primary key is one that it holds |
//! | C-SCAN | a scan returns keys of its range, once each and in order |
//! | C-INSERT | `Exists` is returned only for an inserted key that has a value. A successful insert counts as a read of no value |

use std::cell::OnceCell;
use std::collections::BTreeSet;

use bytes::Bytes;
use client_core::{Error, Snapshot, Transaction};
use futures_util::TryStreamExt;

use super::super::queries;
use super::super::reads::Values;
use super::program::{draw_range, scanned};
use super::{Process, World};
use crate::show::{Show, outcome};
use crate::snapshot_isolation::{Read, time};

/// Microseconds within which a call is cancelled: about as long as one takes.
const CANCEL_WITHIN: u64 = 6_000;

/// What the calls of one transaction have promised so far.
pub(super) struct Model<'a> {
    pub(super) process: &'a mut Process,
    keys: &'a [Bytes],
    start_ts: u64,
    /// The timestamp of the snapshot, which is fixed once it `has_read`.
    read_ts: u64,
    has_read: bool,
    written: Values,
    /// What `lock` has returned for keys that were not written.
    locked: Values,
    must_be_new: BTreeSet<Bytes>,
    /// The values of the keys whose last read came from the snapshot.
    read_at_start: Values,
    /// Reads that a successful commit implies, such as of an overwritten value at the moment of its lock.
    implied_reads: Vec<Read>,
    /// As in `Database`, locked values equal those of the snapshot.
    is_strict: bool,
    /// The previous attempt's locks, with which a strict retry begins.
    inherited: BTreeSet<Bytes>,
    /// The error of the first call that failed.
    failure: OnceCell<Error>,
    values_written: u64,
}

impl<'a> Model<'a> {
    pub(super) fn new(process: &'a mut Process, keys: &'a [Bytes], txn: &Transaction<World>, is_strict: bool) -> Self {
        let (written, locked, must_be_new, read_at_start, implied_reads, values_written) = Default::default();
        Self {
            process,
            keys,
            start_ts: txn.start_ts(),
            read_ts: txn.read_ts(),
            has_read: false,
            written,
            locked,
            must_be_new,
            read_at_start,
            implied_reads,
            is_strict,
            inherited: keys.iter().filter(|key| txn.holds(key)).cloned().collect(),
            failure: OnceCell::new(),
            values_written,
        }
    }

    pub(super) async fn make_calls(&mut self, txn: &mut Transaction<World>) {
        for _ in 0..self.process.rng.within(1..=7) {
            let cancellation = self.process.draw_deadline(120, CANCEL_WITHIN);
            if cancellation.cuts_short(self.make_call(txn)).await.is_none() {
                self.process.env.count_call("any", "cancelled");
            }
            if self.is_strict && !self.has_read {
                self.read_ts = txn.read_ts();
            }
            let is_held = |key: &Bytes| self.written.contains_key(key) || self.locked.contains_key(key);
            let stray = txn.primary().filter(|key| !is_held(key) && !self.inherited.contains(key));
            require!(
                self.process.env,
                "C-OWN",
                stray.is_none(),
                "the primary key {} is neither written nor locked",
                stray.show()
            );
        }
    }

    pub(super) fn take_failure(&mut self) -> Option<Error> {
        self.failure.take()
    }

    /// The reads that hold if the transaction commits.
    pub(super) fn take_implied_reads(&mut self) -> Vec<Read> {
        std::mem::take(&mut self.implied_reads)
    }

    /// Adds what a successful commit implies to the history.
    pub(super) fn record_commit(&mut self) {
        self.process.env.history().of(self.start_ts).reads.append(&mut self.implied_reads);
        if self.is_strict {
            self.record_locked_values();
        }
    }

    /// Records that the locked values are those of the snapshot, as a strict transaction promises with its outcome.
    pub(super) fn record_locked_values(&self) {
        self.locked.iter().for_each(|(key, value)| self.record_read(key, value.clone(), self.read_ts));
    }

    pub(super) async fn read_and_write(&mut self, txn: &mut Transaction<World>) -> Result<(), Error> {
        for _ in 0..self.keys.len() {
            let (key, value) = (self.draw_key(), self.draw_value());
            self.saw(&key, txn.get(key.clone()).await?);
            txn.put(key.clone(), value.clone()).await?;
            self.wrote(txn, key, Some(value));
        }
        Ok(())
    }

    /// Writes without holding the keys: only the other transactions' holds order it.
    pub(super) async fn write_blindly(&mut self, txn: &mut Transaction<World>) -> Result<(), Error> {
        for key in self.draw_keys().into_iter().chain([self.draw_key()]) {
            let value = self.draw_value();
            txn.put(key.clone(), value.clone()).await?;
            self.wrote(txn, key, Some(value));
        }
        self.process.env.history().of(self.start_ts).holds.clear();
        Ok(())
    }

    async fn make_call(&mut self, txn: &mut Transaction<World>) {
        let (key, some) = (self.draw_key(), self.draw_keys());
        match self.process.rng.below(100) {
            0..8 => {
                let value = self.counted("get", txn.get(key.clone()).await);
                value.into_iter().for_each(|value| self.saw(&key, value));
            }
            8..14 => {
                let Some(found) = self.counted("batch_get", txn.batch_get(some.clone()).await) else { return };
                require!(
                    self.process.env,
                    "C-OWN",
                    found.keys().all(|key| some.contains(key)),
                    "a batch get of {} returned other keys: {:?}",
                    some.show(),
                    found.keys().map(|key| crate::history::text(key)).collect::<Vec<_>>()
                );
                some.iter().for_each(|key| self.saw(key, found.get(key).cloned()));
            }
            14..24 => {
                let (range, reverse) = (draw_range(&mut self.process.rng, self.keys), self.process.rng.chance(500));
                let pairs = match reverse {
                    false => self.counted("scan", txn.scan(range.clone()).try_collect().await),
                    true => self.counted("scan_backwards", txn.scan_backwards(range.clone()).try_collect().await),
                };
                let values = pairs
                    .map(|pairs| scanned(&self.process.env, pairs, self.keys, &range, reverse))
                    .unwrap_or_default();
                values.into_iter().for_each(|(key, value)| self.saw(&key, value));
            }
            24..30 => self.read_snapshot(&self.process.transactions().snapshot_at(self.start_ts)).await,
            30..52 => {
                let value = self.draw_value();
                if self.counted("put", txn.put(key.clone(), value.clone()).await).is_some() {
                    self.wrote(txn, key, Some(value));
                }
            }
            52..64 => self.insert(txn, key).await,
            64..80 => {
                if self.counted("delete", txn.delete(key.clone()).await).is_some() {
                    self.wrote(txn, key, None);
                }
            }
            80..97 => self.lock(txn, some).await,
            _ => self.process.pause(100_000).await,
        }
    }

    async fn insert(&mut self, txn: &mut Transaction<World>, key: Bytes) {
        let (value, own) = (self.draw_value(), self.written.get(&key).cloned());
        let inserted = txn.insert(key.clone(), value.clone()).await;
        require!(
            self.process.env,
            "C-INSERT",
            matches!(inserted, Err(Error::Exists { .. })) == matches!(own, Some(Some(_))),
            "an insert of key {} returned {}; the transaction's own value for it: {}",
            key.show(),
            outcome(&inserted),
            own.clone().flatten().show()
        );
        if self.counted("insert", inserted).is_some() {
            if own.is_none() {
                self.must_be_new.insert(key.clone());
            }
            self.wrote(txn, key, Some(value));
        }
    }

    async fn lock(&mut self, txn: &mut Transaction<World>, wanted: Vec<Bytes>) {
        let Some(found) = self.counted("lock", txn.lock(wanted.clone()).await) else { return };
        for key in wanted {
            if !self.is_strict {
                self.read_at_start.remove(&key);
            }
            let value = found.get(&key).cloned();
            if let Some(promised) = self.written.get(&key).or(self.locked.get(&key)) {
                require!(
                    self.process.env,
                    "C-OWN",
                    value == *promised,
                    "the transaction holds key {}, but read {} instead of {}",
                    key.show(),
                    value.show(),
                    promised.show()
                );
                continue;
            }
            let ts = self.hold(txn, &key);
            // An inherited lock has returned its value at an earlier time, so only the outcome vouches for it.
            if !self.inherited.contains(&key) {
                self.record_read(&key, value.clone(), ts);
            }
            self.locked.insert(key, value);
        }
    }

    /// Reads at the transaction's timestamp, but not its writes.
    async fn read_snapshot(&mut self, snapshot: &Snapshot<World>) {
        let range = draw_range(&mut self.process.rng, self.keys);
        let Some(pairs) = self.counted("snapshot scan", snapshot.scan(range.clone()).try_collect::<Vec<_>>().await)
        else {
            return;
        };
        if let Some(keys) = self.counted("scan_keys", snapshot.scan_keys(range.clone()).try_collect::<Vec<_>>().await) {
            let expected: Vec<Bytes> = pairs.iter().map(|(key, _)| key.clone()).collect();
            require!(
                self.process.env,
                "C-SCAN",
                keys == expected,
                "in one snapshot, a key-only scan returned {} and a full scan {}",
                keys.show(),
                expected.show()
            );
        }
        for (key, value) in scanned(&self.process.env, pairs, self.keys, &range, false) {
            self.record_read(&key, value, snapshot.ts());
        }
    }

    pub(super) async fn check_inserts(&mut self, committed: &Result<u64, Error>, is_pessimistic: bool) {
        let absent_at = match committed {
            Ok(commit_ts) => commit_ts - 1,
            Err(Error::Exists { key }) => {
                require!(
                    self.process.env,
                    "C-INSERT",
                    self.must_be_new.contains(key),
                    "the commit failed with Exists for key {}, which the transaction did not insert",
                    key.show()
                );
                // A pessimistic transaction may have met a value that is newer than its snapshot.
                let found = self.process.transactions().snapshot_at(self.start_ts).get(key.clone()).await;
                let is_absent = !is_pessimistic && matches!(found, Ok(None));
                return require!(
                    self.process.env,
                    "C-INSERT",
                    !is_absent,
                    "the commit failed with Exists for key {}, which has no value",
                    key.show()
                );
            }
            Err(_) => return,
        };
        for key in &self.must_be_new {
            self.record_read(key, None, absent_at);
        }
    }

    fn counted<T>(&self, call: &'static str, result: Result<T, Error>) -> Option<T> {
        self.process.count(call, &result);
        result.map_err(|error| self.failure.set(error)).ok()
    }

    /// A read of the transaction's snapshot, with its own writes applied.
    fn saw(&mut self, key: &Bytes, value: Option<Bytes>) {
        match self.written.get(key) {
            Some(own) => {
                require!(
                    self.process.env,
                    "C-OWN",
                    value == *own,
                    "key {}: the transaction read {} instead of its own write, {}",
                    key.show(),
                    value.show(),
                    own.show()
                )
            }
            None => {
                self.has_read = true;
                self.read_at_start.insert(key.clone(), value.clone());
                self.record_read(key, value, self.read_ts);
            }
        }
    }

    fn record_read(&self, key: &Bytes, value: Option<Bytes>, ts: u64) {
        self.process.env.history().of(self.start_ts).reads.push(Read { key: key.clone(), value, ts });
    }

    /// Notes that no other transaction may write a key from now on. Returns since when.
    fn hold(&self, txn: &Transaction<World>, key: &Bytes) -> u64 {
        let since = if txn.mode().is_pessimistic { txn.locked_as_of() } else { self.start_ts };
        *self.process.env.history().of(self.start_ts).holds.entry(key.clone()).or_insert(since)
    }

    fn wrote(&mut self, txn: &Transaction<World>, key: Bytes, value: Option<Bytes>) {
        let ts = self.hold(txn, &key);
        if let Some(value) =
            self.read_at_start.remove(&key).filter(|_| self.is_strict || !self.must_be_new.contains(&key))
        {
            self.implied_reads.push(Read { key: key.clone(), value, ts });
        }
        let mut history = self.process.env.history();
        let writes = &mut history.of(self.start_ts).writes;
        // A key that is inserted and deleted again gets no version.
        match value.is_none() && self.must_be_new.contains(&key) {
            true => writes.remove(&key),
            false => writes.insert(key.clone(), value.clone()),
        };
        self.written.insert(key, value);
    }

    fn draw_key(&mut self) -> Bytes {
        self.keys[self.process.rng.below(self.keys.len() as u64) as usize].clone()
    }

    /// Up to three, in any order and with duplicates.
    fn draw_keys(&mut self) -> Vec<Bytes> {
        (0..self.process.rng.within(0..=3)).map(|_| self.draw_key()).collect()
    }

    fn draw_value(&mut self) -> Bytes {
        self.values_written += 1;
        let mut text = format!("{}@{}", self.values_written, time(self.start_ts)).into_bytes();
        if self.process.rng.chance(200) {
            text.resize(300, b'.');
        }
        queries::row_of(text)
    }
}
