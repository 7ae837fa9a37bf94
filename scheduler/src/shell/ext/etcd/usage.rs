//! The use of the quota, for callers that must not wait for a write or a quorum.
//!
//! Owner: the node. Invariant: the leader's copy is updated under the state's mutex, before a write is acknowledged.

use std::sync::PoisonError;

use slog::{info, warn};
use storage::Engine;

use crate::ext::etcd::Usage;
use crate::ext::health::etcd::full_quota;
use crate::shell::node::Node;
use crate::shell::replica::blocking;
use crate::state::Result;

impl<E: Engine> Node<E> {
    /// What this member has applied, against its own quota.
    pub(in crate::shell) fn etcd_usage(&self) -> Result<Usage> {
        let published = *self.etcd.usage.lock();
        if let Some((_, usage)) = published.filter(|(session, _)| self.replica.current_session() == Some(*session)) {
            return Ok(usage);
        }
        blocking(|| {
            let mut local = self.etcd.local.lock().unwrap_or_else(PoisonError::into_inner);
            local.catch_up(&self.replica.engine.snapshot())?;
            Ok(local.usage(self.etcd.quota.bytes()))
        })
    }

    /// Records the usage of the loaded state, and logs when the quota becomes full or has space again.
    pub(super) fn publish_etcd_usage(&self, new_session: Option<u64>, usage: Usage) {
        let mut published = self.etcd.usage.lock();
        let was_full = published.is_some_and(|(_, usage)| usage.is_full());
        *published = new_session.or(published.map(|(session, _)| session)).map(|session| (session, usage));
        drop(published);
        if was_full == usage.is_full() {
            return;
        }
        match full_quota(usage) {
            Some(full) => warn!(self.logger, "the etcd quota is full"; "cause" => full.cause, "remedy" => full.remedy),
            None => info!(self.logger, "the etcd quota is no longer full"),
        }
    }
}
