//! Slow, stalling, hung and full disks: who leads, who is named, and how long requests wait.

use std::sync::{Arc, Mutex};

use rand::RngExt;
use storage::WriteBatch;

use super::clients::Clients;
use super::world::{World, seed_count};
use crate::group::Position;
use crate::group::settings::KEPT_ENTRIES;
use crate::group::status::DiskFault;
use crate::group::transfer::Obstacle;

/// A group that member 1 leads.
fn group(seed: u64, size: u64) -> World {
    let mut world = World::with_members(seed, size);
    world.run_for(500);
    assert_eq!(leader(&world), Some(1));
    world
}

fn leader(world: &World) -> Option<u64> {
    world.answering().map(|(id, _)| id)
}

fn write(world: &mut World) -> Option<Position> {
    let (id, session) = world.answering()?;
    world.drive(id, |member| member.propose(session, WriteBatch::new()))?.ok()
}

fn known_fault(world: &World, by: u64, of: u64) -> Option<DiskFault> {
    world.member(by)?.status_of(of).disk_fault()
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Syncs(u64),
    /// For four seconds of every seven.
    Stalls,
    Hangs,
    Full,
}

/// Lets a second pass with a fault and a write.
fn suffer(world: &mut World, victims: &[u64], fault: Fault) {
    for id in victims {
        let node = world.nodes.get_mut(id).unwrap();
        match fault {
            Fault::Syncs(ms) => node.sync_ms = ms..=ms,
            Fault::Stalls => node.hung_until = world.now_ms / 7_000 * 7_000 + 4_000,
            Fault::Hangs => node.hung_until = u64::MAX,
            Fault::Full => node.engine.faults().set_free_bytes(Some(0)),
        }
    }
    write(world);
    world.run_for(1_000);
}

fn repair(world: &mut World) {
    for node in world.nodes.values_mut() {
        (node.sync_ms, node.hung_until) = (0..=0, 0);
        node.engine.faults().clear();
    }
}

#[test]
fn a_member_with_a_faulty_disk_does_not_lead_and_is_named_until_it_recovers() {
    for (fault, yield_seconds, name) in [
        (Fault::Syncs(300), 15, DiskFault::Slow),
        (Fault::Syncs(1_500), 2, DiskFault::Slow),
        (Fault::Stalls, 5, DiskFault::Slow),
        (Fault::Hangs, 2, DiskFault::Hung),
        (Fault::Full, 2, DiskFault::Full),
    ] {
        for victim in [1, 2] {
            let mut world = group(victim, 3);
            (0..yield_seconds).for_each(|_| suffer(&mut world, &[victim], fault));
            let serving = world.answering().filter(|(id, _)| *id != victim);
            let (leader, _) = serving.unwrap_or_else(|| panic!("{fault:?} on {victim}: no other leader"));
            (yield_seconds..24).for_each(|_| suffer(&mut world, &[victim], fault));
            for id in 1..=3 {
                assert_eq!(known_fault(&world, leader, id), (id == victim).then_some(name), "{fault:?} on {victim}");
            }
            let transfer = world.drive(leader, |member| member.transfer_leadership(victim));
            assert_eq!(transfer, Some(Err(Obstacle::Disk(victim))));
            repair(&mut world);
            world.run_until("recovery", 90_000, |world| known_fault(world, leader, victim).is_none());
            assert_eq!(world.answering(), serving, "{fault:?} on {victim}");
        }
    }
}

#[test]
fn a_leader_without_a_working_quorum_stays_and_ends_its_writes() {
    for (fault, name) in [(Fault::Hangs, DiskFault::Hung), (Fault::Full, DiskFault::Full)] {
        for (size, victims) in [(1, &[1][..]), (3, &[1, 2, 3]), (3, &[1, 2]), (3, &[2, 3])] {
            let mut world = group(1, size);
            let ((_, session), term) = (world.answering().unwrap(), world.member(1).unwrap().view().term);
            let member = world.nodes.get_mut(&1).unwrap().member.as_mut().unwrap();
            let position = member.propose(session, WriteBatch::new()).unwrap();
            (0..7).for_each(|_| suffer(&mut world, victims, fault));
            let member = world.member(1).unwrap();
            assert_eq!(member.outcome(position), Some(false), "{fault:?} on {victims:?}");
            assert!(member.view().leads && member.view().failure.is_some(), "{fault:?} on {victims:?}");
            assert!(victims.iter().all(|id| known_fault(&world, 1, *id) == Some(name)), "{fault:?} on {victims:?}");
            repair(&mut world);
            world.run_until("a new session", 2_000, |world| world.session(1).is_some_and(|new| new != session));
            assert_eq!(world.member(1).unwrap().view().term, term);
        }
    }
}

#[test]
fn slow_disks_elect_within_ten_syncs_and_timestamps_do_not_wait_for_them() {
    // Seed 36 used up a window of eight sync times.
    for seed in (0..seed_count(4)).chain([36]) {
        let mut world = group(seed, 3);
        let sync_ms = if seed < 2 { 700 } else { world.rng.random_range(700..3_000) };
        let slow: &[u64] = if seed % 4 == 3 { &[2] } else { &[1, 2, 3] };
        (0..8).for_each(|_| suffer(&mut world, slow, Fault::Syncs(sync_ms)));
        assert!(world.member(1).unwrap().view().leads, "seed {seed}");
        if seed % 2 == 0 {
            world.drive(1, |member| member.hand_over());
            world.run_for(1_000);
        }
        world.crash(1, u64::MAX / 2);
        world.run_until(&format!("leader in seed {seed}"), 10 * sync_ms, |world| leader(world).is_some());
        let (successor, world) = (leader(&world).unwrap(), Arc::new(Mutex::new(world)));
        let mut clients = Clients::new(world.clone());
        for round in 0..150 {
            let asked_ms = world.lock().unwrap().now_ms;
            assert!(clients.ask_timestamp(successor), "seed {seed}, round {round}");
            let mut world = world.lock().unwrap();
            assert!(round == 0 || world.now_ms == asked_ms, "seed {seed}: round {round} waited");
            write(&mut world);
            world.run_for(200);
        }
    }
}

#[test]
fn links_slower_than_the_lease_still_serve() {
    for latency_ms in [250, 500, 1_500] {
        let mut world = group(latency_ms, 3);
        world.latency_ms = latency_ms;
        world.crash(1, u64::MAX / 2);
        world.run_until("service", 20 * latency_ms, |world| (2..=3).any(|id| world.admit(id).is_some()));
    }
}

#[test]
fn the_log_is_compacted_and_snapshots_are_sent_while_writes_are_in_flight() {
    let mut world = group(1, 3);
    world.nodes.values_mut().for_each(|node| node.sync_ms = 1..=30);
    world.crash(3, u64::MAX / 2);
    world.run_until("its silence", 3_000, |world| !world.member(1).unwrap().peers.is_heard(3));
    let (_, session) = world.answering().unwrap();
    for round in 0..40 {
        let count = if round < 17 { KEPT_ENTRIES / 8 } else { 1 };
        world.drive(1, |member| (0..count).for_each(|_| _ = member.propose(session, WriteBatch::new()).unwrap()));
        world.run_for(20);
        if round == 25 {
            world.start(3);
        }
    }
    world.run_for(1_000);
    let [leader, returned] = [1, 3].map(|id| world.member(id).unwrap());
    assert_eq!(returned.view().applied, leader.node.raft.last_index());
    assert_eq!((returned.node.raft.log_term(2 * KEPT_ENTRIES), leader.corruption()), (None, None));
}

#[test]
fn a_member_with_entries_that_the_leader_has_lost_is_named_until_it_is_replaced() {
    let mut world = group(1, 3);
    let backups = [1, 2].map(|id| (id, world.nodes[&id].engine.crash_image(0)));
    (0..3).for_each(|_| suffer(&mut world, &[], Fault::Full));
    world.cut_off.extend(1..=3);
    world.run_for(100);
    for (id, backup) in backups {
        world.crash(id, 0);
        world.nodes.get_mut(&id).unwrap().engine = backup;
        world.cut_off.remove(&id);
    }
    world.run_until("leader", 5_000, |world| leader(world).is_some());
    world.cut_off.clear();
    world.run_for(1_000);
    let member = world.member(leader(&world).unwrap()).unwrap();
    assert_eq!([1, 2, 3].map(|id| member.status_of(id).has_diverged), [false, false, true]);

    // After a restart, the leader has only a snapshot for it, which shows no conflict.
    let kept = world.member(3).unwrap().view().applied;
    world.cut_off.insert(3);
    world.crash(3, 0);
    let id = leader(&world).unwrap();
    world.run_until("a compacted log", 60_000, |world| {
        (0..50).for_each(|_| _ = write(world));
        world.member(id).unwrap().node.raft.first_index() > kept + 1
    });
    world.cut_off.clear();
    world.run_for(5_000);
    let member = world.member(leader(&world).unwrap()).unwrap();
    assert!(member.status_of(3).has_diverged && world.member(3).unwrap().view().applied <= kept);

    let replacement = proto::pdpb::Member { member_id: 9, ..member.view().members[&3].clone() };
    world.crash(3, 1_000_000);
    world.add_empty(9);
    world.run_until("the replacement's vote", 20_000, |world| {
        let Some(id) = leader(world) else { return false };
        world.drive(id, |member| member.register(&replacement, true));
        world.member(id).unwrap().node.raft.tracker().voters().ids().eq([1, 2, 9])
    });
    world.run_for(1_000);
    let member = world.member(leader(&world).unwrap()).unwrap();
    assert!(member.view().members.keys().all(|id| !member.status_of(*id).has_diverged));
}
