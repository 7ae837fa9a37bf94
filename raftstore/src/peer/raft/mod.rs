//! Drives raft-core. This file passes messages in, and `ready.rs` turns its output into effects.

pub(super) mod backlog;
pub(super) mod ready;

use proto::{
    eraftpb::{self, MessageType},
    metapb,
    raft_serverpb::{ExtraMessage, ExtraMessageType, RaftMessage},
};
use slog::{debug, error};
use storage::Engine;

use super::{Effects, Peer};
use crate::{entry, ext::hooks, snapshot::ReceivedTables};

/// The limit on remembered senders that are not in the region.
const MAX_CACHED_PEERS: usize = 16;

impl<E: Engine> Peer<E> {
    pub(crate) fn on_raft_message(
        &mut self,
        message: RaftMessage,
        tables: Option<ReceivedTables>,
        effects: &mut Effects<E>,
    ) {
        let Some(mut message) = self.check_message(message, effects) else { return };
        if hooks::intercept_raft_message(self, &message, effects) {
            return;
        }
        let inner = message.message.as_ref().filter(|inner| inner.to == self.peer.id);
        let Some(inner) = inner.filter(|_| !self.restore_failed()) else {
            return self.record_dropped_message();
        };
        match entry::check_all(inner) {
            Ok(0) => {}
            Ok(largest_id) => self.context.meta.lock().note_id(largest_id),
            Err(what) => {
                error!(self.logger, "rejected entries that this version cannot apply";
                    "from" => crate::display::peer(message.from_peer.as_ref()), "reason" => what);
                return self.context.metrics.messages_dropped.inc();
            }
        }
        self.context.metrics.messages_received.inc();
        self.record_leader_contact(inner.msg_type(), inner.term);
        self.silent_successor.take_if(|id| *id == inner.from);
        self.remember_sender(&message);
        hooks::on_raft_message(self, &mut message);
        let Some(inner) = message.message else { return };
        self.record_probe_response(&inner);
        match (inner.msg_type(), tables) {
            (MessageType::MsgSnapshot, Some(tables)) => self.on_snapshot_message(inner, tables),
            // A snapshot message without its files is useless.
            (MessageType::MsgSnapshot, None) => self.context.metrics.messages_dropped.inc(),
            _ => self.step(inner),
        }
    }

    pub(crate) fn record_dropped_message(&self) {
        debug!(self.logger, "dropped a Raft message that this peer cannot handle");
        self.context.metrics.messages_dropped.inc();
    }

    /// Remembers a sender that is not in the region as this peer knows it, so that responses can be addressed.
    pub(crate) fn remember_sender(&mut self, message: &RaftMessage) {
        let Some(from) = message.from_peer.filter(|from| !self.region.peers.contains(from)) else { return };
        if self.membership.peer_cache.len() >= MAX_CACHED_PEERS {
            self.membership.peer_cache.clear();
        }
        self.membership.peer_cache.insert(from.id, from);
    }

    pub(crate) fn step(&mut self, mut message: eraftpb::Message) {
        if !hooks::before_step(self, &mut message) {
            return;
        }
        if let Err(error) = self.node.step(message) {
            debug!(self.logger, "rejected a Raft message"; "error" => %error);
        }
    }

    pub(crate) fn on_persisted(&mut self, ready: u64) {
        assert!(
            ready <= self.readies.last,
            "invariant R-PERSIST-ORDER: region {} peer {}: Ready {ready} is reported as persisted, but the last Ready was {}",
            self.region.id,
            self.peer.id,
            self.readies.last
        );
        self.readies.persisted = self.readies.persisted.max(ready);
        self.node.on_persisted(self.persisted_for_raft());
    }

    /// A message to another peer that is not for Raft.
    pub(crate) fn extra_message(&self, to: metapb::Peer, kind: ExtraMessageType, index: u64) -> RaftMessage {
        RaftMessage {
            region_id: self.region.id,
            from_peer: Some(self.peer),
            to_peer: Some(to),
            region_epoch: self.region.region_epoch,
            extra_msg: Some(ExtraMessage { r#type: kind as i32, index, ..Default::default() }),
            ..Default::default()
        }
    }
}
