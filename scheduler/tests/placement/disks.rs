//! Unequal, full and faulty disks: replicas spread in proportion, and leave the stores that may get none.

use proto::healthpb::ReplicaReport;
use proto::metapb::StoreLabel;
use proto::pdpb::StoreStats;
use scheduler::state::{Author, OperatorKind};

use crate::faulty::Fault::*;
use crate::faulty::Faulty;
use crate::obedient::Park;

/// 120 regions of 100 MiB, at first on stores 1 to 3, with disks of these GiB.
fn with_disks(sizes: &[u64], zones: &str) -> Park {
    let mut park = Park::new(3, sizes.len() as u64, &vec![vec![1, 2, 3]; 120]);
    park.regions.values_mut().for_each(|region| region.approximate_size = 100 << 20);
    park.disks = (1..).zip(sizes.iter().map(|size| (*size, 0))).collect();
    for (store, zone) in (1..).zip(zones.chars()) {
        park.cluster.change_store(store, &[StoreLabel { key: "zone".into(), value: zone.into() }], None).unwrap();
    }
    park.round();
    let mut park = park.on().with(|schedule| schedule.replicas_at_a_time = 4);
    park.settle();
    park
}

fn replicas(park: &Park) -> Vec<usize> {
    park.loads().values().map(|(replicas, _)| *replicas).collect()
}

#[test]
fn unequal_disks_fill_in_proportion() {
    for (sizes, zones, expected) in [
        (&[100, 100, 100, 95][..], "", &[90, 90, 90, 90][..]),
        (&[100, 100, 100, 50, 50], "", &[90, 90, 90, 45, 45]),
        // No store or zone holds two replicas of a region.
        (&[100, 100, 40, 2000], "", &[100, 100, 40, 120]),
        (&[90, 1000, 1000, 30], "abca", &[90, 120, 120, 30]),
    ] {
        let found = replicas(&with_disks(sizes, zones));
        assert!(
            found.iter().zip(expected).all(|(found, expected)| found.abs_diff(*expected) <= 5),
            "{sizes:?}: {found:?}"
        );
    }
}

#[test]
fn replicas_leave_a_disk_before_other_files_fill_it_and_return_afterwards() {
    let mut park = with_disks(&[100; 4], "");
    let settled = park.decisions.len();
    for other_files in 85..=97 {
        park.disks.insert(2, (100, other_files));
        park.settle();
        let free = park.cluster.stores().get(2).unwrap().stats.as_ref().unwrap().available;
        assert!(free >= 5 << 30 || replicas(&park)[1] == 0, "{free} bytes are free: {:?}", replicas(&park));
    }
    assert_eq!(replicas(&park), [120, 0, 120, 120]);
    assert!(park.decisions[settled..].iter().all(|it| !matches!(it.kind, OperatorKind::MovePeer { to: 2, .. })));
    park.disks.insert(2, (100, 0));
    park.settle();
    assert!(replicas(&park)[1] >= 85, "{:?}", replicas(&park));
}

#[test]
fn nothing_moves_between_disks_that_are_equally_short_or_into_a_used_zone() {
    for (zones, short) in [("", &[1, 2, 3, 4][..]), ("abca", &[2])] {
        let mut park = with_disks(&[100; 4], zones);
        let before = replicas(&park);
        park = park.with(|schedule| schedule.balance_regions = false);
        park.disks.extend(short.iter().map(|store| (*store, (100, 88))));
        park.round();
        park = park.on();
        park.settle();
        assert_eq!(replicas(&park), before);
    }
}

#[test]
fn new_stores_take_over_from_full_ones() {
    for full in [&[1][..], &[2], &[1, 2], &[1, 2, 3]] {
        let mut park = Park::new(3, 3, &vec![vec![1, 2, 3]; 6]).on();
        park.full.extend(full);
        park.settle();
        full.iter().for_each(|store| park.join(3 + store));
        park.settle();
        park.check_complete();
        assert!(full.iter().all(|store| park.loads()[store] == (0, 0)), "{full:?}: {:?}", park.loads());
    }
}

/// Stores 1 to 3 lack these MiB, and free a replica's 10 MiB only `delay` rounds after it has left. Returns the moves
/// off each until a majority of them will have space.
fn moves_until_writes_resume(missing: [u64; 3], delay: usize, first_report: usize) -> [u64; 3] {
    let mut park = Park::new(3, 4, &vec![vec![1, 2, 3]; 35]).on();
    let mut history = vec![[0; 3]; delay];
    for round in 0..500 {
        let moved = [1, 2, 3].map(|store| (1..=35).filter(|id| !park.stores_of(*id).contains(&store)).count() as u64);
        history.push(moved);
        let lacks = |moved: [u64; 3], at: usize| missing[at].saturating_sub(10 * moved[at]) << 20;
        if (0..3).filter(|at| lacks(moved, *at) == 0).count() >= 2 {
            assert!(park.decisions.iter().all(|it| it.author != Author::Repair), "an eviction has cut a move short");
            return moved;
        }
        for (at, store_id) in (0..3).zip(1..) {
            let (freed, mut report) = (history[history.len() - 1 - delay], ReplicaReport::default());
            (report.store_id, report.missing_bytes) =
                (store_id, if round < first_report { 0 } else { lacks(freed, at) });
            report.lacks_space = report.missing_bytes > 0;
            park.cluster.report_replicas(report).unwrap();
            let available = (10 * freed[at]).saturating_sub(missing[at]) << 20;
            let stats = StoreStats { store_id, capacity: 1 << 40, available, ..Default::default() };
            park.cluster.store_heartbeat(stats, park.now_ms).unwrap();
        }
        assert!(park.store_reports(4));
        park.look();
        (1..=35).for_each(|id| park.region_reports(id));
    }
    panic!("the regions stay read-only: {:?}", history.last());
}

#[test]
fn a_new_store_frees_a_majority_of_full_ones_with_the_fewest_moves() {
    for delay in [0, 200] {
        assert_eq!(moves_until_writes_resume([51, 51, 51], delay, 0), [6, 6, 0]);
        assert_eq!(moves_until_writes_resume([51, 51, 51], delay, 1), [6, 6, 0], "heartbeats come first");
        assert_eq!(moves_until_writes_resume([400, 15, 300], delay, 0), [0, 2, 30]);
    }
}

#[test]
fn a_leader_leaves_a_store_that_rejects_writes_for_one_that_is_only_nearly_full() {
    let mut park = Park::new(3, 3, &[vec![1, 2, 3]]).on();
    for (store_id, available) in [(1, 0), (2, 0), (3, 1 << 20)] {
        let stats = StoreStats { store_id, capacity: 1 << 40, available, ..Default::default() };
        park.cluster.store_heartbeat(stats, park.now_ms).unwrap();
    }
    park.look();
    assert_eq!(park.decisions[0].kind, OperatorKind::TransferLeader { store_id: 3 });
}

#[test]
fn a_full_leader_is_not_evicted_to_a_slow_disk_again_and_again() {
    let mut world = Faulty::new(4, 1, true, &[(2, SlowDisk)]);
    world.run(20);
    world.faults.extend([(1, FullDisk), (3, FullDisk)]);
    world.run_until(60, |world| world.park.stores_of(1).contains(&4));
    assert!(world.park.decisions.iter().all(|it| it.kind != OperatorKind::TransferLeader { store_id: 2 }));
}

#[test]
fn a_leader_with_only_full_followers_is_succeeded_by_its_replacement() {
    let mut park = Park::new(3, 4, &[vec![1, 2, 3]]);
    park.full.extend([2, 3]);
    park.cluster.add_operator(1, OperatorKind::MovePeer { from: 1, to: 4 }, park.now_ms).unwrap();
    for _ in 0..10 {
        park.round();
        assert!(!park.full.contains(&park.regions[&1].leader.unwrap().store_id));
    }
    assert_eq!(park.stores_of(1), [2, 3, 4]);
}

#[test]
fn replicas_leave_a_store_whose_fault_lasts() {
    for fault in [SlowDisk, Unreachable, Mute, HungDisk] {
        let mut world = Faulty::new(4, 2, true, &[(3, fault)]);
        world.run(30);
        assert_eq!(replicas(&world.park)[2], 2, "{fault:?}");
        world.run_until(90, |world| replicas(&world.park) == [2, 2, 0, 2]);
    }
}

#[test]
fn a_fault_that_returns_with_the_replicas_moves_them_less_and_less_often() {
    let mut world = Faulty::new(4, 3, true, &[(3, SlowDisk)]);
    world.run_until(120, |world| replicas(&world.park)[2] == 0);
    world.faults.clear();
    world.run(30);
    world.faults.insert(3, SlowDisk);
    world.run(150);
    assert_eq!(replicas(&world.park)[2], 1);
    world.run_until(40, |world| replicas(&world.park)[2] == 0);
}

#[test]
fn a_target_is_not_overfilled_between_its_heartbeats() {
    let mut park = Park::new(3, 4, &vec![vec![1, 2, 3]; 20]);
    park.regions.values_mut().for_each(|region| region.approximate_size = 100 << 20);
    park.disks = [(1, (10, 6)), (2, (10, 6)), (3, (10, 10)), (4, (10, 8))].into();
    park.round();
    let mut park = park.on();
    for _ in 0..100 {
        park.now_ms += 10;
        park.look();
        (1..=20).for_each(|region| park.region_reports(region));
    }
    assert_eq!(replicas(&park)[3], 10);
}
