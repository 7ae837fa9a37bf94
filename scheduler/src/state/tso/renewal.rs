//! Extends the timestamp window before it is used up, while the oracle keeps issuing timestamps.
//!
//! Owner: the oracle's driver. It proposes a renewal before it calls the oracle again, so that the oracle's writes keep
//! their order. Invariant: a renewal takes effect only once it is committed, and only if no later write replaced it.

use storage::{Engine, WriteBatch};

use super::{FAR_AHEAD_MS, MAX_PHYSICAL, TimestampOracle, WINDOW_MS};
use crate::state::records::{TSO_WINDOW, put_u64};

/// A commit takes up to four syncs, and must fit into half a window.
const SYNCS_PER_WINDOW: u64 = 10;
/// The next leader starts up to a window ahead of the clock.
const MAX_WINDOW_MS: u64 = FAR_AHEAD_MS / 2;

/// A move of the window's end that is not committed yet.
pub(crate) struct Renewal {
    from: u64,
    until: u64,
}

impl Renewal {
    pub(crate) fn to_batch(&self) -> WriteBatch {
        let mut batch = WriteBatch::new();
        put_u64(&mut batch, TSO_WINDOW, self.until);
        batch
    }
}

impl<E: Engine> TimestampOracle<E> {
    /// Adapts the length of later windows to the time that a sync takes.
    pub(crate) fn set_sync_time(&mut self, sync_ms: u64) {
        self.window_ms = (SYNCS_PER_WINDOW * sync_ms).clamp(WINDOW_MS, MAX_WINDOW_MS);
    }

    /// The renewal that is due, if half of the window is used up.
    pub(crate) fn due_renewal(&self, now_ms: u64) -> Option<Renewal> {
        let is_in_use = now_ms.abs_diff(self.clock_ms) < FAR_AHEAD_MS;
        let physical = self.physical.max(now_ms);
        // A clock beyond the window may have jumped. Only a request makes that permanent.
        let left_ms = self.saved_until.checked_sub(physical)?;
        let until = physical + self.window_ms;
        let is_due = is_in_use && left_ms <= self.window_ms / 2 && until <= MAX_PHYSICAL;
        is_due.then_some(Renewal { from: self.saved_until, until })
    }

    /// Records that a renewal of this oracle is committed.
    pub(crate) fn finish_renewal(&mut self, renewal: Renewal) {
        // Each write of the oracle itself raises `saved_until`.
        if self.saved_until == renewal.from {
            self.saved_until = renewal.until;
        }
    }
}
