//! The pause of region merges, which a bulk loader requests so that the regions it has split stay split.
//!
//! No merge is dispatched during the pause. Its end is durable, and a new leader reports the same.

use storage::Engine;

use crate::state::records::MERGE_PAUSE;
use crate::state::{Cluster, Result};

impl<E: Engine> Cluster<E> {
    /// Pauses merges for `seconds` from now, replacing any earlier pause. 0 resumes them.
    pub fn pause_merges(&mut self, seconds: u64, now_ms: u64) -> Result<()> {
        // Not `now_ms` for a resume: the clock may go back.
        let until_ms = if seconds == 0 { 0 } else { now_ms.saturating_add(seconds.saturating_mul(1000)) };
        self.records.commit_u64(MERGE_PAUSE, until_ms)
    }

    /// Whether merges are paused at `now_ms`.
    pub fn are_merges_paused(&self, now_ms: u64) -> Result<bool> {
        Ok(self.records.load_u64(MERGE_PAUSE)?.is_some_and(|until_ms| now_ms < until_ms))
    }
}
