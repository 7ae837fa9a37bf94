//! Reading and writing raw pairs together with their TTLs.
//!
//! Invariant: a pair is reported as permanent only if a store has said so. A released store returns no expiry times
//! with a scan, so the client then asks for each key's TTL, and checks that it belongs to the value.

use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::{Stream, TryStreamExt, stream};
use kv_types::timestamp::physical;
use proto::kvrpcpb::{KvPair, RawBatchPutRequest, RawGetKeyTtlRequest, RawScanRequest};

use super::{KeyRange, Page, PageInfo, PageResponse, PageSource, pages};
use crate::budget::Budget;
use crate::error::{Error, Result};
use crate::layout::Layout;
use crate::regions::Region;
use crate::scan::{Range, after};
use crate::sender::Item;
use crate::{Cluster, Pair, RawClient, Sender};

/// The number of concurrent `RawGetKeyTTL` requests of one scan.
const TTL_LOOKUPS: usize = 32;

/// A raw pair and its expiry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RawEntry {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The seconds that were left when the pair was read; 0 if it never expires.
    pub ttl: u64,
    /// The expiry time in Unix seconds; 0 for never. For an older store, which does not report it, it is computed from
    /// `ttl` and the scheduler's clock, and may differ by a second or two between scans.
    pub expires_at: u64,
}

/// A pair to write, and its TTL.
impl Item for (Bytes, (Bytes, u64)) {
    fn key(&self) -> &Bytes {
        &self.0
    }

    fn size(&self) -> usize {
        self.0.len() + self.1.0.len()
    }
}

impl<C: Cluster> RawClient<C> {
    /// All pairs of a range with their TTLs, in key order and in non-empty pages of about
    /// [`PAGE_BYTES`](super::PAGE_BYTES). Concurrent writes may or may not be seen.
    pub fn scan_pages<R: RangeBounds<Bytes>>(
        &self,
        range: R,
    ) -> impl Stream<Item = Result<Vec<RawEntry>>> + Send + use<C, R> {
        pages(self.clone(), Range::of(&range))
    }

    /// Like [`scan_pages`](Self::scan_pages), pair by pair.
    pub fn scan_with_ttl<R: RangeBounds<Bytes>>(
        &self,
        range: R,
    ) -> impl Stream<Item = Result<RawEntry>> + Send + use<C, R> {
        self.scan_pages(range).map_ok(|page| stream::iter(page.into_iter().map(Ok))).try_flatten()
    }

    /// Like [`batch_put`](Self::batch_put), with a TTL in seconds for each pair; 0 never expires.
    ///
    /// # Errors
    /// Those of [`put`](Self::put). Some pairs may have been written, and the call can be repeated.
    pub async fn batch_put_with_ttl(&self, entries: impl IntoIterator<Item = (Bytes, Bytes, u64)>) -> Result<()> {
        let request = |part: Vec<(Bytes, (Bytes, u64))>| {
            let pair = |(key, (value, ttl))| (KvPair { key, value, ..Default::default() }, ttl);
            let (pairs, ttls) = part.into_iter().map(pair).unzip();
            RawBatchPutRequest { pairs, ttls, ..Default::default() }
        };
        let last: BTreeMap<_, _> = entries.into_iter().map(|(key, value, ttl)| (key, (value, ttl))).collect();
        self.sender().write_all(Vec::from_iter(last), request).await
    }

    /// The first key of a range; `None` if the range is empty.
    ///
    /// # Errors
    /// [`Error::TimedOut`], [`Error::Refused`].
    pub async fn first_key(&self, range: impl RangeBounds<Bytes>) -> Result<Option<Bytes>> {
        pin!(self.scan_keys(range)).try_next().await
    }

    /// Divides a range at the region boundaries, for parallel scans. The parts are in order and cover all of it.
    ///
    /// # Errors
    /// [`Error::TimedOut`] while the scheduler does not know a region.
    pub async fn region_ranges(&self, range: impl RangeBounds<Bytes>) -> Result<Vec<KeyRange>> {
        self.sender().region_ranges(self.sender().raw_layout(), Range::of(&range)).await
    }

    /// Adds the TTLs to pairs from a released store. Pairs that have expired or were deleted since are left out.
    async fn look_up_ttls(&self, pairs: Vec<Pair>) -> Result<Vec<RawEntry>> {
        let mut entries = Vec::with_capacity(pairs.len());
        for chunk in pairs.chunks(TTL_LOOKUPS) {
            let ttls = try_join_all(chunk.iter().map(|(key, _)| self.ttl_of(key))).await?;
            let now = physical(self.sender().timestamp(&mut self.sender().budget()).await?) / 1000;
            let keys: Vec<Bytes> = chunk.iter().map(|(key, _)| key.clone()).collect();
            let mut reread = BTreeMap::from_iter(self.batch_get(keys).await?);
            for ((key, value), ttl) in chunk.iter().zip(ttls) {
                let found = match (reread.remove(key), ttl) {
                    (None, _) => None,
                    (Some(again), Some(ttl)) if again == value => Some((again, ttl)),
                    (Some(again), ttl) => self.read_changing(key, again, ttl).await?,
                };
                entries.extend(found.map(|(value, ttl)| {
                    let expires_at = if ttl == 0 { 0 } else { now.saturating_add(ttl) };
                    RawEntry { key: key.clone(), value, ttl, expires_at }
                }));
            }
        }
        Ok(entries)
    }

    /// Reads the TTL and the value of a key in turn, until one of them is the same before and after the other.
    /// `earlier_ttl` was read before `value`.
    async fn read_changing(
        &self,
        key: &Bytes,
        mut value: Bytes,
        mut earlier_ttl: Option<u64>,
    ) -> Result<Option<(Bytes, u64)>> {
        let mut budget = self.sender().budget();
        loop {
            let Some(ttl) = self.ttl_of(key).await? else { return Ok(None) };
            if earlier_ttl == Some(ttl) {
                return Ok(Some((value, ttl)));
            }
            match self.get(key.clone()).await? {
                None => return Ok(None),
                Some(again) if again == value => return Ok(Some((value, ttl))),
                Some(again) => (value, earlier_ttl) = (again, Some(ttl)),
            }
            let last = format!("the value and the TTL of key \"{}\" keep changing", key.escape_ascii());
            budget.check(&**self.sender().cluster(), &last)?;
        }
    }

    /// The seconds that a key has left, 0 if it never expires; `None` if it is absent.
    async fn ttl_of(&self, key: &Bytes) -> Result<Option<u64>> {
        let (sender, layout) = (self.sender(), self.sender().raw_layout());
        let send = |store, context| async move {
            let request = RawGetKeyTtlRequest { context: Some(context), key: layout.wire_key(key), cf: String::new() };
            let mut response = sender.cluster().raw_key_ttl(store, request).await?;
            Ok((response.region_error.take(), response))
        };
        let response = sender.ask_with(&layout.place(key), send, &mut sender.budget()).await?;
        Error::refused(response.error)?;
        Ok((!response.not_found).then_some(response.ttl))
    }
}

impl<C: Cluster> PageSource<C> for RawClient<C> {
    type Item = RawEntry;

    fn sender(&self) -> &Sender<C> {
        RawClient::sender(self)
    }

    fn layout(&self) -> Layout {
        self.sender().raw_layout()
    }

    fn size(entry: &RawEntry) -> usize {
        entry.key.len() + entry.value.len()
    }

    async fn fetch_page(
        &self,
        region: &Arc<Region>,
        part: Range,
        limit: u32,
        budget: &mut Budget,
    ) -> Result<Option<Page<RawEntry>>> {
        let scan = RawScanRequest { start_key: part.start, end_key: part.end, limit, ..Default::default() };
        let send = |store, request| self.sender().cluster().raw_scan_page(store, request);
        let Some(response) = self.sender().attempt_page(region, scan, send, budget).await? else { return Ok(None) };
        let PageResponse { base, extra: PageInfo { is_truncated, expires_at, now, .. } } = response;
        let pairs = base.kvs.into_iter().map(crate::raw::checked).collect::<Result<Vec<Pair>>>()?;
        let is_full = is_truncated || pairs.len() >= limit as usize;
        let resume_at = pairs.last().filter(|_| is_full).map(|(key, _)| after(key));
        let entry = |((key, value), expires_at): (Pair, u64)| {
            let ttl = if expires_at == 0 { 0 } else { expires_at.saturating_sub(now).max(1) };
            RawEntry { key, value, ttl, expires_at }
        };
        let items = match expires_at.len() == pairs.len() {
            true => pairs.into_iter().zip(expires_at).map(entry).collect(),
            false => self.look_up_ttls(pairs).await?,
        };
        Ok(Some(Page { items, resume_at }))
    }
}
