//! What the scheduler does by itself, as the configuration names it.

use proto::operatorpb::Schedule;
use serde::{Deserialize, Serialize};

use crate::state::{DEFAULT_SCHEDULE, MANUAL};

/// `[schedule]` of the configuration: holds until somebody changes it in the running cluster (`tinykv-ctl scheduler set`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct ScheduleConfig {
    /// Replace missing replicas, remove surplus ones, and drain stores that are leaving.
    pub repair: bool,
    /// Even out the stores' leader counts.
    pub balance_leaders: bool,
    /// Even out the stores' data sizes.
    pub balance_regions: bool,
    /// Time without a heartbeat until a store's replicas are rebuilt elsewhere. Range: 10 to 2,592,000.
    #[serde(deserialize_with = "super::config::seconds::deserialize")]
    pub max_store_down_seconds: u64,
    /// Concurrent replica moves to a store, and from it. Range: 1 to 1,000.
    #[serde(rename = "max-concurrent-replica-moves", alias = "replicas-at-a-time")]
    pub replicas_at_a_time: u32,
    /// Concurrent leadership transfers. Range: 1 to 1,000.
    #[serde(rename = "max-concurrent-leader-transfers", alias = "leaders-at-a-time")]
    pub leaders_at_a_time: u32,
    /// Keep a region's replicas in different failure domains.
    pub spread_replicas: bool,
    /// Keys read and written per second that make a region hot; 0 disables the detection.
    pub hot_region_keys: u32,
    /// Split a hot region whose load exceeds one store's share.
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
