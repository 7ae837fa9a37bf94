//! Whatever happens to the schedulers, clients are told nothing twice, nothing that is older than what they know, and nothing that is lost.

use std::sync::{Arc, Mutex};

use rand::RngExt;
use storage::engine::mem::MemFault;

use super::clients::Clients;
use super::world::{World, seed_count};
use crate::group::TICK_MS;

/// Something goes wrong, or is healed.
pub fn disturb(world: &mut World) {
    let ids: Vec<u64> = world.nodes.keys().copied().collect();
    let leader = world.answering().map(|(id, _)| id);
    let any = ids[world.rng.random_range(0..ids.len())];
    // What happens to the leader is what matters most.
    let victim = leader.filter(|_| world.rng.random()).unwrap_or(any);
    match world.rng.random_range(0..10) {
        0..3 => {
            let down_ms = [0, 100, 3_000][world.rng.random_range(0..3)];
            world.crash(victim, down_ms);
        }
        3..6 => drop(world.cut_off.insert(victim)),
        6 => {
            let for_ms = world.rng.random_range(0..2_000);
            world.stall(victim, for_ms);
        }
        7 => drop(world.drive(victim, |member| member.hand_over())),
        8 => world.loss = [0, 5, 30][world.rng.random_range(0..3)],
        _ => heal(world),
    }
    if world.cut_off.len() > 1 {
        world.cut_off.pop_first();
    }
    world.longest_delay_ms = [1, 20, 200][world.rng.random_range(0..3)];
}

/// A time from none to five election timeouts, each order of magnitude about as likely as the others.
fn any_duration(world: &mut World) -> u64 {
    let longest = 3_000 >> world.rng.random_range(0..12);
    world.rng.random_range(longest / 2..=longest)
}

/// Like [`disturb`], but also with suspends, and with disks and links of any speed.
fn disturb_timing(world: &mut World) {
    let any = world.rng.random_range(1..=world.nodes.len() as u64);
    let leader = world.nodes.keys().copied().find(|id| world.member(*id).is_some_and(|member| member.view().leads));
    let (victim, ms) = (leader.filter(|_| world.rng.random()).unwrap_or(any), any_duration(world));
    let (sync_ms, long_ms) = (world.rng.random_range(0..=ms)..=ms, world.rng.random_range(0..4_000));
    let node = world.nodes.get_mut(&victim).unwrap();
    match world.rng.random_range(0..12) {
        0 => node.sync_ms = sync_ms,
        1 => world.nodes.values_mut().for_each(|node| node.sync_ms = sync_ms.clone()),
        2 => node.hung_until = world.now_ms + 3 * long_ms,
        3 => node.engine.faults().fail_next(MemFault::DiskFull, long_ms / TICK_MS),
        4 => world.latency_ms = ms,
        5 | 6 => world.suspend(victim, long_ms),
        7 | 8 => heal(world),
        _ => disturb(world),
    }
}

pub fn heal(world: &mut World) {
    world.cut_off.clear();
    (world.loss, world.longest_delay_ms, world.latency_ms) = (0, 5, 0);
}

fn run(world: World, disturb: fn(&mut World)) -> u64 {
    let world = Arc::new(Mutex::new(world));
    let mut clients = Clients::new(world.clone());
    let end = world.lock().unwrap().now_ms + 60_000;
    loop {
        let node = {
            let mut world = world.lock().unwrap();
            if world.now_ms > end {
                break;
            }
            let pause = world.rng.random_range(0..20);
            world.run_for(pause);
            if world.rng.random_range(0..40) == 0 {
                disturb(&mut world);
            }
            let size = world.nodes.len();
            let index = world.rng.random_range(0..size);
            *world.nodes.keys().nth(index).unwrap()
        };
        clients.ask(node);
    }
    let mut world = world.lock().unwrap();
    heal(&mut world);
    for node in world.nodes.values_mut() {
        node.hung_until = 0;
        node.engine.faults().clear();
    }
    // The disks stay as slow as they are.
    let sync_ms = world.nodes.values().map(|node| *node.sync_ms.end()).max().unwrap();
    world.run_until("scheduler that answers after all is healed", 10_000 + 10 * sync_ms, |world| {
        let mut ids = 1..=world.nodes.len() as u64;
        world.nodes.values().all(|node| node.member.is_some()) && ids.any(|id| world.admit(id).is_some())
    });
    assert!(world.nodes.keys().all(|id| world.member(*id).unwrap().corruption().is_none()));
    clients.answers
}

#[test]
#[ignore = "slow: make test-all PARTS=ci"]
fn nothing_is_given_out_twice_and_nothing_acknowledged_is_lost() {
    let mut answers = 0;
    for seed in 0..60 {
        let size = [1, 3, 3, 5][seed as usize % 4];
        answers += std::panic::catch_unwind(|| run(World::with_members(seed, size), disturb))
            .unwrap_or_else(|_| panic!("seed {seed}, {size} members"));
    }
    assert!(answers > 10_000, "only {answers} answers: the schedulers were hardly ever there");
}

#[test]
#[ignore = "slow: make test-all PARTS=placement"]
fn the_same_holds_with_suspends_and_with_disks_and_links_of_any_speed() {
    let seeds = seed_count(12);
    let run = |seed: u64| {
        let mut world = World::with_members(seed, [1, 3, 3, 5][seed as usize % 4]);
        if seed % 3 == 1 {
            world.let_clocks_stop();
        }
        run(world, disturb_timing)
    };
    let answers =
        (0..seeds).map(|seed| std::panic::catch_unwind(|| run(seed)).unwrap_or_else(|_| panic!("seed {seed}")));
    assert!(answers.sum::<u64>() > 100 * seeds, "the schedulers were hardly ever there");
}

#[test]
fn a_resumed_leader_serves_nothing_even_if_its_clock_has_stopped() {
    for clocks_stop in [false, true] {
        let mut world = World::with_members(1, 3);
        if clocks_stop {
            world.let_clocks_stop();
        }
        world.run_for(3_000);
        let old = (1..=3).find(|id| world.admit(*id).is_some()).unwrap();
        world.suspend(old, 3_000);
        world.run_for(2_800);
        assert!((1..=3).any(|id| id != old && world.admit(id).is_some()));
        world.run_for(200);
        assert!(world.member(old).unwrap().view().leads);
        assert_eq!(world.admit(old), None);
    }
}

#[test]
fn the_end_of_the_leader_costs_less_than_two_seconds() {
    let mut longest = 0;
    for seed in 0..100 {
        let mut world = World::with_members(seed, 3);
        world.run_until("leader", 5_000, |world| world.answering().is_some());
        let (leader, _) = world.answering().unwrap();
        world.crash(leader, 1_000_000);
        longest = longest.max(world.run_until("successor", 5_000, |world| world.answering().is_some()));
    }
    assert!(longest < 1_800, "{longest} ms");
}

#[test]
fn a_leader_that_stops_in_order_costs_next_to_nothing() {
    for seed in 0..20 {
        let mut world = World::with_members(seed, 3);
        world.run_until("leader", 5_000, |world| world.answering().is_some());
        let (leader, _) = world.answering().unwrap();
        world.run_for(10 * TICK_MS);
        assert_eq!(world.drive(leader, |member| member.hand_over()), Some(true));
        let gap = world.run_until("successor", 5_000, |world| world.answering().is_some_and(|(id, _)| id != leader));
        assert!(gap < 100, "seed {seed}: {gap} ms");
    }
}
