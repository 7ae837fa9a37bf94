//! Finishes, at startup, a restore that a crash has interrupted.
//!
//! The KV engine has the state `Applying` and a copy of the Raft state. If the copy is newer than the Raft engine's
//! state, the log is cleared as the log writer would have done. The data is then replaced from the beginning. Every
//! step is idempotent, and precedes the loading of the peer.
//!
//! An incomplete snapshot makes the replica permanently unavailable: the copy is deleted, so no later start retries. By
//! then the store may hold a part of the range that has split off, which the snapshot would overwrite. A possibly
//! transient error fails the start instead.

use prost::Message;
use proto::raft_serverpb::{RaftApplyState, RaftLocalState, RegionLocalState};
use slog::{Logger, warn};
use storage::{Cf, Durability, Engine, WriteBatch};

use super::{RestoreTask, SnapshotId, SnapshotStore, restore};
use crate::{
    env::Engines,
    error::{Error, Result},
    keys,
    records::{clear_log, read},
};

/// Finishes the restore of a region in state `Applying`. Returns false if its snapshot is incomplete.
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
    let Some(tables) = snapshots.find(id)? else {
        let mut batch = WriteBatch::new();
        batch.delete(Cf::Raft, copy_key);
        engines.kv.write(batch, Durability::Sync)?;
        return Ok(false);
    };
    let raft: Option<RaftLocalState> = read(&engines.raft, Cf::Default, &keys::raft_state(region.id))?;
    let commit = |state: &RaftLocalState| state.hard_state.map_or(0, |hard_state| hard_state.commit);
    if raft.as_ref().is_none_or(|raft| commit(raft) < commit(&copy)) {
        warn!(logger, "clearing the Raft log to resume an interrupted snapshot"; "region" => region.id, "index" => truncated.index);
        let mut batch = WriteBatch::new();
        clear_log(&mut batch, region.id);
        batch.put(Cf::Default, keys::raft_state(region.id), copy.encode_to_vec());
        engines.raft.write(batch, Durability::Sync)?;
    }
    restore(&engines.kv, RestoreTask { id, region, old_range: None, tables }, logger)?;
    Ok(true)
}
