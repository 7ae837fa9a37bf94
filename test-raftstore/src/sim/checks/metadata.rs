//! S-META-AGREE: a peer, the store's region map and the `RegionLocalState` agree on the region. S-SNAP-RANGE: a store
//! restores only snapshots of regions of which it is a member.
//!
//! The apply worker writes the record before it notifies the peer, so the two are compared only at equal applied
//! indexes.

use prost::Message;
use proto::metapb::Region;
use proto::raft_serverpb::{PeerState, RaftApplyState, RegionLocalState};
use raftstore::keys;
use raftstore::peer::Peer;
use raftstore::store::StoreMeta;
use storage::{Cf, Reader};

use crate::show::{Show, peer_or_none};
use crate::sim::disk::SimDisk;

/// Compares a peer with the map of its store, and with the record of its region on the disk.
///
/// # Errors
/// Which two say what.
pub fn check_peer(
    peer: &Peer<SimDisk>,
    meta: &StoreMeta,
    local: Option<&RegionLocalState>,
    kv: &SimDisk,
) -> Result<(), String> {
    let id = peer.region_id();
    let in_map = meta.region(id);
    if !peer.is_initialized() {
        // In the map it is uninitialised, too, unless a split has just made its region.
        return match (meta.uninitialized(id), in_map) {
            (Some(known), None) if known == peer.peer().id => Ok(()),
            (None, Some(region)) if region.peers.contains(peer.peer()) => Ok(()),
            (known, _) => Err(format!(
                "{} is uninitialised, but the store's region map disagrees\n\
                 uninitialised peer in the map: {}\nregion in the map: {}",
                peer.peer().show(),
                peer_or_none(known.unwrap_or_default()),
                in_map.show()
            )),
        };
    }
    if peer.is_frozen() && in_map.is_none() {
        return Ok(()); // its target has taken its place
    }
    if in_map != Some(peer.region()) || meta.uninitialized(id).is_some() {
        return Err(format!(
            "the peer has {}\nthe store's region map has {}",
            peer.region().show(),
            in_map.map_or_else(|| "nothing".to_owned(), Show::show)
        ));
    }
    if !meta.overlapping(&peer.region().start_key, &peer.region().end_key).any(|region| region.id == id) {
        return Err(format!("{} is missing from the store's key index", peer.region().show()));
    }
    let applied = kv.get(Cf::Raft, &keys::apply_state(id)).ok().flatten();
    let applied = applied.and_then(|value| RaftApplyState::decode(value).ok());
    let same = applied.is_some_and(|applied| applied.applied_index == peer.applied_index());
    let local = local.filter(|local| same && local.state() == PeerState::Normal);
    match local.and_then(|local| local.region.as_ref()) {
        Some(region) if region != peer.region() => Err(format!(
            "at applied index {}, the peer has {}\nthe RegionLocalState on disk has {}",
            peer.applied_index(),
            peer.region().show(),
            region.show()
        )),
        _ => Ok(()),
    }
}

/// Checks that each region on the map of a store has its peer there.
///
/// # Errors
/// One that has none.
pub fn check_map(meta: &StoreMeta, has_peer: impl Fn(u64) -> bool) -> Result<(), String> {
    let lost = meta.overlapping(b"", b"").find(|region| !has_peer(region.id));
    lost.map_or(Ok(()), |region| Err(format!("{} is in the store's region map, but has no peer", region.show())))
}

/// Checks the records of regions that are being restored.
///
/// # Errors
/// One that has no member on this store.
pub fn check_restoring(store: u64, states: &[RegionLocalState]) -> Result<(), String> {
    let is_member = |region: &Region| region.peers.iter().any(|peer| peer.store_id == store);
    let restoring = states.iter().filter(|state| state.state() == PeerState::Applying);
    match restoring.filter_map(|state| state.region.as_ref()).find(|region| !is_member(region)) {
        Some(region) => Err(format!("store {store} is restoring a snapshot of {}, but is not a member", region.show())),
        None => Ok(()),
    }
}
