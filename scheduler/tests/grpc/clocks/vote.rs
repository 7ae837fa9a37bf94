//! The vote and the members' clocks, step by step. Member 0 is the only scheduler, and the others are stores.

use std::collections::BTreeMap;

use client::clock::{ClusterClock, Reading};
use proto::healthpb::CompareClocksRequest;
use proto::pdpb::Member;
use scheduler::ext::clocks::LeaderClocks;
use scheduler::state::{Cluster, MANUAL, Options};
use storage::MemEngine;

use super::{HOURS, START_MS};
use crate::common::store;

struct World<const N: usize> {
    cluster: Cluster<MemEngine>,
    monotonic_ms: u64,
    /// The error of each wall clock.
    walls: [i64; N],
    clocks: [ClusterClock; N],
}

fn reading(monotonic_ms: u64, error_ms: i64) -> Reading {
    Reading::new(monotonic_ms, (START_MS + monotonic_ms).saturating_add_signed(error_ms))
}

impl<const N: usize> World<N> {
    fn start(walls: [i64; N]) -> Self {
        let options = Options { new_cluster_id: Some(1), max_peer_count: 3, schedule: MANUAL };
        let mut cluster = Cluster::open(MemEngine::new(), options).unwrap();
        (1..N as u64).for_each(|id| cluster.start_store(&store(id), START_MS).unwrap());
        Self { cluster, monotonic_ms: 0, walls, clocks: walls.map(|error| ClusterClock::new(reading(0, error))) }
    }

    fn confirmed() -> Self {
        let mut world = Self::start([0; N]);
        world.run(0..N);
        world
    }

    fn report(&mut self, member: usize, delay_ms: u64) {
        let (monotonic_ms, token) = (self.monotonic_ms, self.monotonic_ms - delay_ms);
        let wall_ms = reading(token, self.walls[member]).wall_ms;
        let report = CompareClocksRequest { store_id: member as u64, wall_ms, token, ..Default::default() };
        let (wall_ms, cluster_ms) =
            (reading(monotonic_ms, self.walls[0]).wall_ms, self.clocks[0].time_ms(monotonic_ms));
        let leader = LeaderClocks::new(9, monotonic_ms, wall_ms, cluster_ms);
        let schedulers = BTreeMap::from([(9, Member { name: "a".to_owned(), ..Default::default() })]);
        let vote = self.cluster.compare_clocks(&report, leader, &schedulers);
        for member in [0, member] {
            self.clocks[member].adopt(&vote, reading(monotonic_ms, self.walls[member]));
        }
    }

    /// These members report until the others' reports have expired.
    fn run(&mut self, members: std::ops::Range<usize>) {
        for _ in 0..12 {
            self.monotonic_ms += 1_000;
            members.clone().for_each(|member| self.report(member, 0));
        }
    }

    /// The error of each member's cluster time.
    fn errors(&self) -> [i64; N] {
        self.clocks.each_ref().map(|clock| clock.time_ms(0) as i64 - START_MS as i64)
    }

    fn ttl_margin(&self, member: usize) -> Option<u64> {
        self.clocks[member].ttl_margin(reading(self.monotonic_ms, self.walls[member]))
    }

    fn named(&self) -> Vec<String> {
        self.cluster.clock_problems().into_iter().map(|problem| problem.cause).collect()
    }
}

#[test]
fn one_wrong_clock_is_outvoted_and_named_until_it_is_corrected() {
    for (member, name) in [(0, "scheduler a"), (2, "store 2")] {
        for (error, direction) in [(HOURS, "ahead of"), (-HOURS, "behind")] {
            let mut walls = [0; 4];
            walls[member] = error;
            for mut world in [World::start(walls), World { walls, ..World::confirmed() }] {
                world.run(0..4);
                assert_eq!(world.errors(), [0; 4]);
                let cause = format!("The clock of {name} is 7200 s {direction} most members' clocks, and is outvoted.");
                assert_eq!(world.named(), [cause]);
                world.walls = [0; 4];
                world.run(0..4);
                assert_eq!((world.errors(), world.named()), ([0; 4], vec![]));
            }
        }
    }
}

#[test]
fn clocks_that_jump_together_are_followed_and_never_named() {
    for jump in [HOURS, -HOURS] {
        let mut world = World { walls: [jump; 4], ..World::confirmed() };
        for member in (0..4).chain(0..4) {
            world.report(member, 0);
            assert_eq!(world.named(), [""; 0]);
        }
        assert_eq!(world.errors(), [jump; 4]);

        let mut alone = World { walls: [jump], ..World::confirmed() };
        alone.run(0..1);
        assert_eq!(alone.errors(), [jump]);
    }
}

#[test]
fn a_leader_whose_clocks_stood_still_does_not_set_the_others_back() {
    let mut world = World { walls: [0, HOURS, HOURS, HOURS], ..World::confirmed() };
    world.clocks[1..].fill_with(|| ClusterClock::new(reading(0, HOURS)));
    for member in 1..4 {
        world.report(member, 0);
        assert_eq!(world.errors()[1..], [HOURS; 3]);
    }
    assert_eq!(world.errors()[0], HOURS);
}

#[test]
fn a_tie_or_a_partitioned_minority_does_not_step_a_confirmed_time() {
    for reporting in [1, 2, 3, 4] {
        let mut world = World { walls: [HOURS, HOURS, 0, 0], ..World::confirmed() };
        world.run(0..reporting);
        assert_eq!(world.errors(), [0; 4]);
        assert_eq!(world.named().iter().filter(|cause| cause.contains("no majority")).count(), reporting.min(2));
    }
}

#[test]
fn a_tie_from_the_start_leaves_each_member_its_own_clock() {
    let mut world = World::start([HOURS, HOURS, 0, 0]);
    world.run(0..4);
    assert_eq!(world.errors(), world.walls);
    let mut world = World::start([0, HOURS, HOURS, 0, 0, 0]);
    world.run(0..4);
    assert_eq!(world.errors(), world.walls, "the first two reports came from one machine");
}

#[test]
fn a_clock_that_keeps_jumping_hides_neither_itself_nor_the_earliest_clock() {
    let mut world = World::<4>::confirmed();
    for jump in 1..5 {
        world.walls[0] = jump * HOURS;
        world.report(0, 0);
        assert_eq!(world.cluster.clock_vote().earliest_ms(), Some(START_MS + world.monotonic_ms));
        assert_eq!(world.named().len(), usize::from(jump > 1));
        (1..4).for_each(|member| world.report(member, 0));
    }
}

#[test]
fn members_that_never_report_prevent_neither_a_start_nor_a_correction() {
    let mut world = World::start([0, HOURS, 0, 0, 0, 0]);
    world.report(0, 0);
    assert!(world.cluster.clock_vote().awaits_reports());
    world.run(0..3);
    assert!(!world.cluster.clock_vote().awaits_reports());
    assert_eq!(world.errors(), [0; 6]);
    world.walls[0] = -HOURS;
    world.report(0, 0);
    assert!(!world.cluster.clock_vote().awaits_reports(), "a jump delays no timestamp");
}

#[test]
fn reports_that_waited_for_a_paused_leader_do_not_count() {
    let mut world = World::<4>::confirmed();
    world.monotonic_ms += 600_000;
    (1..4).for_each(|member| world.report(member, 600_000));
    assert_eq!(world.errors(), [0; 4]);
}

#[test]
fn a_ttl_that_begins_after_a_jump_counts_from_the_time_that_the_vote_chooses() {
    for (walls, chosen) in
        [([HOURS; 4], HOURS), ([-HOURS; 4], -HOURS), ([0, HOURS, 0, 0], 0), ([HOURS, HOURS, 0, 0], 0)]
    {
        for first in 0..4 {
            let mut world = World { walls, ..World::confirmed() };
            for turn in first..first + 10 {
                for member in 0..4 {
                    let start = world.ttl_margin(member).map(|margin| world.errors()[member] + 1000 * margin as i64);
                    assert!(start.is_none_or(|start| start == chosen), "{walls:?}: member {member} uses {start:?}");
                }
                world.monotonic_ms += 250;
                world.report(turn % 4, 0);
            }
            assert_eq!([0, 1, 2, 3].map(|member| world.ttl_margin(member)), [Some(0); 4], "{walls:?}");
        }
    }
}

#[test]
fn without_a_vote_a_ttl_counts_from_the_later_time() {
    for (jump, margin) in [(HOURS, 7_200), (-HOURS, 0)] {
        let mut world = World { walls: [jump; 4], ..World::confirmed() };
        assert_eq!(world.ttl_margin(1), None);
        world.monotonic_ms += 3_000;
        assert_eq!(world.ttl_margin(1), Some(margin));
        world.run(0..4);
        assert_eq!(world.ttl_margin(1), Some(0));
        world.walls = [0; 4];
        assert_eq!(world.ttl_margin(1), None, "the next jump is a new dispute");
    }
}
