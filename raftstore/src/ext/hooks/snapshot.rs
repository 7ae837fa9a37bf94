//! Hooks in the generation and the restore of a snapshot.

use prost::Message;
use proto::{Extended, eraftpb::Snapshot, extpb::SessionTable, metapb::Region, recoverypb::GcState};
use storage::{Engine, Reader, WriteBatch};

use crate::{
    error::Result,
    ext::{safe_points, sessions::table},
    peer::Peer,
};

/// What a snapshot carries besides its `RaftSnapshotData`.
pub(crate) fn snapshot_extra(kv: &impl Reader, region: &Region) -> Result<Extended<GcState, SessionTable>> {
    Ok(Extended { base: safe_points::for_snapshot(kv, region)?, extra: table::read(kv, region.id)? })
}

/// Whether a snapshot whose range is reserved may go to raft-core.
pub(crate) fn may_restore<E: Engine>(peer: &Peer<E>) -> bool {
    let meta = peer.context.meta.lock();
    !meta.has_reserved_absorbed_keys(peer.region.id) && !peer.has_reserved_held_keys(&meta)
}

/// Adds to the batch that begins a restore.
pub(crate) fn before_restore<E: Engine>(peer: &mut Peer<E>, snapshot: &Snapshot, kv: &mut WriteBatch) {
    safe_points::put_received(kv, &peer.context.concurrency, snapshot);
    table::delete(&peer.context.engines.kv, kv, peer.region.id);
    table::put(kv, peer.region.id, &SessionTable::decode(snapshot.data.clone()).unwrap_or_default());
    peer.absorb_sources(kv);
}
