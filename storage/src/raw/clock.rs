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
}

impl<F: Fn() -> u64 + Send + Sync + 'static> WallClock for F {
    fn unix_seconds(&self) -> u64 {
        self()
    }
}
