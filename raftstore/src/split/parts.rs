//! The regions that result from a split. These functions are pure, so every replica computes the same parts.

use proto::{
    metapb::{Peer, Region, RegionEpoch},
    raft_cmdpb::BatchSplitRequest,
};

use super::check_split_keys;
use crate::{error::Result, refusal::Refusal};

/// The parts of `region` in key order. The last one keeps the region's id if `right_derive` is set, and otherwise the
/// first.
///
/// # Errors
/// [`Refusal::AdminRefused`] if the split keys (S-SPLIT-KEY) or the ids (S-SPLIT-IDS) are invalid for the region.
pub fn parts_of(region: &Region, request: &BatchSplitRequest) -> Result<Vec<Region>, Refusal> {
    // lab:begin 3B split::parts_of  hint="for valid keys and ids, regions that cover the parent exactly; one keeps its id and peers, the others get the new ids on the same stores; all have version plus the number of keys"
    check_split_keys(region, request.requests.iter().map(|r| &r.split_key))?;
    check_ids(region, request)?;
    let epoch = region.region_epoch.unwrap_or_default();
    let version = epoch.version + request.requests.len() as u64;
    let region_epoch = Some(RegionEpoch { version, ..epoch });
    let new_parts = request.requests.iter().map(|new| Region {
        id: new.new_region_id,
        peers: region.peers.iter().zip(&new.new_peer_ids).map(|(peer, id)| Peer { id: *id, ..*peer }).collect(),
        ..region.clone()
    });
    let mut parts: Vec<Region> = match request.right_derive {
        true => new_parts.chain([region.clone()]).collect(),
        false => [region.clone()].into_iter().chain(new_parts).collect(),
    };
    let cuts = || request.requests.iter().map(|r| r.split_key.clone());
    let starts = [region.start_key.clone()].into_iter().chain(cuts());
    let ends = cuts().chain([region.end_key.clone()]);
    for ((part, start_key), end_key) in parts.iter_mut().zip(starts).zip(ends) {
        (part.start_key, part.end_key, part.region_epoch) = (start_key, end_key, region_epoch);
    }
    Ok(parts)
    // lab:end
}

/// Checks that each new region has one id per peer, and that all new ids are unique and larger than the region's.
///
/// A check against the store's other regions would differ between replicas and make them diverge. The leader makes that
/// check before it proposes (`Peer::check_allocated_ids`).
fn check_ids(region: &Region, request: &BatchSplitRequest) -> Result<(), Refusal> {
    let refuse = |reason: String| Err(Refusal::AdminRefused { region_id: region.id, reason });
    let mut regions = vec![region.id];
    let mut peers: Vec<u64> = region.peers.iter().map(|peer| peer.id).collect();
    for new in &request.requests {
        let (ids, members) = (new.new_peer_ids.len(), region.peers.len());
        if ids != members {
            return refuse(format!("wrong number of peer ids for a new region: got {ids}, expected {members}"));
        }
        regions.push(new.new_region_id);
        peers.extend(&new.new_peer_ids);
    }
    let known = region.peers.iter().map(|peer| peer.id).fold(region.id, u64::max);
    let (new_regions, new_peers) = (&regions[1..], &peers[region.peers.len()..]);
    if let Some(id) = new_regions.iter().chain(new_peers).find(|id| **id <= known && **id != 0) {
        return refuse(format!("id {id} is not new: the region already has ids up to {known}"));
    }
    for ids in [&mut regions, &mut peers] {
        ids.sort_unstable();
        if ids.first() == Some(&0) || ids.windows(2).any(|pair| pair[0] == pair[1]) {
            return refuse("the new region and peer ids are missing or not unique".to_owned());
        }
    }
    Ok(())
}
