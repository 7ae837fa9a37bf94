//! Placement avoids faulty stores, and a repair that makes no progress tries something else.

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use proto::metapb::{Leadership, PeerRole, StoreLabel};
use proto::pdpb::OperatorStatus;
use scheduler::ext::health::{Kind, Subject};
use scheduler::state::OperatorKind;

use crate::faulty::Fault::*;
use crate::faulty::{Faulty, peers};
use crate::obedient::Park;

/// Store 4 is the only other one in the zone of store 1.
fn set_zones(world: &mut Faulty) {
    for id in world.park.alive.clone() {
        let zone = StoreLabel { key: "zone".into(), value: (id % 3).to_string() };
        world.park.cluster.change_store(id, &[zone], None).unwrap();
    }
}

fn timeouts(world: &Faulty) -> usize {
    world.park.cluster.operators().filter(|(_, operator)| operator.status == OperatorStatus::Timeout).count()
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 16, failure_persistence: None, rng_seed: RngSeed::Fixed(3), ..ProptestConfig::default()
    })]

    #[test]
    fn the_spare_is_used_within_a_minute(
        fault in select(&[Unreachable, Mute, CutOff, DropsSnapshots, SlowDisk, HungDisk, FullDisk][..]),
        (has_zones, balances, fails_over) in any::<(bool, bool, bool)>(),
        regions in 1..5_usize,
        delay in 0..60_u64,
    ) {
        let mut world = Faulty::new(4, regions, balances && ![CutOff, HungDisk].contains(&fault), &[(4, fault)]);
        world.run(delay);
        world.park.join(5);
        if has_zones {
            set_zones(&mut world);
        }
        world.lose(1);
        if fails_over {
            world.run(delay % 20);
            world.park.succeed();
            world.progress_ms = world.park.now_ms; // The new leader measures again.
        }
        world.run_until(60, Faulty::is_repaired);
        world.faults.clear();
        world.park.alive.insert(1);
        world.run_until(150, |world| world.park.cluster.problems().is_empty());
        world.park.check_complete();
    }
}

#[test]
fn an_unreachable_store_stays_named_after_its_learner_is_removed() {
    let mut world = Faulty::new(4, 6, true, &[(4, Unreachable)]);
    world.run(25);
    let mut seconds_with_learner = 0;
    for _ in 0..300 {
        world.run(1);
        let problem = world.problem(Kind::LinkBroken).unwrap();
        assert_eq!(problem.subject, Subject::Store(4));
        assert!(
            problem.cause.contains("advertised address 127.0.0.1:20004") && !problem.cause.contains("do not reach")
        );
        seconds_with_learner += world.park.loads()[&4].0;
    }
    assert!(seconds_with_learner < 100, "{seconds_with_learner}");
}

#[test]
fn the_only_target_is_reported_and_retried_until_it_works_or_a_spare_joins() {
    for has_spare in [false, true] {
        let mut world = Faulty::new(4, 2, false, &[(4, DropsSnapshots)]);
        world.lose(1);
        for _ in 0..10 {
            world.run(35);
            assert_eq!(world.problem(Kind::RepairStalled).unwrap().regions(), [1, 2]);
            assert_eq!(world.problem(Kind::StoreStalled).unwrap().subject, Subject::Store(4));
        }
        if has_spare {
            world.park.join(5)
        } else {
            world.faults.clear()
        }
        world.run_until(45, Faulty::is_repaired);
    }
}

#[test]
fn an_advancing_snapshot_outlasts_every_timeout() {
    let mut world = Faulty::new(5, 1, false, &[(4, SlowLink(700)), (5, SlowLink(700))]);
    world.lose(1);
    world.run_until(710, Faulty::is_repaired);
    assert_eq!(timeouts(&world), 0);
}

#[test]
fn a_snapshot_whose_progress_is_not_reported_finishes_too() {
    let mut world = Faulty::new(5, 1, false, &[(4, SlowAndOld(70)), (5, SlowAndOld(70))]);
    world.lose(1);
    world.run_until(300, Faulty::is_repaired);
}

#[test]
fn a_leader_that_sends_no_snapshots_is_replaced() {
    for (stores, seconds) in [(4, 45), (6, 75)] {
        let mut world = Faulty::new(stores, 1, false, &[(1, SendsNoSnapshots)]);
        world.lose(3);
        world.run_until(seconds, Faulty::is_repaired);
    }
}

#[test]
fn a_slow_disk_is_the_last_resort() {
    for (stores, target) in [(5, 5), (4, 4)] {
        let mut world = Faulty::new(stores, 1, false, &[(4, SlowDisk)]);
        set_zones(&mut world);
        world.lose(1);
        world.run(10);
        assert_eq!(world.park.stores_of(1), [2, 3, target]);
    }
}

#[test]
fn a_store_with_broken_links_gets_no_leaders() {
    let mut world = Faulty::new(3, 6, false, &[(3, Mute)]);
    world.run(15);
    world.park.decisions.clear();
    world.park.cluster.change_store(1, &[], Some(Leadership::Evicted)).unwrap();
    world.run(30);
    assert!(world.park.decisions.iter().all(|it| it.kind == OperatorKind::TransferLeader { store_id: 2 }));
    assert_eq!(world.park.loads()[&2].1, 6);
    assert!(world.park.cluster.explain_store(3).unwrap().contains("has broken links"));
}

#[test]
fn repair_displaces_a_balancing_move() {
    let mut regions = vec![vec![1, 2, 3]; 6];
    regions.push(vec![1, 2, 5]);
    let mut world = Faulty::new(5, 1, true, &[(4, SlowLink(500))]);
    world.park = Park::new(3, 5, &regions).with(|it| *it = *world.park.cluster.schedule());
    // Store 4 is the only target.
    world.faults.extend([(3, FullDisk), (5, FullDisk)]);
    world.park.full.extend([3, 5]);
    assert!(world.park.store_reports(3) && world.park.store_reports(5));
    world.run(20);
    assert!(world.park.loads()[&4].0 == 1 && world.park.stores_of(7) == [1, 2, 5]);
    world.lose(5);
    world.run_until(5, |world| world.park.stores_of(7).contains(&4) && world.park.loads()[&4].0 == 1);
}

#[test]
fn the_operator_of_a_leaderless_region_frees_its_target() {
    let mut world = Faulty::new(5, 3, true, &[]);
    world.run(1);
    world.faults.insert(3, HungDisk);
    world.run(15);
    world.faults.insert(4, Mute);
    world.run(100);
    assert!(world.problem(Kind::RegionNoLeader).is_some() && !world.park.stores_of(3).contains(&3));
}

#[test]
fn a_clock_jump_stalls_nothing() {
    let mut world = Faulty::new(5, 1, false, &[(4, SlowAndOld(10))]);
    world.lose(1);
    world.park.now_ms += 300_000;
    world.progress_ms += 300_000;
    world.run_until(15, Faulty::is_repaired);
    assert_eq!(timeouts(&world), 0);
}

#[test]
fn an_abandoned_learner_stays_if_its_promotion_was_in_flight() {
    let mut world = Faulty::new(5, 1, false, &[(4, DropsSnapshots)]);
    world.lose(1);
    world.run(5);
    let park = &mut world.park;
    while park.cluster.operator(1).unwrap().kind != (OperatorKind::RemovePeer { store_id: 4 }) {
        park.now_ms += 1000;
        park.look();
        assert!(park.now_ms < 1_200_000);
    }
    let region = park.regions.get_mut(&1).unwrap().region.as_mut().unwrap();
    region.peers[0].set_role(PeerRole::Learner);
    region.peers[3].set_role(PeerRole::Voter);
    region.region_epoch.as_mut().unwrap().conf_ver += 2;
    park.region_reports(1);
    assert_eq!(peers(&park.regions[&1]).len(), 4);
}

#[test]
fn a_store_that_misses_leader_transfers_stays_up_and_is_tried_less_often() {
    let mut park = Park::new(2, 2, &vec![vec![1, 2]; 2]).on();
    for _ in 0..30 {
        park.now_ms += 10_000;
        assert!(park.store_reports(1) && park.store_reports(2));
        park.look();
        park.cluster.dispatch_changed(1, park.now_ms);
        park.cluster.dispatch_changed(1, park.now_ms + 2_000);
        assert_eq!((park.cluster.problems(), park.cluster.store_states()[&2]), (vec![], "Up"));
        assert!(park.cluster.explain_store(2).unwrap().contains("has missed a leader transfer"));
    }
    assert_eq!(park.decisions.len(), 5);
}
