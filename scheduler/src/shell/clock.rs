//! The machine's clocks, injected so that tests can move them.

use std::time::{SystemTime, UNIX_EPOCH};

/// Time as timestamps and expiry need it. It may jump in either direction.
pub trait Clock: Send + Sync + 'static {
    /// Milliseconds since 1970.
    fn now_ms(&self) -> u64;

    /// Milliseconds since any fixed moment, on a clock that never jumps. Without one, the scheduler follows
    /// [`now_ms`](Self::now_ms) whatever the other members' clocks show.
    ///
    /// It also measures the leader's lease, so it must keep counting while the machine is suspended.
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
        Some(program::lease_clock().as_millis() as u64)
    }
}
