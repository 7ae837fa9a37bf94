//! Reads at one timestamp.
//!
//! A lock may belong to a transaction that commits before that timestamp, so the reader checks the transaction's
//! status. Its next request tells the store to skip the lock or to read the value in it, so the read need not wait
//! until the lock is resolved.

use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use proto::kvrpcpb::{BatchGetRequest, Context, GetRequest, KeyError, KvPair, ScanRequest};

use super::locks::{Fate, in_the_way};
use crate::budget::{Budget, Reason};
use crate::error::{Error, Result};
use crate::layout::Layout;
use crate::regions::Region;
use crate::scan::{Page, Range, Source, pairs};
use crate::sender::Sender;
use crate::{Cluster, Pair};

/// Transactions whose locks are no obstacle.
#[derive(Clone, Default)]
struct Passed {
    /// They are not visible.
    past: Vec<u64>,
    /// Their values are read from the locks.
    through: Vec<u64>,
}

/// A consistent, read-only view of the transactional data at one timestamp. It is cheap to clone.
///
/// A snapshot takes no locks and needs no cleanup. It does not hold back garbage collection, so its reads fail once the
/// GC safe point has passed its timestamp.
pub struct Snapshot<C> {
    sender: Sender<C>,
    ts: u64,
    passed: Arc<Mutex<Passed>>,
    /// Its scans leave the values out.
    key_only: bool,
}

impl<C> Clone for Snapshot<C> {
    fn clone(&self) -> Self {
        Self { sender: self.sender.clone(), passed: self.passed.clone(), ..*self }
    }
}

impl<C: Cluster> Snapshot<C> {
    pub(super) fn new(sender: Sender<C>, ts: u64) -> Self {
        Self { sender, ts, passed: Arc::default(), key_only: false }
    }

    /// The timestamp at which the snapshot reads.
    pub fn ts(&self) -> u64 {
        self.ts
    }

    /// Who asks the stores.
    pub(super) fn sender(&self) -> &Sender<C> {
        &self.sender
    }

    fn passed(&self) -> MutexGuard<'_, Passed> {
        // Nothing in here panics half way through a change.
        self.passed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn context(&self) -> Option<Context> {
        let Passed { past, through } = self.passed().clone();
        Some(Context { resolved_locks: past, committed_locks: through, replica_read: true, ..Default::default() })
    }

    /// Reads the value of a key; `None` if it has none.
    ///
    /// # Errors
    /// [`Error::TimedOut`], or [`Error::Refused`], for example if the timestamp is below the GC safe point.
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<Bytes>> {
        self.get_within(&key.into(), &mut self.sender.budget()).await
    }

    async fn get_within(&self, key: &Bytes, budget: &mut Budget) -> Result<Option<Bytes>> {
        loop {
            let (context, version) = (self.context(), self.ts);
            let request = GetRequest { context, key: key.clone(), version, ..Default::default() };
            let answer = self.sender.ask_key(key, &request, budget).await?;
            match answer.error {
                None => return Ok((!answer.not_found).then_some(answer.value)),
                Some(error) => self.pass(error, budget).await?,
            }
        }
    }

    /// Reads several keys, and returns the pairs that exist.
    ///
    /// # Errors
    /// Those of [`get`](Self::get).
    pub async fn batch_get(
        &self,
        wanted: impl IntoIterator<Item = impl Into<Bytes>>,
    ) -> Result<BTreeMap<Bytes, Bytes>> {
        let mut left: Vec<Bytes> = wanted.into_iter().map(Into::into).collect();
        let (mut found, mut budget) = (BTreeMap::new(), self.sender.budget());
        while !left.is_empty() {
            let (context, version) = (self.context(), self.ts);
            let request = |part: &[Bytes]| BatchGetRequest {
                context: context.clone(),
                keys: part.to_vec(),
                version,
                ..Default::default()
            };
            let answers = self.sender.ask_all(std::mem::take(&mut left), request, &mut budget).await?;
            for (part, answer) in answers {
                if let Some(error) = answer.error {
                    self.pass(error, &mut budget).await?;
                    left.extend(part);
                    continue;
                }
                for KvPair { key, value, error, .. } in answer.pairs {
                    match error {
                        None => _ = found.insert(key, value),
                        Some(error) => {
                            self.pass(*error, &mut budget).await?;
                            left.push(key);
                        }
                    }
                }
            }
        }
        Ok(found)
    }

    /// Streams the pairs of a range in key order.
    ///
    /// Pages are fetched on demand, each with a new timeout, so it is cheap to stop early. An error ends the stream.
    pub fn scan<R: RangeBounds<Bytes>>(&self, range: R) -> impl Stream<Item = Result<Pair>> + Send + use<C, R> {
        pairs(self.clone(), Range::of(&range), false)
    }

    /// Like [`scan`](Self::scan), in descending key order.
    pub fn scan_backwards<R: RangeBounds<Bytes>>(
        &self,
        range: R,
    ) -> impl Stream<Item = Result<Pair>> + Send + use<C, R> {
        pairs(self.clone(), Range::of(&range), true)
    }

    /// Like [`scan`](Self::scan), without fetching the values.
    pub fn scan_keys<R: RangeBounds<Bytes>>(&self, range: R) -> impl Stream<Item = Result<Bytes>> + Send + use<C, R> {
        pairs(Self { key_only: true, ..self.clone() }, Range::of(&range), false).map_ok(|(key, _)| key)
    }

    /// Gets past what stops a read, or waits a little.
    pub(super) async fn pass(&self, error: KeyError, budget: &mut Budget) -> Result<()> {
        let Some(lock) = error.locked else { return Err(Error::of_key(self.ts, error)) };
        let fate = self.sender.fate_of(&lock, self.ts, budget).await?;
        match fate {
            Fate::Open => return budget.wait(&**self.sender.cluster(), Reason::Lock, &in_the_way(&lock)).await,
            Fate::Committed(commit_ts) if commit_ts <= self.ts => self.passed().through.push(lock.lock_version),
            Fate::Later | Fate::Committed(_) | Fate::RolledBack => self.passed().past.push(lock.lock_version),
        }
        // For those who come next.
        let (sender, mut budget) = (self.sender.clone(), self.sender.budget());
        self.sender.cluster().spawn(Box::pin(async move {
            // If that fails, somebody else comes upon the lock.
            let _left = sender.finish(&[lock], fate, &mut budget).await;
        }));
        Ok(())
    }
}

impl<C: Cluster> Source<C> for Snapshot<C> {
    fn sender(&self) -> &Sender<C> {
        &self.sender
    }

    fn layout(&self) -> Layout {
        self.sender.txn_layout()
    }

    async fn fetch(
        &self,
        region: &Arc<Region>,
        Range { start, end }: Range,
        reverse: bool,
        limit: u32,
        budget: &mut Budget,
    ) -> Result<Option<Page>> {
        let (start_key, end_key) = if reverse { (end, start) } else { (start, end) };
        let (context, version, key_only) = (self.context(), self.ts, self.key_only);
        let request =
            ScanRequest { context, start_key, end_key, limit, version, reverse, key_only, ..Default::default() };
        let Some(answer) = self.sender.attempt(region, request, budget).await? else { return Ok(None) };
        if let Some(error) = answer.error {
            self.pass(error, budget).await?;
            return Ok(None);
        }
        let is_full = answer.pairs.len() >= limit as usize;
        let mut stopped_at = answer.pairs.last().filter(|_| is_full).map(|pair| pair.key.clone());
        let mut pairs = Vec::with_capacity(answer.pairs.len());
        let began = self.sender.cluster().now();
        for KvPair { key, value, error, .. } in answer.pairs {
            let is_locked = error.is_some();
            let value = match error {
                None => Some(value),
                Some(error) => {
                    self.pass(*error, budget).await?;
                    self.get_within(&key, budget).await?
                }
            };
            // Many locks may take longer than one timeout, so the next page resolves the rest.
            let is_late = is_locked && budget.is_most_of_it(self.sender.cluster().now() - began);
            if is_late {
                stopped_at = Some(key.clone());
            }
            pairs.extend(value.map(|value| (key, value)));
            if is_late {
                break;
            }
        }
        Ok(Some(Page { pairs, stopped_at }))
    }
}
