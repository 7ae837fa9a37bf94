//! Leader transfers, conf changes, and how a peer detects and completes its own removal.

use std::sync::{Arc, Mutex, mpsc};

use proto::{
    eraftpb::{
        ConfChangeSingle,
        ConfChangeType::{self, AddLearnerNode, AddNode, RemoveNode},
        ConfChangeV2, EntryType,
        MessageType::{MsgHeartbeat, MsgRequestVote},
    },
    raft_cmdpb::{AdminCmdType, AdminRequest, ChangePeerV2Request},
};

use super::{Effects, Peer, follower, leader, report_applied, report_persisted, round};
use crate::{
    event::{EventKind, EventSubscriber, RegionEvent},
    fixture::{Fixture, REGION, Responses, conf_change, envelope, message, outcome, region},
    membership,
    message::{ApplyWork, DestroyTask, Waiting},
    peer::lifecycle::destroy::Lifecycle,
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
    assert_eq!(peer.node.raft.transfer_target(), Some(12), "Raft must still be transferring to the first target");

    let mut peer = leader(&Fixture::new());
    peer.silent_successor = Some(12);
    assert_eq!(outcome(&peer.begin_transfer(12)), "ServerIsBusy", "check_up_to_date rejects peer 12");
    assert_eq!(peer.node.raft.transfer_target(), None, "a rejected transfer must not begin");

    // This peer is not the leader and the target is not a voter, so either error is correct.
    let result = outcome(&follower(&Fixture::new()).begin_transfer(14));
    assert!(result == "NotLeader" || result == "AdminRefused", "a follower's transfer to a non-member gives {result}");
}

fn conf_change_v2(changes: &[(ConfChangeType, u64)]) -> AdminRequest {
    let changes = changes.iter().filter_map(|&(kind, id)| conf_change(kind, id).change_peer).collect();
    let change_peer_v2 = Some(ChangePeerV2Request { changes });
    AdminRequest { cmd_type: AdminCmdType::ChangePeerV2 as i32, change_peer_v2, ..Default::default() }
}

#[allow(clippy::disallowed_methods, reason = "the test bounds its messages")]
#[test]
fn leader_proposes_only_changes_that_keep_its_vote_3b() {
    let demote = |id| (AddLearnerNode, id);
    let best = leader(&Fixture::new()).best_successor(&region(&[12, 13]));
    for (changes, rejection, target) in [
        (vec![(RemoveNode, 12)], None, None),
        (vec![(AddNode, 12)], Some("1: AdminRefused"), None),
        (vec![(RemoveNode, 11)], Some("1: ServerIsBusy"), best),
        (vec![demote(11)], Some("1: ServerIsBusy"), best),
        (vec![demote(11), demote(12)], Some("1: ServerIsBusy"), Some(13)),
        (vec![demote(11), demote(13)], Some("1: ServerIsBusy"), Some(12)),
        (vec![demote(11), demote(12), demote(13), (AddNode, 14)], Some("1: AdminRefused"), None),
    ] {
        let (mut peer, responses) = (leader(&Fixture::new()), Responses::default());
        peer.on_conf_change_request(conf_change_v2(&changes), Waiting::Admin(responses.callback(1)));
        let case = format!("leader 11 of the voters 11, 12 and 13 gets {changes:?}");
        assert_eq!(responses.take(), rejection.as_slice(), "{case}: wrong response");
        assert_eq!(peer.proposed().count(), usize::from(rejection.is_none()), "{case}: wrong number of proposals");
        assert_eq!(peer.node.raft.transfer_target(), target, "{case}: wrong transfer target");
    }

    let (mut peer, (sender, response)) = (leader(&Fixture::new()), mpsc::channel());
    peer.silent_successor = Some(12);
    let waiting = Waiting::Admin(Box::new(move |result| drop(sender.send(result.map(drop)))));
    peer.on_conf_change_request(conf_change_v2(&[demote(11), demote(13)]), waiting);
    let (actual, expected) = (response.try_recv().expect("the client must get a response"), peer.begin_transfer(12));
    assert_eq!(format!("{actual:?}"), format!("{expected:?}"), "the client must get the error of begin_transfer");
}

#[test]
fn conf_change_is_proposed_as_a_conf_change_entry_3b() {
    let (mut peer, responses) = (follower(&Fixture::new()), Responses::default());
    peer.propose_admin(conf_change(RemoveNode, 12), Waiting::Admin(responses.callback(1)));
    assert_eq!(responses.take(), ["1: NotLeader"], "S-CB-ONCE: the callback must get Raft's error");

    let mut peer = leader(&Fixture::new());
    peer.propose_admin(conf_change(RemoveNode, 12), Waiting::Admin(responses.callback(2)));
    assert_eq!(Vec::from_iter(peer.proposed()), [(7, 6)], "the change must be recorded with its index and term");
    let entry = peer.node.raft.log_entries(7, 8, u64::MAX).unwrap().remove(0);
    assert_eq!(entry.entry_type(), EntryType::EntryConfChange, "peer::propose_admin needs its addition from 3B");
    assert_eq!(entry.context, "", "the context argument of propose_conf_change must be empty");
    assert!(!peer.proposals.changes.is_empty(), "the change must be recorded in proposals.changes");
    let request = membership::decode(&entry).expect("the entry must have the command").0.admin_request.unwrap();
    let next = membership::region_after(&peer.region, membership::changes_of(&request).unwrap()).unwrap();
    assert_eq!(next.peers, region(&[11, 13]).peers, "a replica that applies the entry gets the wrong peers");
}

#[test]
fn raft_adopts_an_applied_conf_change_3b() {
    for mut peer in [leader(&Fixture::new()), follower(&Fixture::new())] {
        let changes = vec![ConfChangeSingle { change_type: AddNode as i32, node_id: 14 }];
        peer.change_configuration(&ConfChangeV2 { changes, ..Default::default() });
        let (role, tracker) = (peer.node.raft.role(), peer.node.raft.tracker());
        assert!(tracker.voters().contains(14), "voter 14 was added, but the {role:?} has {}", tracker.configuration());
    }
}

#[test]
#[should_panic(expected = "R-CONF-KNOWN")]
fn a_conf_change_that_raft_rejects_after_it_is_applied_panics_3b() {
    // The empty change leaves a joint configuration, which this peer does not have.
    follower(&Fixture::new()).change_configuration(&ConfChangeV2::default());
}

/// Peer 21 without a region, which has seen conf_ver 5 in a message.
fn uninitialized() -> Peer {
    let mut peer = Fixture::new().uninitialized(21);
    let handled = peer.check_message(envelope(MsgHeartbeat, 12, 21, 5), &mut Effects::default());
    assert!(handled.is_some(), "a first heartbeat must be handled");
    peer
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
fn start_destroy_stops_the_peer_and_queues_one_task_3b() {
    let mut peer = follower(&Fixture::new());
    let task = start_destroy(&mut peer).expect("the apply worker must get a DestroyTask");
    assert_eq!((task.peer.id, &task.region), (11, peer.region()), "the task must have the peer and its region");
    assert_eq!(peer.membership.lifecycle, Lifecycle::Stopped, "the peer must wait for its tombstone");

    let mut peer = uninitialized();
    let task = start_destroy(&mut peer).expect("the apply worker must get a DestroyTask");
    let conf_ver = task.region.region_epoch.unwrap_or_default().conf_ver;
    assert_eq!(conf_ver, 5, "the task of an uninitialised peer must have the conf_ver that the peer has seen");
    assert!(!peer.is_serving(), "a peer that leaves must stop at once");
    assert!(start_destroy(&mut peer).is_none(), "a peer that has stopped must not be destroyed a second time");
}

#[test]
fn an_uninitialised_peer_stays_until_the_restore_of_its_split_has_ended() {
    let mut peer = uninitialized();
    peer.on_split_off(&region(&[21, 12, 13]), false);
    round(&mut peer);
    assert!(start_destroy(&mut peer).is_none(), "a running restore would write after the tombstone");
    let id = SnapshotId { region_id: REGION, term: 5, index: 5 };
    peer.on_snapshot_restored(id, false, &mut Effects::default()).unwrap();
    assert!(start_destroy(&mut peer).is_some(), "a peer whose restore has failed must be able to leave");
}

#[test]
fn a_destroyed_peer_is_gone_only_after_its_log_is_deleted_3b() {
    let mut peer = follower(&Fixture::new());
    peer.step(message(MsgRequestVote, 12, 11, 6));
    let earlier = round(&mut peer).persist.pop().expect("a new term must be persisted").ready;
    let responses = Responses::default();
    peer.on_split_request(Default::default(), responses.callback(1), &mut Effects::default());
    let removed = RegionEvent { region_id: REGION, index: 0, term: 0, kind: EventKind::Removed };
    let effects = report_applied(&mut peer, 0, vec![removed]);
    assert!(!peer.is_serving(), "the peer must stop when its tombstone is durable");
    assert_eq!(responses.take().len(), 1, "S-CB-ONCE: the request that waited for the peer must get a response");
    let clear =
        effects.persist.iter().find(|task| task.clear).expect("the log writer must get a task that clears the log");

    report_persisted(&mut peer, earlier);
    assert!(!peer.is_gone(), "the peer took the report of an earlier Ready for the deletion of its log");
    report_persisted(&mut peer, clear.ready);
    assert!(peer.is_gone(), "the log is deleted, but the peer still waits; readies.last must be the task's number");
}
