//! Tests of one peer alone. The test plays the other peers and the other stages, and checks the peer's effects.

mod membership;
#[cfg(not(core_only))]
mod memory;
mod proposals;
mod reads;
mod ready;
mod restart;
mod split_wait;
mod splits;

use proto::{
    eraftpb::{Message, MessageType},
    raft_serverpb::RaftMessage,
};
use storage::MemEngine;

use crate::{
    event::RegionEvent,
    fixture::{Fixture, message, region},
    message::{ApplyReport, PeerMessage},
    split::Growth,
};

type Peer = super::Peer<MemEngine>;
type Effects = super::Effects<MemEngine>;

/// Peer 11 of the voters 11, 12 and 13, in term 5. Its log is empty, and ends at index 5.
fn follower(store: &Fixture) -> Peer {
    store.load(&region(&[11, 12, 13]))
}

/// The same peer as the leader of term 6. Its no-op at index 6 is on all peers, and is applied.
fn leader(store: &Fixture) -> Peer {
    let mut peer = follower(store);
    peer.campaign();
    for response in [MessageType::MsgRequestPreVoteResponse, MessageType::MsgRequestVoteResponse] {
        settle(&mut peer);
        peer.step(message(response, 12, 11, 6));
    }
    settle(&mut peer);
    assert!(peer.is_leader(), "peer 11 has won the election, but has not handled its change of role");
    acknowledge(&mut peer, 6);
    report_applied(&mut peer, 6, Vec::new());
    settle(&mut peer);
    peer
}

/// Both followers acknowledge the leader's entries up to `index`.
fn acknowledge(leader: &mut Peer, index: u64) {
    for from in [12, 13] {
        leader.step(Message { index, ..message(MessageType::MsgAppendResponse, from, 11, 6) });
    }
    settle(leader);
}

fn report_applied(peer: &mut Peer, index: u64, events: Vec<RegionEvent>) -> Effects {
    let (mut effects, applied) = (Effects::default(), ApplyReport { index, events, growth: Growth::default() });
    peer.on_applied(applied, &mut effects).unwrap();
    effects
}

fn report_persisted(peer: &mut Peer, ready: u64) {
    peer.on_message(PeerMessage::Persisted { ready }, &mut Effects::default()).unwrap();
}

/// Ends a round of the peer.
fn round(peer: &mut Peer) -> Effects {
    let mut effects = Effects::default();
    peer.finish_round(&mut effects).unwrap();
    effects
}

/// Runs rounds and completes their writes until there are none. Returns the messages that the peer sends.
fn settle(peer: &mut Peer) -> Vec<RaftMessage> {
    let mut sent = Vec::new();
    loop {
        let effects = round(peer);
        sent.extend(effects.messages);
        if effects.persist.is_empty() {
            return sent;
        }
        for task in effects.persist {
            sent.extend(task.messages);
            report_persisted(peer, task.ready);
        }
    }
}
