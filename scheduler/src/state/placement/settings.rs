//! The switches and limits of automatic scheduling. An administrator can change them at run time, durably.

use bytes::Bytes;
use proto::operatorpb::Schedule;
use storage::{Durability, Engine, WriteBatch};

use crate::state::records::{SCHEDULE, put_message};
use crate::state::{Cluster, Error, Result};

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

/// The default limits, with all automatic scheduling off.
pub const MANUAL: Schedule = Schedule {
    repair: false,
    balance_leaders: false,
    balance_regions: false,
    hot_region_keys: 0,
    split_hot_regions: false,
    ..DEFAULT_SCHEDULE
};

/// Checks that the settings are in range.
///
/// # Errors
/// [`Error::InvalidRequest`] names the setting.
pub fn check_schedule(schedule: &Schedule) -> Result<()> {
    let reject = |name: &str, value: u64, allowed: &str| {
        Err(Error::invalid(format!("{name} is {value}, but must be from {allowed}")))
    };
    match schedule {
        Schedule { max_store_down_seconds: seconds, .. } if !(10..=2_592_000).contains(seconds) => {
            reject("max-store-down-seconds", *seconds, "10 to 2592000")
        }
        Schedule { replicas_at_a_time: count, .. } if !(1..=1000).contains(count) => {
            reject("max-concurrent-replica-moves", u64::from(*count), "1 to 1000")
        }
        Schedule { leaders_at_a_time: count, .. } if !(1..=1000).contains(count) => {
            reject("max-concurrent-leader-transfers", u64::from(*count), "1 to 1000")
        }
        _ => Ok(()),
    }
}

impl<E: Engine> Cluster<E> {
    /// The settings of automatic scheduling.
    pub fn schedule(&self) -> &Schedule {
        &self.schedule
    }

    /// The downtime after which a store's replicas are rebuilt.
    pub(crate) fn max_down_ms(&self) -> u64 {
        self.schedule.max_store_down_seconds.saturating_mul(1000)
    }

    /// Changes the settings, durably.
    ///
    /// # Errors
    /// See [`check_schedule`].
    pub fn put_schedule(&mut self, schedule: Schedule) -> Result<()> {
        check_schedule(&schedule)?;
        let mut batch = WriteBatch::new();
        put_message(&mut batch, Bytes::from_static(SCHEDULE), &schedule);
        self.records.commit(batch, Durability::Sync)?;
        self.schedule = schedule;
        self.operators.note_changed_premises();
        Ok(())
    }
}
