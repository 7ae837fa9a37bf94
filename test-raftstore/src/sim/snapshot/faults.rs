//! What happens to snapshots on their way.

use raftstore::snapshot::SnapshotDir;

use crate::sim::driver::Simulation;
use crate::sim::finish::RunPhase;

/// What happens to a transfer. Pieces count from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferFault {
    /// Nothing.
    Nothing,
    /// The stream says that it ends before this piece.
    EndsAt(usize),
    /// The connection breaks before this piece.
    BreaksAt(usize),
    /// A bit of this piece changes on the way.
    ChangesAt(usize),
    /// The sender's files are damaged on its disk.
    FilesCorrupted,
    /// The sender's files are gone.
    FilesDeleted,
    /// The receiver cannot open a file just now.
    NoFile,
}

impl TransferFault {
    /// For reports.
    pub fn describe(self) -> String {
        match self {
            Self::Nothing => "no fault".to_owned(),
            Self::EndsAt(at) => format!("the stream ended before chunk {at}"),
            Self::BreaksAt(at) => format!("the connection broke before chunk {at}"),
            Self::ChangesAt(at) => format!("chunk {at} was corrupted in transit"),
            Self::FilesCorrupted => "the sender's files were corrupted".to_owned(),
            Self::FilesDeleted => "the sender's files were deleted".to_owned(),
            Self::NoFile => "the receiver could not open a file".to_owned(),
        }
    }

    /// Whether a transfer of this many chunks contains a corrupted one.
    pub fn corrupts(self, chunks: usize) -> bool {
        match self {
            Self::ChangesAt(at) => at < chunks,
            Self::FilesCorrupted | Self::FilesDeleted => chunks > 0,
            Self::Nothing | Self::EndsAt(_) | Self::BreaksAt(_) | Self::NoFile => false,
        }
    }
}

impl Simulation {
    /// Does a snapshot come once more than the network would have it? Messages are doubled seldom, and snapshots are
    /// few.
    pub(crate) fn draw_duplicate(&mut self) -> bool {
        self.phase == RunPhase::Faults && self.has_transfer_faults && self.crash_rng.chance(150)
    }

    /// What happens to the next transfer.
    pub(crate) fn draw_transfer_fault(&mut self) -> TransferFault {
        if self.phase != RunPhase::Faults || !self.has_transfer_faults {
            return TransferFault::Nothing;
        }
        let at = self.crash_rng.below(4) as usize;
        match self.crash_rng.below(24) {
            0 => TransferFault::EndsAt(at),
            1 => TransferFault::ChangesAt(at),
            2 => TransferFault::FilesCorrupted,
            3 => TransferFault::FilesDeleted,
            4 => TransferFault::NoFile,
            5..=9 => TransferFault::BreaksAt(at),
            _ => TransferFault::Nothing,
        }
    }

    /// Damages the files of a snapshot on its sender's disk, or removes them.
    pub(crate) fn corrupt_files(&mut self, sender: u64, fault: TransferFault, prefix: &str) {
        let Some(dir) = self.stores.get(&sender).map(|store| &store.snapshot_dir) else { return };
        let files = dir.list().unwrap_or_default();
        // Each time another byte: what is damaged twice in the same place is whole again.
        let byte = self.snapshots.damaged as usize % 8;
        for file in files.iter().filter(|file| file.starts_with(prefix)) {
            let spoiled = match fault {
                TransferFault::FilesCorrupted => dir.damage(file, byte),
                _ => dir.remove(file),
            };
            self.snapshots.damaged += u64::from(spoiled.is_ok());
        }
    }

    /// A store that starts may have too many files open, or a disk that fails for a moment. At the next start that is
    /// over.
    pub(crate) fn draw_file_error(&mut self, store: u64) {
        let fails = self.phase == RunPhase::Faults && self.has_transfer_faults && self.crash_rng.chance(100);
        let calls = if fails { self.crash_rng.within(1..=3) } else { 0 };
        if let Some(store) = self.stores.get(&store) {
            store.snapshot_dir.fail_next(calls);
        }
    }
}
