//! The service safe point of a change feed, which keeps GC from deleting changes that its reader has not processed.
//!
//! Owned by the feed's task. Invariant: the held timestamp is never above what the reader has processed.

use std::time::Duration;

use client_core::{Error, Result};
use kv_types::timestamp::timestamp;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::maintenance::Maintenance;

const RENEW_EVERY: Duration = Duration::from_secs(10);
/// How long the hold of an unnamed feed outlives a crash of its process.
const UNNAMED_TTL: Duration = Duration::from_secs(600);
/// How long a reader may make no progress, running or not, before GC goes on without it.
const LONGEST_STALL: Duration = Duration::from_secs(24 * 3600);
/// A named feed resumes from a checkpoint that its reader has saved, which may be this much older than what it read.
const CHECKPOINT_LAG_MS: u64 = 60_000;

/// See the module.
pub(crate) struct FeedHold {
    maintenance: Maintenance,
    service: String,
    is_named: bool,
    since: u64,
}

impl FeedHold {
    pub(crate) fn new(maintenance: Maintenance, name: Option<&str>, since: u64) -> Self {
        let service = match name {
            Some(name) => format!("tinykv_feed_{name}"),
            None => format!("tinykv_feed_{:016x}", rand::random::<u64>()),
        };
        Self { maintenance, service, is_named: name.is_some(), since }
    }

    /// Whether the scheduler has a hold with this name.
    pub(crate) async fn exists(&self) -> Result<bool> {
        Ok(self.maintenance.gc_state().await?.gc_barriers.iter().any(|barrier| barrier.barrier_id == self.service))
    }

    /// Takes the hold. A named feed waits for it until it `is_dropped`, because its reader needs it to resume.
    /// An unnamed feed runs without it for now; its stores say if `since` is too old.
    pub(crate) async fn take(&self, is_dropped: impl Fn() -> bool) -> Result<()> {
        loop {
            match self.hold(self.since).await {
                Err(_) if !self.is_named => return Ok(()),
                Err(Error::TimedOut { .. }) if !is_dropped() => {}
                held => return held,
            }
        }
    }

    /// Moves the hold after the reader, for ever. `processed` is the timestamp up to which the reader is done.
    pub(crate) async fn follow(&self, processed: watch::Receiver<u64>) {
        let (mut last, mut last_progress) = (self.since, Instant::now());
        loop {
            tokio::time::sleep(RENEW_EVERY).await;
            let now = *processed.borrow();
            let has_moved = std::mem::replace(&mut last, now) != now;
            if has_moved {
                last_progress = Instant::now();
            }
            if has_moved || (!self.is_named && last_progress.elapsed() < LONGEST_STALL) {
                let lag = if self.is_named { timestamp(CHECKPOINT_LAG_MS, 0) } else { 0 };
                // A failed renewal is repeated long before the hold expires.
                let _failed = self.hold(now.saturating_sub(lag).max(self.since)).await;
            }
        }
    }

    /// Releases the hold, unless the feed has a name under which it will resume.
    pub(crate) async fn end(&self) {
        if !self.is_named {
            let _expires = self.maintenance.release(&self.service).await;
        }
    }

    async fn hold(&self, ts: u64) -> Result<()> {
        self.maintenance.hold(&self.service, ts, if self.is_named { LONGEST_STALL } else { UNNAMED_TTL }).await
    }
}
