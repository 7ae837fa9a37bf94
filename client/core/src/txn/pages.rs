//! Reading a whole range of a snapshot in pages.
//!
//! Invariant: a page ends before its first lock. The reader determines the outcome of each locking transaction once,
//! and the next request passes all of that transaction's locks. So a large transaction costs no request per key, and
//! the values in its locks count towards the byte limit.

use std::ops::RangeBounds;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use proto::kvrpcpb::{KvPair, ScanRequest};

use super::{Snapshot, TxnClient};
use crate::budget::Budget;
use crate::bulk::{KeyRange, Page, PageSource, pages};
use crate::error::Result;
use crate::layout::Layout;
use crate::regions::Region;
use crate::scan::{Range, after};
use crate::{Cluster, Maintenance, Pair, Sender};

impl<C: Cluster> Snapshot<C> {
    /// All pairs of a range in key order, in non-empty pages of about [`PAGE_BYTES`](crate::bulk::PAGE_BYTES). It reads
    /// from leaders, and is faster than [`scan`](Self::scan) for a large range.
    pub fn scan_pages<R: RangeBounds<Bytes>>(
        &self,
        range: R,
    ) -> impl Stream<Item = Result<Vec<Pair>>> + Send + use<C, R> {
        pages(self.clone(), Range::of(&range))
    }
}

impl<C: Cluster> TxnClient<C> {
    /// The first locked key of a range, or else its first key with a value. `None` if the range is empty.
    ///
    /// # Errors
    /// [`Error::TimedOut`](crate::Error::TimedOut), [`Error::Refused`](crate::Error::Refused).
    pub async fn first_key(&self, range: impl RangeBounds<Bytes>) -> Result<Option<Bytes>> {
        let Some(Range { start, end }) = Range::of(&range) else { return Ok(None) };
        let range = KeyRange { start, end };
        // Locks first: one that is committed between the two steps is in the snapshot.
        if let Some(lock) = Maintenance::new(self.sender.clone()).locks(range.clone(), 1).await?.pop() {
            return Ok(Some(lock.key));
        }
        pin!(self.snapshot().await?.scan_keys(range)).try_next().await
    }

    /// Divides a range at the region boundaries, for parallel scans. The parts are in order and cover all of it.
    ///
    /// # Errors
    /// [`Error::TimedOut`](crate::Error::TimedOut) while the scheduler does not know a region.
    pub async fn region_ranges(&self, range: impl RangeBounds<Bytes>) -> Result<Vec<KeyRange>> {
        self.sender.region_ranges(self.sender.txn_layout(), Range::of(&range)).await
    }
}

impl<C: Cluster> PageSource<C> for Snapshot<C> {
    type Item = Pair;

    fn sender(&self) -> &Sender<C> {
        Snapshot::sender(self)
    }

    fn layout(&self) -> Layout {
        self.sender().txn_layout()
    }

    fn size((key, value): &Pair) -> usize {
        key.len() + value.len()
    }

    async fn fetch_page(
        &self,
        region: &Arc<Region>,
        Range { start: start_key, end: end_key }: Range,
        limit: u32,
        budget: &mut Budget,
    ) -> Result<Option<Page<Pair>>> {
        let (sender, context, version) = (self.sender(), self.context(), self.ts());
        let scan = ScanRequest { context, start_key, end_key, limit, version, ..Default::default() };
        let send = |store, request| sender.cluster().scan_page(store, request);
        let Some(response) = sender.attempt_page(region, scan, send, budget).await? else { return Ok(None) };
        if let Some(error) = response.base.error {
            self.pass(vec![error], budget).await?;
            return Ok(None);
        }
        let mut pairs = response.base.pairs;
        let is_full = response.extra.is_truncated || pairs.len() >= limit as usize;
        let blocked = pairs.split_off(pairs.iter().position(|pair| pair.error.is_some()).unwrap_or(pairs.len()));
        let resume_at = match blocked.first() {
            Some(locked) => Some(locked.key.clone()),
            None => pairs.last().filter(|_| is_full).map(|last| after(&last.key)),
        };
        let is_stuck = pairs.is_empty() && !blocked.is_empty();
        self.pass(blocked.into_iter().filter_map(|pair| Some(*pair.error?)).collect(), budget).await?;
        if is_stuck {
            // Without progress, the next request shares this one's deadline.
            budget.check(&**sender.cluster(), "a key stays locked")?;
            return Ok(None);
        }
        let items = pairs.into_iter().map(|KvPair { key, value, .. }| (key, value)).collect();
        Ok(Some(Page { items, resume_at }))
    }
}
