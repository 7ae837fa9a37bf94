//! Stores that reach only some schedulers, and what a new leader knows of its state.

use std::collections::BTreeSet;

use rand::RngExt;

use super::world::World;

const STORES: u64 = 5;

fn world(seed: u64, size: u64) -> (World, u64) {
    let mut world = World::with_members(seed, size);
    world.run_until("leader", 5_000, |world| world.answering().is_some());
    let (leader, _) = world.answering().unwrap();
    (world, leader)
}

/// For `ms` milliseconds, every store pings twice a second each scheduler that it `reaches`.
fn run(world: &mut World, ms: u64, reaches: impl Fn(u64, u64) -> bool) {
    let members: Vec<u64> = world.nodes.keys().copied().collect();
    for _ in 0..ms / 500 {
        for store in 1..=STORES {
            for member in members.iter().filter(|member| reaches(store, **member)) {
                world.drive(*member, |member| member.record_ping(store));
            }
            world.run_for(500 / STORES);
        }
    }
}

/// The member that answers, and its term.
fn leadership(world: &mut World) -> (u64, u64) {
    let (leader, _) = world.answering().expect("a member answers");
    (leader, world.drive(leader, |member| member.view().term).unwrap())
}

/// L-PARTITION for the schedulers. The rest of the 15 s is for the stores to find the new leader.
#[test]
#[ignore = "slow: make test-all PARTS=placement"]
fn leadership_moves_to_a_member_that_all_stores_reach_and_stays_there() {
    for seed in 0..40 {
        let size = [3, 5][seed as usize % 2];
        let (mut world, leader) = world(seed, size);
        run(&mut world, 3_000, |_, _| true);
        // A minority of the members, with the leader, each loses some stores.
        let mut cuts = BTreeSet::new();
        for member in [leader, leader % size + 1].into_iter().take(size as usize / 2) {
            cuts.extend((1..=world.rng.random_range(1..=STORES)).map(|store| (store, member)));
        }
        let reaches = |store, member| !cuts.contains(&(store, member));
        run(&mut world, 6_000, reaches);
        let (successor, term) = leadership(&mut world);
        assert!((1..=STORES).all(|store| reaches(store, successor)), "seed {seed}: {successor} leads despite {cuts:?}");
        run(&mut world, 10_000, reaches);
        assert_eq!(leadership(&mut world), (successor, term), "seed {seed}");
    }
}

#[test]
fn stores_that_stop_and_start_move_no_leadership() {
    for seed in 0..10 {
        let (mut world, leader) = world(seed, 3);
        let before = leadership(&mut world);
        for running in [STORES, 2, 0, STORES] {
            // The followers notice a second before the leader.
            run(&mut world, 1_000, |store, member| store <= running && member != leader);
            run(&mut world, 8_000, |store, _| store <= running);
        }
        assert_eq!(leadership(&mut world), before, "seed {seed}");
    }
}

#[test]
fn a_checked_state_stays_current_over_elections_but_not_over_a_restart_of_all() {
    let (mut world, leader) = world(1, 3);
    let is_current = |world: &mut World| {
        world.run_until("leader", 5_000, |world| world.answering().is_some());
        let (leader, _) = world.answering().unwrap();
        (leader, world.drive(leader, |member| member.is_state_current()).unwrap())
    };
    world.crash(leader, 2_000);
    let (mut leader, current) = is_current(&mut world);
    assert!(!current, "an election alone proves nothing");
    world.drive(leader, |member| member.mark_state_current());
    for _ in 0..5 {
        world.run_for(3_000);
        world.crash(leader, 2_000);
        let (successor, current) = is_current(&mut world);
        assert!(current, "member {successor}");
        leader = successor;
    }
    (1..=3).for_each(|member| world.crash(member, 0));
    assert!(!is_current(&mut world).1, "the disks may be restored backups");
}
