//! How much of their quotas the keys use. Health, the metrics, `Status` and the `NOSPACE` alarm all derive from it.
//!
//! It is plain data, and is not stored. Invariant: a quota that has just rejected a write counts as full.

use super::{MAX_REQUEST_BYTES, MAX_RESERVED_BYTES};

/// The largest quota. A new leader loads all keys before it serves any, and a snapshot is a single message and write.
pub(crate) const MAX_QUOTA_MIB: usize = 256;
/// More than one request can add, including the overhead of its keys.
const HEADROOM: usize = MAX_REQUEST_BYTES + (512 << 10);

/// Bytes of memory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    /// The applications' current keys.
    pub(crate) used: usize,
    pub(crate) quota: usize,
    /// The cluster's own keys.
    pub(crate) reserved: usize,
}

impl Usage {
    /// Whether an application's write may be rejected.
    pub(crate) fn is_full(self) -> bool {
        self.used + HEADROOM > self.quota
    }

    /// Whether a write of a reserved key may be rejected.
    pub(crate) fn is_reserve_full(self) -> bool {
        self.reserved + HEADROOM > MAX_RESERVED_BYTES
    }

    /// The smallest quota that would not be full.
    pub(crate) fn needed_mib(self) -> usize {
        (self.used + HEADROOM).div_ceil(1 << 20)
    }
}
