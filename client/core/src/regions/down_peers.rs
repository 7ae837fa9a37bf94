//! The peers of a region that the scheduler reports as down, although their stores may be up. Replica reads avoid them.
//!
//! Owner: a cached [`Region`](super::Region). Invariant: only a down peer or a failed replica read makes a reload due,
//! and at most once in [`RELOAD_AFTER`].

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const RELOAD_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct DownPeers {
    ids: Vec<u64>,
    /// The client's clock in milliseconds.
    reload_at: AtomicU64,
}

impl DownPeers {
    pub(super) fn new(ids: Vec<u64>, now: Duration) -> Self {
        let reload_at = if ids.is_empty() { u64::MAX } else { next_reload(now) };
        Self { ids, reload_at: reload_at.into() }
    }

    pub(crate) fn contains(&self, peer_id: u64) -> bool {
        self.ids.contains(&peer_id)
    }

    /// A replica read has failed. The scheduler may soon know why.
    pub(crate) fn on_failure(&self, now: Duration) {
        self.reload_at.fetch_min(next_reload(now), Ordering::Relaxed);
    }

    /// Whether the caller should reload the region.
    pub(crate) fn take_reload(&self, now: Duration) -> bool {
        let postpone = |due| (due <= now.as_millis() as u64).then(|| next_reload(now));
        self.reload_at.try_update(Ordering::Relaxed, Ordering::Relaxed, postpone).is_ok()
    }
}

fn next_reload(now: Duration) -> u64 {
    (now + RELOAD_AFTER).as_millis() as u64
}
