//! Measures the free disk space and reports it to [`raftstore::ext::disk`], which decides what the store accepts.
//!
//! Owner: one task for each store. A standalone store has no raftstore, so its storage checks its own writes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use program::FreeSpace;
use raftstore::ext::disk::{DiskState, LocalDisk};
use slog::{Logger, error, info, warn};

#[cfg(not(without_compat))]
#[doc(inline)]
pub use crate::compat::disk_space::Roomy;
use crate::metrics::Metrics;
use crate::stop::StopSignal;

/// How often the free space is measured. The reserve must last for the writes in between.
const INTERVAL: Duration = Duration::from_millis(500);

/// The last measurement of the free disk space. Clones share it.
#[derive(Clone, Debug)]
pub struct DiskSpace {
    pub(crate) disk: Arc<LocalDisk>,
    reserve: u64,
    lacks_inodes: Arc<AtomicBool>,
}

impl DiskSpace {
    /// Watches the disk that `folder` is on until `stop`. It has to keep `reserve` bytes free; 0 = it is not watched.
    pub fn watch(folder: &Path, reserve: u64, metrics: Arc<Metrics>, stop: StopSignal, log: &Logger) -> Self {
        Self::report_to(Arc::default(), folder, reserve, metrics, stop, log)
    }

    /// Like [`DiskSpace::watch`], for the disk of a raftstore.
    pub(crate) fn report_to(
        disk: Arc<LocalDisk>,
        folder: &Path,
        reserve: u64,
        metrics: Arc<Metrics>,
        stop: StopSignal,
        log: &Logger,
    ) -> Self {
        let space = Self { disk, reserve, lacks_inodes: Arc::default() };
        metrics.disk_reserve.set(i64::try_from(reserve).unwrap_or(i64::MAX));
        if reserve > 0 {
            space.look(folder, &metrics, log);
            tokio::spawn(space.clone().keep_looking(folder.to_path_buf(), metrics, stop, log.clone()));
        }
        space
    }

    async fn keep_looking(self, folder: PathBuf, metrics: Arc<Metrics>, stop: StopSignal, log: Logger) {
        let stopped = stop.stopped();
        tokio::pin!(stopped);
        while tokio::time::timeout(INTERVAL, &mut stopped).await.is_err() {
            self.look(&folder, &metrics, &log);
        }
    }

    fn look(&self, folder: &Path, metrics: &Metrics, log: &Logger) {
        let FreeSpace { available: free, lacks_inodes, .. } = match FreeSpace::of(folder) {
            Ok(space) => space,
            Err(error) => return warn!(log, "cannot read the free disk space"; "error" => %error),
        };
        self.lacks_inodes.store(lacks_inodes, Ordering::Relaxed);
        metrics.disk_free.set(i64::try_from(free).unwrap_or(i64::MAX));
        if let dropped @ 1.. = self.disk.take_dropped() {
            metrics.raft_dropped.with_label_values(&["disk full"]).inc_by(dropped);
        }
        let before = self.disk.state();
        let now = self.disk.report(free, self.reserve);
        if now == before {
            return;
        }
        match now {
            DiskState::Normal => info!(log, "disk space has recovered, accepting writes"; "free_bytes" => free),
            DiskState::AlmostFull => error!(log, "the disk is almost full, rejecting new values"; "free_bytes" => free,
                "reserve_bytes" => self.reserve, "lacks_inodes" => lacks_inodes, "data_dir" => %folder.display()),
            _ => error!(log, "the disk is full, accepting only reads"; "free_bytes" => free,
                "reserve_bytes" => self.reserve, "lacks_inodes" => lacks_inodes, "data_dir" => %folder.display()),
        }
    }

    /// Whether it is inodes that limit the free space.
    pub(crate) fn lacks_inodes(&self) -> bool {
        self.lacks_inodes.load(Ordering::Relaxed)
    }

    /// Whether the disk is not full, so that followers accept all entries and snapshots.
    pub fn takes_entries(&self) -> bool {
        self.disk.state() != DiskState::Full
    }
}
