//! The GC safe points and barriers that a store keeps on disk.
//!
//! Invariant: a store that lacks a swept version has a safe point that covers it. The safe point arrives with the
//! sweep's entry or with a snapshot, takes effect in memory first, and is written no later than the data. It belongs to
//! the store and not to a region, so splits, merges and the removal of peers do not affect it.
//!
//! Apply workers, the log writer and the GC rounds all write safe points. Each value therefore has a key of its own,
//! and the highest counts; no order of writes can lower it. The GC rounds delete the others.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use prost::Message;
use proto::{
    eraftpb::Snapshot,
    keyspace::{self, NULL_ID},
    metapb::Region,
    recoverypb::{GcState, SafePoint},
};
use storage::{
    Cf, Cursor, Durability, Engine, Modify, Reader, WriteBatch,
    ext::{async_commit::Concurrency, gc::marked_safe_point},
};

use crate::{Error, Result, Router, keys, records};

impl<E: Engine> Router<E> {
    /// The GC state on this store's disk.
    ///
    /// # Errors
    /// The store has stopped; [`Error::Corrupted`]; the engine's errors.
    pub fn gc_state(&self) -> Result<GcState> {
        read(&self.running_engine()?.snapshot())
    }

    /// Saves what the scheduler has listed. The barriers replace the earlier ones, and no safe point decreases.
    ///
    /// # Errors
    /// Those of [`gc_state`](Self::gc_state).
    pub fn save_gc_state(&self, mut state: GcState) -> Result<()> {
        let (kv, mut batch) = (self.running_engine()?, WriteBatch::new());
        let stored = scan(&kv, &[keys::SAFE_POINT], &[keys::SAFE_POINT + 1])?;
        let mut unsaved = highest(stored.iter().copied().chain(state.safe_points.drain(..)));
        for old in &stored {
            match unsaved.get(&old.keyspace_id) == Some(old) {
                true => _ = unsaved.remove(&old.keyspace_id),
                false => batch.delete(Cf::Raft, key(old)),
            }
        }
        unsaved.values().for_each(|safe_point| put(&mut batch, self.concurrency(), safe_point));
        batch.put(Cf::Raft, keys::GC_STATE, state.encode_to_vec());
        Ok(kv.write(batch, Durability::Sync)?)
    }

    fn running_engine(&self) -> storage::Result<E> {
        self.leases().engine().ok_or_else(|| storage::Error::Engine { message: "the store has stopped".to_owned() })
    }
}

/// The GC state in a KV engine.
pub(crate) fn read<R: Reader>(kv: &R) -> Result<GcState> {
    let state: GcState = records::read(kv, Cf::Raft, keys::GC_STATE)?.unwrap_or_default();
    let stored = scan(kv, &[keys::SAFE_POINT], &[keys::SAFE_POINT + 1])?;
    Ok(GcState { safe_points: highest(stored).into_values().collect(), ..state })
}

/// Enforces the stored safe points in a store that starts.
pub(crate) fn load<R: Reader>(kv: &R, concurrency: &Concurrency) -> Result<()> {
    read(kv)?.safe_points.iter().for_each(|safe_point| enforce(concurrency, safe_point));
    Ok(())
}

/// Adds the safe points of the sweeps among `changes` to the batch that applies them.
pub(crate) fn put_swept(batch: &mut WriteBatch, concurrency: &Concurrency, region: &Region, changes: &[Modify]) {
    for resolved in changes.iter().filter_map(marked_safe_point) {
        put(batch, concurrency, &SafePoint { keyspace_id: scope(region), resolved, requested: 0 });
    }
}

/// What a snapshot of `region` carries besides its `RaftSnapshotData`.
pub(crate) fn for_snapshot<R: Reader>(kv: &R, region: &Region) -> Result<GcState> {
    let bound = |ts| key(&SafePoint { keyspace_id: scope(region), resolved: ts, requested: ts });
    let safe_points = highest(scan(kv, &bound(0), &bound(u64::MAX))?).into_values().collect();
    Ok(GcState { safe_points, ..Default::default() })
}

/// Adds a snapshot's safe point to the batch that begins its restore. Earlier releases send none.
pub(crate) fn put_received(batch: &mut WriteBatch, concurrency: &Concurrency, snapshot: &Snapshot) {
    let state = GcState::decode(snapshot.data.clone()).unwrap_or_default();
    state.safe_points.iter().for_each(|safe_point| put(batch, concurrency, safe_point));
}

/// The highest safe points of each keyspace that has any.
pub(crate) fn highest(safe_points: impl IntoIterator<Item = SafePoint>) -> BTreeMap<u32, SafePoint> {
    let mut highest = BTreeMap::new();
    for next in safe_points.into_iter().filter(|next| next.resolved.max(next.requested) > 0) {
        let known = highest.entry(next.keyspace_id).or_insert(next);
        known.resolved = known.resolved.max(next.resolved);
        known.requested = known.requested.max(next.requested);
    }
    highest
}

fn scope(region: &Region) -> u32 {
    keyspace::of_region(region).unwrap_or(NULL_ID)
}

fn put(batch: &mut WriteBatch, concurrency: &Concurrency, safe_point: &SafePoint) {
    enforce(concurrency, safe_point);
    batch.put(Cf::Raft, key(safe_point), Bytes::new());
}

fn enforce(concurrency: &Concurrency, safe_point: &SafePoint) {
    let keyspace = Some(safe_point.keyspace_id).filter(|id| *id != NULL_ID);
    concurrency.safe_point().reject_below(keyspace, safe_point.resolved.max(safe_point.requested));
}

fn key(SafePoint { keyspace_id, resolved, requested }: &SafePoint) -> Vec<u8> {
    [&[keys::SAFE_POINT][..], &keyspace_id.to_be_bytes(), &resolved.to_be_bytes(), &requested.to_be_bytes()].concat()
}

fn parse(mut fields: &[u8]) -> Option<SafePoint> {
    let keyspace_id = fields.try_get_u32().ok()?;
    Some(SafePoint { keyspace_id, resolved: fields.try_get_u64().ok()?, requested: fields.try_get_u64().ok()? })
}

fn scan<R: Reader>(kv: &R, start: &[u8], end: &[u8]) -> Result<Vec<SafePoint>> {
    let (mut cursor, mut found) = (kv.cursor(Cf::Raft, Some(start), Some(end))?, Vec::new());
    cursor.seek_to_first();
    while cursor.valid() {
        let key = cursor.key();
        let corrupted = || Error::Corrupted(format!("{} is not the key of a GC safe point", storage::hex::hex(key)));
        found.push(parse(&key[1..]).ok_or_else(corrupted)?);
        cursor.next();
    }
    cursor.status()?;
    Ok(found)
}
