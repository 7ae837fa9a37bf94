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

use super::blockers::{Blocker, MANY_TRANSACTIONS};
use super::locks::TxnStatus;
use crate::budget::Budget;
use crate::error::{Error, Result};
use crate::layout::Layout;
use crate::oversize::{self, Largest};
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
        let key = key.into();
        oversize::check((&key, 0))?;
        self.get_within(&key, &mut self.sender.budget()).await.map_err(|error| oversize::explain(error, (&key, 0)))
    }

    async fn get_within(&self, key: &Bytes, budget: &mut Budget) -> Result<Option<Bytes>> {
        loop {
            let (context, version) = (self.context(), self.ts);
            let request = GetRequest { context, key: key.clone(), version, ..Default::default() };
            let answer = self.sender.ask_key(key, &request, budget).await?;
            match answer.error {
                None => return Ok((!answer.not_found).then_some(answer.value)),
                Some(error) => self.pass(vec![error], budget).await?,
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
        let keys: Vec<Bytes> = wanted.into_iter().map(Into::into).collect();
        let largest = Largest::check_keys(&keys)?;
        let read = |keys| async { self.batch_get_within(keys, &mut self.sender.budget()).await };
        oversize::read_in_parts(&keys, read).await.map(BTreeMap::from_iter).map_err(|error| largest.explain(error))
    }

    async fn batch_get_within(&self, mut left: Vec<Bytes>, budget: &mut Budget) -> Result<BTreeMap<Bytes, Bytes>> {
        let mut found = BTreeMap::new();
        while !left.is_empty() {
            let (context, version) = (self.context(), self.ts);
            let request = |part: &[Bytes]| BatchGetRequest {
                context: context.clone(),
                keys: part.to_vec(),
                version,
                ..Default::default()
            };
            let answers = self.sender.ask_all(std::mem::take(&mut left), request, budget).await?;
            let mut errors = Vec::new();
            for (part, answer) in answers {
                if let Some(error) = answer.error {
                    errors.push(error);
                    left.extend(part);
                    continue;
                }
                for KvPair { key, value, error, .. } in answer.pairs {
                    match error {
                        None => _ = found.insert(key, value),
                        Some(error) => {
                            errors.push(*error);
                            left.push(key);
                        }
                    }
                }
            }
            self.pass(errors, budget).await?;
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
    pub(super) async fn pass(&self, errors: Vec<KeyError>, budget: &mut Budget) -> Result<()> {
        if errors.is_empty() {
            return Ok(());
        }
        let lock_of = |mut error: KeyError| error.locked.take().ok_or_else(|| Error::of_key(self.ts, error));
        let locks = errors.into_iter().map(lock_of).collect::<Result<_>>()?;
        let blockers = self.sender.check_blockers(locks, Some(self.ts), budget).await?;
        for Blocker { locks, txn_status } in &blockers {
            let start_ts = locks[0].lock_version;
            match *txn_status {
                TxnStatus::Open(_) => {}
                TxnStatus::Committed(commit_ts) if commit_ts <= self.ts => self.passed().through.push(start_ts),
                TxnStatus::Later | TxnStatus::Committed(_) | TxnStatus::RolledBack => self.passed().past.push(start_ts),
            }
        }
        let (decided, open): (Vec<_>, _) = blockers.into_iter().partition(Blocker::is_decided);
        // Each transaction is passed only once, so this is progress through a long run of dead ones.
        if decided.len() >= MANY_TRANSACTIONS {
            budget.begin_step(self.sender.cluster().now());
        }
        for Blocker { locks, txn_status } in decided {
            // For the next readers, who repeat this if it fails.
            let (sender, mut budget) = (self.sender.clone(), self.sender.budget());
            self.sender
                .cluster()
                .spawn(Box::pin(async move { _ = sender.finish(&locks, txn_status, &mut budget).await }));
        }
        self.sender.wait_for(&open, budget).await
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
        let Some(mut answer) = self.sender.attempt(region, request, budget).await? else { return Ok(None) };
        let in_pairs = answer.pairs.iter_mut().filter_map(|pair| Some(*pair.error.take()?));
        let errors = Vec::from_iter(answer.error.into_iter().chain(in_pairs));
        if !errors.is_empty() {
            // The repeated request passes all locks of these transactions.
            return self.pass(errors, budget).await.map(|()| None);
        }
        let is_full = answer.pairs.len() >= limit as usize;
        let stopped_at = answer.pairs.last().filter(|_| is_full).map(|pair| pair.key.clone());
        let pairs = answer.pairs.into_iter().map(|pair| (pair.key, pair.value)).collect();
        Ok(Some(Page { pairs, stopped_at }))
    }
}
