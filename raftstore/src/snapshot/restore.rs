//! Replaces the data of a region by that of a snapshot.
//!
//! The snapshot's pairs are in tables beside the engine, verified and durable; here the old data goes and the tables are taken in as
//! they are. The region state on disk says Applying from before the first change to after the last one, so a crash anywhere in
//! between leads to the same work being done again from its beginning (see the module above for the order of all writes).

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::{metapb::Region, raft_serverpb::PeerState};
use slog::{Logger, info, warn};
use storage::{Cf, Cursor, Durability, Engine, WriteBatch};

use super::{ReceivedTables, SnapshotId};
use crate::{
    error::{Error, Result},
    keys,
    records::put_region,
};

/// Which snapshot is to be restored.
pub struct RestoreTask {
    /// The snapshot.
    pub id: SnapshotId,
    /// The region as the snapshot says.
    pub region: Region,
    /// The range of the data that this store held of the region before, if any.
    pub old_range: Option<(Bytes, Bytes)>,
    /// Its pairs.
    pub tables: ReceivedTables,
}

/// Replaces the data, and lets go of the tables. But if the disk fails they stay where they are: the next start begins anew with them.
pub(crate) fn restore<E: Engine>(kv: &E, task: RestoreTask, logger: &Logger) -> Result<()> {
    let restored = replace_data(kv, &task);
    match &restored {
        Ok(()) => {
            if let Err(error) = task.tables.remove() {
                warn!(logger, "cannot remove the SST files of a restored snapshot; will retry"; "region" => task.id.region_id, "error" => %error);
            }
            info!(logger, "restored a snapshot"; "region" => task.id.region_id, "index" => task.id.index);
        }
        Err(Error::Snapshot(_)) => {}
        Err(_) => task.tables.leave(),
    }
    restored
}

fn replace_data<E: Engine>(kv: &E, task: &RestoreTask) -> Result<()> {
    // lab:begin 2C snapshot::restore_data  hint="old data out, new data in with take_in(), and only then Normal: what does a crash in between leave?"
    let RestoreTask { id, region, old_range, tables } = task;
    let mut removal = WriteBatch::new();
    let new_range = (region.start_key.clone(), region.end_key.clone());
    for (start, end) in BTreeSet::from_iter(old_range.clone().into_iter().chain([new_range])) {
        remove_range(kv, &start, &end, &mut removal)?;
    }
    if !removal.is_empty() {
        kv.write(removal, Durability::Buffered)?;
    }
    take_in(kv, tables)?;
    let mut batch = WriteBatch::new();
    put_region(&mut batch, region, PeerState::Normal);
    batch.delete(Cf::Raft, keys::snapshot_raft_state(id.region_id));
    kv.write(batch, Durability::Sync)?;
    Ok(())
    // lab:end
}

/// Adds the pairs of a snapshot to the data. If its tables are damaged or gone, that costs this replica, and not the store.
fn take_in<E: Engine>(kv: &E, tables: &ReceivedTables) -> Result<()> {
    match kv.ingest(tables.name(), tables.cfs()) {
        Err(storage::Error::Corrupted { message }) => Err(Error::Snapshot(message)),
        other => Ok(other?),
    }
}

/// Removes what there is in a range, readable or not. A removal of nothing would cost, too: the engine writes it down, and then finds the tables
/// in its way.
fn remove_range<E: Engine>(kv: &E, start: &Bytes, end: &Bytes, removal: &mut WriteBatch) -> Result<()> {
    for cf in Cf::DATA {
        let mut cursor = kv.cursor(cf, Some(start), (!end.is_empty()).then_some(&end[..]))?;
        cursor.seek_to_first();
        let is_damaged = match cursor.status() {
            Err(storage::Error::Corrupted { .. }) => true,
            other => other.map(|()| false)?,
        };
        if cursor.valid() || is_damaged {
            removal.delete_range(cf, start.clone(), end.clone());
        }
    }
    Ok(())
}
