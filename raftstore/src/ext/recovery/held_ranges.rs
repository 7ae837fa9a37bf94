//! Keeps the key range of a replica that has lost its data, so that restoring its files can still bring it back.
//!
//! Such a replica may not have applied a split. A snapshot of the new region would take some of its keys, and so end it
//! for good, although its own region may need its vote and its log. As beside a working replica, the store therefore
//! creates no peer of a newer region in that range, and rejects the snapshots of existing peers. An older region is not
//! held back: a disaster recovery may have continued from it, and then nothing would remove this replica.
//!
//! Owner: the region map. Invariant: a range is held until its replica is destroyed, except while the store runs with
//! an operator's consent to the loss.

use std::{collections::BTreeMap, sync::Arc};

use proto::{metapb::Region, raft_serverpb::RaftMessage};
use slog::info;
use storage::Engine;

use super::salvage::supersedes;
use crate::{
    error::Result,
    ext::recovery::{
        quarantine::{self, gaps},
        salvage,
    },
    meta::StoreMeta,
    peer::{Peer, PeerContext, is_initial},
};

/// The regions of the replicas that hold their range, by id.
pub(crate) type HeldRanges = BTreeMap<u64, Arc<Region>>;

impl StoreMeta {
    /// Finds those replicas among the loaded `regions`. One that has already lost some of its keys cannot return.
    pub(in crate::ext) fn hold_ranges(&mut self, regions: &[Arc<Region>]) {
        for region in regions {
            let lacks_data = self.damaged().contains(&region.id) && !self.ext.salvage.is_candidate(region.id);
            if lacks_data && self.overlapping(&region.start_key, &region.end_key).next().is_none() {
                self.ext.held_ranges.insert(region.id, region.clone());
            }
        }
    }

    /// Whether `message` could create a peer whose snapshots would all be rejected.
    pub(in crate::ext) fn is_for_held_range(&self, message: &RaftMessage) -> bool {
        let region = Region {
            id: message.region_id,
            start_key: message.start_key.clone(),
            end_key: message.end_key.clone(),
            region_epoch: message.region_epoch,
            ..Default::default()
        };
        message.message.as_ref().is_some_and(is_initial) && self.holder(&region).is_some()
    }

    /// The id of a region whose replica holds keys of `region`.
    fn holder(&self, region: &Region) -> Option<u64> {
        let holder = self.ext.held_ranges.values().find(|held| supersedes(region, held));
        holder.filter(|_| !self.ext.salvage.is_loss_accepted()).map(|held| held.id)
    }
}

impl<E: Engine> Peer<E> {
    /// Whether the snapshot for which this peer has reserved a range would take keys of a held range.
    pub(in crate::ext) fn has_reserved_held_keys(&self, meta: &StoreMeta) -> bool {
        let holder = meta.reserved.get(&self.region.id).and_then(|region| meta.holder(region));
        if let Some(holder) = holder {
            let reason = format!("its range overlaps the corrupted replica of region {holder}");
            info!(self.logger, "rejected a snapshot"; "reason" => reason);
        }
        holder.is_some()
    }
}

/// Finds what a recovery has left, after all `regions` are loaded and before the store serves: candidates for salvage,
/// ranges to hold, and data outside every region.
pub(crate) fn after_load<E: Engine>(context: &PeerContext<E>, regions: Vec<Arc<Region>>) -> Result<()> {
    salvage::load(context, &regions)?;
    context.meta.lock().hold_ranges(&regions);
    context.metrics.sets_aside.add(quarantine::names(&context.engines.kv)?.len() as u64);
    quarantine::move_ranges(&context.engines.kv, &gaps(regions), &context.metrics, &context.logger)
}
