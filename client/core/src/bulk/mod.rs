//! Reads of whole ranges, for backups and exports: region by region, in pages of bounded size.
//!
//! Start one with [`RawClient::scan_pages`](crate::RawClient::scan_pages) or
//! [`Snapshot::scan_pages`](crate::Snapshot::scan_pages). Each stream is owned by its reader. Invariants:
//!
//! - The cursor moves only past keys that a store has reported on, so a split or a retry skips and repeats no key.
//! - A scan of API V1 passes the regions of keyspaces without a request. They hold no V1 data.

mod raw;
mod wire;

use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, stream};

pub use self::raw::RawEntry;
pub use self::wire::{PageInfo, PageLimit, PageRequest, PageResponse};
use crate::budget::Budget;
use crate::call::{Answer, Call};
use crate::error::{Error, Result, Unreachable};
use crate::layout::Layout;
use crate::regions::Region;
use crate::scan::{Range, next_part};
use crate::{Cluster, Sender};

/// A page ends with the pair that takes its keys and values to this size.
pub const PAGE_BYTES: usize = 1 << 20;
/// The pair limit of the first page, while the size of the pairs is unknown.
const FIRST_LIMIT: usize = 16;
/// The highest pair limit.
const MAX_LIMIT: usize = 8192;

/// The user keys in `[start, end)`. An empty `end` is unbounded, so the default contains all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRange {
    /// The inclusive lower bound.
    pub start: Bytes,
    /// The exclusive upper bound, or empty.
    pub end: Bytes,
}

impl RangeBounds<Bytes> for KeyRange {
    fn start_bound(&self) -> Bound<&Bytes> {
        Bound::Included(&self.start)
    }

    fn end_bound(&self) -> Bound<&Bytes> {
        if self.end.is_empty() { Bound::Unbounded } else { Bound::Excluded(&self.end) }
    }
}

/// The result of one request.
pub(crate) struct Page<T> {
    pub(crate) items: Vec<T>,
    /// The first key that is not covered, if the region's part of the range may have more.
    pub(crate) resume_at: Option<Bytes>,
}

/// The data of a paged scan.
pub(crate) trait PageSource<C>: Send + Sync + 'static {
    type Item: Send;

    fn sender(&self) -> &Sender<C>;

    fn layout(&self) -> Layout;

    /// The bytes of an item's key and value.
    fn size(item: &Self::Item) -> usize;

    /// The first items of `part`, which lies in `region`. `None` if the request must be routed and sent again.
    fn fetch_page(
        &self,
        region: &Arc<Region>,
        part: Range,
        limit: u32,
        budget: &mut Budget,
    ) -> impl Future<Output = Result<Option<Page<Self::Item>>>> + Send;
}

/// The pages of a range in key order. None is empty.
pub(crate) fn pages<C: Cluster, S: PageSource<C>>(
    source: S,
    range: Option<Range>,
) -> impl Stream<Item = Result<Vec<S::Item>>> + Send + use<C, S> {
    stream::try_unfold((source, range, FIRST_LIMIT), |(source, mut rest, limit)| async move {
        while let Some(range) = rest {
            let items;
            (items, rest) = next_page(&source, range, limit as u32).await?;
            if !items.is_empty() {
                let limit = next_limit(limit, items.len(), items.iter().map(S::size).sum());
                return Ok(Some((items, (source, rest, limit))));
            }
        }
        Ok(None)
    })
}

/// A released store ignores the byte limit, so the pair limit follows the size of the pairs as well.
fn next_limit(limit: usize, pairs: usize, bytes: usize) -> usize {
    (PAGE_BYTES / (bytes / pairs).max(1) + 1).min(16 * limit).min(MAX_LIMIT)
}

/// The first page of a range, which may be empty, and the rest of the range.
async fn next_page<C: Cluster, S: PageSource<C>>(
    source: &S,
    range: Range,
    limit: u32,
) -> Result<(Vec<S::Item>, Option<Range>)> {
    let (sender, mut budget) = (source.sender(), source.sender().budget());
    loop {
        let (region, part) = next_part(sender, source.layout(), &range, false, &mut budget).await?;
        let next_region = Some(part.end.clone()).filter(|end| !end.is_empty());
        let page = match is_hidden(source.layout(), &region) {
            true => Some(Page { items: Vec::new(), resume_at: None }),
            false => source.fetch_page(&region, part, limit, &mut budget).await?,
        };
        if let Some(Page { items, resume_at }) = page {
            return Ok((items, resume_at.or(next_region).and_then(|start| Range { start, ..range }.checked())));
        }
    }
}

/// Whether this is a keyspace's region, seen from API V1. A region never leaves its keyspace.
fn is_hidden(layout: Layout, region: &Region) -> bool {
    layout.keyspace().is_none() && !layout.owns(region.meta())
}

impl<C: Cluster> Sender<C> {
    /// Cuts a range at the known region boundaries. The parts are in order and cover all of it.
    pub(crate) async fn region_ranges(&self, layout: Layout, mut rest: Option<Range>) -> Result<Vec<KeyRange>> {
        let mut parts: Vec<KeyRange> = Vec::new();
        while let Some(range) = rest {
            let (region, Range { start, end }) = next_part(self, layout, &range, false, &mut self.budget()).await?;
            rest = Range { start: end.clone(), ..range }.checked().filter(|_| !end.is_empty());
            match parts.last_mut() {
                Some(last) if is_hidden(layout, &region) => last.end = end,
                _ => parts.push(KeyRange { start, end }),
            }
        }
        Ok(parts)
    }

    /// Like [`attempt`](Self::attempt), for a scan that `send` sends to the leader with the byte limit of a page.
    pub(crate) async fn attempt_page<R: Call, F>(
        &self,
        region: &Arc<Region>,
        mut scan: R,
        send: impl FnOnce(u64, PageRequest<R>) -> F,
        budget: &mut Budget,
    ) -> Result<Option<PageResponse<R::Answer>>>
    where
        F: Future<Output = Result<PageResponse<R::Answer>, Unreachable>>,
    {
        let (own, layout) = (scan.take_context(), R::layout(self.keyspace()));
        let in_keyspace = self.keyspace().is_some();
        let send = |store, mut context: proto::kvrpcpb::Context| async move {
            (context.resolved_locks, context.committed_locks) = (own.resolved_locks, own.committed_locks);
            scan.set_context(context);
            if in_keyspace {
                scan.add_prefix(layout);
            }
            let mut response = send(store, PageRequest { base: scan, extra: PageLimit::new(PAGE_BYTES) }).await?;
            if in_keyspace {
                let outside = |error: Error| Unreachable { is_final: true, ..Unreachable::unsent(error) };
                response.base.strip_prefix(layout).map_err(outside)?;
            }
            Ok((response.base.take_region_error(), response))
        };
        self.attempt_with(region, send, budget).await
    }
}
