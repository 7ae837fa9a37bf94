//! What becomes of a region that is cut. Pure, so that every replica comes to the same parts.

use proto::{
    metapb::{Peer, Region, RegionEpoch},
    raft_cmdpb::BatchSplitRequest,
};
use raft_core::losses_before;

use super::bound::check_split_keys;
use crate::{error::Result, refusal::Refusal};

/// More versions than splits have ever made of a region.
const VERSIONS_AHEAD: u64 = 1 << 20;

/// How often the region, or one that it was a part of, had gone on without most of its replicas when it was last split.
pub fn losses_known(region: &Region) -> u64 {
    region.region_epoch.unwrap_or_default().version / VERSIONS_AHEAD
}

/// The region, and if it has ever gone on without most of its replicas, with a version that it cannot have had before. The lost ones may have split it, and
/// clients may remember their parts: under the same versions they would take new parts for those.
pub fn with_unseen_version(region: &Region, term: u64) -> Region {
    let epoch = region.region_epoch.unwrap_or_default();
    let version = epoch.version.max(losses_before(term) * VERSIONS_AHEAD);
    Region { region_epoch: Some(RegionEpoch { version, ..epoch }), ..region.clone() }
}

/// The parts of `region` in key order. One of them keeps its id: the last one if the request says so, else the first. All get the same
/// epoch, with the version moved on by the number of new regions, and a peer on each store that had one.
///
/// # Errors
/// [`Refusal::AdminRefused`] if the keys do not cut the region (S-SPLIT-KEY) or the ids do not fit it (S-SPLIT-IDS).
pub fn parts_of(region: &Region, request: &BatchSplitRequest) -> Result<Vec<Region>, Refusal> {
    // lab:begin 3B split::parts_of  hint="which bounds, which ids, which epoch? and what may not be taken from the old region?"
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

/// As many peer ids as peers for each new region, no id twice, and all of them larger than those of the region: ids only grow, and the new
/// ones were given out for the region as it is.
///
/// That is all that can be checked here. The region and the entry are the same on all replicas; which other regions a store knows is not,
/// and replicas that judged by that would drift apart. So the leader looks at its store before it proposes (`Peer::only_new`).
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
