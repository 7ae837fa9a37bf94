//! Hybrid timestamps as the scheduler allocates them: milliseconds in the high bits, a counter in the low bits.

/// Width of the counter.
pub const LOGICAL_BITS: u32 = 18;

/// Composes a timestamp from milliseconds since the Unix epoch and a counter.
pub const fn timestamp(physical: u64, logical: u64) -> u64 {
    (physical << LOGICAL_BITS) + logical
}

/// The physical part of a timestamp: milliseconds since the Unix epoch.
pub const fn physical(ts: u64) -> u64 {
    ts >> LOGICAL_BITS
}
