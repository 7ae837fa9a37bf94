//! An operator lasts only as long as its reason, and as long as it makes progress.

use proto::healthpb::{RejectedChange, ReplicaReport};
use proto::metapb;
use proto::pdpb::OperatorStatus;
use scheduler::state::OperatorKind;

use crate::faulty::Fault::*;
use crate::faulty::Faulty;
use crate::obedient::Park;

fn set_replicas(park: &mut Park, max_peer_count: u32) {
    park.cluster.put_config(metapb::Cluster { id: 0, max_peer_count }).unwrap();
}

fn status(park: &Park) -> OperatorStatus {
    park.cluster.operator(1).unwrap().status
}

#[test]
fn replicas_that_crashed_just_before_the_count_was_lowered_go_first() {
    for (crashed, phase) in [[1, 2], [2, 4], [4, 5]].into_iter().zip([1, 5, 9]) {
        let mut world = Faulty::new(5, 4, false, &[]);
        world.park = Park::new(5, 5, &vec![vec![1, 2, 3, 4, 5]; 4]).on();
        world.run(10 + phase);
        world.park.alive.retain(|id| !crashed.contains(id));
        set_replicas(&mut world.park, 3);
        world.run_until(25, |world| (1..=4).all(|id| world.park.stores_of(id).len() == 3));
        world.run(10);
        world.park.check_complete();
    }
}

#[test]
fn a_surplus_replica_stays_if_another_may_lag() {
    for is_leader_new in [false, true] {
        let mut park = Park::new(3, 4, &[vec![1, 2, 3, 4]]).on();
        park.look();
        let OperatorKind::RemovePeer { store_id: chosen } = park.decisions[0].kind else { panic!("no removal") };
        let region = park.regions.get_mut(&1).unwrap();
        region.pending_peers = region.region.as_ref().unwrap().peers[1..].to_vec();
        if !is_leader_new {
            region.pending_peers.retain(|peer| peer.store_id != chosen);
            region.pending_peers.truncate(1);
        }
        (1..=4).for_each(|id| assert!(park.store_reports(id)));
        park.region_reports(1);
        assert!(park.stores_of(1).contains(&chosen), "a new leader: {is_leader_new}");
    }
}

#[test]
fn a_store_that_is_being_removed_stays_while_the_quorum_needs_it() {
    let mut world = Faulty::new(5, 1, false, &[]);
    world.park = Park::new(5, 6, &[vec![1, 2, 3, 4, 5]]);
    world.park.alive.retain(|id| ![2, 3].contains(id));
    world.run(40);
    world.park.cluster.remove_store(4, false, world.park.now_ms).unwrap();
    set_replicas(&mut world.park, 3);
    world.park.change_schedule(|it| it.repair = true);
    world.run_until(25, |world| world.park.stores_of(1).len() == 4);
    assert!(world.park.stores_of(1).contains(&4), "{:?}", world.park.decisions);
}

/// Region 1 is copying a replica to store 4, which takes 100 s.
fn copying(cause: impl FnOnce(&mut Faulty)) -> Faulty {
    let mut world = Faulty::new(4, 1, true, &[(4, SlowLink(100))]);
    world.run(1);
    cause(&mut world);
    world.run_until(60, |world| world.park.stores_of(1).contains(&4));
    world
}

#[test]
fn a_copy_ends_with_its_reason() {
    type Event = fn(&mut Faulty);
    let drain: Event = |world| _ = world.park.cluster.remove_store(3, false, world.park.now_ms).unwrap();
    let cases: [(Event, Event); 5] = [
        (drain, |world| world.park.cluster.cancel_store_removal(3).unwrap()),
        (drain, |world| set_replicas(&mut world.park, 2)),
        (|world| world.lose(3), |world| _ = world.park.alive.insert(3)),
        (|world| set_replicas(&mut world.park, 4), |world| set_replicas(&mut world.park, 3)),
        (
            |world| _ = world.faults.insert(3, FullDisk),
            |world| world.park.change_schedule(|it| it.balance_regions = false),
        ),
    ];
    for (number, (cause, change)) in cases.into_iter().enumerate() {
        let mut world = copying(cause);
        change(&mut world);
        world.run(20);
        assert!(!world.park.stores_of(1).contains(&4), "case {number}: {:?}", world.park.decisions);
        world.park.check_complete();
    }
}

#[test]
fn a_corrupted_replica_is_replaced_although_its_store_has_forgotten_the_corruption() {
    let mut world = copying(|world| _ = world.faults.insert(3, Corrupted(103)));
    world.faults.remove(&3);
    world.run_until(150, |world| world.park.stores_of(1) == [1, 2, 4]);
}

#[test]
fn no_step_is_sent_between_a_change_of_the_settings_and_the_next_round() {
    let mut park = Park::new(3, 4, &[vec![1, 2, 3]]).on();
    set_replicas(&mut park, 4);
    park.look();
    set_replicas(&mut park, 3);
    park.region_reports(1);
    assert_eq!((status(&park), park.stores_of(1)), (OperatorStatus::Cancel, vec![1, 2, 3]));
}

#[test]
fn an_administrators_removal_ends_when_the_quorum_would_need_the_peer() {
    let mut park = Park::new(3, 3, &[vec![1, 2, 3]]);
    park.cluster.add_operator(1, OperatorKind::RemovePeer { store_id: 2 }, park.now_ms).unwrap();
    for _ in 0..4 {
        park.now_ms += 10_000;
        assert!(park.store_reports(1) && park.store_reports(2));
    }
    park.look();
    assert_eq!(status(&park), OperatorStatus::Cancel);
}

#[test]
fn a_leaders_rejection_ends_the_operator_whose_step_it_names_and_withdraws_the_step() {
    let mut park = Park::new(3, 3, &[vec![1, 2, 3]]);
    park.cluster.add_operator(1, OperatorKind::RemovePeer { store_id: 2 }, park.now_ms).unwrap();
    assert!(park.cluster.dispatch_now(1, park.now_ms).unwrap().1.change_peer.is_some());
    for (conf_ver, peer_id, ends) in [(1, 102, false), (2, 103, false), (2, 102, true)] {
        let (mut rejected, mut report) = (RejectedChange::default(), ReplicaReport::default());
        (rejected.region_id, rejected.conf_ver, rejected.peer_ids) = (1, conf_ver, vec![peer_id]);
        rejected.reason = "store 3 does not respond".to_owned();
        (report.store_id, report.rejected) = (1, vec![rejected]);
        park.cluster.report_replicas(report).unwrap();
        let sent = park.cluster.dispatch_changed(1, park.now_ms);
        assert_eq!((status(&park) == OperatorStatus::Cancel, sent.len()), (ends, usize::from(ends)));
        assert!(sent.iter().all(|response| response.change_peer.is_none()));
    }
    assert_eq!(park.cluster.operator(1).unwrap().why, "store 3 does not respond");
}

#[test]
fn a_move_that_has_advanced_for_over_ten_minutes_survives_a_pause() {
    let mut world = Faulty::new(4, 1, false, &[(4, SlowLink(700))]);
    world.run(1);
    world.park.cluster.add_operator(1, OperatorKind::MovePeer { from: 3, to: 4 }, world.park.now_ms).unwrap();
    for (fault, seconds) in [(SlowLink(700), 650), (DropsSnapshots, 30), (SlowLink(700), 70)] {
        world.faults.insert(4, fault);
        world.run(seconds);
    }
    assert_eq!((status(&world.park), world.park.stores_of(1)), (OperatorStatus::Success, vec![1, 2, 4]));
}
