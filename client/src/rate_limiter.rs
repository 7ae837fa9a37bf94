//! Paces bulk transfers: backups, restores and the stores' snapshots.

use std::num::NonZeroU64;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// A limit on the bytes per second of all tasks that share it.
pub struct RateLimiter {
    rate: Option<NonZeroU64>,
    burst: Duration,
    /// When the bytes that were taken so far are paid for.
    paid_until: Mutex<Instant>,
}

impl RateLimiter {
    /// `None` is no limit. `burst` is the most idle time that can be made up for.
    pub fn new(rate: Option<NonZeroU64>, burst: Duration) -> Self {
        Self { rate, burst, paid_until: Mutex::new(Instant::now()) }
    }

    /// Returns when `bytes` more may pass.
    pub async fn take(&self, bytes: u64) {
        let Some(rate) = self.rate else { return };
        sleep_until(self.pay(Duration::from_secs_f64(bytes as f64 / rate.get() as f64))).await;
    }

    fn pay(&self, cost: Duration) -> Instant {
        let (mut paid_until, now) = (self.paid_until.lock().unwrap_or_else(PoisonError::into_inner), Instant::now());
        *paid_until = now.checked_sub(self.burst).unwrap_or(now).max(*paid_until) + cost;
        *paid_until
    }
}
