//! Estimates a region's size between two scans.
//!
//! Owner: the peer. From the result of the last scan and the writes applied since, it derives an upper bound and an
//! estimate for monitoring and the scheduler, which drifts. A region must not exceed its limit unnoticed.
//!
//! The log does not say how many bytes a delete or a range deletion removes, so removals also lead to a scan.
//!
//! In a bulk load, a region does not wait for the periodic check. It is scanned whenever puts have added
//! `raftstore.region-split-size`, or 16 MiB if that is more.

use storage::{Cf, Modify};

use super::SplitLimits;
use crate::ext::state::GrowthExtensions;

/// A region is scanned again only after the split size divided by this number has been written.
const RECHECK_FRACTION: u64 = 16;

/// A region is scanned again once its keys divided by this number have been deleted. After fewer deletes it is scanned
/// when writes have stopped for one split check for each such fraction of the split size that it holds.
const SHRINK_FRACTION: u64 = 4;

/// Fewer bytes of puts than this always wait for the periodic check, however small regions are.
const MIN_BURST_BYTES: u64 = 16 << 20;

/// What applied entries did to the size of a region, judged by the entries alone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Growth {
    pub(crate) put_bytes: u64,
    pub(crate) put_keys: u64,
    deleted_bytes: u64,
    pub(crate) deleted_keys: u64,
    pub(crate) deleted_ranges: u64,
    /// The deleted keys that are locks. Every commit deletes some, and does not shrink the region.
    deleted_locks: u64,
    pub(crate) ext: GrowthExtensions,
}

impl Growth {
    /// Records a change. The effect of a range deletion is unknown.
    pub fn change(&mut self, change: &Modify) {
        self.ext.on_change(change);
        match change {
            Modify::Put { key, value, .. } => self.put(key, value),
            Modify::Delete { cf, key } => {
                self.delete(key);
                self.deleted_locks += u64::from(*cf == Cf::Lock);
            }
            Modify::DeleteRange { .. } => self.deleted_ranges += 1,
        }
    }

    /// A pair was put.
    pub fn put(&mut self, key: &[u8], value: &[u8]) {
        self.put_bytes += (key.len() + value.len()) as u64;
        self.put_keys += 1;
    }

    /// A key was deleted. The length of its value is not known.
    pub fn delete(&mut self, key: &[u8]) {
        self.deleted_bytes += key.len() as u64;
        self.deleted_keys += 1;
    }

    /// How many keys were put or deleted.
    pub fn keys_written(&self) -> u64 {
        self.put_keys + self.deleted_keys
    }

    /// Adds later growth.
    pub fn add(&mut self, later: Growth) {
        self.put_bytes += later.put_bytes;
        self.put_keys += later.put_keys;
        self.deleted_bytes += later.deleted_bytes;
        self.deleted_keys += later.deleted_keys;
        self.deleted_ranges += later.deleted_ranges;
        self.deleted_locks += later.deleted_locks;
        self.ext.add(later.ext);
    }
}

/// Size of a region. Invariant S-SIZE: the upper bounds hold, and nothing is ever below zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RegionSize {
    /// Bytes and keys that the last scan found; `None` before the first.
    checked: Option<(u64, u64)>,
    since: Growth,
    /// What was applied since the running scan began.
    scan: Option<Growth>,
    /// The sequence number of the last scan that began.
    scans: u64,
    /// Split checks since the last write.
    idle_checks: u64,
    /// The bytes put since the last scan began, whatever its result.
    unscanned_bytes: u64,
}

impl RegionSize {
    /// Adds what was applied.
    pub fn grow(&mut self, growth: Growth) {
        self.since.add(growth);
        self.unscanned_bytes += growth.put_bytes;
        if growth.keys_written() > 0 {
            self.idle_checks = 0;
        }
        if let Some(during) = &mut self.scan {
            during.add(growth);
        }
    }

    /// Records the start of a scan, and returns its number.
    pub fn begin_scan(&mut self) -> u64 {
        self.scan = Some(Growth::default());
        self.unscanned_bytes = 0;
        self.scans += 1;
        self.scans
    }

    /// Whether this is the running scan. An earlier scan saw another range or other data.
    pub fn is_current(&self, scan: u64) -> bool {
        self.is_scanning() && scan == self.scans
    }

    /// Whether a scan is running.
    pub fn is_scanning(&self) -> bool {
        self.scan.is_some()
    }

    /// Records the result of a scan. Writes during the scan are added again, so that the upper bound holds even if the
    /// scan missed them.
    pub fn end_scan(&mut self, bytes: u64, keys: u64) {
        self.checked = Some((bytes, keys));
        self.since = self.scan.take().unwrap_or_default();
    }

    /// Ends a scan without a result.
    pub fn abandon_scan(&mut self) {
        self.scan = None;
    }

    /// Forgets the size and any running scan, because the region's range or data was replaced.
    pub fn reset(&mut self) {
        *self = RegionSize { scans: self.scans, ..RegionSize::default() };
    }

    /// Whether a scan has measured the region.
    pub fn is_known(&self) -> bool {
        self.checked.is_some()
    }

    /// The approximate bytes. Before the first scan, only those applied since the start.
    pub fn bytes(&self) -> u64 {
        let (checked, _) = self.checked.unwrap_or_default();
        (checked + self.since.put_bytes).saturating_sub(self.since.deleted_bytes)
    }

    /// The approximate number of keys.
    pub fn keys(&self) -> u64 {
        let (_, checked) = self.checked.unwrap_or_default();
        (checked + self.since.put_keys).saturating_sub(self.since.deleted_keys)
    }

    /// The upper bounds of bytes and keys; `None` before the first scan.
    pub fn bound(&self) -> Option<(u64, u64)> {
        let (bytes, keys) = self.checked?;
        Some((bytes + self.since.put_bytes, keys + self.since.put_keys))
    }

    /// Records that a split-check interval has passed.
    pub(crate) fn on_check_tick(&mut self) {
        self.idle_checks += 1;
    }

    /// Whether a whole region's worth of data was put since the last scan, so that the next should not wait.
    pub(crate) fn has_burst(&self, limits: &SplitLimits) -> bool {
        self.unscanned_bytes >= limits.split_bytes.max(MIN_BURST_BYTES)
    }

    /// Whether the puts since the last scan exceed both its result and `min_bytes`. They may all be overwrites.
    pub(crate) fn may_have_doubled(&self, min_bytes: u64) -> bool {
        self.unscanned_bytes > self.checked.map_or(0, |(bytes, _)| bytes).max(min_bytes)
    }

    /// Whether data was removed since the last scan, so that the estimate may be far too high.
    pub(crate) fn has_removals(&self) -> bool {
        self.is_known() && (self.since.deleted_ranges > 0 || self.since.deleted_keys > self.since.deleted_locks)
    }

    /// Whether the region should be scanned now because of removals.
    pub(crate) fn is_shrink_check_due(&self, limits: &SplitLimits) -> bool {
        let Some((bytes, keys)) = self.checked.filter(|_| self.has_removals()) else { return false };
        self.since.deleted_ranges > 0
            || (self.since.deleted_keys - self.since.deleted_locks) * SHRINK_FRACTION >= keys
            || self.idle_checks > 1 + bytes / (limits.split_bytes / SHRINK_FRACTION).max(1)
    }

    /// Whether the region should be scanned.
    pub fn is_check_due(&self, limits: &SplitLimits) -> bool {
        // A put may overwrite a key and a delete may find none. So the upper bound decides, which counts every put as
        // new and ignores deletes.
        let Some((bytes, keys)) = self.checked else { return true };
        let may_be_large =
            bytes + self.since.put_bytes > limits.max_bytes || keys + self.since.put_keys > limits.max_keys;
        let has_grown = self.since.put_bytes >= (limits.split_bytes / RECHECK_FRACTION).max(1)
            || self.since.put_keys >= (limits.split_keys / RECHECK_FRACTION).max(1);
        may_be_large && has_grown
    }
}
