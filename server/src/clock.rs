//! The clock of the process. Everything below this crate gets its time from here, through a trait.

use std::pin::Pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use client::SchedulerClient;
use raftstore::raft_storage::no_timestamp;
use rustix::time::{ClockId, clock_gettime};
use storage::txn::Timestamps;
use storage::txn::lock_waits::{Sleep, Timer};

/// Unix time from the system, for expiry of raw values. May jump when an operator sets the clock.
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
        #[cfg(any(target_os = "linux", target_os = "android"))]
        const ID: ClockId = ClockId::Boottime;
        #[cfg(not(any(target_os = "linux", target_os = "android")))]
        const ID: ClockId = ClockId::Monotonic;
        let now = clock_gettime(ID);
        now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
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
