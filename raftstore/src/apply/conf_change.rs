//! Applies conf changes, and destroys removed peers.
//!
//! The region state is in the same batch as the apply state, and is synced, so that the epoch never decreases after a
//! crash (invariant WRITE-ORDER). For a removed peer, one synced batch writes the tombstone and deletes the data. The
//! Raft log is deleted later, so a crash in between leaves only a tombstone and an unused log.
//!
//! A peer applies nothing after its own removal (S-APPLY-STOP).

use std::sync::Arc;

use proto::{
    eraftpb::{ConfChangeV2, Entry},
    metapb::{Peer, Region},
    raft_cmdpb::ChangePeerRequest,
    raft_serverpb::{PeerState, RegionLocalState},
};
use storage::Engine;

use super::{ApplyRegion, ApplyWorker};
use crate::{
    error::Result,
    event::{ChangeCause, EventKind, RegionChange, RegionEvent},
    membership::region_after,
    message::{ApplyReport, DestroyTask},
    records::{put_region, put_tombstone, region_state},
    refusal::Refusal,
    split::Growth,
};

impl<E: Engine> ApplyWorker<E> {
    /// Applies a conf change whose epoch was checked. Returns the new region.
    pub(super) fn apply_conf_change(
        &mut self,
        region: &mut ApplyRegion,
        entry: &Entry,
        changes: &[ChangePeerRequest],
        raft: ConfChangeV2,
    ) -> Result<Arc<Region>, Refusal> {
        // lab:begin 3B apply::apply_conf_change was=apply::change_members  hint="region.region is the new region; if this peer remains, the batch has its state, must be synced, and an event is recorded; if not, only removed_by is set"
        let before = region.region.clone();
        let after = Arc::new(region_after(&before, changes)?);
        region.region = after.clone();
        match after.peers.iter().find(|peer| peer.id == region.peer.id) {
            Some(own) => region.peer = *own,
            None => {
                region.removed_by = Some((entry.index, entry.term));
                return Ok(after);
            }
        }
        put_region(&mut self.batch, &after, PeerState::Normal);
        self.must_sync = true;
        let cause = ChangeCause::ConfChange(ConfChangeV2 { context: Default::default(), ..raft });
        region.emit(entry, EventKind::Changed(RegionChange { cause, before, after: after.clone() }));
        Ok(after)
        // lab:end
    }

    /// Destroys a peer that has missed its removal.
    pub(super) fn destroy(&mut self, task: DestroyTask) -> Result<()> {
        // lab:begin 3B apply::destroy  hint="the peer has a durable tombstone and no data, whatever its state on disk; no data of another region is deleted, and a peer that is already destroyed is left alone"
        let DestroyTask { region, peer } = task;
        let id = region.id;
        let record = region_state(&self.kv, id)?;
        match record.as_ref().map(RegionLocalState::state) {
            Some(PeerState::Normal) => {
                let known = self.take_region(id)?.filter(|known| known.peer.id == peer.id);
                let known = known
                    .unwrap_or_else(|| panic!("invariant S-TOMB: peer {} is not the peer of region {id}", peer.id));
                self.destroy_loaded(known, (0, 0))
            }
            // The peer has applied its own removal in the meantime.
            Some(PeerState::Tombstone) if is_tombstone_of(record.as_ref(), &peer) => Ok(()),
            // A failed restore may have left data in both the old range and the snapshot's.
            Some(PeerState::Applying) => {
                let restored = record.and_then(|record| record.region).unwrap_or_default();
                self.regions.remove(&id);
                put_tombstone(&mut self.batch, &region, peer, (0, 0));
                self.write_tombstone(&restored, peer, (0, 0), Vec::new())
            }
            // The peer was never initialised, so it has no data.
            _ => self.write_tombstone(&region, peer, (0, 0), Vec::new()),
        }
        // lab:end
    }

    /// Destroys a region's peer durably. The peer receives the region's pending events with the report.
    pub(crate) fn destroy_loaded(&mut self, region: ApplyRegion, removed_by: (u64, u64)) -> Result<()> {
        self.write_tombstone(&region.region, region.peer, removed_by, region.events)
    }

    fn write_tombstone(
        &mut self,
        region: &Region,
        peer: Peer,
        removed_by: (u64, u64),
        mut events: Vec<RegionEvent>,
    ) -> Result<()> {
        // lab:begin 3B apply::write_tombstone was=apply::end  hint="the tombstone is durable, and of the writes that waited in the batch, this region's are gone and other regions' survive; self.destroyed has the peer's report, whose events end with Removed"
        put_tombstone(&mut self.batch, region, peer, removed_by);
        self.must_sync = true;
        let (index, term) = removed_by;
        events.push(RegionEvent { region_id: region.id, index, term, kind: EventKind::Removed });
        self.flush()?;
        self.destroyed.push((region.id, ApplyReport { index, events, growth: Growth::default() }));
        Ok(())
        // lab:end
    }
}

fn is_tombstone_of(record: Option<&RegionLocalState>, peer: &Peer) -> bool {
    record.is_some_and(|record| record.removed_records.iter().any(|removed| removed.id == peer.id))
}
