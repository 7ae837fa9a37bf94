//! The calls of a transaction. Writes are buffered in memory until the commit.
//!
//! Owned by the caller. Invariant: a call that fails or is cancelled leaves the transaction as it was, so the caller
//! may go on with it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, Stream, StreamExt};

use super::blind::Blind;
use super::buffer::{Buffer, Write};
use super::read_set::ReadSet;
use super::{Mode, Snapshot};
use crate::error::{Error, Result};
use crate::scan::Range;
use crate::sender::Sender;
use crate::{Cluster, Pair};

/// A transaction with snapshot isolation.
///
/// It reads the data at its start timestamp, and buffers its writes in memory until [`commit`](Self::commit). Snapshot
/// isolation allows write skew, so [`lock`](Self::lock) every key that a decision depends on.
///
/// A read, write or lock that fails or is cancelled has no effect, and the transaction can continue. If the transaction
/// is dropped, other writers wait about three seconds for its locks to expire; [`rollback`](Self::rollback) releases
/// them at once.
pub struct Transaction<C> {
    start_ts: u64,
    pub(super) snapshot: Snapshot<C>,
    pub(super) mode: Mode,
    /// The clock when it began.
    pub(super) began: Duration,
    /// A pessimistic transaction holds the lock of every key in here.
    pub(super) buffer: Buffer,
    /// Empty in an optimistic transaction, whose prewrite checks every key.
    pub(super) read_set: ReadSet,
    /// See `read_set.rs`. Released programs rely on the weaker check.
    pub(super) is_strict: bool,
    /// Set if it reads nothing, and knew all its writes when it began.
    pub(super) blind: Option<Blind>,
    /// The keys that a strict transaction has locked, in that order, each with the timestamp of its lock.
    pub(super) lock_order: Vec<(Bytes, u64)>,
    /// The primary key, once it is fixed. Always in the buffer.
    pub(super) primary: Option<Bytes>,
    /// The timestamp of the last pessimistic lock that it acquired; 0 without any.
    pub(super) for_update_ts: u64,
    /// The timestamp of the last lock request, successful or not.
    pub(super) requested_ts: u64,
    /// Keys that a failed or cancelled call may have locked.
    pub(super) unconfirmed: BTreeSet<Bytes>,
    /// Heartbeats are sent while this exists.
    pub(super) heartbeat_guard: Option<Arc<()>>,
    /// In `transact`, the start timestamp of the first attempt, by which stores order contending transactions; else 0.
    pub(super) task_id: u64,
    /// A store has rejected its only prewrite, a one-phase commit, with a write conflict. It has then left no lock.
    pub(super) has_lost_in_one_phase: bool,
    /// It has removed an expired lock. The next blocking lock is probably of the same dead client, so it does not wait.
    pub(super) has_met_dead_client: bool,
}

impl<C: Cluster> Transaction<C> {
    pub(super) fn new(snapshot: Snapshot<C>, mode: Mode) -> Self {
        let began = snapshot.sender().cluster().now();
        let (buffer, primary, for_update_ts, requested_ts, unconfirmed, heartbeat_guard) = Default::default();
        Self {
            start_ts: snapshot.ts(),
            snapshot,
            mode,
            began,
            buffer,
            read_set: ReadSet::default(),
            is_strict: false,
            blind: None,
            lock_order: Vec::new(),
            primary,
            for_update_ts,
            requested_ts,
            unconfirmed,
            heartbeat_guard,
            task_id: 0,
            has_lost_in_one_phase: false,
            has_met_dead_client: false,
        }
    }

    /// The start timestamp, which identifies the transaction and at which it reads.
    pub fn start_ts(&self) -> u64 {
        self.start_ts
    }

    /// The timestamp of its snapshot. It exceeds the start timestamp only in a strict transaction.
    #[doc(hidden)]
    pub fn read_ts(&self) -> u64 {
        self.snapshot.ts()
    }

    /// Whether it has written or locked the key.
    #[doc(hidden)]
    pub fn holds(&self, key: &Bytes) -> bool {
        self.buffer.contains(key)
    }

    /// The mode with which the transaction began.
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// The timestamp of the latest pessimistic lock (TiKV's `for_update_ts`), at which [`lock`](Self::lock) read the
    /// newly locked values. It is 0 without such a lock.
    pub fn locked_as_of(&self) -> u64 {
        self.for_update_ts
    }

    /// The primary key, whose state decides the outcome; `None` until a key is written or locked. In an optimistic
    /// transaction it is the least such key so far.
    pub fn primary(&self) -> Option<Bytes> {
        self.primary.clone().or_else(|| self.buffer.keys().next().cloned())
    }

    pub(super) fn sender(&self) -> &Sender<C> {
        self.snapshot.sender()
    }

    /// Reads a key: the transaction's own write, or else the value at its start timestamp.
    ///
    /// If the transaction then writes the key, and another has written it since that timestamp, the commit fails with
    /// [`Error::Conflict`]. A pessimistic transaction avoids that conflict by reading with [`lock`](Self::lock).
    ///
    /// # Errors
    /// Those of [`Snapshot::get`], as for all reads of a transaction.
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<Bytes>> {
        let key = key.into();
        match self.buffer.written(&key) {
            Some(value) => Ok(value),
            None => self.snapshot.get(key.clone()).await.inspect(|_| self.record_reads([key])),
        }
    }

    /// Like [`get`](Self::get), for several keys. Returns the pairs that exist.
    pub async fn batch_get(
        &self,
        wanted: impl IntoIterator<Item = impl Into<Bytes>>,
    ) -> Result<BTreeMap<Bytes, Bytes>> {
        let (mut own, mut others) = (BTreeMap::new(), Vec::new());
        for key in wanted.into_iter().map(Into::into) {
            match self.buffer.written(&key) {
                Some(value) => own.extend(value.map(|value| (key, value))),
                None => others.push(key),
            }
        }
        own.extend(self.snapshot.batch_get(others.clone()).await?);
        self.record_reads(others);
        Ok(own)
    }

    /// Like [`Snapshot::scan`], with the writes that the transaction has made before this call.
    pub fn scan<R: RangeBounds<Bytes>>(&self, range: R) -> impl Stream<Item = Result<Pair>> + Send + use<C, R> {
        self.record_scan(&range);
        let own = self.own(&range);
        overlay(self.snapshot.scan(range), own, false)
    }

    /// Like [`scan`](Self::scan), in descending key order.
    pub fn scan_backwards<R: RangeBounds<Bytes>>(
        &self,
        range: R,
    ) -> impl Stream<Item = Result<Pair>> + Send + use<C, R> {
        self.record_scan(&range);
        let own = self.own(&range);
        overlay(self.snapshot.scan_backwards(range), own, true)
    }

    /// What this transaction has written in a range.
    fn own(&self, range: &impl RangeBounds<Bytes>) -> BTreeMap<Bytes, Option<Bytes>> {
        Range::of(range).map(|range| self.buffer.written_in(range)).unwrap_or_default()
    }

    /// Buffers a write. A pessimistic transaction locks the key first.
    ///
    /// # Errors
    /// Those of [`lock`](Self::lock), in a pessimistic transaction.
    pub async fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<()> {
        let key = key.into();
        self.lock_for_write(&key).await?;
        self.overwrite(key, Write::Put(value.into()));
        Ok(())
    }

    /// Like [`put`](Self::put), for a key that must not exist.
    ///
    /// The commit fails with [`Error::Exists`] if the key has a committed value that this transaction did not delete
    /// before, even if the transaction puts or deletes the key afterwards.
    ///
    /// # Errors
    /// [`Error::Exists`] if this transaction has written a value to the key, and those of [`put`](Self::put).
    pub async fn insert(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<()> {
        let key = key.into();
        if let Some(Some(_)) = self.buffer.written(&key) {
            return Err(Error::Exists { key });
        }
        self.lock_for_write(&key).await?;
        self.buffer.insert(key, value.into());
        Ok(())
    }

    /// Buffers the deletion of a key. It locks and fails as [`put`](Self::put) does.
    pub async fn delete(&mut self, key: impl Into<Bytes>) -> Result<()> {
        let key = key.into();
        self.lock_for_write(&key).await?;
        self.overwrite(key, Write::Delete);
        Ok(())
    }

    fn overwrite(&mut self, key: Bytes, write: Write) {
        // After its first write of a key, the transaction reads its own value.
        if self.mode.is_pessimistic && !self.is_strict && self.buffer.written(&key).is_none() {
            self.read_set.on_write(&key);
        }
        self.buffer.set(key, write);
    }

    async fn lock_for_write(&mut self, key: &Bytes) -> Result<()> {
        match self.mode.is_pessimistic && !self.buffer.contains(key) {
            true => self.acquire(vec![key.clone()], false).await,
            false => Ok(()),
        }
    }

    /// Keeps other transactions from writing these keys until this one ends, and returns their values, with this
    /// transaction's own writes applied.
    ///
    /// A pessimistic transaction locks them now and gets the latest values, which may be newer than its snapshot. An
    /// optimistic one gets the values of its snapshot, and its commit fails if another transaction has written one.
    ///
    /// # Errors
    /// [`Error::Deadlock`], [`Error::TimedOut`] if the keys stay locked, or [`Error::Refused`], among others. The call
    /// then locks none of them.
    pub async fn lock(&mut self, keys: impl IntoIterator<Item = impl Into<Bytes>>) -> Result<BTreeMap<Bytes, Bytes>> {
        let keys: BTreeSet<Bytes> = keys.into_iter().map(Into::into).collect();
        let new: Vec<Bytes> = keys.iter().filter(|key| !self.buffer.contains(key)).cloned().collect();
        if self.mode.is_pessimistic {
            self.acquire(new, true).await?;
            self.read_set.on_refresh(&keys);
        } else {
            let mut values = self.snapshot.batch_get(new.clone()).await?;
            for key in new {
                let value = values.remove(&key);
                self.buffer.set(key, Write::Lock(value));
            }
        }
        Ok(keys.into_iter().filter_map(|key| self.buffer.latest(&key).map(|value| (key, value))).collect())
    }

    /// Abandons the transaction and releases its locks. A lock that cannot be reached expires.
    pub async fn rollback(mut self) {
        self.heartbeat_guard = None;
        let locked: Vec<Bytes> = self.buffer.keys().chain(&self.unconfirmed).cloned().collect();
        self.release(locked).await;
    }
}

/// Pairs with others in their place, in the same order.
fn overlay(
    below: impl Stream<Item = Result<Pair>> + Send,
    own: BTreeMap<Bytes, Option<Bytes>>,
    reverse: bool,
) -> impl Stream<Item = Result<Pair>> + Send {
    let below = Box::pin(below).peekable();
    stream::unfold((below, own), move |(mut below, mut own)| async move {
        loop {
            let next = std::pin::Pin::new(&mut below).peek().await;
            let own_key = if reverse { own.last_key_value() } else { own.first_key_value() }.map(|(key, _)| key);
            let own_is_next = match (next, own_key) {
                (Some(Err(_)), _) | (Some(_), None) => false,
                (None, own_key) => own_key.is_some(),
                (Some(Ok((key, _))), Some(own_key)) => {
                    if reverse {
                        own_key >= key
                    } else {
                        own_key <= key
                    }
                }
            };
            if !own_is_next {
                let pair = below.next().await?;
                return Some((pair, (below, own)));
            }
            let (key, value) = if reverse { own.pop_last() } else { own.pop_first() }?;
            // The same key below is hidden.
            let hidden = |pair: &Result<Pair>| matches!(pair, Ok((below, _)) if *below == key);
            let _hidden = std::pin::Pin::new(&mut below).next_if(hidden).await;
            if let Some(value) = value {
                return Some((Ok((key, value)), (below, own)));
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use futures_util::TryStreamExt;

    use super::*;

    #[test]
    fn own_writes_stand_in_front_of_what_was_there() {
        let pair = |key: &'static str, value: &'static str| (Bytes::from(key), Bytes::from(value));
        let below = [pair("a", "1"), pair("b", "2"), pair("d", "4")];
        let own = BTreeMap::from([
            (Bytes::from("b"), None),
            (Bytes::from("c"), Some("own".into())),
            (Bytes::from("d"), Some("own".into())),
            (Bytes::from("e"), None),
        ]);
        let mut expected = vec![pair("a", "1"), pair("c", "own"), pair("d", "own")];
        for reverse in [false, true] {
            let mut below = below.to_vec();
            if reverse {
                below.reverse();
                expected.reverse();
            }
            let merged = overlay(stream::iter(below.into_iter().map(Ok)), own.clone(), reverse);
            assert_eq!(pollster::block_on(merged.try_collect::<Vec<Pair>>()).unwrap(), expected);
        }
    }
}
