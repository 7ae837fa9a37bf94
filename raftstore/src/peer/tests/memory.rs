//! The quotas that all peers of a store share.

use proto::{
    eraftpb::{Entry, Message, MessageType},
    metapb::Region,
    raft_serverpb::RaftMessage,
};

use super::{Effects, Peer, leader, report_persisted, round, settle};
use crate::{
    command::{RequestHeader, WriteCommand},
    entry::encode_write,
    ext::memory::{Payload, release_applied},
    fixture::{Fixture, REGION, Responses, envelope, message, no_op, raw_put, region},
    message::QueuedWrite,
};

/// An append of one write, which commits nothing.
fn append(index: u64) -> RaftMessage {
    let entries = vec![Entry { data: encode_write(&region(&[11, 12, 13]), raw_put("d")), ..no_op(index, 7) }];
    let log_term = if index == 6 { 5 } else { 7 };
    let inner = Message { index: index - 1, log_term, entries, ..message(MessageType::MsgAppend, 12, 11, 7) };
    RaftMessage { message: Some(inner), ..envelope(MessageType::MsgAppend, 12, 11, 5) }
}

/// A store whose quotas hold this many such appends.
fn store_for(appends: u64) -> Fixture {
    let store = Fixture::new();
    store.router.set_entry_quotas(appends * append(6).payload_bytes());
    store
}

fn followers<const N: usize>(store: &Fixture) -> [Peer; N] {
    std::array::from_fn(|number| {
        let [start_key, end_key] = [number, number + 1].map(|bound| vec![bound as u8].into());
        store.load(&Region { id: 100 + number as u64, start_key, end_key, ..region(&[11, 12, 13]) })
    })
}

/// Returns whether the peer has accepted its next entry.
fn replicate(peer: &mut Peer) -> bool {
    let next = peer.node.raft.last_index() + 1;
    peer.on_raft_message(RaftMessage { region_id: peer.region_id(), ..append(next) }, None, &mut Effects::default());
    peer.node.raft.last_index() == next
}

/// Commits the whole log, and returns the bytes that the peer passes to the apply worker.
fn commit(peer: &mut Peer) -> u64 {
    peer.step(Message { commit: peer.node.raft.last_index(), ..message(MessageType::MsgHeartbeat, 12, 11, 7) });
    round(peer).apply.iter().map(Payload::payload_bytes).sum()
}

fn write(responses: &Responses) -> WriteCommand {
    let header = RequestHeader { region_id: REGION, epoch: region(&[11]).region_epoch.unwrap(), ..Default::default() };
    WriteCommand { header, write: raw_put("d"), callback: responses.callback(1) }
}

fn assert_busy(responses: &Responses) {
    let responses = responses.take();
    assert!(matches!(&responses[..], [only] if only.contains("ServerIsBusy")), "{responses:?}");
}

#[test]
fn mailboxes_share_a_quota_that_heartbeats_do_not_need() {
    let (store, responses) = (store_for(3), Responses::default());
    store.open_mailbox();
    // This one stays in the store's own mailbox.
    store.router.raft_message(RaftMessage { region_id: 99, ..append(6) });
    for _ in 0..2 {
        store.router.raft_messages((6..10).map(append));
        store.router.write(write(&responses));
        assert_busy(&responses);
        assert_eq!(store.mail().len(), 2);
    }
    store.router.raft_messages((6..10).map(append).chain([envelope(MessageType::MsgHeartbeat, 12, 11, 5)]));
    assert_eq!(store.mail().len(), 3);
}

#[test]
fn regions_share_the_queue_of_a_stalled_log_writer() {
    let (store, responses) = (store_for(8), Responses::default());
    let (mut leader, mut peers) = (leader(&store), followers::<5>(&store));
    let fill = |peer: &mut Peer| (0..10).filter(|_| (replicate(peer), round(peer)).0).count();
    assert_eq!(peers.each_mut().map(fill), [4, 2, 1, 1, 0]);
    leader.on_write(QueuedWrite::new(write(&responses), None), &mut Effects::default());
    assert_busy(&responses);

    let [mut written, destroyed, _third, _fourth, mut last] = peers;
    let ready = written.readies.last;
    report_persisted(&mut written, ready);
    round(&mut written);
    drop(destroyed);
    assert_eq!(fill(&mut last), 3);
    leader.on_write(QueuedWrite::new(write(&responses), None), &mut Effects::default());
    assert_eq!(leader.waiting_clients(), 1);
}

/// Two stores would otherwise drop the appends that each other's writes wait for.
#[test]
fn writes_that_wait_for_a_proposal_do_not_block_appends() {
    let (store, responses) = (Fixture::new(), Responses::default());
    let (mut leader, [mut follower]) = (leader(&store), followers(&store));
    store.router.set_entry_quotas(1);
    (0..2).for_each(|_| leader.on_write(QueuedWrite::new(write(&responses), None), &mut Effects::default()));
    assert_busy(&responses);
    assert!(replicate(&mut follower));
}

#[test]
fn entry_caches_share_a_quota() {
    let mut peers = followers::<20>(&store_for(8));
    for peer in &mut peers {
        assert!(replicate(peer), "durable entries without a quorum block other regions");
        settle(peer);
    }
    assert_eq!(peers.iter().filter(|peer| peer.node.store().cache.bytes() > 0).count(), 6);
}

#[test]
fn peers_take_turns_at_a_full_apply_queue() {
    let (store, size) = (store_for(100), append(6).payload_bytes());
    let mut peers = followers::<6>(&store);
    for peer in &mut peers {
        replicate(peer);
        settle(peer);
    }
    // Two regions fill the queue with 50 entries each.
    for peer in &mut peers[..2] {
        assert!((0..49).all(|_| replicate(peer)));
        peer.step(Message { commit: 55, ..message(MessageType::MsgHeartbeat, 12, 11, 7) });
        settle(peer);
    }
    let [_, _, mut destroyed, mut first, mut second, mut third] = peers;
    assert_eq!([&mut destroyed, &mut first, &mut second, &mut third].map(commit), [0; 4]);

    drop(destroyed);
    release_applied(&store.router, size);
    assert_eq!([&mut third, &mut first, &mut second].map(commit), [0, size, 0]);
    release_applied(&store.router, 2 * size);
    assert_eq!([&mut second, &mut third].map(commit), [size; 2]);
}
