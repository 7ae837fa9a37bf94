//! Finishes, at startup, a restore that a crash has interrupted.
//!
//! The KV engine has the state `Applying` and a copy of the Raft state. If the copy is newer than the Raft engine's
//! state, the log is cleared as the log writer would have done. The data is then replaced from the beginning. Every
//! step is idempotent, and precedes the loading of the peer.
//!
//! An incomplete snapshot makes the replica unavailable, and every start retries until the copy is deleted. A possibly
//! transient error fails the start instead.

use prost::Message;
use proto::{
    EpochVersion,
    metapb::Region,
    raft_serverpb::{PeerState, RaftApplyState, RaftLocalState, RegionLocalState},
};
use slog::{Logger, warn};
use storage::{Cf, Durability, Engine, WriteBatch};

use super::{RestoreTask, SnapshotId, SnapshotStore, restore};
use crate::{
    env::Engines,
    error::{Error, Result},
    keys,
    meta::overlap,
    records::{clear_log, read, region_states},
};

/// Finishes the restore of a region in state `Applying`. Returns false if its snapshot is unusable.
///
/// # Errors
/// All of them are fatal for the start; those of the disk may be gone at the next one.
pub(crate) fn recover<E: Engine>(
    engines: &Engines<E>,
    snapshots: &SnapshotStore,
    state: &RegionLocalState,
    logger: &Logger,
) -> Result<bool> {
    let region = state.region.clone().ok_or_else(|| Error::Corrupted("a region state has no region".to_owned()))?;
    let copy_key = keys::snapshot_raft_state(region.id);
    let copy: Option<RaftLocalState> = read(&engines.kv, Cf::Raft, &copy_key)?;
    let Some(copy) = copy else { return Ok(false) };
    let apply: Option<RaftApplyState> = read(&engines.kv, Cf::Raft, &keys::apply_state(region.id))?;
    let truncated = apply
        .and_then(|apply| apply.truncated_state)
        .ok_or_else(|| Error::Corrupted(format!("region {} is mid-snapshot but has no apply state", region.id)))?;
    let id = SnapshotId { region_id: region.id, term: truncated.term, index: truncated.index };
    if region_states(&engines.kv)?.iter().any(|other| has_taken_keys(other, &region)) {
        return abandon_restore(&engines.kv, region.id).map(|()| false);
    }
    let Some(tables) = snapshots.find(id)? else { return Ok(false) };
    let raft: Option<RaftLocalState> = read(&engines.raft, Cf::Default, &keys::raft_state(region.id))?;
    let commit = |state: &RaftLocalState| state.hard_state.map_or(0, |hard_state| hard_state.commit);
    if raft.as_ref().is_none_or(|raft| commit(raft) < commit(&copy)) {
        warn!(logger, "clearing the Raft log to resume an interrupted snapshot"; "region" => region.id, "index" => truncated.index);
        let mut batch = WriteBatch::new();
        clear_log(&mut batch, region.id);
        batch.put(Cf::Default, keys::raft_state(region.id), copy.encode_to_vec());
        engines.raft.write(batch, Durability::Sync)?;
    }
    match restore(&engines.kv, RestoreTask { id, region, old_range: None, tables }, logger) {
        Err(Error::Snapshot(reason)) => {
            warn!(logger, "cannot ingest a snapshot"; "region" => id.region_id, "error" => reason);
            Ok(false)
        }
        restored => restored.map(|()| true),
    }
}

/// Whether restoring `region` would overwrite the replica in `record`. The store may have received the result of a
/// split or merge meanwhile: an unavailable replica gives up its range when an operator accepts the loss.
fn has_taken_keys(record: &RegionLocalState, region: &Region) -> bool {
    record.region.as_ref().filter(|other| overlap(other, region)).is_some_and(|other| match record.state() {
        PeerState::Normal | PeerState::Merging => true,
        PeerState::Applying | PeerState::Unavailable => EpochVersion::of(other) > EpochVersion::of(region),
        PeerState::Tombstone => false,
    })
}

/// Ensures that no later start finishes the restore of a region in state `Applying`.
pub(crate) fn abandon_restore<E: Engine>(kv: &E, region_id: u64) -> Result<()> {
    let copy_key = keys::snapshot_raft_state(region_id);
    if kv.get(Cf::Raft, &copy_key)?.is_some() {
        let mut batch = WriteBatch::new();
        batch.delete(Cf::Raft, copy_key);
        kv.write(batch, Durability::Sync)?;
    }
    Ok(())
}
