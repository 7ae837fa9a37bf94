//! The settings of automatic merges, which are durable, and the stores' split limits, which each store reports again.

use bytes::Bytes;
use proto::featurepb::SplitLimits;
use proto::operatorpb::{MergeSettings, Schedule};
use storage::{Durability, Engine, WriteBatch};

use crate::state::records::{MERGE_SETTINGS, Records, put_message};
use crate::state::{Cluster, Error, Result};

/// PD's limits.
pub const DEFAULT_MERGE_SETTINGS: MergeSettings =
    MergeSettings { enabled: true, max_region_mib: 20, max_region_keys: 200_000, split_merge_interval_seconds: 3600 };

/// A scheduler that starts without repair and balancing does not merge either, until that is turned on.
pub(super) fn load<E: Engine>(records: &Records<E>, schedule: &Schedule) -> Result<MergeSettings> {
    let enabled = schedule.repair || schedule.balance_leaders || schedule.balance_regions;
    Ok(records.load_message(MERGE_SETTINGS)?.unwrap_or(MergeSettings { enabled, ..DEFAULT_MERGE_SETTINGS }))
}

impl<E: Engine> Cluster<E> {
    /// Which regions merge automatically.
    pub fn merge_settings(&self) -> MergeSettings {
        self.ext.merges.settings
    }

    /// Changes that, durably.
    ///
    /// # Errors
    /// [`Error::InvalidRequest`] names the setting that is out of range.
    pub fn put_merge_settings(&mut self, settings: MergeSettings) -> Result<()> {
        for (name, value, range) in [
            ("max-merge-region-size", settings.max_region_mib, 1..=1 << 20),
            ("max-merge-region-keys", settings.max_region_keys, 1..=1 << 40),
            ("split-merge-interval-seconds", settings.split_merge_interval_seconds, 0..=31_536_000),
        ] {
            if !range.contains(&value) {
                let (least, most) = range.into_inner();
                return Err(Error::invalid(format!("{name} is {value}, but must be from {least} to {most}")));
            }
        }
        let mut batch = WriteBatch::new();
        put_message(&mut batch, Bytes::from_static(MERGE_SETTINGS), &settings);
        self.records.commit(batch, Durability::Sync)?;
        self.ext.merges.settings = settings;
        Ok(())
    }

    /// Records above which sizes a store splits a region. No region merges automatically on a store that has not told.
    ///
    /// # Errors
    /// The store is unknown or was removed.
    pub fn report_split_limits(&mut self, store_id: u64, limits: SplitLimits) -> Result<()> {
        self.stores.get_live(store_id)?;
        self.ext.merges.split_limits.insert(store_id, limits);
        Ok(())
    }
}
