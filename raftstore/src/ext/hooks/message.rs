//! Hooks for the messages that a peer receives and sends.

use bytes::Bytes;
use prost::UnknownEnumValue;
use proto::{
    eraftpb::{self, MessageType},
    raft_serverpb::{ExtraMessageType, RaftMessage},
};
use slog::debug;
use storage::Engine;

use crate::{
    ext::{lease::grants::carries_grant, merge::FROZEN},
    message::PeerMessage,
    peer::{Effects, Peer},
};

/// A message has arrived.
pub(crate) fn before_message<E: Engine>(
    peer: &mut Peer<E>,
    message: &PeerMessage<E::Snapshot>,
    effects: &mut Effects<E>,
) {
    peer.wake_on_message(message);
    if matches!(message, PeerMessage::Read(_)) && peer.is_serving() {
        peer.note_client_request(effects);
    }
}

/// A write has arrived.
pub(crate) fn before_write<E: Engine>(peer: &mut Peer<E>, effects: &mut Effects<E>) {
    peer.wake();
    if peer.is_serving() {
        peer.note_client_request(effects);
    }
}

/// A message from another store is addressed to this peer.
pub(crate) fn intercept_raft_message<E: Engine>(
    peer: &mut Peer<E>,
    message: &RaftMessage,
    effects: &mut Effects<E>,
) -> bool {
    if let (Some(extra), Some(from)) = (&message.extra_msg, message.from_peer) {
        // Not `extra.r#type()`, which reads every unknown number as MsgRegionWakeUp.
        match ExtraMessageType::try_from(extra.r#type) {
            Ok(ExtraMessageType::MsgWantRollbackMerge) => peer.on_merge_message(message, extra),
            Err(UnknownEnumValue(FROZEN)) => peer.on_merge_message(message, extra),
            Ok(ExtraMessageType::MsgRegionWakeUp) => peer.on_redirect_message(from, extra.index, effects),
            Ok(ExtraMessageType::MsgReplicaResponse) => peer.on_replica_response(from.store_id, extra),
            Ok(kind) => peer.on_hibernation_message(from, kind, extra.index, effects),
            Err(_) => {} // from a later release
        }
        return true;
    }
    if !peer.admit_message(message) {
        return true;
    }
    let is_dropped = message.message.as_ref().is_some_and(|inner| peer.drops_while_paused(inner))
        || !peer.reserve_unpersisted(crate::ext::memory::Payload::payload_bytes(message));
    if is_dropped {
        peer.record_dropped_message();
    }
    is_dropped
}

/// A Raft message has passed all checks. An extension that handles it takes its content.
pub(crate) fn on_raft_message<E: Engine>(peer: &mut Peer<E>, message: &mut RaftMessage) {
    peer.record_grant(message);
    if let Some(read) = message.message.take_if(|inner| inner.msg_type() == MessageType::MsgReadIndex) {
        peer.on_forwarded_read(read);
    }
}

/// Returns whether raft-core gets a message.
pub(crate) fn before_step<E: Engine>(peer: &mut Peer<E>, message: &mut eraftpb::Message) -> bool {
    peer.check_lost_entries(message);
    peer.check_divergence();
    if peer.abstains_from(message) {
        debug!(peer.logger, "corrupted or diverged replica ignored a message";
            "type" => message.msg_type().as_str_name());
        return false;
    }
    peer.reset_priority_for_transfer(message);
    peer.track_response(message);
    true
}

/// A Raft message is about to be sent. Returns its `extra_ctx`.
pub(crate) fn before_send<E: Engine>(peer: &mut Peer<E>, message: &eraftpb::Message) -> Bytes {
    if message.msg_type() == MessageType::MsgTimeoutNow {
        peer.ext.lease.revoke(&peer.context.leases);
    }
    if carries_grant(message.msg_type()) { peer.context.leases.grant() } else { peer.disk_envelope(message) }
}
