//! Which messages may create a peer.

use proto::{
    eraftpb::{Message, MessageType},
    metapb::{self, Region, RegionEpoch},
};

use super::*;

fn heartbeat(conf_ver: u64) -> RaftMessage {
    RaftMessage {
        region_id: 7,
        to_peer: Some(metapb::Peer { id: 70, store_id: 2, ..Default::default() }),
        region_epoch: Some(RegionEpoch { conf_ver, version: 1 }),
        message: Some(Message { msg_type: MessageType::MsgHeartbeat as i32, ..Default::default() }),
        ..Default::default()
    }
}

/// The record of a region whose peer `removed` was removed, if the state says so.
fn record(state: PeerState, removed: u64) -> RegionLocalState {
    let removed_records = vec![metapb::Peer { id: removed, store_id: 2, ..Default::default() }];
    RegionLocalState { state: state as i32, region: Some(Region::default()), removed_records, ..Default::default() }
}

#[test]
fn only_a_first_message_for_this_store_makes_a_peer() {
    assert!(may_create(&heartbeat(1), None, 2));
    assert!(!may_create(&heartbeat(1), None, 3));
    assert!(!may_create(&RaftMessage { to_peer: None, ..heartbeat(1) }, None, 2));
    let mut later = heartbeat(1);
    later.message.as_mut().unwrap().commit = 6;
    assert!(!may_create(&later, None, 2), "its sender believes that this peer has a log");
    let append = Message { msg_type: MessageType::MsgAppend as i32, ..Default::default() };
    assert!(!may_create(&RaftMessage { message: Some(append), ..heartbeat(1) }, None, 2));
}

#[test]
fn a_destroyed_peer_never_comes_back_but_a_younger_one_may() {
    for removed in [70, 71] {
        assert!(!may_create(&heartbeat(9), Some(&record(PeerState::Tombstone, removed)), 2));
    }
    assert!(may_create(&heartbeat(9), Some(&record(PeerState::Tombstone, 69)), 2));
    for state in [PeerState::Normal, PeerState::Applying] {
        assert!(!may_create(&heartbeat(9), Some(&record(state, 3)), 2), "{state:?}");
    }
}
