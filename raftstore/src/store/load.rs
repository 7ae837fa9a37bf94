//! Loads a store's peers at startup.
//!
//! | Region state on disk | Action |
//! |---|---|
//! | `Normal`, `Merging` | Load the peer |
//! | `Applying` | Finish the restore, then load the peer |
//! | `Applying` with an incomplete snapshot, or `Unavailable` | Create no peer; report the replica as corrupted |
//! | `Tombstone` | Delete any remaining log |

use std::sync::Arc;

use proto::{
    metapb::Region,
    raft_serverpb::{PeerState, RaftLocalState, RegionLocalState},
};
use slog::{error, info};
use storage::{Cf, Cursor, Durability, Engine, WriteBatch};

use crate::{
    batch::Router,
    error::{Error, Result},
    ext::{self, hooks},
    keys,
    peer::{Peer, PeerContext},
    records::{clear_region, largest_id_in, read, region_states},
    snapshot::{SnapshotStore, recover},
};

/// Loads all peers and hands them to the router.
#[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
pub(crate) fn load_peers<E: Engine>(
    context: &Arc<PeerContext<E>>,
    snapshots: &SnapshotStore,
    router: &Router<E>,
) -> Result<()> {
    let mut unrestored = Vec::new();
    let mut regions = Vec::new();
    context.meta.lock().note_id(context.store_id);
    for state in region_states(&context.engines.kv)? {
        context.meta.lock().note_id(largest_id_in(&state));
        let Some(region) = state.region.clone().map(Arc::new) else { continue };
        let whole = match state.state() {
            PeerState::Normal | PeerState::Merging => true,
            PeerState::Applying => finish_snapshot(context, snapshots, &state)?,
            PeerState::Unavailable => false,
            PeerState::Tombstone => {
                clear_tombstone_log(context, region.id)?;
                hooks::on_tombstone_loaded(context, region.id, &state)?;
                continue;
            }
        };
        if whole {
            let mut peer = Peer::load(context.clone(), region.clone())?;
            if let Some(merge) = state.merge_state {
                ext::merge::freeze(&mut peer, merge);
            }
            info!(context.logger, "loaded a peer"; "region" => peer.region_id(), "peer" => peer.peer().id,
                "applied" => peer.applied_index());
            add_to_region_map(context, &region)?;
            router.register(Box::new(peer));
        } else {
            context.meta.lock().put_damaged(region.id);
            unrestored.extend((state.state() == PeerState::Applying).then_some(region.id));
        }
        regions.push(region);
    }
    snapshots.clear(&unrestored)?;
    ext::recovery::after_load(context, regions)
}

/// Adds a region to the region map, unless it overlaps one that is already loaded.
fn add_to_region_map<E: Engine>(context: &PeerContext<E>, region: &Arc<Region>) -> Result<()> {
    let mut meta = context.meta.lock();
    if let Some(other) = meta.overlapping(&region.start_key, &region.end_key).next() {
        let (id, other) = (region.id, other.id);
        return Err(Error::Corrupted(format!("the key ranges of regions {id} and {other} overlap")));
    }
    meta.put(region.clone());
    Ok(())
}

/// Finishes an interrupted restore. Returns false if the snapshot is incomplete; the region then gets no peer.
fn finish_snapshot<E: Engine>(
    context: &PeerContext<E>,
    snapshots: &SnapshotStore,
    state: &RegionLocalState,
) -> Result<bool> {
    let whole = recover(&context.engines, snapshots, state, &context.logger)?;
    if whole {
        context.metrics.snapshots_restored.inc();
    } else {
        let region = state.region.as_ref().map_or(0, |region| region.id);
        error!(context.logger, "cannot restore a snapshot; the replica is unavailable until it is replaced"; "region" => region);
    }
    Ok(whole)
}

/// Finishes a destruction that a crash interrupted between the tombstone and the deletion of the log (WRITE-ORDER).
fn clear_tombstone_log<E: Engine>(context: &PeerContext<E>, region_id: u64) -> Result<()> {
    // lab:begin 3B store::clear_tombstone_log was=store::bury_again  hint="the destroyed peer's log and Raft state are durably gone; a newer peer of the region never forgets its term or its vote"
    // A Raft state without a log may belong to a newer, uninitialised peer, whose term and vote must be kept.
    let raft = &context.engines.raft;
    let state: Option<RaftLocalState> = read(raft, Cf::Default, &keys::raft_state(region_id))?;
    let (start, end) = (keys::raft_log(region_id, 0), keys::raft_log(region_id, u64::MAX));
    let mut log = raft.cursor(Cf::Default, Some(&start), Some(&end))?;
    log.seek_to_first();
    if log.valid() || state.is_some_and(|state| state.last_index > 0) {
        info!(context.logger, "clearing the log of a removed peer"; "region" => region_id);
        let mut batch = WriteBatch::new();
        clear_region(&mut batch, region_id);
        raft.write(batch, Durability::Sync)?;
    }
    Ok(log.status()?)
    // lab:end
}
