//! Hooks in a split. The core splits at encoded keys without their help.

use bytes::Bytes;
use proto::{metapb::Region, raft_cmdpb::BatchSplitRequest};
use storage::{Engine, codec::is_encoded};

use crate::{
    batch::Router,
    error::Result,
    ext::{exact_split, recovery::with_unseen_version},
    peer::Peer,
    refusal::Refusal,
    split::{Checked, CutPolicy, SplitLimits},
};

/// Overrides the schedule of a region's split checks.
pub(crate) fn override_split_check_due<E: Engine>(peer: &Peer<E>, has_grown: bool) -> Option<bool> {
    peer.ext.unsplittable.as_ref().map(|last| peer.awaits_exact_split() || last.has_changed(has_grown))
}

/// The peer starts a scan.
pub(crate) fn before_split_check<E: Engine>(peer: &mut Peer<E>) {
    peer.ext.scan_began_exact = peer.exact_splits();
}

/// Replaces the scan if it may choose exact split keys.
pub(crate) fn override_split_check<E: Engine>(
    router: &Router<E>,
    snapshot: &E::Snapshot,
    region: &Region,
    limits: &SplitLimits,
    policy: CutPolicy,
) -> Option<Result<Checked>> {
    let is_exact = router.features().exact_splits() && proto::keyspace::of_region(region).is_none();
    is_exact.then(|| exact_split::check_region_exactly(snapshot, region, limits, policy))
}

/// A scan has found no split key. Returns the error for a request that waited for it.
pub(crate) fn on_no_split_key<E: Engine>(peer: &mut Peer<E>, found: &Checked) -> Refusal {
    peer.note_no_split_key(found);
    peer.no_split_key(found)
}

/// The core has rejected a request's keys. Returns the keys to propose if they are valid for an exact split.
pub(crate) fn on_split_keys_rejected<E: Engine>(
    peer: &Peer<E>,
    keys: Vec<Bytes>,
    refusal: Refusal,
) -> Result<Vec<Bytes>, Refusal> {
    if keys.iter().all(|key| is_encoded(key)) {
        return Err(refusal);
    }
    exact_split::keys_to_propose(&peer.region, keys, peer.exact_splits())
}

/// Computes the parts of an exact split, or of the first split after a majority loss. `term` is the entry's.
pub(crate) fn override_split_parts(
    region: &Region,
    term: u64,
    request: &BatchSplitRequest,
) -> Option<Result<Vec<Region>, Refusal>> {
    let parent = with_unseen_version(region, term);
    let is_exact = request.requests.iter().any(|new| !is_encoded(&new.split_key));
    (is_exact || parent != *region).then(|| exact_split::parts_of(&parent, request))
}
