//! The clock of the process. Everything below this crate gets its time from here, through a trait.

use std::pin::Pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use client::SchedulerClient;
use raftstore::raft_storage::no_timestamp;
use storage::ext::async_commit::Timestamps;
use storage::ext::lock_wait::{Sleep, Timer};

/// Unix time from the system, by which a standalone store's raw keys expire. It may jump.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl storage::raw::WallClock for SystemClock {
    fn unix_seconds(&self) -> u64 {
        // A clock before 1970 is a broken machine; 0 means "nothing has expired", which loses no data.
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
    }
}

/// For leases. It goes on while the machine sleeps, where the system has such a clock: a leader that wakes up has no lease left.
impl raftstore::Clock for SystemClock {
    fn now(&self) -> u64 {
        program::lease_clock().as_nanos() as u64
    }
}

/// For requests that wait for a lock.
impl Timer for SystemClock {
    fn sleep(&self, millis: u64) -> Sleep {
        Box::pin(tokio::time::sleep(Duration::from_millis(millis)))
    }
}

/// How long a command waits for a timestamp before its client is sent elsewhere. An election of the schedulers takes less.
const TIMESTAMP_TIMEOUT: Duration = Duration::from_millis(2500);

/// The time of the cluster's transactions.
pub struct SchedulerClock(pub SchedulerClient);

impl Timestamps for SchedulerClock {
    fn take(&self) -> Pin<Box<dyn Future<Output = storage::Result<u64>> + Send + '_>> {
        Box::pin(async {
            let taken = tokio::time::timeout(TIMESTAMP_TIMEOUT, self.0.tso(1)).await;
            let taken = taken.map_err(|_| no_timestamp(&format!("no response within {TIMESTAMP_TIMEOUT:?}")))?;
            let taken = taken.map_err(|error| no_timestamp(&error.to_string()))?;
            Ok(storage::mvcc::timestamp(taken.physical as u64, taken.logical as u64))
        })
    }
}

/// How long a command waits for the scheduler leader before it also asks through a follower.
const FALLBACK_DELAY: Duration = Duration::from_millis(500);

/// The same for a store that may reach only scheduler followers.
///
/// The store's probe does not use this: a store that is cut off from the leader cannot send heartbeats, so it should still
/// transfer its leaderships where it can. This serves the regions that have no better replica.
pub(crate) struct FallbackClock {
    direct: SchedulerClock,
    forwarded: SchedulerClock,
}

impl FallbackClock {
    pub(crate) fn new(scheduler: &SchedulerClient) -> Self {
        Self { direct: SchedulerClock(scheduler.clone()), forwarded: SchedulerClock(scheduler.with_forwarding()) }
    }
}

impl Timestamps for FallbackClock {
    fn take(&self) -> Pin<Box<dyn Future<Output = storage::Result<u64>> + Send + '_>> {
        Box::pin(async {
            let forwarded = async {
                tokio::time::sleep(FALLBACK_DELAY).await;
                self.forwarded.take().await
            };
            let attempts = [self.direct.take(), Box::pin(forwarded)];
            futures_util::future::select_ok(attempts).await.map(|(ts, _)| ts)
        })
    }
}
