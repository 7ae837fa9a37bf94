//! How a peer learns of its removal, and how it is destroyed.
//!
//! A peer either applies its own removal, or misses it and is notified: by a member, by a message for its successor on
//! the same store, or by the scheduler. A notice counts only if it proves the removal. One from an unknown sender only
//! makes the peer check with the members and the scheduler.
//!
//! ```text
//! notified             ─→ the peer stops; the apply worker writes the tombstone after the queued entries
//! own removal applied  ─→ the apply worker writes the tombstone with that entry
//! tombstone durable    ─→ the region leaves the map; the log writer deletes the log after its queued tasks
//! log deleted          ─→ the mailbox is closed; later messages are rejected or dropped
//! ```
//!
//! The region has a peer here until the mailbox is closed, so no successor is created while records are still being
//! deleted. After a crash, the next start deletes the log of each tombstone (see
//! `docs/internals/crash-consistency.md`).
//!
//! Invariants: S-APPLY-STOP (a stopped peer applies, sends and persists nothing more), S-TOMB and S-CB-ONCE.

use std::collections::BTreeMap;

use proto::{
    eraftpb::MessageType,
    metapb,
    raft_serverpb::{ExtraMessageType, RaftMessage},
};
use slog::{debug, info, warn};
use storage::Engine;

use crate::{
    display,
    env::KnownRegion,
    event::{EventKind, RegionEvent},
    ext::hooks,
    message::{ApplyWork, DestroyTask, PeerMessage, PersistTask},
    peer::{Effects, Peer},
    refusal::Refusal,
};

/// The lifecycle state of a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Lifecycle {
    /// It takes part in its region.
    #[default]
    Serving,
    /// It knows of its removal, and waits for its tombstone.
    Stopped,
    /// Its tombstone is durable, and its log is being deleted.
    Clearing,
    /// Only its tombstone remains.
    Gone,
}

/// What a peer knows about its own membership.
#[derive(Default)]
pub(crate) struct Membership {
    pub(crate) lifecycle: Lifecycle,
    /// Senders that are not in the region as this peer knows it, kept so that responses can be addressed.
    pub(crate) peer_cache: BTreeMap<u64, metapb::Peer>,
    /// The newest `conf_ver` that any message named.
    seen_conf_ver: u64,
    /// Raft ticks since the last message from a leader.
    leader_missing: u64,
    /// Until this tick, notices from unknown senders trigger no further membership check.
    next_check_tick: u64,
}

/// What to do with a Raft message, judged by its envelope.
enum Verdict {
    /// Pass it to Raft.
    Handle,
    /// Ignore it, for this reason.
    Drop(&'static str),
    /// This peer was removed, and must be destroyed.
    Destroy(&'static str),
    /// An unknown sender claims that this peer was removed. Check with the members and the scheduler.
    CheckMembership,
    /// The sender was removed, and must be notified.
    NotifySender,
}

impl<E: Engine> Peer<E> {
    /// Whether the peer is completely destroyed, so that its mailbox can be closed.
    pub fn is_gone(&self) -> bool {
        self.membership.lifecycle == Lifecycle::Gone
    }

    /// Whether the peer still takes part in its region.
    pub fn is_serving(&self) -> bool {
        self.membership.lifecycle == Lifecycle::Serving
    }

    /// Acts on the envelope of a Raft message. Returns the message if its content should be handled.
    pub(crate) fn check_message(&mut self, message: RaftMessage, effects: &mut Effects<E>) -> Option<RaftMessage> {
        match self.verdict(&message) {
            Verdict::Handle => {
                let sent = message.region_epoch.unwrap_or_default().conf_ver;
                self.membership.seen_conf_ver = self.membership.seen_conf_ver.max(sent);
                return Some(message);
            }
            Verdict::Drop(reason) => {
                debug!(self.logger, "dropped a message"; "reason" => reason, "from" => display::peer(message.from_peer.as_ref()));
                self.context.metrics.messages_dropped.inc();
            }
            Verdict::Destroy(_) if hooks::intercept_removal(self, &message, effects) => {}
            Verdict::Destroy(reason) => self.start_destroy(reason, effects),
            Verdict::CheckMembership => self.verify_removal_notice(&message, effects),
            Verdict::NotifySender => effects.messages.push(self.tombstone_for(&message)),
        }
        None
    }

    fn verdict(&self, message: &RaftMessage) -> Verdict {
        let to = message.to_peer.map_or(0, |peer| peer.id);
        let from = message.from_peer.map_or(0, |peer| peer.id);
        let sent = message.region_epoch.unwrap_or_default().conf_ver;
        let own = self.known_conf_ver();
        if to == self.peer.id && sent == own && !message.is_tombstone {
            return Verdict::Handle; // both know the same members
        }
        // lab:begin 3B destroy::verdict  hint="only proof of this peer's removal destroys it, and an unknown sender's claim is checked first; a late message has no effect; a sender that was provably removed is told; no other message is lost"
        // Only a newer `conf_ver` or a larger peer id counts as evidence.
        if to > self.peer.id {
            return match self.is_known_member(message.from_peer) {
                true => Verdict::Destroy("a newer peer of the region replaces it on this store"),
                false => Verdict::CheckMembership,
            };
        }
        if to != self.peer.id {
            return Verdict::Drop("addressed to an older peer");
        }
        if message.is_tombstone {
            return match sent > own {
                true if self.is_known_member(message.from_peer) => Verdict::Destroy("a member reported its removal"),
                true => Verdict::CheckMembership,
                false => Verdict::Drop("stale tombstone message"),
            };
        }
        // An uninitialised sender has conf_ver 0, and may be newer than this peer's region.
        if sent != 0 && sent < own && self.is_initialized() && self.region.peers.iter().all(|peer| peer.id != from) {
            return Verdict::NotifySender;
        }
        Verdict::Handle
        // lab:end
    }

    /// Whether the sender is a known member, on its known store. An uninitialised peer trusts every sender: it knows no
    /// members and has no data to lose.
    fn is_known_member(&self, sender: Option<metapb::Peer>) -> bool {
        let (id, store_id) = sender.map_or((0, 0), |sender| (sender.id, sender.store_id));
        !self.is_initialized() || self.region.peers.iter().any(|member| (member.id, member.store_id) == (id, store_id))
    }

    fn tombstone_for(&self, message: &RaftMessage) -> RaftMessage {
        info!(self.logger, "notifying a stale peer of its removal"; "to" => display::peer(message.from_peer.as_ref()));
        RaftMessage {
            region_id: self.region.id,
            from_peer: Some(self.peer),
            to_peer: message.from_peer,
            region_epoch: self.region.region_epoch,
            is_tombstone: true,
            ..Default::default()
        }
    }

    /// Starts to destroy a peer that has missed its removal.
    pub(crate) fn start_destroy(&mut self, reason: &'static str, effects: &mut Effects<E>) {
        // lab:begin 3B destroy::start_destroy was=destroy::leave  hint="the peer stops, and the apply worker gets a DestroyTask with its known conf_ver; no data is written after the tombstone, no peer is destroyed twice, and a failed restore keeps no peer alive"
        if !self.is_serving() || (self.snapshots.restoring.is_some() && !self.restore_failed()) {
            return; // a restore would write after the tombstone; the peer will be notified again
        }
        info!(self.logger, "peer was removed from the region; destroying it"; "reason" => reason);
        self.stop(Lifecycle::Stopped);
        // An uninitialised peer's tombstone keeps the conf_ver that messages reported.
        let mut region = (*self.region).clone();
        region.region_epoch.get_or_insert_default().conf_ver = self.known_conf_ver();
        effects.apply.push(ApplyWork::Destroy(DestroyTask { region, peer: self.peer }));
        // lab:end
    }

    /// Handles an event; see [`Peer::on_event`]. `Removed` means that the peer's tombstone is durable.
    pub(crate) fn on_peer_removed(&mut self, event: &RegionEvent, effects: &mut Effects<E>) {
        if event.kind != EventKind::Removed {
            return;
        }
        // lab:begin 3B destroy::on_peer_removed was=destroy::tell_end  hint="the peer is stopped in Lifecycle::Clearing, and the log writer gets a task that deletes its log, whose report and no earlier one makes the peer gone"
        info!(self.logger, "destroyed the peer"; "index" => event.index);
        self.stop(Lifecycle::Clearing);
        self.context.metrics.peers_destroyed.inc();
        self.readies.last += 1;
        effects.persist.push(PersistTask::clear(self.region.id, self.readies.last));
        // lab:end
    }

    /// The peer's `conf_ver`. For an uninitialised peer, it is the highest that a message has carried.
    pub(crate) fn known_conf_ver(&self) -> u64 {
        match self.is_initialized() {
            true => self.region.region_epoch.unwrap_or_default().conf_ver,
            false => self.membership.seen_conf_ver,
        }
    }

    /// Records the log writer's progress. The peer is gone once its last task, which deletes the log, is durable.
    pub(crate) fn on_persisted_after_stop(&mut self, ready: u64) {
        self.readies.persisted = self.readies.persisted.max(ready);
        if self.membership.lifecycle == Lifecycle::Clearing && self.readies.persisted == self.readies.last {
            self.membership.lifecycle = Lifecycle::Gone;
        }
    }

    /// Enters `lifecycle`, stops serving and fails all pending requests.
    fn stop(&mut self, lifecycle: Lifecycle) {
        self.membership.lifecycle = lifecycle;
        // First, so that no lease outlasts the latches of the failed writes.
        hooks::on_stop(self);
        let gone = Refusal::RegionNotFound { region_id: self.region.id };
        self.proposals.fail_all(self.region.id, &self.context.metrics);
        self.reads.refuse(&gone);
        self.refuse_splits(&gone);
    }

    /// Rejects or drops a message that reaches a stopped peer.
    pub(crate) fn on_late_message(&mut self, message: PeerMessage<E::Snapshot>) {
        if matches!(message, PeerMessage::Raft(_) | PeerMessage::Snapshot(_)) {
            self.context.metrics.messages_dropped.inc();
        }
        message.refuse(Refusal::RegionNotFound { region_id: self.region.id });
    }

    /// Resets the time without a leader if the message is from a current leader.
    pub(crate) fn record_leader_contact(&mut self, msg_type: MessageType, term: u64) {
        let from_leader =
            matches!(msg_type, MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot);
        if from_leader && term >= self.leadership.term {
            self.membership.leader_missing = 0;
        }
    }

    /// Whether the peer has had no leader for so long that it checks its membership.
    pub(crate) fn is_leader_missing(&self) -> bool {
        self.membership.leader_missing >= self.context.config.max_leader_missing_ticks
    }

    /// Counts a tick without a leader. After many, the peer checks whether it was removed.
    pub(crate) fn check_stale_peer(&mut self, effects: &mut Effects<E>) {
        self.membership.leader_missing += 1;
        if self.is_leader() {
            self.membership.leader_missing = 0;
        }
        let limit = self.context.config.max_leader_missing_ticks;
        if self.membership.leader_missing == 0 || !self.membership.leader_missing.is_multiple_of(limit) {
            return;
        }
        self.query_membership(effects);
    }

    /// Checks an unconfirmed removal notice, at most once per election timeout.
    pub(crate) fn verify_removal_notice(&mut self, message: &RaftMessage, effects: &mut Effects<E>) {
        self.context.metrics.messages_dropped.inc();
        if self.ticks.now() < self.membership.next_check_tick {
            return;
        }
        self.membership.next_check_tick = self.ticks.now() + self.context.config.election_ticks as u64;
        warn!(self.logger, "received an unconfirmed removal notice; checking with the scheduler";
            "from" => display::peer(message.from_peer.as_ref()));
        self.query_membership(effects);
    }

    fn query_membership(&self, effects: &mut Effects<E>) {
        info!(self.logger, "checking whether the peer is still a member"; "ticks_without_leader" => self.membership.leader_missing);
        effects.membership_questions.push(self.region.clone());
        for other in self.region.peers.iter().filter(|other| other.id != self.peer.id) {
            effects.messages.push(self.extra_message(*other, ExtraMessageType::MsgCheckStalePeer, 0));
        }
    }

    /// Handles the scheduler's record of the region, which reflects only applied changes.
    pub(crate) fn on_region_known(&mut self, known: &KnownRegion, effects: &mut Effects<E>) {
        let region = &known.region;
        let known_conf_ver = region.region_epoch.map(|epoch| epoch.conf_ver);
        // A leader's last message to a removed peer carries the `conf_ver` of the removal. An uninitialised peer
        // records it without learning of the removal, so for that peer an equal `conf_ver` is evidence too.
        let own = self.known_conf_ver();
        let is_evidence = known_conf_ver.is_some_and(|theirs| theirs > own || theirs == own && !self.is_initialized());
        let is_removed = is_evidence && region.peers.iter().all(|peer| peer.id != self.peer.id);
        // The result is `is_removed`, unless an extension overrules it.
        if hooks::on_region_known(self, known, is_removed, effects) {
            self.start_destroy("the scheduler reported its removal", effects);
        }
    }
}

#[cfg(test)]
mod tests;
