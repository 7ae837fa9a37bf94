//! How many records a thread may pass while it looks for one.
//!
//! A key has a record of every transaction that has only locked it, or was rolled back there, until garbage is collected. There may be hundreds of
//! thousands, and whoever looks for a version passes all of them. So a thread that others need as well sets a bound; a command that comes
//! to it ends with [`Error::ManyRecords`], having changed nothing, and can be run again on a thread that has the time.
//!
//! Commands know nothing of threads. Therefore the bound belongs to the thread, for as long as one call lasts; without one there is no bound.

use std::cell::Cell;

use crate::{Error, Result};

thread_local! {
    /// Records that may still be passed.
    static LEFT: Cell<usize> = const { Cell::new(usize::MAX) };
}

/// Does some work, in which this thread passes no more than `most` records.
pub fn with_scan_limit<T>(most: usize, work: impl FnOnce() -> T) -> T {
    /// Puts the bound from before back, also if the work panics.
    struct Before(usize);
    impl Drop for Before {
        fn drop(&mut self) {
            LEFT.set(self.0);
        }
    }
    let _before = Before(LEFT.replace(most));
    work()
}

/// Counts a record.
pub(super) fn count_record() -> Result<()> {
    match LEFT.get() {
        0 => Err(Error::ManyRecords),
        left => {
            LEFT.set(left - 1);
            Ok(())
        }
    }
}
