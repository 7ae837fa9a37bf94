//! Exact splits: boundaries between raw keys that no encoding separates ([`storage::boundary`]).
//!
//! Official transactional clients decode the boundaries of every region that they use. So an exact boundary comes with
//! two *guards*, the encodings just below and above its gap, and only the regions between those are undecodable.
//!
//! Invariants (S-SPLIT-KEY): no boundary lies inside a transactional key, and the boundaries of a keyspace's regions
//! are encodings. A leader proposes an exact split only while the cluster allows it; applying one does not depend on
//! that.

mod checker;
#[cfg(test)]
mod tests;
pub(super) mod unsplittable;

pub use checker::check_region_exactly;
pub(crate) use checker::refine;
pub(crate) use unsplittable::{is_rescan_due, note_scan_start, on_no_split_key};

use bytes::Bytes;
use proto::{
    keyspace,
    metapb::Region,
    raft_cmdpb::{BatchSplitRequest, SplitRequest},
};
use storage::{
    Engine,
    boundary::{self, Place},
    codec::{decode_bytes_exact, encode_bytes, is_encoded},
    mvcc::Key,
};

use crate::{
    error::Result,
    peer::Peer,
    refusal::Refusal,
    region::contains_key,
    split::{self, bound_between},
};

/// A split key `b` with `before < b <= key`: an encoding if there is one, and otherwise the shortest prefix of `key`.
/// Returns `None` if both belong to one transactional key.
pub(crate) fn separator(before: &[u8], key: &[u8]) -> Option<Bytes> {
    let next_key = match Place::of(before) {
        Place::Gap { next_key } => next_key,
        Place::InsideKey { key } => [&key[..], &[0]].concat(),
        Place::Encoding => [&decode_bytes_exact(before).ok()?[..], &[0]].concat(),
    };
    let next_encoding = Bytes::from(encode_bytes(&next_key));
    if next_encoding <= key {
        return bound_between(before, key).or(Some(next_encoding));
    }
    let common = before.iter().zip(key).take_while(|(a, b)| a == b).count();
    let prefix = key.get(..=common)?;
    matches!(Place::of(prefix), Place::Gap { .. }).then(|| Bytes::copy_from_slice(prefix))
}

/// The split keys and those of their guards that are inside the region, in order.
pub(crate) fn with_guards(region: &Region, mut keys: Vec<Bytes>) -> Vec<Bytes> {
    let guards = keys.iter().flat_map(|key| match Place::of(key) {
        Place::Gap { next_key } => [boundary::below_gap(&next_key), Some(encode_bytes(&next_key).into())],
        Place::Encoding | Place::InsideKey { .. } => [None, None],
    });
    let guards: Vec<Bytes> = guards.flatten().filter(|guard| is_inside(region, guard)).collect();
    keys.extend(guards);
    keys.sort();
    keys.dedup();
    keys
}

fn is_inside(region: &Region, key: &Bytes) -> bool {
    *key != region.start_key && contains_key(region, key)
}

fn check_boundaries<'a>(
    region: &Region,
    mut keys: impl Iterator<Item = &'a Bytes>,
    exact_splits: bool,
) -> Result<(), Refusal> {
    keys.try_for_each(|key| boundary::check(key, keyspace::of_region(region), exact_splits))
        .map_err(|reason| Refusal::AdminRefused { region_id: region.id, reason })
}

/// The split keys that a leader proposes for a request with a key that is not an encoding.
///
/// # Errors
/// [`Refusal::AdminRefused`] names a key at which the region cannot be split.
pub(crate) fn keys_to_propose(region: &Region, keys: Vec<Bytes>, exact_splits: bool) -> Result<Vec<Bytes>, Refusal> {
    if let Some(key) = keys.iter().find(|key| !is_inside(region, key)) {
        let reason = format!("key \"{}\" is not between the region's start key and its end key", key.escape_ascii());
        return Err(Refusal::AdminRefused { region_id: region.id, reason });
    }
    check_boundaries(region, keys.iter(), exact_splits)?;
    Ok(with_guards(region, keys))
}

/// Whether a split has a key that is not an encoding.
pub(crate) fn is_exact(request: &BatchSplitRequest) -> bool {
    request.requests.iter().any(|new| !is_encoded(&new.split_key))
}

/// [`split::parts_of`], extended to split keys that are not encodings.
///
/// # Errors
/// Those of [`split::parts_of`], and [`Refusal::AdminRefused`] for a key that must never be a boundary.
pub fn parts_of(region: &Region, request: &BatchSplitRequest) -> Result<Vec<Region>, Refusal> {
    if !is_exact(request) {
        return split::parts_of(region, request);
    }
    check_boundaries(region, request.requests.iter().map(|new| &new.split_key), true)?;
    // Encoding preserves order, so the encoded range splits at the encoded keys in the same way.
    let encode = |new: &SplitRequest| SplitRequest { split_key: Key::bound(&new.split_key), ..new.clone() };
    let request = BatchSplitRequest { requests: request.requests.iter().map(encode).collect(), ..request.clone() };
    let parts = split::parts_of(&map_bounds(region.clone(), Key::bound), &request)?;
    let decode = |bound: &[u8]| decode_bytes_exact(bound).map_or_else(|_| Bytes::new(), Bytes::from); // or unbounded
    Ok(parts.into_iter().map(|part| map_bounds(part, decode)).collect())
}

fn map_bounds(region: Region, map: impl Fn(&[u8]) -> Bytes) -> Region {
    Region { start_key: map(&region.start_key), end_key: map(&region.end_key), ..region }
}

/// The keys to propose for a request that the core has rejected with `refusal`, if they are valid for an exact split.
pub(crate) fn check_requested_keys<E: Engine>(
    peer: &Peer<E>,
    keys: Vec<Bytes>,
    refusal: Refusal,
) -> Result<Vec<Bytes>, Refusal> {
    if keys.iter().all(|key| is_encoded(key)) {
        return Err(refusal);
    }
    keys_to_propose(&peer.region, keys, peer.exact_splits())
}
