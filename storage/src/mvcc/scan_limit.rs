//! Limits the write records that a thread scans in point lookups.
//!
//! Until GC, a key has a record of every transaction that ended on it. The search for an old transaction's record
//! reads all newer ones, possibly hundreds of thousands. A thread that serves other requests too sets a limit.
//! A command that reaches it fails with [`Error::ManyRecords`], changes nothing, and can be run again on another
//! thread.
//!
//! Commands know nothing of threads, so the limit is thread-local. It holds for the duration of [`with_scan_limit`];
//! there is no limit otherwise.

use std::cell::Cell;

use crate::{Error, Result};

thread_local! {
    /// The records that may still be scanned.
    static REMAINING: Cell<usize> = const { Cell::new(usize::MAX) };
}

/// Runs `work`, during which this thread scans at most `limit` records.
pub fn with_scan_limit<T>(limit: usize, work: impl FnOnce() -> T) -> T {
    /// Restores the previous limit, also after a panic.
    struct Restore(usize);
    impl Drop for Restore {
        fn drop(&mut self) {
            REMAINING.set(self.0);
        }
    }
    let _restore = Restore(REMAINING.replace(limit));
    work()
}

/// Counts a record.
pub(crate) fn count_record() -> Result<()> {
    match REMAINING.get() {
        0 => Err(Error::ManyRecords),
        left => {
            REMAINING.set(left - 1);
            Ok(())
        }
    }
}
