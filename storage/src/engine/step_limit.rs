//! Limits the work of a scan on a thread that serves other requests too.
//!
//! A scan of a few pairs may pass any number of deleted, expired or invisible ones. Scans know nothing of threads, so
//! the limit is thread-local, and the cursors of a RocksDB snapshot apply it.
//!
//! Invariant: the result of a scan that has reached the limit is discarded, however the scan took its cursor's end.

use std::cell::Cell;

use crate::{Error, Result};

/// A millisecond or two of work. A move takes one step, and another for each KiB of the value that it reaches.
const STEPS: usize = 2048;

thread_local! {
    /// The steps that are left; `None` without a limit.
    static REMAINING: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Runs a read-only `scan`, unless it is too much work.
///
/// # Errors
/// Those of `scan`, or [`Error::ManyRecords`]: it can then be run again on another thread.
pub fn with_step_limit<T>(scan: impl FnOnce() -> Result<T>) -> Result<T> {
    /// Restores the previous limit, also after a panic.
    struct Restore(Option<usize>);
    impl Drop for Restore {
        fn drop(&mut self) {
            REMAINING.set(self.0);
        }
    }
    let _restore = Restore(REMAINING.replace(Some(STEPS)));
    let result = scan();
    if is_reached() { Err(Error::ManyRecords) } else { result }
}

pub(super) fn is_reached() -> bool {
    REMAINING.get() == Some(0)
}

#[cfg(feature = "rocksdb")]
pub(super) fn is_set() -> bool {
    REMAINING.get().is_some()
}

#[cfg(feature = "rocksdb")]
pub(super) fn take(steps: usize) {
    REMAINING.set(REMAINING.get().map(|left| left.saturating_sub(steps)));
}
