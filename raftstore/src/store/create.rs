//! Handles a Raft message for a region that has no peer on this store.
//!
//! Invariants: a destroyed peer never returns, though its [`Tombstone`] may respond. A message creates no peer that a
//! split on this store is known to create. A new peer is uninitialised, and the store limits their number.
//!
//! Only an initial message, which is a vote request or a first heartbeat, carries the region's range and can create a
//! peer. Raft repeats dropped messages. The decision and the creation happen under the lock of the region map, like
//! splits and snapshots (S-DISJOINT, S-META-AGREE).

use std::{ops::ControlFlow, sync::Arc};

use proto::raft_serverpb::{PeerState, RaftMessage, RegionLocalState};
use slog::{debug, info};
use storage::Engine;

use super::Tombstone;
use crate::{
    batch::Router,
    error::Result,
    ext,
    peer::{Peer, PeerContext, is_initial},
    records::region_state,
    region::has_keys,
};

/// Handles a message that found no peer. Returns a response to send, if any.
pub(super) fn on_raft_message<E: Engine>(
    message: RaftMessage,
    router: &Router<E>,
    context: &Arc<PeerContext<E>>,
) -> Result<Option<RaftMessage>> {
    let mut record = region_state(&context.engines.kv, message.region_id)?;
    let mut meta = context.meta.lock();
    // The peer may have been created since the router looked for it.
    if router.has_peer(message.region_id) {
        drop(meta);
        router.raft_message(message);
        return Ok(None);
    }
    if let ControlFlow::Break(response) = ext::recovery::admit_new_peer(&message, &mut record, context, &mut meta)? {
        return Ok(response);
    }
    let is_full = meta.uninitialized_count() >= context.config.max_uninitialized_peers;
    if is_full && record.is_none() && meta.overlapping(&message.start_key, &message.end_key).next().is_none() {
        router.metrics().messages_dropped.inc();
        return Ok(None);
    }
    // lab:begin 3B store::on_raft_message  hint="a destroyed peer never returns, and its tombstone responds for it; no peer is created in a range that the store has, and only a vote request for it is kept; a new peer is uninitialised, is counted and gets the initial message that created it"
    // A late message may overlap other regions if its sender missed a split. The tombstone must still respond.
    let is_late = !is_for_newer_peer(&message, record.as_ref());
    let awaits_split = !is_late
        && (meta.region(message.region_id).is_some()
            || meta.overlapping(&message.start_key, &message.end_key).next().is_some());
    if awaits_split && is_vote(&message) {
        meta.keep_early_vote(message);
        return Ok(None);
    }
    let wanted = !awaits_split && may_create(&message, record.as_ref(), context.store_id);
    let Some(to) = message.to_peer.filter(|_| wanted) else {
        drop(meta);
        router.metrics().messages_dropped.inc();
        let from = message.from_peer.as_ref().map_or(0, |p| p.store_id);
        debug!(context.logger, "dropped a message for a region with no peer on this store";
            "region" => message.region_id, "from_store" => from);
        return Ok(record.as_ref().and_then(Tombstone::of_state).and_then(|tombstone| tombstone.answer(&message)));
    };
    let peer = Peer::uninitialized(context.clone(), message.region_id, to)?;
    info!(context.logger, "created an uninitialised peer"; "region" => message.region_id, "peer" => to.id);
    router.metrics().peers_created.inc();
    meta.put_uninitialized(message.region_id, to.id);
    router.register(Box::new(peer));
    drop(meta);
    router.raft_message(message);
    Ok(None)
    // lab:end
}

fn is_vote(message: &RaftMessage) -> bool {
    use proto::eraftpb::MessageType::{MsgRequestPreVote, MsgRequestVote};
    let kind = message.message.as_ref().map(|inner| inner.msg_type());
    matches!(kind, Some(MsgRequestVote | MsgRequestPreVote))
}

/// Whether the message and the region's record allow a peer to be created.
fn may_create(message: &RaftMessage, record: Option<&RegionLocalState>, store_id: u64) -> bool {
    let first = message.message.as_ref().is_some_and(is_initial);
    let for_us = message.to_peer.is_some_and(|to| to.store_id == store_id && to.id != 0);
    let allowed = record.is_none_or(|record| record.state() == PeerState::Tombstone);
    first && for_us && allowed && has_keys(&message.start_key, &message.end_key) && is_for_newer_peer(message, record)
}

/// Whether a message is for a newer peer than the one destroyed here. True if there is no tombstone. Peer ids only
/// increase, so a newer peer has a larger id.
fn is_for_newer_peer(message: &RaftMessage, record: Option<&RegionLocalState>) -> bool {
    let tombstone = record.filter(|record| record.state() == PeerState::Tombstone);
    let mut removed = tombstone.into_iter().flat_map(|tombstone| &tombstone.removed_records);
    removed.all(|removed| message.to_peer.is_some_and(|to| to.id > removed.id))
}

#[cfg(test)]
mod tests;
