//! Keeps splits safe after a recovery: lost replicas may have used versions, and a restored scheduler may reuse ids.

use proto::{
    EpochVersion,
    metapb::{Region, RegionEpoch},
    raft_cmdpb::BatchSplitRequest,
};
use raft_core::losses_before;
use storage::Engine;

use crate::{
    apply::ApplyWorker,
    error::{Error, Result},
    records::region_state,
};

/// How many times the region or its ancestors had recovered from a lost majority, as of its last split.
pub fn losses_known(region: &Region) -> u64 {
    EpochVersion::of(region).losses()
}

/// The region, with a version that it cannot have had before if it has ever recovered from a lost majority. The lost
/// replicas may have split it, and clients must not confuse those parts with new ones of the same version.
pub fn with_unseen_version(region: &Region, term: u64) -> Region {
    let epoch = region.region_epoch.unwrap_or_default();
    let version = EpochVersion::of(region).after_losses(losses_before(term)).get();
    Region { region_epoch: Some(RegionEpoch { version, ..epoch }), ..region.clone() }
}

impl<E: Engine> ApplyWorker<E> {
    /// Checks that this store has no unrelated region with the id of a new part.
    ///
    /// # Errors
    /// [`Error::Damaged`] if it has one, because their messages could not be distinguished. One replica cannot reject a
    /// committed split alone, so it stops before the entry until it is replaced.
    pub(in crate::ext) fn check_new_ids(&self, region: &Region, request: &BatchSplitRequest) -> Result<()> {
        for new in &request.requests {
            let known = region_state(&self.kv, new.new_region_id)?.and_then(|known| known.region);
            if let Some(other) = known.filter(|known| !comes_from(region, known)) {
                let reason = format!("a split reuses the id of {}", crate::display::region(&other));
                return Err(Error::Damaged { region_id: region.id, reason });
            }
        }
        Ok(())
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
