//! The state of this store's own disk.
//!
//! Owner: shared. One driver task reports, and any thread reads without a lock.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use storage::{Error, Result};

/// A disk is full when less than the reserve divided by this is free.
const FULL_DIVISOR: u64 = 4;
/// Required entries leave the reserve divided by this free.
const FLOOR_DIVISOR: u64 = 16;
/// An entry reaches the disk this often: in the WAL and in an SST file of each engine.
const COPIES: u64 = 4;
/// The most that must be free beyond a limit before the state improves.
const MAX_HYSTERESIS: u64 = 64 << 20;

/// How short of space a disk is. The numbers are sent to other stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum DiskState {
    /// The reserve is free, or the store does not report its state.
    #[default]
    Normal = 0,
    /// Less than the reserve is free.
    AlmostFull = 1,
    /// Less than a quarter of the reserve is free.
    Full = 2,
}

impl DiskState {
    pub(crate) fn from_wire(number: u32) -> Self {
        [Self::AlmostFull, Self::Full].into_iter().find(|state| *state as u32 == number).unwrap_or_default()
    }

    /// The state for `free` bytes. Without hysteresis, it would change with every compaction.
    fn next(self, free: u64, reserve: u64) -> Self {
        let is_below = |limit: u64, state: Self| free < if self >= state { with_hysteresis(limit) } else { limit };
        if is_below(reserve / FULL_DIVISOR, Self::Full) {
            Self::Full
        } else if is_below(reserve, Self::AlmostFull) {
            Self::AlmostFull
        } else {
            Self::Normal
        }
    }
}

fn with_hysteresis(limit: u64) -> u64 {
    limit.saturating_add((limit / 8).min(MAX_HYSTERESIS))
}

/// A store's own disk. It is [`DiskState::Normal`] until the first report.
#[derive(Debug, Default)]
pub struct LocalDisk {
    state: AtomicU32,
    reserve: AtomicU64,
    /// The bytes of required entries that a full disk still accepts before the next report.
    budget: AtomicU64,
    dropped: AtomicU64,
    missing: AtomicU64,
}

impl LocalDisk {
    /// Records that `free` bytes are available on a disk that should keep `reserve` bytes free. Returns the new state.
    pub fn report(&self, free: u64, reserve: u64) -> DiskState {
        let state = self.state().next(free, reserve);
        self.reserve.store(reserve, Relaxed);
        self.budget.store(free.saturating_sub(reserve / FLOOR_DIVISOR) / COPIES, Relaxed);
        self.missing.store(if state == DiskState::Normal { 0 } else { with_hysteresis(reserve) - free }, Relaxed);
        self.state.store(state as u32, Relaxed);
        state
    }

    /// The state as of the last report.
    pub fn state(&self) -> DiskState {
        DiskState::from_wire(self.state.load(Relaxed))
    }

    /// The bytes that must be freed before the state is [`DiskState::Normal`] again.
    pub fn missing_bytes(&self) -> u64 {
        self.missing.load(Relaxed)
    }

    /// Checks that this disk has space for a client's write.
    ///
    /// # Errors
    /// [`Error::DiskFull`] with the remedy.
    pub fn check_write(&self, adds_data: bool) -> Result<()> {
        let reserve = self.reserve.load(Relaxed);
        let (limit, remedy) = match self.state() {
            DiskState::AlmostFull if adds_data => (reserve, "delete data or free disk space"),
            DiskState::Full => {
                (reserve / FULL_DIVISOR, "free disk space, or restart it with a lower storage.reserve-space")
            }
            DiskState::Normal | DiskState::AlmostFull => return Ok(()),
        };
        Err(Error::DiskFull { message: format!("less than {limit} bytes are free on this store's disk; {remedy}") })
    }

    /// The number of Raft messages that were dropped for lack of space since the last call.
    pub fn take_dropped(&self) -> u64 {
        self.dropped.swap(0, Relaxed)
    }

    pub(crate) fn count_dropped(&self) {
        self.dropped.fetch_add(1, Relaxed);
    }

    /// Takes `bytes` from the budget for required entries. Returns false if they do not fit.
    pub(crate) fn spend(&self, bytes: u64) -> bool {
        let mut budget = self.budget.load(Relaxed);
        while let Some(rest) = budget.checked_sub(bytes) {
            match self.budget.compare_exchange(budget, rest, Relaxed, Relaxed) {
                Ok(_) => return true,
                Err(current) => budget = current,
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::{DiskState::*, *};

    #[test]
    fn the_disk_state_improves_with_hysteresis() {
        let disk = LocalDisk::default();
        let report = |free| disk.report(free, 800);
        assert_eq!([800, 799, 899, 900, 800].map(report), [Normal, AlmostFull, AlmostFull, Normal, Normal]);
        assert_eq!([199, 224, 225, 200, 5000].map(report), [Full, Full, AlmostFull, AlmostFull, Normal]);
        assert_eq!([700, 850, 900].map(|free| (report(free), disk.missing_bytes()).1), [200, 50, 0]);
        assert_eq!(disk.report(0, 0), Normal);
    }

    #[test]
    fn required_entries_share_a_budget_until_the_next_report() {
        let disk = LocalDisk::default();
        for _ in 0..2 {
            disk.report(150, 800);
            assert_eq!([20, 6, 5, 1].map(|bytes| disk.spend(bytes)), [true, false, true, false]);
        }
    }
}
