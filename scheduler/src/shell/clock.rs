//! The machine's clocks, injected so that tests can move them.

use std::time::{SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

/// Time as timestamps and expiry need it. It may jump in either direction.
pub trait Clock: Send + Sync + 'static {
    /// Milliseconds since 1970.
    fn now_ms(&self) -> u64;

    /// Milliseconds since any fixed moment, on a clock that never jumps. Without one, the scheduler follows
    /// [`now_ms`](Self::now_ms) whatever the other members' clocks show.
    fn monotonic_ms(&self) -> Option<u64> {
        None
    }
}

/// The system's clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now_ms(&self) -> u64 {
        // Before 1970 the oracle goes on from what it has on disk.
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64)
    }

    fn monotonic_ms(&self) -> Option<u64> {
        // It must keep counting while the machine is suspended, as the stores' does.
        #[cfg(any(target_os = "linux", target_os = "android"))]
        const ID: ClockId = ClockId::Boottime;
        #[cfg(not(any(target_os = "linux", target_os = "android")))]
        const ID: ClockId = ClockId::Monotonic;
        let now = clock_gettime(ID);
        Some(now.tv_sec as u64 * 1_000 + now.tv_nsec as u64 / 1_000_000)
    }
}
