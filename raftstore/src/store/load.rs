//! Loads a store's peers at startup.
//!
//! | Region state on disk | Action |
//! |---|---|
//! | `Normal` | Load the peer |
//! | `Merging` | Load the peer, frozen |
//! | `Applying` | Finish the restore, then load the peer |
//! | `Applying` with an incomplete snapshot, or `Unavailable` | Create no peer; the replica must be replaced |
//! | `Tombstone` | Delete any remaining log |
//!
//! Data that belongs to no region is quarantined before the store serves requests; see [`super::aside`].

use std::sync::Arc;

use bytes::Bytes;
use proto::{
    metapb::Region,
    raft_serverpb::{PeerState, RaftLocalState, RegionLocalState},
};
use slog::{error, info};
use storage::{Cf, Cursor, Durability, Engine, WriteBatch};

use super::aside;
use crate::{
    batch::Router,
    error::{Error, Result},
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
                bury_again(context, region.id)?;
                if state.merge_state.is_some() {
                    delete_apply_state(context, region.id)?;
                }
                continue;
            }
        };
        if whole {
            let mut peer = Peer::load(context.clone(), region.clone())?;
            state.merge_state.into_iter().for_each(|merge| peer.freeze(merge));
            info!(context.logger, "loaded a peer"; "region" => peer.region_id(), "peer" => peer.peer().id,
                "applied" => peer.applied_index());
            take_in(context, &region)?;
            router.register(Box::new(peer));
        } else {
            context.meta.lock().put_damaged(region.id);
        }
        regions.push(region);
    }
    snapshots.clear()?;
    context.metrics.sets_aside.add(aside::names(&context.engines.kv)?.len() as u64);
    aside::set_aside(&context.engines.kv, &gaps(regions), &context.metrics, &context.logger)
}

/// Finishes the destruction of a region that its target had absorbed before a crash.
fn delete_apply_state<E: Engine>(context: &PeerContext<E>, region_id: u64) -> Result<()> {
    let (kv, key) = (&context.engines.kv, keys::apply_state(region_id));
    if kv.get(Cf::Raft, &key)?.is_some() {
        let mut batch = WriteBatch::new();
        batch.delete(Cf::Raft, key);
        kv.write(batch, Durability::Buffered)?;
    }
    Ok(())
}

/// Adds a region to the region map, unless it overlaps one that is already loaded.
fn take_in<E: Engine>(context: &PeerContext<E>, region: &Arc<Region>) -> Result<()> {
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
///
/// A Raft state without a log may belong to a newer, uninitialised peer, whose term and vote must be kept.
fn bury_again<E: Engine>(context: &PeerContext<E>, region_id: u64) -> Result<()> {
    // lab:begin 3B store::bury_again  hint="the destroyed peer's log and Raft state are durably gone; a Raft state with last index 0 and no log is kept"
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

/// The ranges that no region has. An empty end is unbounded. An unavailable replica may overlap others.
pub(super) fn gaps(mut regions: Vec<Arc<Region>>) -> Vec<(Bytes, Bytes)> {
    regions.sort_by(|a, b| a.start_key.cmp(&b.start_key));
    let (mut gaps, mut from) = (Vec::new(), Some(Bytes::new()));
    for region in regions {
        let Some(start) = from.take() else { break };
        if start < region.start_key {
            gaps.push((start.clone(), region.start_key.clone()));
        }
        from = (!region.end_key.is_empty()).then(|| start.max(region.end_key.clone()));
    }
    gaps.extend(from.map(|start| (start, Bytes::new())));
    gaps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_what_is_left_between_regions() {
        let found = |bounds: &[(&'static str, &'static str)]| {
            let region = |(start, end): &(&'static str, &'static str)| {
                Arc::new(Region {
                    start_key: Bytes::from_static(start.as_bytes()),
                    end_key: Bytes::from_static(end.as_bytes()),
                    ..Default::default()
                })
            };
            let text = |bytes: Bytes| String::from_utf8_lossy(&bytes).into_owned();
            gaps(bounds.iter().map(region).collect())
                .into_iter()
                .map(|(a, b)| format!("{}-{}", text(a), text(b)))
                .collect::<Vec<_>>()
        };
        assert_eq!(found(&[]), ["-"]);
        assert_eq!(found(&[("", "")]), [""; 0]);
        assert_eq!(found(&[("m", ""), ("b", "g")]), ["-b", "g-m"]);
        assert_eq!(found(&[("", "g"), ("g", "m")]), ["m-"]);
        assert_eq!(found(&[("", "z"), ("g", "m")]), ["z-"], "a merged region covers its unavailable source");
    }
}
