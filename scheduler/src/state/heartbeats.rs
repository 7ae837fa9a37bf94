//! Store and region heartbeats, from which the scheduler learns the cluster's state.
//!
//! Owner: [`Cluster`]. Invariant: a region enters the map only if the admission rule (project 3C) accepts it.

use proto::metapb;
use proto::pdpb::{RegionHeartbeatRequest, RegionHeartbeatResponse, StoreStats};
use storage::{Cf, Durability, Engine, WriteBatch};

use super::records::{self, key_of, put_message};
use super::{Cluster, RegionInfo, Result};
use crate::ext::hooks;

impl<E: Engine> Cluster<E> {
    /// Records a store heartbeat, and returns the store's state.
    pub fn store_heartbeat(&mut self, stats: StoreStats, now_ms: u64) -> Result<metapb::NodeState> {
        self.require_bootstrapped()?;
        let (store_id, largest_id) = (stats.store_id, stats.largest_id);
        self.stores.advance_downtimes(now_ms, self.max_down_ms());
        self.stores.on_heartbeat(stats, now_ms)?;
        self.observe_ids([largest_id].into_iter())?;
        self.persist_downtimes()?;
        self.unreported.remove(&store_id);
        Ok(self.stores.get(store_id)?.meta.node_state())
    }

    /// Records a region heartbeat. The response names the region, its epoch and its leader; [`Cluster::dispatch`] adds
    /// the next operator step.
    ///
    /// # Errors
    /// Those of [`RegionTree::admit`](super::RegionTree::admit). The map is unchanged then.
    pub fn region_heartbeat(&mut self, heartbeat: RegionHeartbeatRequest) -> Result<RegionHeartbeatResponse> {
        self.require_bootstrapped()?;
        let size = (heartbeat.approximate_size, heartbeat.approximate_keys);
        let region = RegionInfo::from_heartbeat(heartbeat)?;
        if let Some(leader) = &region.leader {
            self.stores.get_live(leader.store_id)?;
        }
        self.observe_region(&region)?;
        let response = RegionHeartbeatResponse {
            region_id: region.id(),
            region_epoch: Some(region.epoch()),
            target_peer: region.leader,
            ..Default::default()
        };
        let leader = region.leader;
        hooks::before_region_heartbeat(self, &region);
        self.put_region(region, Some(size))?;
        if let Some(leader) = leader {
            self.stores.clear_missed_transfer(leader.store_id);
        }
        Ok(response)
    }

    /// Admits a region to the map, and persists its metadata if that changed. `size` is a heartbeat's bytes and keys.
    ///
    /// The write is not synced: after a crash, heartbeats correct outdated metadata. Writes keep their order, so a
    /// region never reappears beside the one that displaced it.
    pub(super) fn put_region(&mut self, region: RegionInfo, size: Option<(u64, u64)>) -> Result<()> {
        let region_id = region.id();
        let admission =
            (self.admit)(&self.regions, &region).or_else(|error| hooks::on_region_rejected(self, &region, error))?;
        if admission.meta_changed {
            let mut batch = WriteBatch::new();
            for id in &admission.displaced {
                batch.delete(Cf::Default, key_of(records::REGIONS, *id));
            }
            put_message(&mut batch, key_of(records::REGIONS, region_id), &region.meta);
            self.records.commit(batch, Durability::Buffered)?;
        }
        hooks::before_region_put(self, &region, &admission);
        self.regions.put(region, &admission);
        hooks::after_region_put(self, region_id, size)
    }
}
