//! The clock on which stores and schedulers measure their leases.
//!
//! Invariant: it never jumps back, and keeps counting while the machine is suspended, where the system has such a
//! clock. `Instant` stops then, so a leader would resume with a lease that the other members have seen expire.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

#[cfg(any(target_os = "linux", target_os = "android"))]
const ID: ClockId = ClockId::Boottime;
#[cfg(not(any(target_os = "linux", target_os = "android")))]
const ID: ClockId = ClockId::Monotonic;

/// The time since a fixed moment, including the time for which the machine was suspended.
#[inline]
pub fn lease_clock() -> Duration {
    let now = clock_gettime(ID);
    Duration::new(now.tv_sec as u64, now.tv_nsec as u32)
}
