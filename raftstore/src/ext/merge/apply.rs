//! Applies the commands of a merge ([`crate::ext::merge`]), and destroys the source's peer.
//!
//! Each command is one synced batch. `CommitMerge` writes the target's new range and the source's tombstone together,
//! so after any crash each key belongs to exactly one region.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use std::sync::Arc;

use proto::{
    eraftpb::Entry,
    metapb::Region,
    raft_serverpb::{MergeState, PeerState, RegionLocalState},
};
use storage::{Cf, Durability, Engine, WriteBatch};

use super::Step;
use crate::{
    apply::{ApplyRegion, ApplyWorker},
    error::{Error, Result},
    event::{ChangeCause, EventKind, RegionChange, RegionEvent},
    ext::{ExtensionCause, merge, sessions},
    keys,
    message::ApplyReport,
    peer::PeerContext,
    records::{put_region, region_state},
    refusal::Refusal,
    split::Growth,
};

impl<E: Engine> ApplyWorker<E> {
    /// Executes a step on a region whose epoch was checked.
    pub(crate) fn merge(
        &mut self,
        region: &mut ApplyRegion,
        entry: &Entry,
        step: Step<'_>,
    ) -> Result<Result<(), Refusal>> {
        let after = match step.region_after(&region.region, entry.term) {
            Ok(after) => Arc::new(after),
            Err(refusal) => return Ok(Err(refusal)),
        };
        match step {
            Step::Prepare(target) => {
                let state = MergeState { target: Some(target.clone()), commit: entry.index, ..Default::default() };
                merge::put_frozen(&mut self.batch, &after, &state);
                region.ext.prepared_at = Some(entry.index);
            }
            Step::Commit(source, prepared_at) => {
                let frozen = self.frozen_source(after.id, source, prepared_at)?;
                sessions::absorb(self, region, source.id)?;
                merge::put_absorbed(&mut self.batch, frozen, self.store_id);
                put_region(&mut self.batch, &after, PeerState::Normal);
                region.split_off.clear();
            }
            Step::Rollback(_) => {
                put_region(&mut self.batch, &after, PeerState::Normal);
                region.ext.prepared_at = None;
            }
        }
        self.must_sync = true;
        let before = std::mem::replace(&mut region.region, after.clone());
        let cause = ChangeCause::Extension(match step {
            Step::Prepare(_) => ExtensionCause::PrepareMerge,
            Step::Commit(..) => ExtensionCause::CommitMerge,
            Step::Rollback(_) => ExtensionCause::RollbackMerge,
        });
        region.emit(entry, EventKind::Changed(RegionChange { cause, before, after }));
        Ok(Ok(()))
    }

    /// The source's record on this store.
    ///
    /// # Errors
    /// [`Error::Damaged`] for the target if the source has lost its data since it confirmed that it is frozen.
    fn frozen_source(&self, target_id: u64, source: &Region, prepared_at: u64) -> Result<RegionLocalState> {
        let is_frozen = |record: &RegionLocalState| {
            record.state() == PeerState::Merging
                && record.merge_state.as_ref().is_some_and(|state| state.commit == prepared_at)
        };
        region_state(&self.kv, source.id)?.filter(is_frozen).ok_or_else(|| Error::Damaged {
            region_id: target_id,
            reason: format!("the store no longer has the data of region {}, which merges into this one", source.id),
        })
    }
}

/// Finishes the destruction of a region that its target had absorbed before a crash.
pub(crate) fn delete_apply_state<E: Engine>(context: &PeerContext<E>, region_id: u64) -> Result<()> {
    let (kv, key) = (&context.engines.kv, keys::apply_state(region_id));
    if kv.get(Cf::Raft, &key)?.is_some() {
        let mut batch = WriteBatch::new();
        batch.delete(Cf::Raft, key);
        kv.write(batch, Durability::Buffered)?;
    }
    Ok(())
}

/// Whether a region is the frozen source of a merge.
pub(crate) fn is_frozen<E: Engine>(worker: &ApplyWorker<E>, region_id: u64) -> Result<bool> {
    Ok(match worker.regions.get(&region_id) {
        Some(region) => region.ext.prepared_at.is_some(),
        None => region_state(&worker.kv, region_id)?.is_some_and(|record| record.merge_state.is_some()),
    })
}

/// Destroys a region's peer if it is the source of a merge. Returns false for any other.
pub(crate) fn destroy_source<E: Engine>(worker: &mut ApplyWorker<E>, region_id: u64) -> Result<bool> {
    let Some(record) = region_state(&worker.kv, region_id)? else { return Ok(false) };
    match record.state() {
        PeerState::Tombstone if merge::is_absorbed(&record) => {
            worker.regions.remove(&region_id);
            worker.batch.delete(Cf::Raft, keys::apply_state(region_id));
            worker.flush()?;
            let events = vec![RegionEvent { region_id, index: 0, term: 0, kind: EventKind::Removed }];
            worker.destroyed.push((region_id, ApplyReport { index: 0, events, growth: Growth::default() }));
        }
        PeerState::Merging => {
            let frozen = worker.take_region(region_id)?.expect("invariant: only a tombstone cannot be loaded");
            worker.destroy_loaded(frozen, (0, 0))?;
        }
        PeerState::Normal | PeerState::Applying | PeerState::Unavailable | PeerState::Tombstone => {
            return Ok(false);
        }
    }
    Ok(true)
}
