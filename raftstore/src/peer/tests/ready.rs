//! What a peer persists for a `Ready`, and when its messages leave.

use proto::eraftpb::{Message, MessageType};
use raft_core::Storage;

use super::{Effects, follower, leader, report_applied, report_persisted, round, settle};
use crate::{
    event::{EventKind, RegionEvent},
    fixture::{Fixture, REGION, Responses, message, no_op, raw_put},
    message::ApplyWork,
    peer::raft::backlog::MAX_READIES,
};

/// An AppendEntries from peer 12 that continues the initial log up to index `last`, and commits nothing.
fn append(term: u64, last: u64) -> Message {
    let entries = (6..=last).map(|index| no_op(index, term)).collect();
    Message { index: 5, log_term: 5, commit: 5, entries, ..message(MessageType::MsgAppend, 12, 11, term) }
}

#[test]
fn handle_ready_delivers_each_part_without_advancing_2b() {
    let mut peer = follower(&Fixture::new());
    peer.step(append(6, 7));
    let changes = Vec::from_iter(round(&mut peer).statuses.iter().map(|status| status.term));
    assert_eq!(changes, [6], "on_role_change must run once, and see the new term");
    peer.step(message(MessageType::MsgHeartbeat, 12, 11, 7));
    round(&mut peer);
    assert_eq!(peer.leadership.term, 7, "leadership.term must follow the hard state, also without a role change");
    let stored = peer.node.store().raft_state().hard_state.map(|state| state.term);
    assert_eq!(stored, Some(7), "persist must get the Ready with its hard state");

    let mut peer = leader(&Fixture::new());
    for key in ["d", "e"] {
        peer.propose(raw_put(key).into(), vec![Responses::default().callback(1)]);
    }
    let effects = round(&mut peer);
    assert!(!effects.messages.is_empty(), "a leader's AppendEntries must be in effects.messages");
    assert_eq!(peer.node.raft.persisted(), 6, "Raft counts entries as durable before they are written");
    effects.persist.iter().for_each(|task| report_persisted(&mut peer, task.ready));

    // The next leader commits both entries.
    peer.step(Message { index: 8, log_term: 6, commit: 8, ..message(MessageType::MsgAppend, 12, 11, 7) });
    let mut effects = Effects::default();
    peer.handle_ready(&mut effects).unwrap();
    let [ApplyWork::Entries(task)] = &effects.apply[..] else {
        panic!("expected one ApplyWork::Entries, found {} tasks", effects.apply.len())
    };
    assert_eq!((task.region_id, task.peer_id), (REGION, 11), "wrong region or peer in the ApplyTask");
    assert_eq!(Vec::from_iter(task.entries.iter().map(|it| it.index)), [7, 8], "wrong entries in the ApplyTask");
    assert_eq!(Vec::from_iter(task.proposals.iter().map(|it| it.index)), [7, 8], "wrong proposals in the ApplyTask");
    assert_eq!(peer.node.raft.applied(), 6, "Raft counts entries as applied before the worker has reported them");
}

#[test]
fn a_response_waits_for_all_earlier_writes_and_is_sent_once_2b() {
    let mut peer = follower(&Fixture::new());
    peer.step(append(6, 7));
    let first = round(&mut peer);
    assert!(first.messages.is_empty(), "R-PROMISE: the acknowledgement left before its entries were durable");
    assert!(first.apply.is_empty(), "nothing is committed, so the apply worker must get no task");
    assert_eq!(peer.leadership.term, 6, "leadership.term must follow the hard state");

    // The duplicate has nothing to write, but its response acknowledges entries that are still being written.
    peer.step(append(6, 7));
    let second = round(&mut peer);
    assert!(second.messages.is_empty(), "R-PROMISE: a response left while an earlier Ready was still being written");
    let waiting: usize = first.persist.iter().chain(&second.persist).map(|task| task.messages.len()).sum();
    assert_eq!(waiting, 2, "both responses must be in the log writer's tasks");
    second.persist.iter().for_each(|task| report_persisted(&mut peer, task.ready));

    peer.step(append(6, 7));
    assert_eq!(settle(&mut peer).len(), 1, "a Ready with nothing to write must still send its response, once");
    assert_eq!(peer.readies.in_flight(), 0, "a Ready was neither given to the log writer nor reported as persisted");
}

#[test]
fn append_replaces_a_suffix_and_returns_the_indexes_beyond_the_new_end_2b() {
    let mut peer = follower(&Fixture::new());
    let storage = peer.node.mut_store();
    // The first and last index and the term of the new entries, and the indexes to delete.
    for (first, last, term, stale) in [(6, 9, 6, vec![]), (7, 7, 7, vec![8, 9]), (7, 7, 8, vec![]), (8, 9, 8, vec![])] {
        let case =
            format!("entries {first}..={last} are appended to a log that ends at {}", storage.last_index().unwrap());
        let entries: Vec<_> = (first..=last).map(|index| no_op(index, term)).collect();
        assert_eq!(Vec::from_iter(storage.append(&entries)), stale, "{case}: wrong indexes to delete");
        assert!(storage.append(&[]).is_empty(), "appending no entries must delete nothing");
        assert_eq!(storage.last_index().unwrap(), last, "{case}: wrong last index");
        assert_eq!(storage.term(last).unwrap(), term, "{case}: wrong last term");
        let readable = storage.entries(first, last + 1, u64::MAX).ok();
        assert_eq!(
            readable,
            Some(entries),
            "{case}: the cache must return them before the log writer has written them"
        );
    }
    storage.append(&[no_op(7, 6), no_op(8, 7)]);
    assert_eq!(storage.term(8).unwrap(), 7, "wrong last term after 7@6 and 8@7 have replaced entries of term 8");
}

#[test]
fn a_stopped_peer_writes_nothing_after_the_deletion_of_its_log() {
    let mut peer = follower(&Fixture::new());
    peer.step(append(6, 6));
    let removed = RegionEvent { region_id: REGION, index: 0, term: 0, kind: EventKind::Removed };
    assert!(report_applied(&mut peer, 0, vec![removed]).persist.iter().any(|task| task.clear));
    let effects = round(&mut peer);
    assert!(effects.persist.is_empty() && effects.messages.is_empty(), "it handled the entry of its last round");
}

#[test]
fn responses_do_not_queue_without_bound_behind_a_hung_write() {
    let (mut peer, mut queued) = (follower(&Fixture::new()), Vec::new());
    for (last, repeats) in [(6, MAX_READIES + 10), (7, 10)] {
        for _ in 0..repeats {
            peer.step(append(6, last));
            queued.extend(round(&mut peer).persist);
        }
    }
    assert_eq!(queued.len() as u64, MAX_READIES + 1, "beyond the limit, only the new entry is queued");
    for task in queued {
        assert!(peer.readies.persisted < task.ready, "a Ready counts as durable before it is written");
        report_persisted(&mut peer, task.ready);
    }
    assert_eq!(peer.readies.in_flight(), 0);
}
