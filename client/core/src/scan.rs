//! Ranges, read page by page: each region gives what it has of them.

use std::ops::{Bound, RangeBounds};

use bytes::Bytes;
use futures_util::Stream;
use futures_util::stream::{self, TryStreamExt};

use crate::budget::Budget;
use crate::error::Result;
use crate::layout::Layout;
use crate::regions::Region;
use crate::sender::{Item, Sender};
use crate::{Cluster, Pair};

/// Pairs that are fetched at first: many who scan want only a few. Each page is four times as long as the one before it, up to the longest.
const FIRST_PAGE: u32 = 64;
const LONGEST_PAGE: u32 = 1024;
/// The next page gets about as many pairs as would have filled this size on the last one.
const PAGE_BYTES: usize = 4 << 20;

/// The keys from `start` to before `end`. An empty `end` is behind all keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Range {
    pub(crate) start: Bytes,
    pub(crate) end: Bytes,
}

impl Range {
    pub(crate) const ALL: Self = Self { start: Bytes::new(), end: Bytes::new() };

    /// `None` if there can be no keys in it.
    pub(crate) fn of(bounds: &impl RangeBounds<Bytes>) -> Option<Self> {
        let start = match bounds.start_bound() {
            Bound::Included(start) => start.clone(),
            Bound::Excluded(start) => after(start),
            Bound::Unbounded => Bytes::new(),
        };
        let end = match bounds.end_bound() {
            Bound::Included(end) => after(end),
            Bound::Excluded(end) if end.is_empty() => return None,
            Bound::Excluded(end) => end.clone(),
            Bound::Unbounded => Bytes::new(),
        };
        Self { start, end }.checked()
    }

    /// The range, if there can be keys in it.
    pub(crate) fn checked(self) -> Option<Self> {
        (self.end.is_empty() || self.start < self.end).then_some(self)
    }

    /// The smallest range that contains both.
    pub(crate) fn hull(self, other: &Self) -> Self {
        let is_unbounded = self.end.is_empty() || other.end.is_empty();
        let end = if is_unbounded { Bytes::new() } else { self.end.max(other.end.clone()) };
        Self { start: self.start.min(other.start.clone()), end }
    }

    /// The keys that are in both, if there are any.
    pub(crate) fn intersection(&self, other: &Self) -> Option<Self> {
        let start = self.start.clone().max(other.start.clone());
        Self { start, end: first_end(&self.end, &other.end) }.checked()
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.start <= key && (self.end.is_empty() || key < self.end)
    }

    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        self.intersection(other).is_some()
    }
}

/// The smallest key behind a key.
pub(crate) fn after(key: &[u8]) -> Bytes {
    [key, b"\0"].concat().into()
}

/// The one of two ends that comes first.
pub(crate) fn first_end(one: &Bytes, other: &Bytes) -> Bytes {
    match (one.is_empty(), other.is_empty()) {
        (true, _) => other.clone(),
        (_, true) => one.clone(),
        _ => one.min(other).clone(),
    }
}

/// What one region has given.
pub(crate) struct Page {
    pub(crate) pairs: Vec<Pair>,
    /// The last key that was looked at, if there may be more behind it.
    pub(crate) stopped_at: Option<Bytes>,
}

/// Where pairs come from.
pub(crate) trait Source<C>: Clone + Send + Sync + 'static {
    /// Who asks the stores.
    fn sender(&self) -> &Sender<C>;

    /// How its keys compare with region boundaries.
    fn layout(&self) -> Layout;

    /// The first pairs of a range within a region, or the last ones; `limit` of them at the most. `None`: more is known by now, and the region has to be looked up
    /// again.
    fn fetch(
        &self,
        region: &std::sync::Arc<Region>,
        range: Range,
        reverse: bool,
        limit: u32,
        budget: &mut Budget,
    ) -> impl Future<Output = Result<Option<Page>>> + Send;
}

/// The pairs of a range in the order of keys, or from the last to the first. They are fetched as they are taken.
pub(crate) fn pairs<C: Cluster, S: Source<C>>(
    source: S,
    range: Option<Range>,
    reverse: bool,
) -> impl Stream<Item = Result<Pair>> + Send + use<C, S> {
    let pages = stream::try_unfold((range, FIRST_PAGE), move |(rest, mut limit)| {
        let source = source.clone();
        async move {
            let Some(range) = rest else { return Ok(None) };
            let (cluster, budget) = (source.sender().cluster(), source.sender().budget());
            let began = cluster.now();
            let (pairs, rest) = loop {
                match page(&source, range.clone(), reverse, limit).await {
                    Err(error) if error.is_response_too_large() && limit > 1 => limit = limit.div_ceil(8),
                    page => break page?,
                }
            };
            // On a slow link, a longer page would not arrive within the timeout.
            let growth = if budget.is_most_of_it(4 * (cluster.now() - began)) { 1 } else { 4 };
            let limit = fitting_pairs(&pairs).min(growth * limit);
            Ok(Some((stream::iter(pairs.into_iter().map(Ok)), (rest, limit))))
        }
    });
    pages.try_flatten()
}

/// How many pairs like these belong on a page.
fn fitting_pairs(pairs: &[Pair]) -> u32 {
    let mean = pairs.iter().map(Item::size).sum::<usize>() / pairs.len().max(1);
    PAGE_BYTES.div_ceil(mean.max(1)).min(LONGEST_PAGE as usize) as u32
}

/// What the next region has of a range, or as much as fits on a page; and what is left.
async fn page<C: Cluster, S: Source<C>>(
    source: &S,
    range: Range,
    reverse: bool,
    limit: u32,
) -> Result<(Vec<Pair>, Option<Range>)> {
    let (sender, mut budget) = (source.sender(), source.sender().budget());
    loop {
        let (region, part) = next_part(sender, source.layout(), &range, reverse, &mut budget).await?;
        let Range { start: from, end: to } = part.clone();
        let fetched = source.fetch(&region, part, reverse, limit, &mut budget).await?;
        let Some(Page { pairs, stopped_at }) = fetched else { continue };
        let Range { start, end } = range;
        let rest = match (reverse, stopped_at) {
            (false, Some(last)) => Some(Range { start: after(&last), end }),
            (false, None) if to.is_empty() => None,
            (false, None) => Some(Range { start: to, end }),
            // In front of the empty key there is nothing, and an empty end would mean all keys.
            (true, last) => {
                let end = last.unwrap_or(from);
                (!end.is_empty()).then_some(Range { start, end })
            }
        };
        return Ok((pairs, rest.and_then(Range::checked)));
    }
}

/// The first or last region that holds keys of a range, and those keys.
pub(crate) async fn next_part<C: Cluster>(
    sender: &Sender<C>,
    layout: Layout,
    range: &Range,
    reverse: bool,
    budget: &mut Budget,
) -> Result<(std::sync::Arc<Region>, Range)> {
    if !reverse {
        let region = sender.region_of(&layout.place(&range.start), budget).await?;
        let part = layout.part_in(region.meta(), range).expect("invariant: a key's region holds that key");
        return Ok((region, part));
    }
    // No key is the last one before the end, so the regions there may hold none. That of the range's start does.
    let mut end = layout.places(range).end;
    loop {
        let region = sender.region_before(&end, budget).await?;
        match layout.part_in(region.meta(), range) {
            Some(part) => return Ok((region, part)),
            None => end = layout.rewind(&region.meta().start_key),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range<R: RangeBounds<Bytes>>(bounds: R) -> Option<(&'static str, &'static str)> {
        let text = |bytes: Bytes| -> &'static str { String::from_utf8(bytes.to_vec()).unwrap().leak() };
        Range::of(&bounds).map(|range| (text(range.start), text(range.end)))
    }

    #[test]
    fn an_empty_end_means_all_keys_and_nothing_else_does() {
        let key = |text: &'static str| Bytes::from_static(text.as_bytes());
        assert_eq!(range::<std::ops::RangeFull>(..), Some(("", "")));
        assert_eq!(range(key("a")..key("c")), Some(("a", "c")));
        assert_eq!(range(key("a")..=key("a")), Some(("a", "a\0")));
        assert_eq!(range(key("a")..), Some(("a", "")));
        assert_eq!(range(..key("")), None);
        assert_eq!(range(key("c")..key("a")), None);
        assert_eq!(range((Bound::Excluded(key("a")), Bound::Unbounded)), Some(("a\0", "")));
    }
}
