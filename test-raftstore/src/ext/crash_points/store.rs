//! Connects a [`Watch`] to the engines, the snapshot directory and the starts of its store.

use std::sync::Arc;

use proto::metapb::Region;
use raftstore::Engines;
use raftstore::snapshot::SnapshotDir;
use raftstore::store::bootstrap::read_ident;
use storage::{Durability, Error, WriteBatch};

use super::dir::WatchedDir;
use super::records::{Description, of_batch, of_sync, of_tables};
use super::{Disk, Unsynced, Watch};
use crate::sim::SimScheduler;
use crate::sim::checks::write_order::regions_with_log;
use crate::sim::disk::{DiskInterceptor, SimDisk, TableChange};
use crate::sim::store::SimStore;

/// Attaches `watch` to a new store and bootstraps it. If the watch numbers changes already, the bootstrap has crash
/// points too, and is left to [`around_start`].
pub(crate) fn watch_store(watch: &Watch, store: &mut SimStore, regions: &[Region]) -> raftstore::Result<()> {
    for (engine, kind) in [(&mut store.engines.kv, Disk::Kv), (&mut store.engines.raft, Disk::Raft)] {
        engine.intercept(WatchedEngine { watch: watch.clone(), kind });
    }
    store.ext.watch = Some(watch.clone());
    if watch.is_open() { Ok(()) } else { store.bootstrap(regions) }
}

/// Starts a store. A watched store first completes its bootstrap, which a crash may have interrupted.
pub(crate) fn around_start<T>(
    store: &SimStore,
    scheduler: &SimScheduler,
    start: impl FnOnce(Arc<dyn SnapshotDir>) -> raftstore::Result<T>,
) -> raftstore::Result<T> {
    let directory = store.snapshot_dir.clone();
    let Some(watch) = &store.ext.watch else { return start(Arc::new(directory)) };
    watch.set_starting(true);
    let started = check_identity(&store.engines)
        .map_err(raftstore::Error::Corrupted)
        .and_then(|()| store.bootstrap(&scheduler.regions()))
        .and_then(|()| start(Arc::new(WatchedDir::new(directory, watch.clone()))));
    watch.set_starting(false);
    started
}

/// Checks, before a store starts, that it does not get another identity in spite of what it has promised.
///
/// # Errors
/// It does.
fn check_identity(engines: &Engines<SimDisk>) -> Result<(), String> {
    let unknown = matches!(read_ident(engines), Ok(None));
    match regions_with_log(&engines.raft).first() {
        Some((region, _)) if unknown => Err(format!(
            "WRITE-ORDER: the store has lost its identity, but the Raft engine has state of region {region}"
        )),
        _ => Ok(()),
    }
}

struct WatchedEngine {
    watch: Watch,
    kind: Disk,
}

impl WatchedEngine {
    fn change(
        &self,
        disk: &SimDisk,
        what: Description,
        change: impl FnOnce() -> storage::Result<()>,
    ) -> storage::Result<()> {
        let unsynced = |unsynced: &mut Unsynced| {
            let lost = disk.engine().unsynced() > 0;
            match self.kind {
                Disk::Raft => unsynced.raft = lost,
                Disk::Kv | Disk::Files => unsynced.kv = lost,
            }
        };
        self.watch.around(self.kind, || what, unsynced, change, || Error::Stopped)
    }
}

impl DiskInterceptor for WatchedEngine {
    fn write(&self, disk: &SimDisk, batch: WriteBatch, durability: Durability) -> storage::Result<()> {
        if batch.is_empty() && durability == Durability::Buffered {
            return disk.write_directly(batch, durability); // This changes nothing.
        }
        let what = of_batch(self.kind, &batch, durability);
        let durability = if self.watch.is_loose(&what) { Durability::Buffered } else { durability };
        self.change(disk, what, || disk.write_directly(batch, durability))
    }

    fn sync(&self, disk: &SimDisk) -> storage::Result<()> {
        let what = of_sync(self.kind);
        let is_skipped = self.watch.is_loose(&what);
        self.change(disk, what, || if is_skipped { Ok(()) } else { disk.sync_directly() })
    }

    fn change_tables(&self, disk: &SimDisk, what: &str, name: &str, change: TableChange<'_>) -> storage::Result<()> {
        self.change(disk, of_tables(what, name), change)
    }
}
