//! The clock on which stores and schedulers measure their leases, and that of their CPU time.
//!
//! Invariant: the lease clock never jumps back, and keeps counting while the machine is suspended, where the system
//! allows. `Instant` stops then, so a leader would resume with a lease that the other members have seen expire.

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

/// The user and system CPU time that this process has used.
pub fn cpu_time() -> Duration {
    let used = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(used.tv_sec as u64, used.tv_nsec as u32)
}
