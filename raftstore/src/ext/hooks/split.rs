//! Hooks in a split. Three of them wrap a function of [`crate::split`], and for ordinary keys only call it.

use bytes::Bytes;
use proto::{metapb::Region, raft_cmdpb::BatchSplitRequest};
use storage::Engine;

use crate::{
    batch::Router,
    error::Result,
    ext::{exact_split, recovery::with_unseen_version},
    peer::Peer,
    refusal::Refusal,
    split::{self, Checked, CutPolicy, SplitLimits},
};

/// Overrides the schedule of a region's split checks.
pub(crate) fn is_split_check_due<E: Engine>(peer: &Peer<E>, has_grown: bool) -> Option<bool> {
    peer.ext.unsplittable.as_ref().map(|last| peer.awaits_exact_split() || last.has_changed(has_grown))
}

/// The peer starts a scan.
pub(crate) fn before_split_check<E: Engine>(peer: &mut Peer<E>) {
    peer.ext.scan_began_exact = peer.exact_splits();
}

/// Wraps [`split::check_region`].
pub(crate) fn scan_region<E: Engine>(
    router: &Router<E>,
    snapshot: &E::Snapshot,
    region: &Region,
    limits: &SplitLimits,
    policy: CutPolicy,
) -> Result<Checked> {
    let is_exact = router.features().exact_splits() && proto::keyspace::of_region(region).is_none();
    let check = if is_exact { exact_split::check_region_exactly } else { split::check_region };
    check(snapshot, region, limits, policy)
}

/// A scan has found no split key.
pub(crate) fn on_no_split_key<E: Engine>(peer: &mut Peer<E>, found: &Checked) {
    peer.note_no_split_key(found);
}

/// The error for the request that waited for such a scan.
pub(crate) fn explain_no_split_key<E: Engine>(peer: &Peer<E>, found: &Checked) -> Refusal {
    peer.no_split_key(found)
}

/// Wraps [`split::check_split_keys`], and returns the keys to propose.
pub(crate) fn split_keys<E: Engine>(peer: &Peer<E>, keys: Vec<Bytes>) -> Result<Vec<Bytes>, Refusal> {
    exact_split::keys_to_propose(&peer.region, keys, peer.exact_splits())
}

/// Wraps [`split::parts_of`] for an entry of this term.
pub(crate) fn split_parts(region: &Region, term: u64, request: &BatchSplitRequest) -> Result<Vec<Region>, Refusal> {
    exact_split::parts_of(&with_unseen_version(region, term), request)
}
