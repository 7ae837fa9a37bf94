//! The use of the quota, for callers that must not wait for a write or a quorum.
//!
//! Owner: the node. Invariant: the leader's copy is updated under the state's mutex, before a write is acknowledged.

use slog::{info, warn};
use storage::Engine;

use crate::ext::etcd::Usage;
use crate::ext::health::etcd::full_quota;
use crate::group::status::EtcdSpace;
use crate::shell::node::Node;

impl<E: Engine> Node<E> {
    /// The leader's usage, as far as this member knows it. Only the leader knows that of the reserved keys.
    pub(in crate::shell) fn etcd_usage(&self) -> Option<Usage> {
        let published = *self.etcd.usage.lock();
        if let Some((_, usage)) = published.filter(|(session, _)| self.replica.current_session() == Some(*session)) {
            return Some(usage);
        }
        let EtcdSpace { used, quota } = self.replica.with_member(|member| member.etcd_space)?;
        Some(Usage { used: used as usize, quota: quota as usize, reserved: 0 })
    }

    /// Records the usage of the loaded state, and logs when the quota becomes full or has space again.
    pub(super) fn publish_etcd_usage(&self, new_session: Option<u64>, usage: Usage) {
        let mut published = self.etcd.usage.lock();
        let was_full = published.is_some_and(|(_, usage)| usage.is_full());
        let has_changed = new_session.is_some() || published.is_none_or(|(_, old)| old.used != usage.used);
        *published = new_session.or(published.map(|(session, _)| session)).map(|session| (session, usage));
        drop(published);
        if has_changed {
            let space = EtcdSpace { used: usage.used as u64, quota: usage.quota as u64 };
            self.replica.drive(|member, _| member.etcd_space = Some(space));
        }
        if was_full == usage.is_full() {
            return;
        }
        match full_quota(usage) {
            Some(full) => warn!(self.logger, "the etcd quota is full"; "cause" => full.cause, "remedy" => full.remedy),
            None => info!(self.logger, "the etcd quota is no longer full"),
        }
    }
}
