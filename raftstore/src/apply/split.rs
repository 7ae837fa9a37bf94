//! A split, applied: one region becomes several, each with its own state, in one batch.
//!
//! Order (invariant WRITE-ORDER): the kv engine alone is written, and synced. The raft engine knows nothing of the new regions; a peer
//! without raft state begins at the initial index, so a crash right after the batch is repaired by the next start. The data stays where
//! it is: the parts share the engine.

use std::sync::Arc;

use proto::{eraftpb::Entry, metapb::Region, raft_cmdpb::BatchSplitRequest, raft_serverpb::PeerState};
use storage::Engine;

use super::{ApplyRegion, ApplyWorker};
use crate::{
    error::{Error, Result},
    event::{Cause, Change, Split, What},
    records::{put_first_state, put_region, region_state},
    refusal::Refusal,
    split::{parts_of, with_unseen_version},
};

impl<E: Engine> ApplyWorker<E> {
    /// Splits a region whose epoch was checked. Returns its parts in key order.
    pub(super) fn split(
        &mut self,
        region: &mut ApplyRegion,
        entry: &Entry,
        request: &BatchSplitRequest,
    ) -> Result<Result<Vec<Arc<Region>>, Refusal>> {
        // lab:begin 3B apply::split  hint="which records change, and what may a crash leave of them? region.split_off has the new parts, and region.tell() passes the news on"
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

    /// May the new regions of a split have these ids?
    ///
    /// # Errors
    /// [`Error::Damaged`] if this store has another region with one of them, which has nothing to do with the split. Their messages could not be told
    /// apart, and a replica cannot refuse the split alone: it stops before it, until it is replaced.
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

    /// Has this store a newer peer of a part's region, or a record of one, than the split would make? A region is younger than the split
    /// that makes it; so whatever is known of it was learned from others that have applied the split long ago.
    fn is_here_already(&self, part: &Region) -> Result<bool> {
        if region_state(&self.kv, part.id)?.is_some() {
            return Ok(true);
        }
        let by_message = self.router.meta().lock().uninitialized(part.id);
        Ok(by_message.is_some_and(|id| !part.peers.iter().any(|peer| peer.id == id)))
    }
}

/// Can `region` have been split off `parent`? Ranges only shrink and versions only grow. A region that was never initialised has neither.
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
