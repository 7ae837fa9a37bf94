//! What the scheduler does by itself, and how much at a time. People change it while it runs; what they have set is on disk.

use bytes::Bytes;
use proto::operatorpb::Schedule;
use storage::{Durability, Engine, WriteBatch};

use super::super::cluster::Cluster;
use super::super::error::{Error, Result};
use super::super::records::{SCHEDULE, put_message};

/// Everything is on; a store is given half an hour to come back.
pub const DEFAULT_SCHEDULE: Schedule = Schedule {
    repair: true,
    balance_leaders: true,
    balance_regions: true,
    max_store_down_seconds: 30 * 60,
    replicas_at_a_time: 1,
    leaders_at_a_time: 8,
    spread_replicas: true,
    hot_region_keys: 2_000,
    split_hot_regions: true,
};

/// The same numbers, and nothing is on: all operators are people's.
pub const MANUAL: Schedule = Schedule {
    repair: false,
    balance_leaders: false,
    balance_regions: false,
    hot_region_keys: 0,
    split_hot_regions: false,
    ..DEFAULT_SCHEDULE
};

/// Refuses settings with which nothing would get on, or too much be rebuilt.
///
/// # Errors
/// [`Error::InvalidRequest`] names the setting.
pub fn check_schedule(schedule: &Schedule) -> Result<()> {
    let refuse = |name: &str, value: u64, allowed: &str| {
        Err(Error::invalid(format!("{name} is {value}, but must be from {allowed}")))
    };
    match schedule {
        Schedule { max_store_down_seconds: seconds, .. } if !(10..=2_592_000).contains(seconds) => {
            refuse("max-store-down-seconds", *seconds, "10 to 2592000")
        }
        Schedule { replicas_at_a_time: count, .. } if !(1..=1000).contains(count) => {
            refuse("max-concurrent-replica-moves", u64::from(*count), "1 to 1000")
        }
        Schedule { leaders_at_a_time: count, .. } if !(1..=1000).contains(count) => {
            refuse("max-concurrent-leader-transfers", u64::from(*count), "1 to 1000")
        }
        _ => Ok(()),
    }
}

impl<E: Engine> Cluster<E> {
    /// What is done by itself.
    pub fn schedule(&self) -> &Schedule {
        &self.schedule
    }

    /// Longest silence of a store whose replicas are not rebuilt.
    pub(in super::super) fn max_down_ms(&self) -> u64 {
        self.schedule.max_store_down_seconds.saturating_mul(1000)
    }

    /// Changes it, durably.
    ///
    /// # Errors
    /// See [`check_schedule`].
    pub fn put_schedule(&mut self, schedule: Schedule) -> Result<()> {
        check_schedule(&schedule)?;
        let mut batch = WriteBatch::new();
        put_message(&mut batch, Bytes::from_static(SCHEDULE), &schedule);
        self.records.commit(batch, Durability::Sync)?;
        self.schedule = schedule;
        Ok(())
    }
}
