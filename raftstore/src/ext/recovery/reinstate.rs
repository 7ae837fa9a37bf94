//! Undoes the loss of replicas in the rebuild of a column family, once the corrupted file has been restored.
//!
//! The rebuild cannot wait for a quorum: other regions need the store meanwhile. So the driver keeps the old engine's
//! files. An unavailable replica neither votes nor changes its log, so with its data it is like one that was down.
//!
//! Owner: the driver, while the store is stopped. It must not reinstate a replica after a reset of the log, after the
//! operator has accepted its loss, or twice from one copy. Invariant: the data is durable before the records.

use prost::Message;
use proto::{
    EpochVersion,
    metapb::Region,
    raft_serverpb::{PeerState, RegionLocalState},
};
use storage::{Cf, Cursor, Durability, Engine, TableWriter, WriteBatch};

use crate::{
    error::Result,
    keys,
    meta::overlap,
    records::{region_state, region_states},
};

const TABLES: &str = "reinstated";

/// The replicas with a complete state that a rebuild of `cf` does not [keep](super::repair::kept_ranges).
///
/// # Errors
/// Those of the engine, except for corruption in `cf`.
pub fn lost_in_rebuild<E: Engine>(kv: &E, cf: Cf) -> Result<Vec<RegionLocalState>> {
    let mut lost = Vec::new();
    for record in region_states(kv)? {
        let Some(region) = &record.region else { continue };
        let is_lost = match record.state() {
            PeerState::Normal | PeerState::Merging => !scan(kv, cf, region, |_, _| Ok(()))?,
            PeerState::Unavailable => kv.get(Cf::Raft, &keys::apply_state(region.id))?.is_some(),
            PeerState::Applying | PeerState::Tombstone => false,
        };
        lost.extend(is_lost.then_some(record));
    }
    Ok(lost)
}

/// Whether a replica has lost its data, and was neither reinstated nor removed from its region.
///
/// # Errors
/// Those of the engine.
pub fn lacks_data<E: Engine>(kv: &E, region_id: u64) -> Result<bool> {
    Ok(region_state(kv, region_id)?.is_some_and(|record| record.state() == PeerState::Unavailable)
        && kv.get(Cf::Raft, &keys::apply_state(region_id))?.is_none())
}

/// Copies a replica back from the `old` engine, if it is readable there and no other region has taken its keys. Returns
/// whether it did.
///
/// # Errors
/// Those of the engines, except for corrupted data in `old`.
pub fn reinstate<E: Engine>(kv: &E, old: &E, region_id: u64) -> Result<bool> {
    let record = region_state(old, region_id)?.unwrap_or_default();
    let (Some(region), Some(apply)) = (&record.region, old.get(Cf::Raft, &keys::apply_state(region_id))?) else {
        return Ok(false);
    };
    let conflicts = |record: &RegionLocalState| match &record.region {
        Some(own) if own.id == region_id => own != region,
        Some(other) if !other.peers.is_empty() && overlap(other, region) => {
            !matches!(record.state(), PeerState::Tombstone | PeerState::Unavailable)
                || EpochVersion::of(other) > EpochVersion::of(region)
        }
        _ => false,
    };
    if !lacks_data(kv, region_id)? || region_states(kv)?.iter().any(conflicts) {
        return Ok(false);
    }
    let mut removal = WriteBatch::new();
    kv.remove_tables(TABLES)?;
    for cf in Cf::DATA {
        let mut tables = kv.table_writer(TABLES, cf)?;
        if !scan(old, cf, region, |key, value| tables.put(key, value))? {
            drop(tables);
            kv.remove_tables(TABLES)?;
            return Ok(false);
        }
        tables.finish()?;
        removal.delete_range(cf, region.start_key.clone(), region.end_key.clone());
    }
    kv.write(removal, Durability::Sync)?;
    kv.ingest(TABLES, &Cf::DATA)?;
    kv.remove_tables(TABLES)?;
    let mut records = WriteBatch::new();
    records.put(Cf::Raft, keys::region_state(region_id), record.encode_to_vec());
    records.put(Cf::Raft, keys::apply_state(region_id), apply);
    kv.write(records, Durability::Sync)?;
    Ok(true)
}

/// Visits a region's pairs. Returns false if some are corrupted.
fn scan<E: Engine>(
    kv: &E,
    cf: Cf,
    region: &Region,
    mut visit: impl FnMut(&[u8], &[u8]) -> storage::Result<()>,
) -> Result<bool> {
    let end = (!region.end_key.is_empty()).then_some(&region.end_key[..]);
    let mut cursor = kv.passing_cursor(cf, Some(&region.start_key), end)?;
    cursor.seek_to_first();
    while cursor.valid() {
        visit(cursor.key(), cursor.value())?;
        cursor.next();
    }
    match cursor.status() {
        Err(storage::Error::Corrupted { .. }) => Ok(false),
        status => Ok(status.map(|()| true)?),
    }
}
