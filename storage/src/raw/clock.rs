//! The wall clock, injected: production passes the system's, the simulator a virtual one.

/// Tells the time of day. It may jump; commands only ever compare it with expiry times.
pub trait WallClock: Send + Sync + 'static {
    /// Whole seconds since the Unix epoch.
    fn unix_seconds(&self) -> u64;

    /// Whether the time is known; once true, it stays true. Until then the time is 0, at which nothing has expired, and
    /// the server rejects the requests that involve a TTL.
    fn is_known(&self) -> bool {
        true
    }

    /// The seconds to add to a new TTL, because the time may be about to step forward. `None`, for a few seconds at
    /// most, while a write with a TTL should wait.
    fn ttl_margin(&self) -> Option<u64> {
        Some(0)
    }
}

impl<F: Fn() -> u64 + Send + Sync + 'static> WallClock for F {
    fn unix_seconds(&self) -> u64 {
        self()
    }
}
