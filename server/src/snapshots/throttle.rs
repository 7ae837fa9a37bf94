//! The rate limit of snapshots.

use std::num::NonZeroU64;
use std::time::Duration;

use client::RateLimiter;

/// A limit on the bytes per second of all transfers that share it.
pub struct Throttle {
    limiter: RateLimiter,
}

impl Throttle {
    /// 0 is no limit.
    pub fn new(bytes_per_second: u64) -> Self {
        Self { limiter: RateLimiter::new(NonZeroU64::new(bytes_per_second), Duration::from_millis(50)) }
    }

    /// Returns when `bytes` more may pass.
    pub async fn take(&self, bytes: usize) {
        self.limiter.take(bytes as u64).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_rate_is_kept_by_all_together() {
        let throttle = Throttle::new(1_000_000);
        let began = Instant::now();
        let takers = (0..4).map(|_| async {
            for _ in 0..50 {
                throttle.take(10_000).await;
            }
        });
        futures_util::future::join_all(takers).await;
        let seconds = began.elapsed().as_secs_f64();
        assert!((1.9..2.1).contains(&seconds), "two megabytes took {seconds} s");
        let unlimited = Throttle::new(0);
        let began = Instant::now();
        unlimited.take(usize::MAX).await;
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
}
