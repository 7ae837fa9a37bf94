//! Keeps a leader's lease safe when its followers have other election timeouts.
//!
//! A follower that responds to a leader withholds its vote for its *own* election timeout. Each response therefore
//! carries a grant: the longest lease that the follower's settings support. A follower of an earlier release sends
//! none, which counts as zero.
//!
//! Owner: the peer. Invariants:
//! - A lease that starts at time `t` is no longer than any grant received at or after `t`. The quorum that confirmed it
//!   is among those responses.
//! - A restarted peer neither votes nor campaigns until the longest grant that any settings allow has expired.

use proto::{eraftpb::MessageType, extpb::Envelope, raft_serverpb::RaftMessage};
use storage::Engine;

use crate::peer::Peer;

/// The recent grants that were shorter than this store's own lease, as length and time of arrival. Both increase along
/// the list.
#[derive(Default)]
pub(crate) struct ShortGrants(Vec<(u64, u64)>);

impl ShortGrants {
    fn record(&mut self, length: u64, now: u64, own_length: u64) {
        // A grant older than a whole lease can only limit leases that have expired.
        self.0.retain(|(other, arrived)| *other < length && arrived + own_length > now);
        self.0.push((length, now));
    }

    /// The shortest grant that arrived at or after `start`.
    fn shortest_since(&self, start: u64) -> Option<u64> {
        self.0.iter().find(|(_, arrived)| *arrived >= start).map(|(length, _)| *length)
    }
}

/// Whether a message of this type can count towards the quorum that confirms a lease.
pub(crate) fn carries_grant(kind: MessageType) -> bool {
    matches!(kind, MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse)
}

impl<E: Engine> Peer<E> {
    /// Records the grant of a response. Must run before Raft counts the response.
    pub(in crate::ext) fn record_grant(&mut self, message: &RaftMessage) {
        if !message.message.as_ref().is_some_and(|inner| carries_grant(inner.msg_type())) {
            return;
        }
        let (granted, leases) = (Envelope::of(message).lease_nanos, &self.context.leases);
        if granted < leases.length() {
            self.ext.short_grants.record(granted, leases.now(), leases.length());
        }
    }

    /// When a lease ends that a quorum confirmed for a request sent at `start`. `None` if there is no lease.
    pub(in crate::ext) fn lease_end(&self, start: u64) -> Option<u64> {
        let length = self.ext.short_grants.shortest_since(start).unwrap_or(self.context.leases.length());
        (length > 0).then_some(start + length)
    }

    /// Whether Raft's clock is paused because a lease granted before the restart may still be valid.
    pub(in crate::ext) fn waits_out_old_grants(&self) -> bool {
        self.ticks.now() <= self.context.leases.restart_delay_ticks()
            && self.node.raft.config().may_have_followed
            && !self.is_leader()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_limits_only_the_leases_that_started_before_it_arrived() {
        let mut grants = ShortGrants::default();
        for (length, now) in [(50, 1000), (20, 1010), (70, 1020), (70, 1030)] {
            grants.record(length, now, 100);
        }
        let limits = [1000, 1010, 1011, 1030, 1031].map(|start| grants.shortest_since(start));
        assert_eq!(limits, [Some(20), Some(20), Some(70), Some(70), None]);
        grants.record(90, 1130, 100);
        assert_eq!(grants.0, [(90, 1130)], "expired grants are dropped");
    }
}
