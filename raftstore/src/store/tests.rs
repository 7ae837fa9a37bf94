//! Tests of what a store does for a region that has no peer: creating one, and acting for a tombstone.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use prost::Message as _;
use proto::{
    eraftpb::{
        Message,
        MessageType::{
            MsgAppend, MsgHeartbeat, MsgRequestPreVote, MsgRequestPreVoteResponse, MsgRequestVote,
            MsgRequestVoteResponse,
        },
    },
    metapb::Region,
    raft_serverpb::{RaftLocalState, RaftMessage},
};
use storage::{Cf, MemEngine, Reader};

use super::{SharedMeta, Tombstone, create::on_raft_message, load_peers};
use crate::{
    batch::{ReadyMailbox, Shortcut},
    fixture::{Fixture, REGION, envelope, epoch, keys_in, message, no_op, peer, region, write},
    keys,
    message::PeerMessage,
    records::{put_first_state, put_tombstone},
};

/// Notes whether a message reaches a peer while the region map is locked. With threads, the peer may run at once and
/// take that lock.
struct LockCheck {
    meta: Arc<SharedMeta>,
    was_locked: Arc<AtomicBool>,
}

impl Shortcut<MemEngine> for LockCheck {
    fn handle(&self, ready: ReadyMailbox<MemEngine>) -> Option<ReadyMailbox<MemEngine>> {
        self.was_locked.fetch_or(self.meta.is_locked(), Ordering::Relaxed);
        Some(ready)
    }
}

#[test]
fn a_message_without_a_peer_creates_one_or_is_buffered_or_dropped_3b() {
    let other = |id, start: &'static str, end: &'static str| Region {
        id,
        start_key: start.into(),
        end_key: end.into(),
        ..Default::default()
    };
    // The message is for peer 21 and the range c..t. Each case has a region in the map, and maybe a destroyed peer.
    let cases = [
        ("a first heartbeat", MsgHeartbeat, other(9, "a", "c"), None, "creates a peer"),
        ("a vote request", MsgRequestVote, other(9, "a", "c"), None, "creates a peer"),
        ("an AppendEntries", MsgAppend, other(9, "a", "c"), None, "is dropped"),
        ("a heartbeat that overlaps a region", MsgHeartbeat, other(9, "a", "g"), None, "is dropped"),
        ("a vote request that overlaps a region", MsgRequestVote, other(9, "a", "g"), None, "is buffered"),
        ("a heartbeat for a region in the map", MsgHeartbeat, other(REGION, "a", "c"), None, "is dropped"),
        ("a vote request for a region in the map", MsgRequestVote, other(REGION, "a", "c"), None, "is buffered"),
        ("a heartbeat for a destroyed peer's successor", MsgHeartbeat, other(9, "a", "c"), Some(11), "creates a peer"),
        ("a heartbeat for a destroyed peer's predecessor", MsgHeartbeat, other(9, "a", "c"), Some(31), "is dropped"),
        (
            "an overlapping vote request for a destroyed peer",
            MsgRequestVote,
            other(9, "a", "g"),
            Some(21),
            "gets a response",
        ),
    ];
    for (case, msg_type, present, destroyed, expected) in cases {
        let (store, was_locked) = (Fixture::new(), Arc::new(AtomicBool::new(false)));
        let meta = store.router.meta();
        store.router.set_shortcut(Box::new(LockCheck { meta: meta.clone(), was_locked: was_locked.clone() }));
        meta.lock().put(Arc::new(present));
        if let Some(id) = destroyed {
            store.write_kv(|batch| put_tombstone(batch, &region(&[12, 13]), peer(id), (8, 6)));
        }
        let sent = RaftMessage { start_key: "c".into(), end_key: "t".into(), ..envelope(msg_type, 12, 21, 4) };
        let response = on_raft_message(sent, &store.router, &store.context).unwrap();

        let is_created = store.router.has_peer(REGION);
        let effects = [
            (is_created, "creates a peer"),
            (meta.lock().take_early_vote(REGION).is_some(), "is buffered"),
            (response.is_some(), "gets a response"),
        ];
        let effects: Vec<&str> = effects.into_iter().filter(|(happened, _)| *happened).map(|(_, what)| what).collect();
        let actual = if effects.is_empty() { "is dropped".to_owned() } else { effects.join(" and ") };
        assert!(actual == expected, "{case} {actual}; expected that it {expected}");
        let registered = meta.lock().uninitialized(REGION);
        assert_eq!(registered, is_created.then_some(21), "{case}: the region map must know a peer that was created");
        let counted = store.router.metrics().peers_created.get();
        assert_eq!(counted, u64::from(is_created), "{case}: wrong value of the metric peers_created");
        let is_delivered = matches!(store.delivered()[..], [PeerMessage::Raft(_)]);
        assert_eq!(is_delivered, is_created, "{case}: a new peer must receive the message that created it");
        assert!(!was_locked.load(Ordering::Relaxed), "{case}: release the region map before the message is delivered");
    }
}

#[test]
fn a_vote_is_kept_between_a_splits_write_and_its_event_3b() {
    // The split has written the new region's records, and the region map still has the parent.
    let store = Fixture::new();
    store.router.meta().lock().put(Arc::new(Region { id: 9, start_key: "a".into(), ..region(&[1, 2, 3]) }));
    store.write_kv(|batch| put_first_state(batch, &region(&[11, 12, 13])));
    let vote = RaftMessage { start_key: "c".into(), end_key: "t".into(), ..envelope(MsgRequestVote, 12, 11, 5) };
    assert_eq!(on_raft_message(vote, &store.router, &store.context).unwrap(), None, "no tombstone can respond");
    assert!(!store.router.has_peer(REGION), "the split creates this peer");
    let is_kept = store.router.meta().lock().take_early_vote(REGION).is_some();
    assert!(is_kept, "a vote request that overlaps a region must be buffered, also if its region has a record");
}

#[test]
fn a_starting_store_deletes_a_destroyed_peers_log_but_keeps_a_newer_vote_3b() {
    for (has_entry, last_index, is_kept) in [
        (true, Some(6), false),
        (true, None, false),
        (true, Some(0), false),
        (false, Some(6), false),
        (false, Some(0), true),
    ] {
        let store = Fixture::new();
        store.write_kv(|batch| put_tombstone(batch, &region(&[12, 13]), peer(11), (6, 6)));
        write(&store.raft, |batch| batch.put(Cf::Default, keys::raft_log(REGION + 1, 6), no_op(6, 6).encode_to_vec()));
        let of_next_region = keys_in(&store.raft, Cf::Default);
        write(&store.raft, |batch| {
            if has_entry {
                batch.put(Cf::Default, keys::raft_log(REGION, 6), no_op(6, 6).encode_to_vec());
            }
            if let Some(last_index) = last_index {
                let state = RaftLocalState { last_index, ..Default::default() };
                batch.put(Cf::Default, keys::raft_state(REGION), state.encode_to_vec());
            }
        });
        let expected = if is_kept { keys_in(&store.raft, Cf::Default) } else { of_next_region };
        load_peers(&store.context, &store.snapshots, &store.router).unwrap();
        let durable = store.raft.crash_image(0);
        let has = |key: &[u8]| durable.get(Cf::Default, key).unwrap().is_some();
        let left = [has(&keys::raft_log(REGION, 6)), has(&keys::raft_state(REGION))];
        let case =
            format!("the region has a log entry: {has_entry}; its RaftLocalState has the last index {last_index:?}");
        assert_eq!(left, [false, is_kept], "whether [the entry, the RaftLocalState] remain after a crash, if {case}");
        assert!(keys_in(&durable, Cf::Default) == expected, "another region's log entry was deleted, if {case}");
    }
}

#[test]
fn a_tombstone_responds_only_to_a_sender_that_missed_the_removal_3b() {
    // Entry 8@6 removed peer 11, and left the members 12 and 13 at conf_ver 5 and version 5.
    let tombstone = Tombstone::new(&region(&[12, 13]), peer(11), (8, 6));
    let response = |to, version| RaftMessage {
        region_id: REGION,
        from_peer: Some(peer(11)),
        to_peer: Some(peer(to)),
        region_epoch: epoch(5, version),
        ..Default::default()
    };
    let notice = |version| Some(RaftMessage { is_tombstone: true, ..response(14, version) });
    let rejection = |msg_type, term| {
        let inner = Message { reject: true, commit: 8, commit_term: 6, ..message(msg_type, 11, 12, term) };
        Some(RaftMessage { message: Some(inner), ..response(12, 5) })
    };
    let stale = |version| RaftMessage { region_epoch: epoch(4, version), ..envelope(MsgHeartbeat, 14, 11, 4) };
    let cases = [
        ("a non-member that also missed a split", stale(4), notice(5)),
        ("a non-member with a newer version", stale(6), notice(6)),
        ("a non-member's tombstone message", RaftMessage { is_tombstone: true, ..stale(5) }, None),
        ("a non-member with the tombstone's conf_ver", envelope(MsgRequestVote, 14, 11, 5), None),
        ("a non-member with a newer conf_ver", envelope(MsgRequestVote, 14, 11, 6), None),
        ("an uninitialised sender, whose conf_ver is 0", envelope(MsgRequestVote, 14, 11, 0), None),
        ("a message for another peer id", envelope(MsgRequestVote, 14, 21, 4), None),
        ("a message for an earlier peer", envelope(MsgRequestVote, 14, 1, 4), None),
        ("a message without a sender", RaftMessage { from_peer: None, ..stale(5) }, None),
        ("a member's empty envelope", RaftMessage { message: None, ..envelope(MsgHeartbeat, 12, 11, 4) }, None),
        (
            "a member's vote request in term 7",
            envelope(MsgRequestVote, 12, 11, 4),
            rejection(MsgRequestVoteResponse, 7),
        ),
        (
            "a member's pre-vote for term 7",
            envelope(MsgRequestPreVote, 12, 11, 4),
            rejection(MsgRequestPreVoteResponse, 6),
        ),
        ("a member's heartbeat", envelope(MsgHeartbeat, 12, 11, 4), None),
    ];
    for (case, sent, expected) in cases {
        assert_eq!(tombstone.answer(&sent), expected, "wrong response to {case}");
    }
    let unaware = Tombstone::new(&region(&[12, 13]), peer(11), (0, 0));
    let response = unaware.answer(&envelope(MsgRequestVote, 12, 11, 4));
    assert_eq!(response, None, "a peer that missed the entry of its removal cannot report that entry as committed");
}
