//! The changes that a feed has received but not yet delivered. Owner: the [`Feed`](super::Feed).
//!
//! Stores send a backlog in key order, so none of it can be delivered before all of it has arrived, and backpressure
//! cannot bound it. A full buffer discards its newest changes instead, and the feed requests them again later.
//!
//! Invariants: no change up to `horizon` was discarded. Only the changes of a single commit timestamp exceed `limit`.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Change;

#[derive(Debug)]
pub(super) struct Buffer {
    changes: BTreeMap<(u64, Bytes), Change>,
    pub(super) bytes: usize,
    pub(super) limit: usize,
    pub(super) horizon: Option<u64>,
}

impl Default for Buffer {
    fn default() -> Self {
        Self { changes: BTreeMap::new(), bytes: 0, limit: usize::MAX, horizon: None }
    }
}

impl Buffer {
    pub(super) fn insert(&mut self, mut change: Change) {
        if self.horizon.is_some_and(|horizon| change.commit_ts > horizon) {
            return;
        }
        // A slice would keep its whole message in memory.
        for bytes in [&mut change.key].into_iter().chain(&mut change.value).chain(&mut change.old_value) {
            *bytes = Bytes::copy_from_slice(bytes);
        }
        self.bytes += size(&change);
        self.bytes -= self.changes.insert((change.commit_ts, change.key.clone()), change).as_ref().map_or(0, size);
        self.shrink_to(self.limit);
    }

    /// The newest commit timestamp, unless it is the only one.
    pub(super) fn discardable_ts(&self) -> Option<u64> {
        let (oldest, newest) = (self.changes.keys().next()?.0, self.changes.keys().next_back()?.0);
        (oldest < newest).then_some(newest)
    }

    /// Discards the newest changes.
    pub(super) fn shrink_to(&mut self, bytes: usize) {
        while self.bytes > bytes
            && let Some(newest) = self.discardable_ts()
        {
            while let Some(last) = self.changes.last_entry().filter(|last| last.key().0 == newest) {
                self.bytes -= size(&last.remove());
            }
            self.horizon = Some(newest - 1);
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self { limit: self.limit, ..Self::default() };
    }

    /// Removes the changes up to `ts`, in order.
    pub(super) fn take_until(&mut self, ts: u64) -> Vec<Change> {
        let mut changes = Vec::new();
        while let Some(first) = self.changes.first_entry().filter(|first| first.key().0 <= ts) {
            self.bytes -= size(first.get());
            changes.push(first.remove());
        }
        changes
    }
}

/// The memory of a buffered change, with an estimate for its share of the map.
fn size(Change { key, value, old_value, .. }: &Change) -> usize {
    2 * size_of::<Change>() + key.len() + value.iter().chain(old_value).map(Bytes::len).sum::<usize>()
}
