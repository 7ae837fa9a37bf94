//! Leader transfers, conf changes, and how a peer detects and completes its own removal.

use std::sync::{Arc, Mutex};

use proto::{
    eraftpb::{
        ConfChangeV2,
        MessageType::{MsgHeartbeat, MsgRequestVote},
    },
    raft_serverpb::RaftMessage,
};

use super::{Effects, Peer, follower, leader, report_applied, report_persisted, round};
use crate::{
    event::{EventKind, EventSubscriber, RegionEvent},
    fixture::{Fixture, REGION, envelope, message, outcome, region},
    message::{ApplyWork, DestroyTask},
    snapshot::SnapshotId,
};

#[derive(Default)]
struct Recorder(Mutex<Vec<EventKind>>);

impl EventSubscriber for Recorder {
    fn on_event(&self, event: &RegionEvent) {
        self.0.lock().unwrap().push(event.kind.clone());
    }
}

#[test]
fn subscribers_learn_of_a_transfer_only_if_it_begins_3b() {
    let (store, recorder) = (Fixture::new(), Arc::new(Recorder::default()));
    let mut peer = leader(&store);
    store.router.subscribers().subscribe(recorder.clone());
    for (case, target, expected, begins) in [
        ("the leader itself", 11, "Ok", false),
        ("a non-member", 14, "AdminRefused", false),
        ("a voter", 12, "Ok", true),
        ("the same voter again", 12, "Ok", true),
        ("another voter meanwhile", 13, "ServerIsBusy", false),
        ("the leader itself meanwhile", 11, "ServerIsBusy", false),
    ] {
        assert_eq!(outcome(&peer.begin_transfer(target)), expected, "wrong result of a transfer to {case}");
        let events = std::mem::take(&mut *recorder.0.lock().unwrap());
        let expected = Vec::from_iter(begins.then_some(EventKind::TransferStarted { to: target }));
        assert_eq!(events, expected, "wrong events for a transfer to {case}");
    }
}

#[test]
#[should_panic(expected = "R-CONF-KNOWN")]
fn a_conf_change_that_raft_rejects_after_it_is_applied_panics_3b() {
    // The empty change leaves a joint configuration, which this peer does not have.
    follower(&Fixture::new()).change_configuration(&ConfChangeV2::default());
}

/// The verdict on a message, as its effects show it.
fn verdict(peer: &mut Peer, message: RaftMessage) -> &'static str {
    let mut effects = Effects::default();
    match peer.check_message(message, &mut effects) {
        Some(_) => "Handle",
        None if !peer.is_serving() => "Destroy",
        None if !effects.membership_questions.is_empty() => "CheckMembership",
        None if effects.messages.iter().any(|sent| sent.is_tombstone) => "NotifySender",
        None => "Drop",
    }
}

/// Peer 21 without a region, which has seen conf_ver 5 in a message.
fn uninitialized() -> Peer {
    let mut peer = Fixture::new().uninitialized(21);
    assert_eq!(verdict(&mut peer, envelope(MsgHeartbeat, 12, 21, 5)), "Handle", "a first heartbeat must be handled");
    peer
}

#[test]
fn a_message_is_judged_by_its_peer_ids_and_its_conf_ver_3b() {
    // The sender, the addressee, the sender's conf_ver and is_tombstone; the verdicts with and without a region.
    for (from, to, conf_ver, is_tombstone, expected) in [
        (12, 31, 7, false, ["Destroy", "Destroy"]),
        (14, 31, 7, false, ["CheckMembership", "Destroy"]),
        (12, 11, 5, false, ["Drop", "Drop"]),
        (12, 11, 6, true, ["Drop", "Drop"]),
        (12, 21, 6, true, ["Destroy", "Destroy"]),
        (14, 21, 6, true, ["CheckMembership", "Destroy"]),
        (12, 21, 5, true, ["Drop", "Drop"]),
        (12, 21, 4, true, ["Drop", "Drop"]),
        (14, 21, 4, false, ["NotifySender", "Handle"]),
        (12, 21, 4, false, ["Handle", "Handle"]),
        (14, 21, 0, false, ["Handle", "Handle"]),
        (14, 21, 6, false, ["Handle", "Handle"]),
    ] {
        let sent = RaftMessage { is_tombstone, ..envelope(MsgHeartbeat, from, to, conf_ver) };
        let peers = [
            ("with the members 21, 12, 13", Fixture::new().load(&region(&[21, 12, 13]))),
            ("uninitialised", uninitialized()),
        ];
        for ((state, mut peer), expected) in peers.into_iter().zip(expected) {
            assert_eq!(
                verdict(&mut peer, sent.clone()),
                expected,
                "wrong verdict of peer 21 ({state}, conf_ver 5) on a message from peer {from} to peer {to} with \
                 conf_ver {conf_ver} and is_tombstone {is_tombstone}"
            );
        }
    }
}

/// Calls `start_destroy`, and returns the task that it gives the apply worker.
fn start_destroy(peer: &mut Peer) -> Option<DestroyTask> {
    let mut effects = Effects::default();
    peer.start_destroy("test", &mut effects);
    effects.apply.into_iter().find_map(|work| match work {
        ApplyWork::Destroy(task) => Some(task),
        _ => None,
    })
}

#[test]
fn a_stale_peer_leaves_once_and_not_during_a_restore_3b() {
    let mut peer = uninitialized();
    let task = start_destroy(&mut peer).expect("the apply worker must get a DestroyTask");
    let conf_ver = task.region.region_epoch.unwrap_or_default().conf_ver;
    assert_eq!(conf_ver, 5, "the task of an uninitialised peer must have the conf_ver that the peer has seen");
    assert!(!peer.is_serving(), "a peer that leaves must stop at once");
    assert!(start_destroy(&mut peer).is_none(), "a peer that has stopped must not be destroyed a second time");

    let mut peer = uninitialized();
    peer.on_split_off(&region(&[21, 12, 13]), false);
    round(&mut peer);
    assert!(
        start_destroy(&mut peer).is_none() && peer.is_serving(),
        "a running restore would write after the tombstone"
    );
    let id = SnapshotId { region_id: REGION, term: 5, index: 5 };
    peer.on_snapshot_restored(id, false, &mut Effects::default()).unwrap();
    assert!(start_destroy(&mut peer).is_some(), "a peer whose restore has failed must be able to leave");
}

#[test]
fn a_destroyed_peer_is_gone_only_after_its_log_is_deleted_3b() {
    let mut peer = follower(&Fixture::new());
    peer.step(message(MsgRequestVote, 12, 11, 6));
    let earlier = round(&mut peer).persist.pop().expect("a new term must be persisted").ready;
    let removed = RegionEvent { region_id: REGION, index: 0, term: 0, kind: EventKind::Removed };
    let effects = report_applied(&mut peer, 0, vec![removed]);
    assert!(!peer.is_serving(), "the peer must stop when its tombstone is durable");
    let clear =
        effects.persist.iter().find(|task| task.clear).expect("the log writer must get a task that clears the log");

    report_persisted(&mut peer, earlier);
    assert!(!peer.is_gone(), "the peer took the report of an earlier Ready for the deletion of its log");
    report_persisted(&mut peer, clear.ready);
    assert!(peer.is_gone(), "the log is deleted, but the peer still waits; readies.last must be the task's number");
}
