//! Applies a split: one batch replaces a region's state by those of its parts.
//!
//! Only the KV engine is written, and it is synced (invariant WRITE-ORDER). A peer without a Raft state starts at the
//! initial index, so a crash after the batch loses nothing. No data moves, because the parts share the engine.

use std::sync::Arc;

use proto::{eraftpb::Entry, metapb::Region, raft_cmdpb::BatchSplitRequest, raft_serverpb::PeerState};
use storage::Engine;

use super::{ApplyRegion, ApplyWorker};
use crate::{
    error::{Error, Result},
    event::{Cause, Change, Split, What},
    records::{put_first_state, put_region, region_state},
    refusal::Refusal,
    split::{exact::parts_of, with_unseen_version},
};

impl<E: Engine> ApplyWorker<E> {
    /// Splits a region whose epoch was checked. Returns its parts in key order.
    pub(super) fn split(
        &mut self,
        region: &mut ApplyRegion,
        entry: &Entry,
        request: &BatchSplitRequest,
    ) -> Result<Result<Vec<Arc<Region>>, Refusal>> {
        // lab:begin 3B apply::split  hint="the batch has the parent's new state and the first records of each new part that is not here already, and must be synced; region, split_off and an event describe the split"
        let parts: Vec<Arc<Region>> = match parts_of(&with_unseen_version(&region.region, entry.term), request) {
            Ok(parts) => parts.into_iter().map(Arc::new).collect(),
            Err(refused) => return Ok(Err(refused)),
        };
        let mut skipped = Vec::new();
        for part in &parts {
            if part.id == region.region.id {
                put_region(&mut self.batch, part, PeerState::Normal);
                continue;
            }
            if self.is_here_already(part)? {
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
        let (cause, after) = (Cause::Split(Split { parts: parts.clone(), skipped }), region.region.clone());
        region.tell(entry, What::Changed(Change { cause, before, after }));
        Ok(Ok(parts))
        // lab:end
    }

    /// Checks that this store has no unrelated region with the id of a new part.
    ///
    /// # Errors
    /// [`Error::Damaged`] if it has one, because their messages could not be distinguished. One replica cannot reject a
    /// committed split alone, so it stops before the entry until it is replaced.
    pub(super) fn check_new_ids(&self, region: &Region, request: &BatchSplitRequest) -> Result<()> {
        for new in &request.requests {
            let known = region_state(&self.kv, new.new_region_id)?.and_then(|known| known.region);
            if let Some(other) = known.filter(|known| !comes_from(region, known)) {
                let reason = format!("a split reuses the id of {}", crate::display::region(&other));
                return Err(Error::Damaged { region_id: region.id, reason });
            }
        }
        Ok(())
    }

    /// Whether this store has a record of a part's region, or a newer peer of it than the split would create. Either
    /// came from stores that applied the split earlier, and must not be overwritten.
    fn is_here_already(&self, part: &Region) -> Result<bool> {
        if region_state(&self.kv, part.id)?.is_some() {
            return Ok(true);
        }
        let by_message = self.router.meta().lock().uninitialized(part.id);
        Ok(by_message.is_some_and(|id| !part.peers.iter().any(|peer| peer.id == id)))
    }
}

/// Whether `region` can result from a split of `parent`: ranges only shrink, and versions only increase. An
/// uninitialised region has neither.
fn comes_from(parent: &Region, region: &Region) -> bool {
    let version = |region: &Region| region.region_epoch.unwrap_or_default().version;
    let ends_inside = parent.end_key.is_empty() || (!region.end_key.is_empty() && region.end_key <= parent.end_key);
    let is_inside = parent.start_key <= region.start_key && ends_inside;
    region.peers.is_empty() || (is_inside && version(parent) < version(region))
}

#[cfg(test)]
mod tests {
    use proto::metapb::{Peer, RegionEpoch};

    use super::*;

    fn region(start: &'static str, end: &'static str, version: u64) -> Region {
        let region_epoch = Some(RegionEpoch { conf_ver: 1, version });
        let peers = vec![Peer { id: 2, store_id: 3, ..Default::default() }];
        Region { id: 1, start_key: start.into(), end_key: end.into(), region_epoch, peers, ..Default::default() }
    }

    #[test]
    fn a_region_that_was_split_off_is_told_from_another_one_with_its_id() {
        let parent = region("c", "m", 5);
        for part in [region("c", "k", 6), region("c", "f", 7), region("f", "m", 8), Region::default()] {
            assert!(comes_from(&parent, &part), "{part:?}");
        }
        for other in [region("m", "x", 6), region("a", "c", 9), region("c", "m", 5), region("d", "", 6)] {
            assert!(!comes_from(&parent, &other), "{other:?}");
        }
        assert!(comes_from(&region("c", "", 5), &region("d", "", 6)));
    }
}
