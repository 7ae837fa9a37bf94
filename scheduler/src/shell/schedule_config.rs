//! What the scheduler does by itself, as the configuration names it.

use proto::operatorpb::Schedule;
use serde::{Deserialize, Serialize};

use crate::state::{DEFAULT_SCHEDULE, MANUAL};

/// `[schedule]` of the configuration: holds until somebody changes it in the running cluster (`tinykv-ctl scheduler set`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct ScheduleConfig {
    /// Rebuild replicas that are missing, and move those of stores that are gone or to leave.
    pub repair: bool,
    /// Let all stores lead about as many regions.
    pub balance_leaders: bool,
    /// Let all stores have about as much data.
    pub balance_regions: bool,
    /// After so many seconds of silence a store's replicas are rebuilt on others.
    #[serde(deserialize_with = "super::config::seconds::deserialize")]
    pub max_store_down_seconds: u64,
    /// Most replicas on their way to a store, and most on their way from it.
    #[serde(rename = "max-concurrent-replica-moves", alias = "replicas-at-a-time")]
    pub replicas_at_a_time: u32,
    /// Most leaderships that are handed over at a time.
    #[serde(rename = "max-concurrent-leader-transfers", alias = "leaders-at-a-time")]
    pub leaders_at_a_time: u32,
    /// Keep replicas of a region in different zones, racks and hosts, as far as the labels of the stores say where these are.
    pub spread_replicas: bool,
    /// So many keys read and written a second make a region a hot one, which is led from a store with little to do; 0 = none is hot.
    pub hot_region_keys: u32,
    /// Split hot regions that are more than a store's share.
    pub split_hot_regions: bool,
}

impl ScheduleConfig {
    /// Leaves everything to people.
    pub(super) fn switch_off(&mut self) {
        let seconds = self.max_store_down_seconds;
        *self = Self { max_store_down_seconds: seconds, ..MANUAL.into() };
    }
}

impl Default for ScheduleConfig {
    fn default() -> Self {
        DEFAULT_SCHEDULE.into()
    }
}

impl From<Schedule> for ScheduleConfig {
    fn from(schedule: Schedule) -> Self {
        Self {
            repair: schedule.repair,
            balance_leaders: schedule.balance_leaders,
            balance_regions: schedule.balance_regions,
            max_store_down_seconds: schedule.max_store_down_seconds,
            replicas_at_a_time: schedule.replicas_at_a_time,
            leaders_at_a_time: schedule.leaders_at_a_time,
            spread_replicas: schedule.spread_replicas,
            hot_region_keys: schedule.hot_region_keys,
            split_hot_regions: schedule.split_hot_regions,
        }
    }
}

impl From<&ScheduleConfig> for Schedule {
    fn from(config: &ScheduleConfig) -> Self {
        Self {
            repair: config.repair,
            balance_leaders: config.balance_leaders,
            balance_regions: config.balance_regions,
            max_store_down_seconds: config.max_store_down_seconds,
            replicas_at_a_time: config.replicas_at_a_time,
            leaders_at_a_time: config.leaders_at_a_time,
            spread_replicas: config.spread_replicas,
            hot_region_keys: config.hot_region_keys,
            split_hot_regions: config.split_hot_regions,
        }
    }
}
