//! The end of a peer: how it learns that it is not a member any more, and what is left of it.
//!
//! A peer goes because it applies its own removal, or because it has missed that and is told: by a member, by a message for its successor on the same
//! store, or by the scheduler. Only what a newer `conf_ver` says is believed, and ids of peers are never used twice; so who goes is really
//! not wanted any more.
//!
//! What ends a peer has to come from somebody whom it knows as a member. It may have missed how the sender became one; then the word of a stranger is
//! no more than a reason to ask at once those who know: the members, and the scheduler.
//!
//! ```text
//! told to go          ─→ nothing is taken in any more; the apply worker is asked for the tombstone, after all that it still has to apply
//! own removal applied ─→ (the tombstone is written with it)
//! tombstone on disk   ─→ the store forgets the region and keeps the tombstone; the log writer is asked to clear the log, after all it has
//! log cleared         ─→ the mailbox is closed; what still comes is refused or dropped
//! ```
//!
//! Until the mailbox is closed the region has a peer here, so no other one can come into being while records of this one are still being removed.
//! A crash in between is made up for at the next start: what has a tombstone is not loaded, and its log is cleared (order: DESIGN of the
//! write orders in `docs/internals/crash-consistency.md`).
//!
//! Invariants: S-APPLY-STOP (a peer that goes applies, sends and persists nothing more), S-TOMB, S-CB-ONCE.

use std::collections::BTreeMap;

use proto::{
    eraftpb::MessageType,
    metapb,
    raft_serverpb::{ExtraMessage, ExtraMessageType, RaftMessage},
};
use slog::{debug, info, warn};
use storage::Engine;

use super::{Effects, Peer};
use crate::{
    display,
    env::KnownRegion,
    event::{Event, What},
    message::{ApplyWork, DestroyTask, PeerMessage, PersistTask},
    refusal::Refusal,
};

/// Where a peer is in its life.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Life {
    /// It works.
    #[default]
    Serving,
    /// It knows that it has to go, and waits for its tombstone.
    Ending,
    /// Its tombstone is on disk, its log is being cleared.
    Clearing,
    /// Nothing of it is left.
    Gone,
}

/// What a peer knows of its own place in the region.
#[derive(Default)]
pub(super) struct Membership {
    pub(super) life: Life,
    /// Peers that have written to this one and are not in the region as it knows it, so that they can be answered.
    pub(super) strangers: BTreeMap<u64, metapb::Peer>,
    /// The newest `conf_ver` that any message named.
    told_conf_ver: u64,
    /// Raft ticks since a leader was heard of.
    leader_missing: u64,
    /// Until this tick, strangers cannot make the peer ask whether it is a member.
    no_question_before: u64,
}

/// What a raft message says about this peer, apart from its content.
enum Verdict {
    /// It is for this peer, from somebody who may speak.
    Handle,
    /// It is to be ignored.
    Drop(&'static str),
    /// This peer is not wanted any more.
    Leave(&'static str),
    /// The same, from somebody whom this peer does not know.
    AskAround,
    /// Its sender is not wanted any more, and does not know it.
    TellSender,
}

impl<E: Engine> Peer<E> {
    /// Is nothing left of the peer? Then its mailbox can be closed.
    pub fn is_gone(&self) -> bool {
        self.membership.life == Life::Gone
    }

    /// Does the peer still take part in its region?
    pub fn is_serving(&self) -> bool {
        self.membership.life == Life::Serving
    }

    /// Looks at the envelope of a raft message. Returns the message if its content is to be handled.
    pub(super) fn judge_message(&mut self, message: RaftMessage, effects: &mut Effects<E>) -> Option<RaftMessage> {
        match self.verdict(&message) {
            Verdict::Handle => {
                let sent = message.region_epoch.unwrap_or_default().conf_ver;
                self.membership.told_conf_ver = self.membership.told_conf_ver.max(sent);
                return Some(message);
            }
            Verdict::Drop(reason) => {
                debug!(self.logger, "dropped a message"; "reason" => reason, "from" => display::peer(message.from_peer.as_ref()));
                self.context.metrics.messages_dropped.inc();
            }
            Verdict::Leave(_) if self.has_missed_a_split(&message) => self.ask_first(&message, effects),
            Verdict::Leave(reason) => self.leave(reason, effects),
            Verdict::AskAround => self.ask_first(&message, effects),
            Verdict::TellSender => effects.messages.push(self.tombstone_for(&message)),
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
        // lab:begin 3B destroy::verdict  hint="ids of peers first, then conf_ver: who of the two does not belong to the region any more?"
        if to > self.peer.id {
            return match self.knows(message.from_peer) {
                true => Verdict::Leave("a newer peer of the region replaces it on this store"),
                false => Verdict::AskAround,
            };
        }
        if to != self.peer.id {
            return Verdict::Drop("addressed to an older peer");
        }
        if message.is_tombstone {
            return match sent > own {
                true if self.knows(message.from_peer) => Verdict::Leave("a member reported its removal"),
                true => Verdict::AskAround,
                false => Verdict::Drop("stale tombstone message"),
            };
        }
        // Who has no region yet is at conf_ver 0; it may be newer than what is known here.
        if sent != 0 && sent < own && self.is_initialized() && self.region.peers.iter().all(|peer| peer.id != from) {
            return Verdict::TellSender;
        }
        Verdict::Handle
        // lab:end
    }

    /// Is this a member of the region, on the store where this peer knows it to be? One that was never initialised knows nobody: it has no data to
    /// lose, and goes by what it is told.
    fn knows(&self, sender: Option<metapb::Peer>) -> bool {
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

    /// The peer has to go. Whoever waits for it learns that; then its tombstone is asked for.
    pub(super) fn leave(&mut self, reason: &'static str, effects: &mut Effects<E>) {
        // lab:begin 3B destroy::leave  hint="what the apply worker still has to apply comes before the tombstone; self.stop() answers who waits"
        if !self.is_serving() || (self.snapshots.restoring.is_some() && !self.is_out_of_order()) {
            return; // whoever restores a snapshot writes what must not be written any more; it will be told again
        }
        info!(self.logger, "peer was removed from the region; destroying it"; "reason" => reason);
        self.stop(Life::Ending);
        // Of what an uninitialised peer was told, the tombstone keeps this much.
        let mut region = (*self.region).clone();
        region.region_epoch.get_or_insert_default().conf_ver = self.known_conf_ver();
        effects.apply.push(ApplyWork::Destroy(DestroyTask { region, peer: self.peer }));
        // lab:end
    }

    /// See [`Peer::take`]. The tombstone is on disk; it came with the peer's own removal, or because it was asked for.
    pub(super) fn tell_end(&mut self, event: &Event, effects: &mut Effects<E>) {
        if event.what != What::Removed {
            return;
        }
        // lab:begin 3B destroy::tell_end  hint="who still waits for this peer (self.stop())? the log goes last, after everything that is still to be written"
        info!(self.logger, "destroyed the peer"; "index" => event.index);
        self.stop(Life::Clearing);
        self.context.metrics.peers_destroyed.inc();
        self.readies.last += 1;
        effects.persist.push(PersistTask::clear(self.region.id, self.readies.last));
        // lab:end
    }

    /// The `conf_ver` up to which the peer knows what became of the members. One that was never initialised knows what messages told.
    fn known_conf_ver(&self) -> u64 {
        match self.is_initialized() {
            true => self.region.region_epoch.unwrap_or_default().conf_ver,
            false => self.membership.told_conf_ver,
        }
    }

    /// The log writer has come to this number. If that was the end of the log, nothing is left.
    pub(super) fn on_persisted_while_leaving(&mut self, ready: u64) {
        self.readies.persisted = self.readies.persisted.max(ready);
        if self.membership.life == Life::Clearing && self.readies.persisted == self.readies.last {
            self.membership.life = Life::Gone;
        }
    }

    /// Takes in nothing any more, and lets nobody wait.
    fn stop(&mut self, life: Life) {
        self.membership.life = life;
        let gone = Refusal::RegionNotFound { region_id: self.region.id };
        self.proposals.end(self.region.id, &self.context.metrics);
        self.reads.refuse(&gone);
        self.lease.end(&self.context.leases);
        self.splits.refuse(&gone);
        self.hand_over = Default::default();
    }

    /// Ends a message that reaches a peer which has stopped.
    pub(super) fn on_late_message(&mut self, message: PeerMessage<E::Snapshot>) {
        if matches!(message, PeerMessage::Raft(_) | PeerMessage::Snapshot(_)) {
            self.context.metrics.messages_dropped.inc();
        }
        message.refuse(Refusal::RegionNotFound { region_id: self.region.id });
    }

    /// A leader has spoken, or somebody speaks for one.
    pub(super) fn note_leader(&mut self, msg_type: MessageType, term: u64) {
        let from_leader =
            matches!(msg_type, MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot);
        if from_leader && term >= self.leadership.term {
            self.membership.leader_missing = 0;
        }
    }

    /// Has it been without a leader for so long that it asks around?
    pub(super) fn misses_leader(&self) -> bool {
        self.membership.leader_missing >= self.context.config.max_leader_missing_ticks
    }

    /// One tick without a leader more. After many of them the peer may have been removed while it was away: it asks around.
    pub(super) fn ask_if_wanted(&mut self, effects: &mut Effects<E>) {
        self.membership.leader_missing += 1;
        if self.is_leader() {
            self.membership.leader_missing = 0;
        }
        let limit = self.context.config.max_leader_missing_ticks;
        if self.membership.leader_missing == 0 || !self.membership.leader_missing.is_multiple_of(limit) {
            return;
        }
        self.ask_around(effects);
    }

    /// Somebody whose word is not enough says that this peer is not wanted. That is worth one question in an election timeout.
    fn ask_first(&mut self, message: &RaftMessage, effects: &mut Effects<E>) {
        self.context.metrics.messages_dropped.inc();
        if self.ticks.now() < self.membership.no_question_before {
            return;
        }
        self.membership.no_question_before = self.ticks.now() + self.context.config.election_ticks as u64;
        warn!(self.logger, "received an unconfirmed removal notice; checking with the scheduler";
            "from" => display::peer(message.from_peer.as_ref()));
        self.ask_around(effects);
    }

    fn ask_around(&self, effects: &mut Effects<E>) {
        info!(self.logger, "checking whether the peer is still a member"; "ticks_without_leader" => self.membership.leader_missing);
        effects.membership_questions.push(self.region.clone());
        for other in self.region.peers.iter().filter(|other| other.id != self.peer.id) {
            effects.messages.push(RaftMessage {
                region_id: self.region.id,
                from_peer: Some(self.peer),
                to_peer: Some(*other),
                region_epoch: self.region.region_epoch,
                extra_msg: Some(ExtraMessage {
                    r#type: ExtraMessageType::MsgCheckStalePeer as i32,
                    ..Default::default()
                }),
                ..Default::default()
            });
        }
    }

    /// The region as the scheduler knows it. It has been told by leaders, of what was applied.
    pub(super) fn on_region_known(&mut self, known: &KnownRegion, effects: &mut Effects<E>) {
        let region = &known.region;
        let known_conf_ver = region.region_epoch.map(|epoch| epoch.conf_ver);
        // Whoever is removed is written to once more, at the very `conf_ver` at which it is gone. One that was never initialised makes nothing of it.
        let own = self.known_conf_ver();
        let says_more = known_conf_ver.is_some_and(|theirs| theirs > own || theirs == own && !self.is_initialized());
        if says_more && region.peers.iter().all(|peer| peer.id != self.peer.id) {
            self.keep_last_copies(&known.heirs, effects);
            self.leave("the scheduler reported its removal", effects);
        } else {
            self.ask_for_newer_replicas(known, effects);
        }
    }
}
