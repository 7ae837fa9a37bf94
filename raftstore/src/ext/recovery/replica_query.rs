//! Responds to a peer that has lost its majority and asks for this store's replica of its region.
//!
//! The response comes from the record on disk, which precedes any acknowledgement. So a corrupted replica counts too:
//! it may hold unique data, which only an operator may give up. If the store has or is restoring a newer state or a
//! split-off part of the region, the response has that epoch.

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
    let newer = context.meta.lock().newer_than(&theirs).and_then(|region| region.region_epoch);
    Ok(Some(RaftMessage {
        region_id,
        from_peer: Some(Peer { store_id: context.store_id, ..Default::default() }),
        to_peer: message.from_peer,
        extra_msg: Some(ExtraMessage {
            r#type: ExtraMessageType::MsgReplicaResponse as i32,
            region_epoch: newer.or(replica.and_then(|region| region.region_epoch)),
            question: message.extra_msg.as_ref().map_or(0, |asked| asked.question),
            ..Default::default()
        }),
        ..Default::default()
    }))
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
