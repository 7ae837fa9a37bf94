//! Reads and writes raftstore's own records. [`keys`] lists where they are stored.

use bytes::Bytes;
use prost::Message;
use proto::{
    metapb::{Peer, Region},
    raft_serverpb::{PeerState, RaftApplyState, RaftLocalState, RaftTruncatedState, RegionLocalState},
};
use storage::{Cf, Cursor, Reader, WriteBatch};

use crate::{
    error::{Error, Result},
    keys,
    region::{INITIAL_INDEX, INITIAL_TERM, largest_id},
};

/// Reads and decodes a record.
pub(crate) fn read<R: Reader, M: Message + Default>(reader: &R, cf: Cf, key: &[u8]) -> Result<Option<M>> {
    reader.get(cf, key)?.map(|value| decode(value, key)).transpose()
}

/// Decodes a record.
pub(crate) fn decode<M: Message + Default>(value: Bytes, key: &[u8]) -> Result<M> {
    M::decode(value).map_err(|e| Error::Corrupted(format!("record {}: {e}", storage::hex::hex(key))))
}

/// Reads a region's `RegionLocalState` from the KV engine.
pub(crate) fn region_state<R: Reader>(kv: &R, region_id: u64) -> Result<Option<RegionLocalState>> {
    read(kv, Cf::Raft, &keys::region_state(region_id))
}

/// The region in an engine snapshot. `None` if its peer is removed or is restoring a Raft snapshot.
pub(crate) fn region_in<R: Reader>(snapshot: &R, region_id: u64) -> Result<Option<Region>> {
    let state = region_state(snapshot, region_id)?.filter(|state| state.state() == PeerState::Normal);
    Ok(state.and_then(|state| state.region))
}

/// A region's applied index in a KV engine or in a snapshot of one. The data reflects exactly the entries up to it.
///
/// # Errors
/// [`Error::Corrupted`] if there is no such region; the engine's errors.
pub fn applied_index<R: Reader>(kv: &R, region_id: u64) -> Result<u64> {
    let state: Option<RaftApplyState> = read(kv, Cf::Raft, &keys::apply_state(region_id))?;
    let missing = || Error::Corrupted(format!("region {region_id} has no apply state"));
    Ok(state.ok_or_else(missing)?.applied_index)
}

/// All region states of a KV engine, ordered by region id.
///
/// # Errors
/// [`Error::Corrupted`] if one does not decode, or is about another region; the engine's errors.
pub fn region_states<R: Reader>(kv: &R) -> Result<Vec<RegionLocalState>> {
    let (start, end) = keys::region_state_range();
    let mut cursor = kv.cursor(Cf::Raft, Some(&start), Some(&end))?;
    let mut states = Vec::new();
    cursor.seek_to_first();
    while cursor.valid() {
        let id = keys::region_id_of_state(cursor.key())?;
        let state: RegionLocalState = decode(Bytes::copy_from_slice(cursor.value()), cursor.key())?;
        if let Some(other) = state.region.as_ref().filter(|region| region.id != id) {
            return Err(Error::Corrupted(format!("the record of region {id} describes region {}", other.id)));
        }
        states.push(state);
        cursor.next();
    }
    cursor.status()?;
    Ok(states)
}

/// The largest id in a region state, including those of a removed peer. None of them may be reused.
pub fn largest_id_in(state: &RegionLocalState) -> u64 {
    let region = state.region.as_ref().map_or(0, largest_id);
    state.removed_records.iter().flat_map(|peer| [peer.id, peer.store_id]).fold(region, u64::max)
}

/// Adds a region's `RegionLocalState` to a batch.
pub(crate) fn put_region(batch: &mut WriteBatch, region: &Region, state: PeerState) {
    let state = RegionLocalState { state: state as i32, region: Some(region.clone()), ..Default::default() };
    batch.put(Cf::Raft, keys::region_state(region.id), state.encode_to_vec());
}

/// Adds a region's `RaftApplyState` to a batch, which must also hold the data that it describes.
pub(crate) fn put_apply_state(batch: &mut WriteBatch, region_id: u64, state: &RaftApplyState) {
    batch.put(Cf::Raft, keys::apply_state(region_id), state.encode_to_vec());
}

/// The apply state of a log that begins after this entry, with everything up to it applied.
pub(crate) fn applied_to(index: u64, term: u64) -> RaftApplyState {
    let truncated_state = Some(RaftTruncatedState { index, term });
    RaftApplyState { applied_index: index, truncated_state, ..Default::default() }
}

/// Adds the region state and apply state of a new region, whose log starts after the initial index. No Raft state is
/// written: a missing one means the initial state.
pub(crate) fn put_first_state(batch: &mut WriteBatch, region: &Region) {
    put_region(batch, region, PeerState::Normal);
    put_apply_state(batch, region.id, &applied_to(INITIAL_INDEX, INITIAL_TERM));
}

/// Adds the records that mark the start of a restore: the state `Applying`, the apply state for the snapshot's index
/// and term, and a copy of the Raft state.
pub(crate) fn put_applying(batch: &mut WriteBatch, region: &Region, entry: (u64, u64), raft_state: &RaftLocalState) {
    let (index, term) = entry;
    put_region(batch, region, PeerState::Applying);
    put_apply_state(batch, region.id, &applied_to(index, term));
    batch.put(Cf::Raft, keys::snapshot_raft_state(region.id), raft_state.encode_to_vec());
}

/// Replaces a region's records and data in the KV engine by a tombstone. The peer may be uninitialised.
pub(crate) fn put_tombstone(batch: &mut WriteBatch, region: &Region, peer: Peer, removed_by: (u64, u64)) {
    // lab:begin 3B records::put_tombstone  hint="the batch writes a Tombstone state with the region, the peer and removed_by, and deletes the apply state, the copy of the Raft state and the peer's data, but no data of another region"
    // A region without peers was never initialised, and has no range and no data.
    let state = RegionLocalState {
        state: PeerState::Tombstone as i32,
        region: Some(region.clone()),
        removed_records: vec![peer],
        removed_at_index: removed_by.0,
        removed_at_term: removed_by.1,
        ..Default::default()
    };
    for cf in Cf::DATA.into_iter().filter(|_| !region.peers.is_empty()) {
        batch.delete_range(cf, region.start_key.clone(), region.end_key.clone());
    }
    batch.delete(Cf::Raft, keys::apply_state(region.id));
    batch.delete(Cf::Raft, keys::snapshot_raft_state(region.id));
    batch.put(Cf::Raft, keys::region_state(region.id), state.encode_to_vec());
    // lab:end
}

/// Removes all entries of a region's log.
pub(crate) fn clear_log(batch: &mut WriteBatch, region_id: u64) {
    batch.delete_range(Cf::Default, keys::raft_log(region_id, 0), keys::raft_log(region_id, u64::MAX));
}

/// Removes the log and the raft state of a region.
pub(crate) fn clear_region(batch: &mut WriteBatch, region_id: u64) {
    batch.delete(Cf::Default, keys::raft_state(region_id));
    batch.delete(Cf::Default, keys::lost_state(region_id));
    clear_log(batch, region_id);
}
