//! Which stores can stop, when a store is ready, and what health says meanwhile.

use proto::featurepb::StoreReport;
use proto::healthpb::StoreHealth;
use proto::metapb::{PeerRole, Store};
use proto::pdpb::StoreStats;
use scheduler::ext::health::{Kind, ReportMark, Subject};
use scheduler::state::OperatorKind;

use crate::faulty::Fault::*;
use crate::faulty::Faulty;
use crate::obedient::{Park, store};

/// Asks as the scheduler's service does, which waits for the next reports.
fn obstacle(world: &mut Faulty, stores: &[u64]) -> Option<String> {
    let since = world.park.cluster.report_mark();
    world.run(1);
    world.park.cluster.stop_obstacle(stores, since).unwrap()
}

fn is_ready(world: &Faulty, store: u64) -> bool {
    world.park.cluster.ready_obstacle(store).unwrap().is_none()
}

#[test]
fn one_store_of_three_can_stop_but_not_two() {
    let mut world = Faulty::new(4, 2, false, &[]);
    let answers = [&[][..], &[1], &[1, 4], &[1, 2]].map(|stores| obstacle(&mut world, stores).is_none());
    assert_eq!(answers, [true, true, true, false]);
    assert!((1..=4).all(|store| is_ready(&world, store)) && world.park.cluster.regions_at_risk().is_empty());
    assert!(world.park.cluster.stop_obstacle(&[9], ReportMark::default()).is_err());
}

#[test]
fn only_the_faulty_store_of_a_region_can_stop() {
    for (fault, reason) in [
        (Lagging, "has not caught up"),
        (Unreachable, "has not caught up"),
        (CutOff, "does not report"),
        (HungDisk, "has a hung disk"),
        (FullDisk, "has no disk space"),
    ] {
        let mut world = Faulty::new(3, 1, false, &[]);
        world.run(2);
        world.faults.insert(3, fault);
        for stores in [&[][..], &[1], &[2]] {
            let text = obstacle(&mut world, stores).unwrap_or_default();
            assert!(text.contains(&format!("store 3 {reason}")), "{fault:?}, {stores:?}: {text}");
        }
        assert_eq!(obstacle(&mut world, &[3]), None, "{fault:?}");
        world.faults.clear();
        assert_eq!(obstacle(&mut world, &[]), None, "{fault:?}");
    }
}

#[test]
fn a_leader_that_has_just_crashed_does_not_count() {
    let mut world = Faulty::new(3, 1, false, &[]);
    world.run(2);
    world.park.alive.remove(&1);
    assert!(obstacle(&mut world, &[2]).unwrap().contains("store 1 does not report"));
}

#[test]
fn a_corrupted_replica_does_not_count() {
    let mut world = Faulty::new(3, 1, false, &[]);
    world.run(2);
    let stats = StoreStats { store_id: 3, damaged_regions_id: vec![1], ..Default::default() };
    world.park.cluster.store_heartbeat(stats, world.park.now_ms).unwrap();
    assert!(obstacle(&mut world, &[2]).unwrap().contains("store 3 has a corrupted replica"));
}

#[test]
fn a_joint_configuration_needs_both_quorums() {
    let mut park = Park::new(3, 4, &[vec![1, 2, 3, 4]]);
    let mut heartbeat = park.regions[&1].clone();
    let region = heartbeat.region.as_mut().unwrap();
    region.peers[2].set_role(PeerRole::DemotingVoter);
    region.peers[3].set_role(PeerRole::IncomingVoter);
    region.region_epoch.as_mut().unwrap().conf_ver += 2;
    park.cluster.region_heartbeat(heartbeat).unwrap();
    let can_stop = |stores: [u64; 2]| park.cluster.stop_obstacle(&stores, ReportMark::default()).unwrap().is_none();
    assert_eq!([[3, 4], [2, 3], [2, 4]].map(can_stop), [true, false, false]);
}

#[test]
fn a_new_scheduler_leader_says_no_until_the_stores_have_reported() {
    let mut world = Faulty::new(3, 1, false, &[]);
    world.run(2);
    world.park.succeed();
    world.park.region_reports(1);
    let text = world.park.cluster.stop_obstacle(&[2], ReportMark::default()).unwrap().unwrap();
    assert!(text.contains("No leader confirms"), "{text}");
    assert_eq!(obstacle(&mut world, &[2]), None);
}

#[test]
fn leaders_of_an_earlier_release_are_judged_by_their_heartbeats() {
    let mut park = Park::new(3, 3, &[vec![1, 2, 3]]);
    for (catching_up, unheard_stores, can_stop) in
        [(None, vec![], true), (Some(3), vec![], false), (None, vec![3], false)]
    {
        park.catching_up = catching_up.into_iter().collect();
        park.round();
        let since = park.cluster.report_mark();
        let report = StoreReport { store_id: 1, format: proto::format::SIXTH, unheard_stores, ..Default::default() };
        park.cluster.report_store(report).unwrap();
        park.cluster
            .report_health(StoreHealth { store_id: 1, serving_regions: vec![1], ..Default::default() })
            .unwrap();
        assert_eq!(park.cluster.stop_obstacle(&[2], since).unwrap().is_none(), can_stop);
        assert!(park.cluster.stop_obstacle(&[2], park.cluster.report_mark()).unwrap().is_some(), "it may have crashed");
    }
}

#[test]
fn lasting_lag_is_a_problem_and_delays_readiness() {
    let mut world = Faulty::new(3, 1, false, &[(3, Lagging)]);
    world.run(5);
    assert_eq!((world.park.cluster.problems(), world.park.cluster.regions_at_risk()), (vec![], [1].into()));
    assert!(is_ready(&world, 2) && !is_ready(&world, 3));
    world.run(10);
    assert_eq!(world.problem(Kind::StoreLagging).unwrap().subject, Subject::Store(3));
    assert_eq!(world.problem(Kind::RegionAtRisk).unwrap().regions(), [1]);
    world.faults.clear();
    (1..=3).for_each(|store| world.report(store));
    assert_eq!(world.problem(Kind::RegionAtRisk), None, "the risk ends with the report, not with the next tick");
    world.run(1);
    assert!(world.park.cluster.problems().is_empty() && is_ready(&world, 3));
}

#[test]
fn a_replacement_is_not_ready_and_no_other_store_can_stop_until_the_regions_are_whole() {
    let mut world = Faulty::new(3, 8, false, &[]);
    world.run(2);
    world.lose(3);
    world.park.cluster.declare_store_lost(3, world.park.now_ms).unwrap();
    assert!(is_ready(&world, 1), "a survivor that restarts cannot cure this");
    world.park.join(4);
    for _ in 0..300 {
        if world.is_repaired() {
            break;
        }
        assert!(!is_ready(&world, 4) && world.problem(Kind::RegionAtRisk).is_some());
        assert!(obstacle(&mut world, &[1]).is_some());
    }
    world.run(3);
    assert!(is_ready(&world, 4) && obstacle(&mut world, &[]).is_none());
}

#[test]
fn a_store_does_not_wait_for_a_repair_that_cannot_reach_it() {
    for cause in ["no space", "repair is off", "no quorum"] {
        let mut world = Faulty::new(3, 1, false, &[(4, DropsSnapshots)]);
        world.run(2);
        world.lose(3);
        world.park.join(4);
        assert!(!is_ready(&world, 4));
        match cause {
            "no space" => _ = world.faults.insert(4, FullDisk),
            "repair is off" => world.park = world.park.with(|schedule| schedule.repair = false),
            _ => _ = world.park.alive.remove(&2),
        }
        world.run(15);
        assert!(is_ready(&world, 4) && obstacle(&mut world, &[1]).is_some(), "{cause}");
    }
}

#[test]
fn a_survivor_does_not_wait_for_the_repair_of_other_regions() {
    let mut park = Park::new(3, 5, &[vec![1, 2, 5], vec![2, 3, 5]]);
    park.alive.remove(&5);
    park.wait(60);
    park.cluster.declare_store_lost(5, park.now_ms).unwrap();
    let park = park.on();
    assert_eq!([1, 4].map(|store| park.cluster.ready_obstacle(store).unwrap().is_none()), [true, false]);
}

#[test]
fn the_remaining_voters_must_hear_each_other() {
    let mut world = Faulty::new(3, 1, false, &[]);
    world.run(2);
    let report =
        StoreReport { store_id: 2, format: proto::format::CURRENT, unheard_stores: vec![3], ..Default::default() };
    world.park.cluster.report_store(report).unwrap();
    let can_stop = |store| world.park.cluster.stop_obstacle(&[store], ReportMark::default()).unwrap().is_none();
    assert_eq!([1, 2, 3].map(can_stop), [false, true, true]);
}

#[test]
fn the_voters_that_a_move_is_about_to_leave_need_a_quorum_too() {
    let mut park = Park::new(3, 4, &[vec![1, 2, 3]]);
    park.cluster.add_operator(1, OperatorKind::MovePeer { from: 3, to: 4 }, park.now_ms).unwrap();
    (0..3).for_each(|_| park.round());
    assert_eq!(park.cluster.regions().get(1).unwrap().meta.peers[3].role(), PeerRole::Learner);
    let can_stop = |stores| park.cluster.stop_obstacle(stores, ReportMark::default()).unwrap().is_none();
    assert_eq!([&[][..], &[3, 4], &[1, 4]].map(can_stop), [true, true, false]);
}

#[test]
fn a_restarted_store_counts_only_after_its_heartbeat() {
    let mut world = Faulty::new(3, 1, false, &[]);
    world.run(2);
    let (cluster, now_ms) = (&mut world.park.cluster, world.park.now_ms);
    for (incarnation, has_heartbeat, counts) in
        [(7, true, true), (8, false, true), (90, false, false), (90, true, true)]
    {
        cluster.start_store(&Store { incarnation, ..store(3) }, now_ms).unwrap();
        if has_heartbeat {
            cluster.store_heartbeat(StoreStats { store_id: 3, incarnation, ..Default::default() }, now_ms).unwrap();
        }
        assert_eq!(cluster.stop_obstacle(&[2], ReportMark::default()).unwrap().is_none(), counts);
    }
}

#[test]
fn a_store_that_is_shown_as_disconnected_is_no_part_of_the_quorum_that_a_removal_leaves() {
    let mut world = Faulty::new(3, 1, false, &[]);
    world.run(2);
    world.lose(3);
    world.park.alive.remove(&2);
    world.run_until(15, |world| world.park.cluster.store_states()[&2] == "Disconnected");
    let (cluster, now_ms) = (&mut world.park.cluster, world.park.now_ms);
    assert!(cluster.explain_store(2).unwrap().starts_with("store 2 is disconnected"));
    let error = cluster.remove_store(3, true, now_ms).unwrap_err().to_string();
    assert!(error.contains("no quorum without store 3"), "{error}");
}

#[test]
fn a_store_that_is_shutting_down_makes_no_quorum() {
    let mut world = Faulty::new(3, 1, false, &[]);
    world.run(11);
    let since = world.park.cluster.report_mark();
    world.faults.insert(3, Stopping);
    world.run(1);
    assert!(world.park.cluster.stop_obstacle(&[2], since).unwrap().unwrap().contains("store 3 is shutting down"));
    assert_eq!(world.park.cluster.stop_obstacle(&[3], since).unwrap(), None);
}
