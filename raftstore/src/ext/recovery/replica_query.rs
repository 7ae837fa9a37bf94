//! Responds to a peer that has lost its majority and asks for this store's replica of its region.
//!
//! The response comes from the record on disk, which precedes any acknowledgement. So a corrupted replica counts too:
//! it may hold unique data, which only an operator may give up. If the store has or is restoring a newer state or a
//! split-off part of the region, the response has that epoch.
//!
//! In a response, `index` ranks the replica by what it has applied, and `wait_data` says that it is unavailable. An
//! unavailable replica that lets the region continue without it sends no epoch.

use std::hash::{DefaultHasher, Hash, Hasher};

use proto::{
    metapb::{Peer, Region},
    raft_serverpb::{ExtraMessage, ExtraMessageType, PeerState, RaftMessage},
};
use storage::Engine;

use crate::{
    error::Result,
    meta::{StoreMeta, overlap},
    peer::PeerContext,
    records::region_state,
};

/// The nonce that a store must repeat in its response. Not even a store queried at the same tick can guess it.
pub(super) fn nonce(seed: u64, region_id: u64, store_id: u64, tick: u64) -> u64 {
    let mut number = DefaultHasher::new();
    (seed, region_id, store_id, tick).hash(&mut number);
    number.finish()
}

/// Asks a store for its replica of `region`.
pub(super) fn request(region: &Region, from: Peer, store_id: u64, nonce: u64) -> RaftMessage {
    RaftMessage {
        from_peer: Some(from),
        to_peer: Some(Peer { store_id, ..Default::default() }),
        region_epoch: region.region_epoch,
        start_key: region.start_key.clone(),
        end_key: region.end_key.clone(),
        extra_msg: Some(ExtraMessage {
            r#type: ExtraMessageType::MsgReplicaRequest as i32,
            index: region.id,
            question: nonce,
            ..Default::default()
        }),
        ..Default::default()
    }
}

/// The region that a message asks for, if it does.
pub(crate) fn asked_for(message: &RaftMessage) -> Option<u64> {
    let extra = message.extra_msg.as_ref()?;
    (extra.r#type() == ExtraMessageType::MsgReplicaRequest).then_some(extra.index)
}

/// The response to a replica query.
pub(crate) fn respond<E: Engine>(
    region_id: u64,
    message: &RaftMessage,
    context: &PeerContext<E>,
) -> Result<Option<RaftMessage>> {
    let record = region_state(&context.engines.kv, region_id)?;
    let replica = record.filter(|record| record.state() != PeerState::Tombstone).and_then(|record| record.region);
    let theirs = Region {
        id: region_id,
        start_key: message.start_key.clone(),
        end_key: message.end_key.clone(),
        region_epoch: message.region_epoch,
        ..Default::default()
    };
    let meta = context.meta.lock();
    let mut replica = ExtraMessage { region_epoch: replica.and_then(|it| it.region_epoch), ..Default::default() };
    if let Some(newer) = meta.newer_than(&theirs) {
        (replica.region_epoch, replica.index) = (newer.region_epoch, u64::MAX);
    }
    super::salvage::describe(&context.engines.kv, &meta, &theirs, &mut replica)?;
    Ok(Some(response(region_id, message, context.store_id, replica)))
}

/// Addresses the description of a `replica` to the sender of `message`.
pub(super) fn response(region_id: u64, message: &RaftMessage, store_id: u64, replica: ExtraMessage) -> RaftMessage {
    RaftMessage {
        region_id,
        from_peer: Some(Peer { store_id, ..Default::default() }),
        to_peer: message.from_peer,
        extra_msg: Some(ExtraMessage {
            r#type: ExtraMessageType::MsgReplicaResponse as i32,
            question: message.extra_msg.as_ref().map_or(0, |asked| asked.question),
            ..replica
        }),
        ..Default::default()
    }
}

impl StoreMeta {
    /// Finds a present or reserved region that is newer than `state`: the same region, or one that was split from it.
    pub fn newer_than<'a>(&'a self, state: &'a Region) -> Option<&'a Region> {
        let epoch = |region: &Region| region.region_epoch.unwrap_or_default();
        let (version, conf_ver) = (epoch(state).version, epoch(state).conf_ver);
        let here = self.overlapping(&state.start_key, &state.end_key);
        let on_the_way = self.reserved.values().map(|region| &**region).filter(|region| overlap(region, state));
        here.chain(on_the_way).find(move |region| {
            epoch(region).version > version || region.id == state.id && epoch(region).conf_ver > conf_ver
        })
    }
}
