//! The task of one feed: it holds GC back, locates regions and resolves abandoned locks.
//!
//! Each of these can wait for a timeout, so feeds do not share the task. Invariant: the feed ends when its task does.

use std::sync::Arc;

use client_core::feed::shared::FeedId;
use client_core::{Cluster, Error, Sender};
use kv_types::timestamp::timestamp;
use tokio::sync::watch;

use super::hold::{NamedHold, Progress};
use super::hub::{Hub, Signals};
use crate::stores::Stores;

/// A transaction that is open for so long may have lost its client.
const OLD_LOCK_MS: u64 = 5_000;

pub(super) struct Task {
    pub(super) hub: Arc<Hub>,
    pub(super) id: FeedId,
    pub(super) signals: Arc<Signals>,
    pub(super) sender: Sender<Stores>,
}

impl Task {
    pub(super) async fn run(self, named: Option<NamedHold>, progress: watch::Receiver<Progress>) {
        let work = async {
            tokio::select! {
                () = self.signals.ended.notified() => {}
                () = self.locate_parts() => {}
                () = self.resolve_old_locks() => {}
            }
        };
        let Some(hold) = named else { return self.hub.hold.during(self.id, progress, work).await };
        if let Err(error) = hold.take(|| self.hub.with(|feeds| feeds.has_ended(self.id))).await {
            return self.hub.with(|feeds| feeds.end(self.id, error));
        }
        tokio::select! {
            () = work => {}
            () = hold.follow(progress) => {}
        }
    }

    /// A lookup also caches the next regions, so parallel ones would repeat it.
    async fn locate_parts(&self) {
        loop {
            let Some(lookup) = self.hub.with(|feeds| feeds.lookups(self.id).next().cloned()) else {
                self.signals.locate.notified().await;
                continue;
            };
            let pause = lookup.due.saturating_sub(self.sender.cluster().now());
            if pause.is_zero() {
                let region = Box::pin(self.sender.locate_part(&lookup.start)).await;
                self.hub.with(|feeds| feeds.located(self.id, &lookup, region));
                // A lookup in the cache does not yield.
                tokio::task::coop::consume_budget().await;
            } else {
                _ = tokio::time::timeout(pause, self.signals.locate.notified()).await;
            }
        }
    }

    async fn resolve_old_locks(&self) {
        let mut time = self.hub.time.subscribe();
        while time.changed().await.is_ok() {
            let now = *time.borrow_and_update();
            let old = now.saturating_sub(timestamp(OLD_LOCK_MS, 0));
            let locks = self.hub.with(|feeds| feeds.claim_locks_before(self.id, old));
            self.sender.resolve_abandoned(locks, now).await;
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.hub.with(|feeds| feeds.end(self.id, Error::Refused(super::TASK_STOPPED.to_owned())));
    }
}
