//! Handing over the leadership, by request and before a store stops.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use proto::{
    eraftpb::MessageType,
    metapb::Peer,
    raft_cmdpb::{AdminCmdType, AdminRequest, TransferLeaderRequest},
};
use raftstore::{Config, Refusal, store::Layout};

use crate::{
    common::{Cluster, put},
    conf_change::{REMOVE, change},
    log_gc::compact_log,
};

pub(crate) fn transfer_to(peer: Peer) -> AdminRequest {
    let transfer_leader = Some(TransferLeaderRequest { peer: Some(peer), ..Default::default() });
    AdminRequest { cmd_type: AdminCmdType::TransferLeader as i32, transfer_leader, ..Default::default() }
}

fn cluster() -> (Cluster, u64) {
    let mut cluster = Cluster::new(Layout::default());
    let leader = cluster.elect(None);
    (cluster, leader)
}

fn last_index(cluster: &mut Cluster, store: u64) -> u64 {
    let region = cluster.regions[0].id;
    let statuses = cluster.store(store).parts.as_ref().unwrap().router.statuses();
    statuses.iter().find(|status| status.region.id == region).unwrap().last
}

#[test]
fn a_follower_leads_without_a_tick_and_without_an_entry_for_it_3b() {
    let (mut cluster, leader) = cluster();
    cluster.must_put("a", "1");
    cluster.tick(1);
    let target = leader % 3 + 1;
    let before = last_index(&mut cluster, leader);
    let answer = cluster.admin(cluster.header(leader), transfer_to(cluster.header(target).peer));
    cluster.settle();
    let response = answer.given().expect("begun");
    assert_eq!(response.cmd_type(), AdminCmdType::TransferLeader);
    assert!(response.transfer_leader.is_some());
    assert_eq!(cluster.leader(), Some(target));
    cluster.tick(1);
    assert_eq!(last_index(&mut cluster, target), before + 1, "nothing but the new leader's own entry");
    cluster.must_put("a", "2");
    let stored = cluster.must_get("a").unwrap();
    assert!(stored.starts_with(b"2"), "got {stored:?}");
    // To whom leads already: nothing happens.
    let answer = cluster.admin(cluster.header(target), transfer_to(cluster.header(target).peer));
    cluster.settle();
    answer.given().expect("the request must succeed");
    assert_eq!(cluster.leader(), Some(target));
}

/// Invariants R-XFER-QUIET and R-XFER-BOUND.
#[test]
fn while_a_transfer_runs_nothing_is_proposed_and_it_ends_after_an_election_timeout_3b() {
    let (mut cluster, leader) = cluster();
    cluster.must_put("a", "1");
    let (target, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.lost = Box::new(|message| {
        message.message.as_ref().is_some_and(|inner| inner.msg_type() == MessageType::MsgTimeoutNow)
    });
    let first = cluster.admin(cluster.header(leader), transfer_to(cluster.header(target).peer));
    cluster.settle();
    first.given().expect("the request must succeed");
    cluster.tick(1);
    let before = last_index(&mut cluster, leader);
    let write = cluster.write(cluster.header(leader), vec![put("a", "2")]);
    let elsewhere = cluster.admin(cluster.header(leader), transfer_to(cluster.header(other).peer));
    let again = cluster.admin(cluster.header(leader), transfer_to(cluster.header(target).peer));
    let read = cluster.read(cluster.header(leader));
    let removal = cluster.admin(cluster.header(leader), change(REMOVE, cluster.header(other).peer));
    cluster.settle();
    let error = removal.error();
    assert!(!matches!(error, Refusal::OutcomeUnknown { .. }), "R-DROP-TOLD: raft has refused it: got {error:?}");
    assert!(write.take().is_none(), "it waits: whoever was sent to the target would be sent back");
    let error = elsewhere.error();
    assert!(matches!(error, Refusal::ServerIsBusy { .. }), "got {error:?}");
    again.given().expect("the request must succeed");
    assert!(read.take().unwrap().is_ok(), "reads need no entry");
    assert_eq!(last_index(&mut cluster, leader), before);
    cluster.tick(Config::default().election_ticks);
    assert_eq!(cluster.leader(), Some(leader));
    write.take().expect("the leader leads on").expect("the write must succeed");
    cluster.must_put("a", "3");
}

/// The scheduler takes half a minute to notice, and repeats its order meanwhile.
#[test]
fn a_dead_successor_holds_up_the_writes_only_once() {
    let (mut cluster, leader) = cluster();
    cluster.must_put("a", "1");
    let target = leader % 3 + 1;
    let order = |cluster: &mut Cluster| {
        let answer = cluster.admin(cluster.header(leader), transfer_to(cluster.header(target).peer));
        cluster.settle();
        answer
    };
    cluster.isolated.insert(target);
    assert!(order(&mut cluster).given().is_ok(), "nobody knows yet");
    cluster.tick(Config::default().election_ticks);
    assert!(matches!(order(&mut cluster).error(), Refusal::ServerIsBusy { .. }));
    let write = cluster.write(cluster.header(leader), vec![put("a", "2")]);
    cluster.settle();
    assert!(write.given().is_ok());

    cluster.isolated.clear();
    cluster.tick(Config::default().heartbeat_ticks);
    assert!(order(&mut cluster).given().is_ok(), "it has answered");
    assert_eq!(cluster.leader(), Some(target));
}

/// The scheduler orders it again in its answer, if it still wants it.
#[test]
fn a_transfer_that_has_failed_is_reported_at_once() {
    let (mut cluster, leader) = cluster();
    cluster.must_put("a", "1");
    cluster.tick(1);
    cluster.lost = Box::new(|message| {
        message.message.as_ref().is_some_and(|inner| inner.msg_type() == MessageType::MsgTimeoutNow)
    });
    let target = cluster.header(leader % 3 + 1).peer;
    let begun = cluster.admin(cluster.header(leader), transfer_to(target));
    cluster.settle();
    assert!(begun.take().unwrap().is_ok());
    let reports = cluster.reports.clone();
    reports.regions.lock().unwrap().clear();
    cluster.tick(Config::default().election_ticks);
    let (own, region) = (cluster.header(leader).peer, cluster.regions[0].id);
    let told = reports.regions.lock().unwrap();
    let told = told.iter().filter(|report| report.region.as_ref().is_some_and(|known| known.id == region));
    assert_eq!(told.map(|report| report.leader).collect::<Vec<_>>(), [Some(own)], "once, not with every tick");
}

/// It does not know yet how far the others are when it reports that it leads. Nobody is replaced while healthy members seem to lag behind.
#[test]
fn the_scheduler_hears_at_once_that_nobody_lags_behind_a_new_leader() {
    let (mut cluster, leader) = cluster();
    cluster.must_put("a", "1");
    cluster.tick(1);
    let next = cluster.header(leader % 3 + 1).peer;
    let begun = cluster.admin(cluster.header(leader), transfer_to(next));
    cluster.settle();
    assert!(begun.take().unwrap().is_ok());
    cluster.tick(1);
    let told = cluster.reports.regions.lock().unwrap();
    let last = told.iter().rfind(|report| report.leader == Some(next)).expect("the new leader has reported");
    assert_eq!(last.pending_peers, []);
}

#[test]
fn only_a_leader_hands_over_and_only_to_a_member_3b() {
    let (mut cluster, leader) = cluster();
    let follower = leader % 3 + 1;
    let asked = cluster.admin(cluster.header(follower), transfer_to(cluster.header(follower).peer));
    let non_member =
        cluster.admin(cluster.header(leader), transfer_to(Peer { id: 999, store_id: 9, ..Peer::default() }));
    cluster.settle();
    let error = asked.error();
    assert!(matches!(error, Refusal::NotLeader { .. }), "got {error:?}");
    let error = non_member.error();
    assert!(matches!(error, Refusal::AdminRefused { .. }), "got {error:?}");
    assert_eq!(cluster.leader(), Some(leader));
    cluster.must_put("a", "1");
}

/// Clients would be sent to a peer that cannot serve, and back, for an election timeout.
#[test]
fn a_peer_that_has_to_catch_up_is_not_told_to_lead_3b() {
    for by_snapshot in [false, true] {
        let (mut cluster, leader) = cluster();
        cluster.must_put("a", "1");
        cluster.tick(1);
        let target = leader % 3 + 1;
        cluster.isolated.insert(target);
        let entries = if by_snapshot { 5 } else { 130 };
        (0..entries).for_each(|number| cluster.must_put("a", &number.to_string()));
        if by_snapshot {
            cluster.tick(1);
            let last = last_index(&mut cluster, leader);
            let compacted = cluster.admin(cluster.header(leader), compact_log(last - 1));
            cluster.settle();
            compacted.given().expect("the request must succeed");
        }
        let answer = cluster.admin(cluster.header(leader), transfer_to(cluster.header(target).peer));
        cluster.settle();
        match answer.error() {
            Refusal::ServerIsBusy { reason } => assert!(reason.contains("catch up"), "{reason}"),
            other => panic!("{other}"),
        }
        cluster.must_put("a", "served");
        cluster.isolated.clear();
        cluster.tick(10);
        let answer = cluster.admin(cluster.header(leader), transfer_to(cluster.header(target).peer));
        cluster.settle();
        assert!(answer.take().unwrap().is_ok(), "it has caught up");
        assert_eq!(cluster.leader(), Some(target));
    }
}

/// Asks every peer of a store to hand over. Returns how many have done so by now.
fn hand_over(cluster: &mut Cluster, store: u64) -> Arc<AtomicUsize> {
    let done = Arc::new(AtomicUsize::new(0));
    let router = cluster.store(store).parts.as_ref().unwrap().router.clone();
    for region in router.region_ids() {
        let done = done.clone();
        let count = move || {
            done.fetch_add(1, Ordering::Relaxed);
        };
        router.hand_over(region, Box::new(count));
    }
    done
}

#[test]
fn a_store_that_is_about_to_stop_leads_nothing_and_owes_no_answer() {
    let (mut cluster, leader) = cluster();
    cluster.must_put("a", "1");
    cluster.tick(1);
    // A follower that has heard nothing for a while is not asked to lead.
    let away = leader % 3 + 1;
    cluster.isolated.insert(away);
    cluster.must_put("a", "2");
    let before = cluster.write(cluster.header(leader), vec![put("b", "1")]);
    let done = hand_over(&mut cluster, leader);
    let meanwhile = cluster.write(cluster.header(leader), vec![put("c", "1")]);
    cluster.settle();
    let next = (leader + 1) % 3 + 1;
    assert_eq!(cluster.leader(), Some(next), "at once, without an election timeout");
    assert!(before.given().is_ok());
    match meanwhile.error() {
        Refusal::NotLeader { leader, .. } => assert!(leader.is_none_or(|leader| leader.store_id == next)),
        error => panic!("{error}"),
    }
    assert_eq!(done.load(Ordering::Relaxed), 2, "both regions, also the one that was led elsewhere");
}

#[test]
fn without_anybody_to_hand_over_to_a_store_goes_on_leading() {
    let (mut cluster, leader) = cluster();
    cluster.must_put("a", "1");
    let (first, second) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.lost = Box::new(|message| {
        message.message.as_ref().is_some_and(|inner| inner.msg_type() == MessageType::MsgTimeoutNow)
    });
    let done = hand_over(&mut cluster, leader);
    let write = cluster.write(cluster.header(leader), vec![put("a", "2")]);
    cluster.tick(1);
    assert!(write.take().is_none(), "it waits until it is known who leads");
    assert_eq!(cluster.leader(), Some(leader));
    // The order to lead gets through at a later try.
    cluster.lost = Box::new(|_| false);
    cluster.tick(30);
    assert_ne!(cluster.leader(), Some(leader));
    assert_eq!(done.load(Ordering::Relaxed), 2);
    assert!(write.take().is_some());

    // The only member has nobody to wait for.
    let last = cluster.leader().unwrap();
    for store in [first, second, leader].into_iter().filter(|store| *store != last) {
        let peer = cluster.header(store).peer;
        crate::conf_change::must_change(&mut cluster, change(REMOVE, peer));
    }
    let done = hand_over(&mut cluster, last);
    cluster.settle();
    assert!(done.load(Ordering::Relaxed) >= 1);
    assert_eq!(cluster.leader(), Some(last));
}
