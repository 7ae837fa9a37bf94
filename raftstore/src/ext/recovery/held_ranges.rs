//! Keeps the key range of a replica that has lost its data, so that restoring its files can still bring it back.
//!
//! Such a replica may not have applied a split. A snapshot of the new region would take some of its keys, and so end it
//! for good, although its own region may need its vote and its log. The snapshot is therefore rejected, as it would be
//! beside the working replica.
//!
//! Owner: the region map. Invariant: a range is held until its replica is destroyed, or an operator accepts the loss.

use std::{collections::BTreeMap, sync::Arc};

use proto::metapb::Region;
use slog::info;
use storage::Engine;

use crate::{
    meta::{StoreMeta, overlap},
    peer::Peer,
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
}

impl<E: Engine> Peer<E> {
    /// Whether the snapshot for which this peer has reserved a range would take keys of a held range.
    pub(in crate::ext) fn has_reserved_held_keys(&self, meta: &StoreMeta) -> bool {
        let reserved = meta.reserved.get(&self.region.id).filter(|_| !meta.ext.salvage.is_loss_accepted());
        let holder = reserved.and_then(|region| meta.ext.held_ranges.values().find(|held| overlap(held, region)));
        if let Some(holder) = holder {
            let reason = format!("its range overlaps the corrupted replica of region {}", holder.id);
            info!(self.logger, "rejected a snapshot"; "reason" => reason);
        }
        holder.is_some()
    }
}
