//! Takes a member out of the group if its directory is an old copy. Its vote could elect a leader that lacks committed
//! entries, and it cannot tell by itself that it has forgotten any.
//!
//! So every member is a witness for the others: it stores how far their logs have reached, and says so in each message.
//! The leader's heartbeats are a second proof ([`raft_core::Raft::lost_entries`]). A copy is missed only if no member
//! that it meets knows a later state of it.
//!
//! Owner: the [`Member`]. Invariants: a message is checked before Raft gets it. An outdated member sends only its
//! status, also after a restart, until an operator replaces it or accepts the loss.

use std::collections::BTreeMap;

use raft_core::eraftpb::{Message, MessageType};
use slog::error;
use storage::Engine;

use super::engine::unavailable;
use super::log::{ACKNOWLEDGED, Update, load};
use super::status::Status;
use super::{Member, TICK_MS};

/// What an operator does about an outdated member.
pub(crate) const REMEDY: &str = "Start it with its newest data directory. If that is lost, first start all other \
    schedulers. If they elect a leader, move this directory aside, and start it with --join. Otherwise keep them \
    running, create the file ACCEPT_LOSS in the directory of one outdated scheduler after another, and restart that \
    one, until there is a leader; writes that no running scheduler has are then lost";
/// How often the record is added to a write that happens anyway. An idle member syncs every five seconds.
const SAVE_TICKS: u64 = 1_000 / TICK_MS;

/// The durable record.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Acknowledged {
    /// By member: the highest committed index that its disk is known to have had. An intact log never ends before it.
    #[prost(btree_map = "uint64, uint64", tag = "1")]
    others: BTreeMap<u64, u64>,
    /// An index that this member has acknowledged and lost, or 0.
    #[prost(uint64, tag = "2")]
    lost: u64,
    /// This member's commit index when a leader turned out to lack committed entries.
    #[prost(uint64, tag = "3")]
    diverged_at: u64,
}

/// See the module.
pub(super) struct Witness {
    acknowledged: Acknowledged,
    saved: Acknowledged,
    next_save: u64,
    pub(super) accepts_loss: bool,
}

impl Witness {
    pub(super) fn load(engine: &impl Engine) -> storage::Result<Self> {
        let saved: Acknowledged = load(engine, ACKNOWLEDGED)?.unwrap_or_default();
        Ok(Self { acknowledged: saved.clone(), saved, next_save: 0, accepts_loss: false })
    }

    pub(super) fn record_status(&mut self, member_id: u64, status: &Status) {
        if status.accepts_loss {
            self.acknowledged.others.remove(&member_id);
        }
        self.record(member_id, status.durable_commit);
    }

    fn record(&mut self, member_id: u64, index: u64) {
        let known = self.acknowledged.others.entry(member_id).or_default();
        *known = index.max(*known);
    }
}

/// Raft uses `reject_hint` only in this type of message, and earlier releases leave it 0 in the others.
fn carries_attestation(message: &Message) -> bool {
    message.msg_type() != MessageType::MsgAppendResponse
}

impl<E: Engine> Member<E> {
    pub(crate) fn is_outdated(&self) -> bool {
        self.witness.acknowledged.lost > 0
    }

    /// Whether a leader has lacked entries that are committed here, and none has continued them since.
    pub(super) fn has_diverged(&self) -> bool {
        self.witness.acknowledged.diverged_at >= self.node.raft.committed().max(1) && !self.node.raft.is_leader()
    }

    /// Keeps Raft's evidence of a conflict, which a new term or a restart would end. The second leader of a term is
    /// outdated instead, and learns that from this member's messages.
    pub(super) fn check_for_divergence(&mut self) {
        let raft = &self.node.raft;
        if raft.conflicts_with_leader() && !raft.is_leader() && !self.has_diverged() {
            self.witness.acknowledged.diverged_at = raft.committed();
            self.sync_acknowledged();
        }
    }

    pub(crate) fn outdated_error(&self) -> Option<storage::Error> {
        let cause = "this scheduler's data directory is an outdated copy: it lacks writes that it has acknowledged";
        self.is_outdated().then(|| unavailable(&format!("{cause}. {REMEDY}")))
    }

    /// Continues without the lost entries, on an operator's word. A leader that has counted them still objects, because
    /// it would not send them again.
    #[cfg(any(feature = "shell", test))]
    pub(crate) fn accept_loss(&mut self) {
        self.witness.accepts_loss = true;
        self.set_lost(0);
    }

    /// Adds what this member knows of the recipient's log to a message.
    pub(super) fn attest(&self, mut message: Message) -> Message {
        if carries_attestation(&message) {
            message.reject_hint = self.witness.acknowledged.others.get(&message.to).copied().unwrap_or(0);
        }
        message
    }

    pub(super) fn check_for_lost_entries(&mut self, message: &Message) {
        if self.is_outdated() {
            return;
        }
        let raft = &self.node.raft;
        // A quorum that has elected a leader has already continued without whatever was lost, so only that leader is
        // heeded: any other witness would stop a working group. A sole voter's election proves nothing.
        let has_leader = raft.is_leader() || (raft.leader_id() != 0 && raft.hears_leader());
        let is_third = has_leader && message.from != raft.leader_id() && !self.is_alone();
        let is_heeded = carries_attestation(message) && !is_third && !self.witness.accepts_loss;
        let attested = Some(message.reject_hint).filter(|index| is_heeded && *index > raft.last_index());
        if let Some(index) = raft.lost_entries(message).or(attested) {
            error!(self.logger, "the data directory is an outdated copy; this scheduler no longer votes";
                "acknowledged_index" => index, "last_index" => raft.last_index(), "remedy" => REMEDY);
            self.end_session();
            self.set_lost(index);
        }
    }

    fn set_lost(&mut self, index: u64) {
        self.witness.acknowledged.lost = index;
        self.sync_acknowledged();
    }

    fn sync_acknowledged(&mut self) {
        let record = self.witness.acknowledged.clone();
        self.queue_sync(|update| update.set_acknowledged(&record));
    }

    pub(super) fn tick_witness(&mut self) {
        let raft = &self.node.raft;
        if self.has_diverged() {
            // The others have continued from an older state, which health reports. No other write would save this.
            if !std::mem::take(&mut self.witness.acknowledged.others).is_empty() {
                self.sync_acknowledged();
            }
        } else if raft.is_leader() {
            for (id, progress) in raft.tracker().iter().filter(|(id, _)| *id != raft.id()) {
                self.witness.record(id, progress.matched.min(raft.committed()));
            }
        }
        self.witness.acknowledged.others.retain(|id, _| self.members.contains_key(id));
    }

    pub(super) fn save_acknowledged(&mut self, update: &mut Update) {
        let (witness, now) = (&mut self.witness, self.peers.now());
        if now >= witness.next_save && witness.acknowledged != witness.saved {
            (witness.saved, witness.next_save) = (witness.acknowledged.clone(), now + SAVE_TICKS);
            update.set_acknowledged(&witness.saved);
        }
    }
}
