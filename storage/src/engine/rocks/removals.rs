//! Records where data was deleted, until [`RocksEngine::reclaim_space`](super::RocksEngine::reclaim_space) compacts it.
//!
//! Invariant: every recorded deletion lies in a span. The number of spans is bounded, so a span may cover live data.

use bytes::Bytes;

use crate::Cf;

/// With more deleted ranges in a column family, neighbouring ones are joined.
const MAX_RANGES: usize = 1024;

/// The keys from `start` to `end`, both inclusive, with the garbage among them.
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub start: Bytes,
    pub end: Bytes,
    /// The estimated bytes of SST files that range deletions cover.
    pub bytes: u64,
    /// The number of keys that were deleted one by one.
    pub keys: u64,
}

impl Span {
    /// Copies the bounds, which may be parts of large buffers.
    pub fn new(start: &[u8], end: &[u8], bytes: u64, keys: u64) -> Self {
        Self { start: Bytes::copy_from_slice(start), end: Bytes::copy_from_slice(end), bytes, keys }
    }

    pub fn join(self, other: Span) -> Span {
        let (start, end) = (self.start.min(other.start), self.end.max(other.end));
        Span { start, end, bytes: self.bytes + other.bytes, keys: self.keys + other.keys }
    }
}

/// The deletions in one column family.
#[derive(Default)]
pub(super) struct Spans {
    pub ranges: Vec<Span>,
    /// One span for all single keys. RocksDB itself compacts files that are dense with such deletes.
    pub keys: Option<Span>,
}

impl Spans {
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty() && self.keys.is_none()
    }
}

/// The deletions in a database.
#[derive(Default)]
pub(super) struct Removals {
    pub families: [Spans; Cf::COUNT],
    /// Whether some deletions may still be in the memtables.
    pub needs_flush: bool,
}

impl Removals {
    pub fn add(&mut self, cf: Cf, span: Span) {
        let spans = &mut self.families[cf as usize];
        if span.keys > 0 {
            spans.keys = spans.keys.take().into_iter().chain([span]).reduce(Span::join);
            return;
        }
        spans.ranges.push(span);
        if spans.ranges.len() > MAX_RANGES {
            spans.ranges.sort_by(|a, b| a.start.cmp(&b.start));
            spans.ranges = spans.ranges.chunks(2).filter_map(|pair| pair.iter().cloned().reduce(Span::join)).collect();
        }
    }
}
