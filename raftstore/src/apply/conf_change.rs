//! A change of members, applied; and the end of the peer that is removed by it.
//!
//! Order (invariant WRITE-ORDER): the region's state is in the same batch as the apply state, and synced, so that no epoch ever goes back. For the peer that is removed, the batch holds
//! its tombstone and removes its data, and is synced at once; the raft log goes later, so that a crash in between leaves a tombstone and a log
//! that nobody reads.
//!
//! Nothing is applied after the peer's own removal (S-APPLY-STOP): the region no longer concerns this store, and later entries may contradict
//! what it has.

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
    event::{Cause, Change, Event, What},
    membership::region_after,
    message::{Applied, DestroyTask},
    records::{put_region, put_tombstone, region_state},
    refusal::Refusal,
    split::Growth,
};

impl<E: Engine> ApplyWorker<E> {
    /// Changes the members of a region whose epoch was checked. Returns the region after it, or the refusal.
    pub(super) fn change_members(
        &mut self,
        region: &mut ApplyRegion,
        entry: &Entry,
        changes: &[ChangePeerRequest],
        raft: ConfChangeV2,
    ) -> Result<Arc<Region>, Refusal> {
        // lab:begin 3B apply::change_members  hint="which records change? and if this very peer goes? region.removed_by stops it, and region.tell() passes the news on"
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
        let cause = Cause::Members(ConfChangeV2 { context: Default::default(), ..raft });
        region.tell(entry, What::Changed(Change { cause, before, after: after.clone() }));
        Ok(after)
        // lab:end
    }

    /// Removes a peer that has missed its removal.
    pub(super) fn destroy(&mut self, task: DestroyTask) -> Result<()> {
        // lab:begin 3B apply::destroy  hint="what has this store of the region: everything, half a snapshot, a tombstone, nothing?"
        let DestroyTask { region, peer } = task;
        let id = region.id;
        let record = region_state(&self.kv, id)?;
        match record.as_ref().map(RegionLocalState::state) {
            Some(PeerState::Normal) => {
                let known = self.take(id)?.filter(|known| known.peer.id == peer.id);
                let known = known
                    .unwrap_or_else(|| panic!("invariant S-TOMB: peer {} is not the peer of region {id}", peer.id));
                self.bury(known, (0, 0))
            }
            // It has come to its own removal meanwhile.
            Some(PeerState::Tombstone) if is_tombstone_of(record.as_ref(), &peer) => Ok(()),
            // Half of a snapshot: the range of the snapshot's region goes, and that of the region before.
            Some(PeerState::Applying) => {
                let restored = record.and_then(|record| record.region).unwrap_or_default();
                self.regions.remove(&id);
                put_tombstone(&mut self.batch, &region, peer, (0, 0));
                self.end(&restored, peer, (0, 0), Vec::new())
            }
            // The peer was never initialised, so it has no data.
            _ => self.end(&region, peer, (0, 0), Vec::new()),
        }
        // lab:end
    }

    /// Removes a region from this store, on disk at once. What was applied so far is told to the peer along with it.
    pub(super) fn bury(&mut self, region: ApplyRegion, removed_by: (u64, u64)) -> Result<()> {
        self.end(&region.region, region.peer, removed_by, region.events)
    }

    fn end(&mut self, region: &Region, peer: Peer, removed_by: (u64, u64), mut events: Vec<Event>) -> Result<()> {
        // lab:begin 3B apply::end  hint="synced, before anybody is told; self.buried tells the peer"
        put_tombstone(&mut self.batch, region, peer, removed_by);
        self.must_sync = true;
        let (index, term) = removed_by;
        events.push(Event { region_id: region.id, index, term, what: What::Removed });
        self.flush()?;
        self.buried.push((region.id, Applied { index, events, growth: Growth::default() }));
        Ok(())
        // lab:end
    }
}

fn is_tombstone_of(record: Option<&RegionLocalState>, peer: &Peer) -> bool {
    record.is_some_and(|record| record.removed_records.iter().any(|removed| removed.id == peer.id))
}
