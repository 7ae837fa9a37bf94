//! A store's copy of the cluster time, by which raw keys expire.
//!
//! Owner: a task that reports the wall clock to the scheduler leader for as long as anything uses the time.

use std::sync::Arc;
use std::time::SystemTime;

use client::SchedulerClient;
use client::clock::{MemberClock, Owner, Reading};
use slog::Logger;
use storage::raw::WallClock;

use crate::clock::SystemClock;

/// Replaces the wall clock in a member of a cluster.
pub(super) struct ClusterTime(MemberClock);

impl ClusterTime {
    /// Compares clocks before it returns, so that a store that starts with a wrong clock does not serve by it.
    pub(super) async fn start(
        store_id: u64,
        scheduler: SchedulerClient,
        scheduler_away: bool,
        log: Logger,
    ) -> Arc<Self> {
        let read =
            || Reading::new(monotonic_ms(), SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64);
        let time = Arc::new(Self(MemberClock::new(Owner::Store(store_id), read, log)));
        if !scheduler_away {
            time.0.compare_at_start(&scheduler).await;
        }
        let used = Arc::downgrade(&time);
        tokio::spawn(async move {
            while let Some(time) = used.upgrade() {
                let pause = time.0.compare(&scheduler).await;
                drop(time);
                tokio::time::sleep(pause).await;
            }
        });
        time
    }

    pub(super) fn unix_ms(&self) -> u64 {
        self.0.time().time_ms(monotonic_ms())
    }
}

impl WallClock for ClusterTime {
    fn unix_seconds(&self) -> u64 {
        self.unix_ms() / 1000
    }
}

fn monotonic_ms() -> u64 {
    raftstore::Clock::now(&SystemClock) / 1_000_000
}
