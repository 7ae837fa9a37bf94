//! What a transaction wants: it gathers writes in memory, and a pessimistic one locks their keys meanwhile.

use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, Stream, StreamExt};
use proto::kvrpcpb::{Mutation, Op, PessimisticLockRequest, PessimisticRollbackRequest, TxnHeartBeatRequest};

use super::{LOCK_LIFE, Mode, Placed, Snapshot, keys};
use crate::budget::Budget;
use crate::error::{Error, Result};
use crate::scan::Range;
use crate::sender::{Item, Sender};
use crate::{Cluster, Pair};

/// For so long a store lets a transaction wait for a lock. Then the client finds out whether the other one still lives, and is back at once: the stores
/// see circles only of transactions that wait.
const LOCK_WAIT: Duration = Duration::from_millis(100);

/// What is to become of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Write {
    /// This value.
    Put(Bytes),
    /// This value, if there is none.
    Insert(Bytes),
    /// Nothing.
    Delete,
    /// What it is, but nobody else may write it.
    Lock,
}

/// See the module. One that is dropped leaves its locks to others, who wait for them for some seconds; [`rollback`](Self::rollback) is kinder.
pub struct Transaction<C> {
    pub(super) snapshot: Snapshot<C>,
    pub(super) mode: Mode,
    /// The clock when it began.
    began: Duration,
    pub(super) writes: BTreeMap<Bytes, Write>,
    /// The key at which the transaction is decided, once it has one.
    pub(super) primary: Option<Bytes>,
    /// As of when its pessimistic locks were taken; 0 without any.
    pub(super) for_update_ts: u64,
    /// While it is there, the stores are told that the transaction lives.
    sign_of_life: Option<Arc<()>>,
}

impl<C: Cluster> Transaction<C> {
    pub(super) fn new(snapshot: Snapshot<C>, mode: Mode) -> Self {
        let began = snapshot.sender().cluster().now();
        Self { snapshot, mode, began, writes: BTreeMap::new(), primary: None, for_update_ts: 0, sign_of_life: None }
    }

    /// Its name, and as of when it reads.
    pub fn start_ts(&self) -> u64 {
        self.snapshot.ts()
    }

    /// How it works.
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// As of when the values were that [`lock`](Self::lock) returned last, in a pessimistic transaction.
    pub fn locked_as_of(&self) -> u64 {
        self.for_update_ts
    }

    /// The key at which it is decided, as soon as it has written or locked one.
    pub fn primary(&self) -> Option<Bytes> {
        self.primary.clone().or_else(|| self.writes.keys().next().cloned())
    }

    pub(super) fn sender(&self) -> &Sender<C> {
        self.snapshot.sender()
    }

    /// The value of a key: what this transaction has written, or else what was there when it began.
    ///
    /// # Errors
    /// As [`Snapshot::get`]; so are those of all that reads.
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<Bytes>> {
        let key = key.into();
        match self.writes.get(&key).and_then(written) {
            Some(value) => Ok(value),
            None => self.snapshot.get(key).await,
        }
    }

    /// The values of those keys that have one.
    pub async fn batch_get(
        &self,
        wanted: impl IntoIterator<Item = impl Into<Bytes>>,
    ) -> Result<BTreeMap<Bytes, Bytes>> {
        let (mut own, mut others) = (BTreeMap::new(), Vec::new());
        for key in wanted.into_iter().map(Into::into) {
            match self.writes.get(&key).and_then(written) {
                Some(value) => own.extend(value.map(|value| (key, value))),
                None => others.push(key),
            }
        }
        own.extend(self.snapshot.batch_get(others).await?);
        Ok(own)
    }

    /// All pairs of a range in the order of keys, fetched as they are taken.
    pub fn scan<R: RangeBounds<Bytes>>(&self, range: R) -> impl Stream<Item = Result<Pair>> + Send + use<C, R> {
        let own = self.own(&range);
        overlay(self.snapshot.scan(range), own, false)
    }

    /// The same from the last key to the first.
    pub fn scan_backwards<R: RangeBounds<Bytes>>(
        &self,
        range: R,
    ) -> impl Stream<Item = Result<Pair>> + Send + use<C, R> {
        let own = self.own(&range);
        overlay(self.snapshot.scan_backwards(range), own, true)
    }

    /// What this transaction has written in a range.
    fn own(&self, range: &impl RangeBounds<Bytes>) -> BTreeMap<Bytes, Option<Bytes>> {
        let Some(Range { start, end }) = Range::of(range) else { return BTreeMap::new() };
        let inside = self.writes.range(start..).take_while(|(key, _)| end.is_empty() || **key < end);
        inside.filter_map(|(key, write)| Some((key.clone(), written(write)?))).collect()
    }

    /// Writes a value.
    ///
    /// # Errors
    /// A pessimistic transaction locks the key first, see [`lock`](Self::lock); so does everything here that writes.
    pub async fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<()> {
        self.write(key.into(), Write::Put(value.into())).await
    }

    /// Writes a value where there is none; otherwise the transaction fails, at the latest when it is committed.
    pub async fn insert(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<()> {
        self.write(key.into(), Write::Insert(value.into())).await
    }

    /// Removes a key.
    pub async fn delete(&mut self, key: impl Into<Bytes>) -> Result<()> {
        self.write(key.into(), Write::Delete).await
    }

    async fn write(&mut self, key: Bytes, write: Write) -> Result<()> {
        if self.mode.is_pessimistic && !self.writes.contains_key(&key) {
            self.lock([key.clone()]).await?;
        }
        self.writes.insert(key, write);
        Ok(())
    }

    /// Sees to it that nobody else writes these keys until the transaction is over. Returns the values that they have now, which are newer than what the
    /// transaction reads otherwise. An optimistic one learns when it is committed whether somebody has; its values are those of its beginning.
    ///
    /// # Errors
    /// [`Error::Deadlock`], [`Error::TimedOut`] if others do not give the keys up.
    pub async fn lock(&mut self, keys: impl IntoIterator<Item = impl Into<Bytes>>) -> Result<BTreeMap<Bytes, Bytes>> {
        let keys: Vec<Bytes> = keys.into_iter().map(Into::into).collect();
        let values = match self.mode.is_pessimistic {
            true => self.lock_now(&keys).await?,
            false => self.snapshot.batch_get(keys.clone()).await?,
        };
        keys.into_iter().for_each(|key| _ = self.writes.entry(key).or_insert(Write::Lock));
        Ok(values)
    }

    async fn lock_now(&mut self, wanted: &[Bytes]) -> Result<BTreeMap<Bytes, Bytes>> {
        let Some(first) = wanted.first() else { return Ok(BTreeMap::new()) };
        let primary = self.primary.get_or_insert_with(|| first.clone()).clone();
        let (wanted, mut budget) = (Placed::all(wanted.to_vec()), self.sender().budget());
        loop {
            self.for_update_ts = self.sender().timestamp(&mut budget).await?;
            let asked = self.sender().cluster().now();
            let request = |part: &[Placed]| self.pessimistic_lock(&primary, part);
            let answers = self.sender().ask_all(wanted.clone(), request, &mut budget).await?;
            let (mut found, mut errors) = (BTreeMap::new(), Vec::new());
            for (part, answer) in answers {
                errors.extend(answer.errors);
                let values = answer.values.into_iter().zip(answer.not_founds);
                let present = part.into_iter().zip(values).filter(|(_, (_, absent))| !absent);
                found.extend(present.map(|(key, (value, _))| (key.key, value)));
            }
            if errors.is_empty() {
                self.stay_alive();
                return Ok(found);
            }
            let has_waited = self.sender().cluster().now() - asked >= LOCK_WAIT / 2;
            for error in errors {
                match &error.locked {
                    Some(lock) if has_waited => _ = self.sender().settle(lock, &mut budget).await?,
                    Some(lock) => self.sender().make_way(lock, &mut budget).await?,
                    // Somebody was faster: what counts is the newest value, and the next try sees it.
                    None if error.conflict.is_some() => {}
                    None => return Err(Error::of_key(self.start_ts(), error)),
                }
            }
            // All of them again: a lock of the first try may be lost by now, and then its value is not the newest any more.
        }
    }

    fn pessimistic_lock(&self, primary: &Bytes, part: &[Placed]) -> PessimisticLockRequest {
        let mutation =
            |key: &Placed| Mutation { op: Op::PessimisticLock as i32, key: key.key.clone(), ..Default::default() };
        PessimisticLockRequest {
            mutations: part.iter().map(mutation).collect(),
            primary_lock: primary.clone(),
            start_version: self.start_ts(),
            lock_ttl: self.lock_ttl(),
            for_update_ts: self.for_update_ts,
            wait_timeout: LOCK_WAIT.as_millis() as i64,
            return_values: true,
            min_commit_ts: self.for_update_ts + 1,
            ..Default::default()
        }
    }

    /// Milliseconds from its start on for which its locks count.
    pub(super) fn lock_ttl(&self) -> u64 {
        ttl(self.began, &**self.sender().cluster())
    }

    /// From now on the stores are told again and again that the transaction lives.
    pub(super) fn stay_alive(&mut self) {
        let (Some(primary), None) = (&self.primary, &self.sign_of_life) else { return };
        let sign = Arc::new(());
        let (is_alive, sender, began) = (Arc::downgrade(&sign), self.sender().clone(), self.began);
        let (primary, start_version) = (Placed::new(primary.clone()), self.start_ts());
        self.sign_of_life = Some(sign);
        let cluster = self.sender().cluster().clone();
        cluster.clone().spawn(Box::pin(async move {
            loop {
                cluster.sleep(LOCK_LIFE / 3).await;
                if is_alive.strong_count() == 0 {
                    return;
                }
                let request = TxnHeartBeatRequest {
                    primary_lock: primary.key.clone(),
                    start_version,
                    advise_lock_ttl: ttl(began, &*cluster),
                    ..Default::default()
                };
                // If others have rolled it back, whatever comes next fails.
                let _late = sender.ask(primary.place(), &request, &mut Budget::new(&*cluster, LOCK_LIFE)).await;
            }
        }));
    }

    /// Gives the transaction up, and its locks with it. What cannot be reached now is found out by others.
    pub async fn rollback(mut self) {
        if self.for_update_ts == 0 {
            return;
        }
        self.sign_of_life = None;
        let (start_version, for_update_ts) = (self.start_ts(), self.for_update_ts);
        let request = |part: &[Placed]| PessimisticRollbackRequest {
            start_version,
            for_update_ts,
            keys: keys(part),
            ..Default::default()
        };
        let held = Placed::all(std::mem::take(&mut self.writes).into_keys());
        let _left = self.sender().ask_all(held, request, &mut self.sender().budget()).await;
    }
}

fn ttl(began: Duration, cluster: &impl Cluster) -> u64 {
    (cluster.now() - began + LOCK_LIFE).as_millis() as u64
}

/// What a key has after a write; `None` if the write says nothing about that.
fn written(write: &Write) -> Option<Option<Bytes>> {
    match write {
        Write::Put(value) | Write::Insert(value) => Some(Some(value.clone())),
        Write::Delete => Some(None),
        Write::Lock => None,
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
