//! Moves leadership away from a leader that its followers reach and clients do not.
//!
//! A client that cannot reach the leader tries the followers, which redirect it to the leader again. A follower reports
//! its redirects to the leader. If the reports keep coming and no client does, the leader transfers leadership to a
//! reporting follower, and tells it why. Both messages are `MsgRegionWakeUp`, which earlier releases ignore.
//!
//! Owner: the peer. Invariant: any client request at the leader cancels the reports so far, so clients on both sides of
//! a partition cannot pull leadership back and forth.

use proto::{metapb, raft_serverpb::ExtraMessageType};
use storage::Engine;

use crate::{
    ext::leadership::Reason,
    peer::{Effects, Peer},
};

/// From a follower to the leader, with its term: the follower has redirected a client.
const REDIRECT_REPORT: ExtraMessageType = ExtraMessageType::MsgRegionWakeUp;
/// From the leader to its successor: clients cannot reach the leader. Only the direction tells it from a report.
const LEADER_UNREACHABLE: ExtraMessageType = ExtraMessageType::MsgRegionWakeUp;

/// Ticks between two reports of a follower, at least.
const REPORT_TICKS: u64 = 5;
/// A leader is unreachable after this many reports over this many ticks. A single report may arrive after the client
/// that it is about.
const UNREACHABLE_REPORTS: u32 = 3;
const UNREACHABLE_TICKS: u64 = 80;
/// Reports that are further apart than this many ticks are unrelated.
const MAX_GAP_TICKS: u64 = 120;
/// Ticks for which the new leader rejects transfers back to the old one.
const AVOID_TICKS: u64 = 1200;

/// The reports that a leader has received since its last client request.
#[derive(Default)]
struct Reports {
    /// The peers that have sent them.
    senders: Vec<u64>,
    count: u32,
    first_tick: u64,
    last_tick: u64,
}

/// See the module.
#[derive(Default)]
pub(crate) struct Redirects {
    /// Of a follower: the earliest tick for its next report.
    next_report: u64,
    /// Of a leader.
    reports: Option<Reports>,
    /// A former leader that clients could not reach, and until which tick it is avoided.
    avoided: Option<(u64, u64)>,
}

impl<E: Engine> Peer<E> {
    /// A client request for the leader has arrived.
    pub(in crate::ext) fn note_client_request(&mut self, effects: &mut Effects<E>) {
        self.ext.redirects.reports = None;
        if self.is_leader() || self.ext.is_corrupted || self.ticks.now() < self.ext.redirects.next_report {
            return;
        }
        let leader = self.region.peers.iter().find(|peer| peer.id == self.leadership.leader_id).copied();
        if let Some(leader) = leader.filter(|_| self.is_connected(self.context.store_id)) {
            self.ext.redirects.next_report = self.ticks.now() + REPORT_TICKS;
            effects.messages.push(self.extra_message(leader, REDIRECT_REPORT, self.leadership.term));
        }
    }

    /// Forgets the reports if they are old, or if clients read under the lease, which bypasses the peer. Called at
    /// every tick.
    pub(in crate::ext) fn expire_redirects(&mut self) {
        let Some(reports) = &self.ext.redirects.reports else { return };
        if !self.is_leader() || self.ext.lease.is_used() || self.ticks.now() - reports.last_tick > MAX_GAP_TICKS {
            self.ext.redirects.reports = None;
        }
    }

    /// Whether this leader may be unreachable. It must stay awake then, because a hibernating peer counts no ticks.
    pub(in crate::ext) fn awaits_redirected_clients(&self) -> bool {
        self.ext.redirects.reports.is_some()
    }

    /// Handles the two messages of this module. They share a type, so the role tells them apart.
    pub(in crate::ext) fn on_redirect_message(&mut self, from: metapb::Peer, term: u64, effects: &mut Effects<E>) {
        if !self.is_leader() && from.id == self.leadership.leader_id {
            self.on_unreachable_leader(from);
        } else if self.is_leader() && term == self.leadership.term {
            self.wake();
            self.on_redirect_report(from, effects);
        }
    }

    /// A follower has redirected a client to this leader.
    pub(in crate::ext) fn on_redirect_report(&mut self, from: metapb::Peer, effects: &mut Effects<E>) {
        let now = self.ticks.now();
        let reports = self.ext.redirects.reports.get_or_insert(Reports { first_tick: now, ..Reports::default() });
        (reports.count, reports.last_tick) = (reports.count.saturating_add(1), now);
        if !reports.senders.contains(&from.id) && self.region.peers.iter().any(|peer| peer.id == from.id) {
            reports.senders.push(from.id);
        }
        if reports.count < UNREACHABLE_REPORTS || now - reports.first_tick < UNREACHABLE_TICKS {
            return;
        }
        let reached = reports.senders.clone();
        let successor = self.escape_fault(Reason::Unreachable(&reached));
        if let Some(to) = self.region.peers.iter().find(|peer| Some(peer.id) == successor) {
            effects.messages.push(self.extra_message(*to, LEADER_UNREACHABLE, self.leadership.term));
        }
    }

    /// The leader transfers leadership to this peer because clients cannot reach it.
    pub(in crate::ext) fn on_unreachable_leader(&mut self, leader: metapb::Peer) {
        self.ext.redirects.avoided = Some((leader.id, self.ticks.now() + AVOID_TICKS));
    }

    /// Whether this peer has recently taken over from `peer_id` because clients could not reach it.
    pub(in crate::ext) fn was_unreachable_for_clients(&self, peer_id: u64) -> bool {
        self.ext.redirects.avoided.is_some_and(|(avoided, until)| avoided == peer_id && self.ticks.now() < until)
    }
}

#[cfg(test)]
mod tests {
    use proto::{
        eraftpb::MessageType,
        raft_serverpb::{ExtraMessage, RaftMessage},
    };

    use super::*;
    use crate::{
        ext::{hooks, merge::FROZEN},
        fixture::{Fixture, message, region},
    };

    #[test]
    fn no_other_message_type_marks_the_leader_as_unreachable() {
        for (r#type, expected) in [(LEADER_UNREACHABLE as i32, true), (FROZEN, false), (i32::MAX, false)] {
            let (store, region, mut effects) = (Fixture::new(), region(&[11, 12, 13]), Effects::default());
            let mut follower = store.load(&region);
            follower.step(message(MessageType::MsgHeartbeat, 12, 11, 6));
            follower.finish_round(&mut effects).unwrap();

            let extra_msg = Some(ExtraMessage { r#type, ..Default::default() });
            let sent = RaftMessage { from_peer: Some(region.peers[1]), extra_msg, ..Default::default() };
            assert!(hooks::intercept_raft_message(&mut follower, &sent, &mut effects));
            assert_eq!(follower.was_unreachable_for_clients(12), expected, "message type {}", r#type);
        }
    }
}
