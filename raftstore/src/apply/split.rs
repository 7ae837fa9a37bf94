//! Applies a split: one batch replaces a region's state by those of its parts.
//!
//! Only the KV engine is written, and it is synced (invariant WRITE-ORDER). A peer without a Raft state starts at the
//! initial index, so a crash after the batch loses nothing. No data moves, because the parts share the engine.

use std::sync::Arc;

use proto::{eraftpb::Entry, metapb::Region, raft_serverpb::PeerState};
use storage::Engine;

use super::{ApplyRegion, ApplyWorker};
use crate::{
    error::Result,
    event::{ChangeCause, EventKind, RegionChange, Split},
    records::{put_first_state, put_region, region_state},
};

impl<E: Engine> ApplyWorker<E> {
    /// Replaces a region by `parts`, which [`parts_of`](crate::split::parts_of) has computed from a valid request.
    pub(super) fn split(&mut self, region: &mut ApplyRegion, entry: &Entry, parts: Vec<Arc<Region>>) -> Result<()> {
        // lab:begin 3B apply::split  hint="the batch has the parent's new state and the first records of each new part that is not here already, and must be synced; region, split_off and an event describe the split"
        let mut skipped = Vec::new();
        for part in &parts {
            if part.id == region.region.id {
                put_region(&mut self.batch, part, PeerState::Normal);
                continue;
            }
            if self.has_newer_state(part)? {
                skipped.push(part.id);
                continue;
            }
            put_first_state(&mut self.batch, part);
        }
        self.must_sync = true;
        let before = region.region.clone();
        let (own, split_off) = parts.iter().cloned().partition::<Vec<_>, _>(|part| part.id == before.id);
        region.region = own.into_iter().next().expect("invariant S-SPLIT-IDS: one part keeps the id of the region");
        region.split_off = split_off;
        let (cause, after) = (ChangeCause::Split(Split { parts, skipped }), region.region.clone());
        region.emit(entry, EventKind::Changed(RegionChange { cause, before, after }));
        Ok(())
        // lab:end
    }

    /// Whether this store has a record of a part's region, or a newer peer of it than the split would create. Either
    /// came from stores that applied the split earlier, and must not be overwritten.
    fn has_newer_state(&self, part: &Region) -> Result<bool> {
        if region_state(&self.kv, part.id)?.is_some() {
            return Ok(true);
        }
        let by_message = self.router.meta().lock().uninitialized(part.id);
        Ok(by_message.is_some_and(|id| !part.peers.iter().any(|peer| peer.id == id)))
    }
}
