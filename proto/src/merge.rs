//! Which two regions may merge, and what results. The scheduler and the stores share these rules.
//!
//! The *source* region is absorbed by the *target*, which keeps its id and its peers. All functions are pure.

use kv_types::codec::{encode_bytes, is_encoded};

use crate::keyspace;
use crate::metapb::{PeerRole, Region, RegionEpoch};

/// The start of the reserved last region, which the scheduler never merges with the regions before it.
pub fn reserved_boundary() -> Vec<u8> {
    encode_bytes(&[0xff; 8])
}

/// Why the ranges of two regions cannot be joined, wherever their peers are.
pub fn boundary_obstacle(source: &Region, target: &Region) -> Option<&'static str> {
    let Some((left, right)) = in_key_order(source, target) else { return Some("the regions are not adjacent") };
    let is_decodable = |bound: &[u8]| bound.is_empty() || is_encoded(bound);
    if keyspace::of_region(source) != keyspace::of_region(target) {
        Some("a keyspace boundary separates the regions")
    } else if source.is_in_flashback || target.is_in_flashback {
        Some("a flashback is in progress")
    } else if is_decodable(&left.end_key) && !(is_decodable(&left.start_key) && is_decodable(&right.end_key)) {
        // Official transactional clients fail on a region with such a boundary, so it must hold none of their keys.
        Some("their boundary separates exactly split raw keys from other data")
    } else {
        None
    }
}

/// Why two regions cannot merge as they are.
pub fn obstacle(source: &Region, target: &Region) -> Option<&'static str> {
    let placement = |region: &Region| {
        let mut peers: Vec<_> = region.peers.iter().map(|peer| (peer.store_id, peer.role())).collect();
        peers.sort_unstable();
        peers
    };
    let peers = placement(source);
    let is_joint = peers.iter().any(|(_, role)| !matches!(role, PeerRole::Voter | PeerRole::Learner));
    let is_aligned = !is_joint && peers == placement(target);
    boundary_obstacle(source, target).or((!is_aligned).then_some("their replicas differ in stores or roles"))
}

/// The target with the range of both regions, which must be adjacent.
///
/// Its version exceeds the target's, and any that the source can reach by a rollback.
pub fn joined(source: &Region, target: &Region) -> Region {
    let (left, right) = in_key_order(source, target).expect("invariant: merged regions are adjacent");
    let [of_source, of_target] = [source, target].map(|region| region.region_epoch.unwrap_or_default());
    let version = (of_source.version + 1).max(of_target.version) + 1;
    Region {
        start_key: left.start_key.clone(),
        end_key: right.end_key.clone(),
        region_epoch: Some(RegionEpoch { version, ..of_target }),
        ..target.clone()
    }
}

fn in_key_order<'a>(one: &'a Region, other: &'a Region) -> Option<(&'a Region, &'a Region)> {
    let touch = |(left, right): &(&Region, &Region)| !left.end_key.is_empty() && left.end_key == right.start_key;
    [(one, other), (other, one)].into_iter().find(touch).filter(|_| one.id != other.id)
}
