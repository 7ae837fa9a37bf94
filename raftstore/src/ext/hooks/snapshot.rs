//! Hooks in the generation and the restore of a snapshot.

use bytes::Bytes;
use prost::Message;
use proto::{Extended, eraftpb::Snapshot, extpb::SessionTable, metapb::Region, recoverypb::GcState};
use slog::Logger;
use storage::{Engine, Reader, WriteBatch};

use crate::{
    apply::ApplyWorker,
    error::Result,
    ext::{recovery::quarantine, safe_points, sessions::table, state::Extensions},
    meta::StoreMeta,
    metrics::Metrics,
    peer::Peer,
    region::given_away,
    snapshot::SnapshotId,
};

/// Whether the apply worker may take a snapshot of a region.
pub(crate) fn may_generate_snapshot<E: Engine>(worker: &ApplyWorker<E>, region_id: u64) -> Result<bool> {
    Ok(!worker.is_frozen(region_id)?)
}

/// What a snapshot carries besides its `RaftSnapshotData`.
pub(crate) fn snapshot_extra(kv: &impl Reader, region: &Region) -> Result<Extended<GcState, SessionTable>> {
    Ok(Extended { base: safe_points::for_snapshot(kv, region)?, extra: table::read(kv, region.id)? })
}

/// A worker has generated a snapshot, or has failed to.
pub(crate) fn on_snapshot_generated<E: Engine>(peer: &mut Peer<E>, snapshot: Option<&Snapshot>) {
    let index = snapshot.map_or(0, |snapshot| SnapshotId::of(peer.region.id, snapshot).index);
    peer.ext.merges.last_snapshot = peer.ext.merges.last_snapshot.max(index);
}

/// A received snapshot is about to be checked for overlaps. Returns false to reject it.
pub(crate) fn before_snapshot<E: Engine>(peer: &mut Peer<E>, snapshot: &Snapshot) -> bool {
    peer.reserve_over_sources(snapshot)
}

/// Whether a snapshot whose range is reserved may go to raft-core.
pub(crate) fn may_restore<E: Engine>(peer: &Peer<E>) -> bool {
    let meta = peer.context.meta.lock();
    !meta.has_reserved_absorbed_keys(peer.region.id) && !peer.has_reserved_held_keys(&meta)
}

/// Undoes [`before_snapshot`], under the lock that has released the snapshot's range.
pub(crate) fn on_snapshot_rejected(ext: &mut Extensions, meta: &mut StoreMeta) {
    let sources = std::mem::take(&mut ext.merges.absorbed).into_iter().filter_map(|record| record.region);
    sources.for_each(|source| meta.put_back(source.id));
}

/// Adds to the batch that begins a restore.
pub(crate) fn before_restore<E: Engine>(peer: &mut Peer<E>, snapshot: &Snapshot, kv: &mut WriteBatch) {
    safe_points::put_received(kv, &peer.context.concurrency, snapshot);
    table::delete(&peer.context.engines.kv, kv, peer.region.id);
    table::put(kv, peer.region.id, &SessionTable::decode(snapshot.data.clone()).unwrap_or_default());
    peer.absorb_sources(kv);
}

/// The parts of the old range that [`keep_ranges`] must copy before a restore deletes them.
pub(crate) fn ranges_to_keep<E: Engine>(
    peer: &Peer<E>,
    old_range: Option<&(Bytes, Bytes)>,
    region: &Region,
) -> Vec<(Bytes, Bytes)> {
    match old_range {
        Some(old) if peer.node.has_lost_majority() => given_away(old, region),
        _ => Vec::new(),
    }
}

/// Copies data that is about to be deleted.
pub(crate) fn keep_ranges<E: Engine>(
    kv: &E,
    ranges: &[(Bytes, Bytes)],
    metrics: &Metrics,
    logger: &Logger,
) -> Result<()> {
    quarantine::copy_ranges(kv, ranges, metrics, logger).map(drop)
}
