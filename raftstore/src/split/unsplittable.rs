//! Decides when an oversized region without a split key is scanned again.
//!
//! Owner: the peer. Such a region can grow without limit, so a scan after every fixed amount of writes would take
//! quadratic time in all. It is scanned again when it has changed by a fraction of its size.

use super::{Checked, Growth};

/// The region is scanned again when its size divided by this number has been written or deleted.
const CHANGE_FRACTION: u64 = 4;

/// A scan of fewer bytes is so cheap that it follows the usual schedule.
const CHEAP_SCAN_BYTES: u64 = 1 << 20;

/// The result of the last scan of such a region, and what happened since.
#[derive(Debug)]
pub(crate) struct Unsplittable {
    bytes: u64,
    keys: u64,
    /// Whether the scan could choose exact split keys.
    was_exact: bool,
    since: Growth,
}

impl Unsplittable {
    pub(crate) fn new(found: &Checked, was_exact: bool) -> Self {
        Self { bytes: found.bytes, keys: found.keys, was_exact, since: Growth::default() }
    }

    pub(crate) fn grow(&mut self, growth: Growth) {
        self.since.add(growth);
    }

    /// Whether exact splits have been allowed since the scan.
    pub(crate) fn may_split_now(&self, exact_splits: bool) -> bool {
        exact_splits && !self.was_exact
    }

    /// Whether the region has changed enough for another scan. `is_usually_due` is the rule for other regions.
    pub(crate) fn has_changed(&self, is_usually_due: bool) -> bool {
        let Growth { put_bytes, put_keys, deleted_keys, deleted_ranges, .. } = self.since;
        let has_grown = match self.bytes < CHEAP_SCAN_BYTES {
            true => is_usually_due,
            false => put_bytes * CHANGE_FRACTION >= self.bytes || put_keys * CHANGE_FRACTION >= self.keys,
        };
        has_grown || deleted_ranges > 0 || deleted_keys * CHANGE_FRACTION >= self.keys
    }
}
