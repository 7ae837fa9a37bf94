//! A safe point is as durable as the deletions that it covers.

use proto::{
    format,
    pdpb::{GcBarrierInfo, GlobalGcBarrierInfo},
};
use scheduler::ext::gc::GcCaller;
use storage::{Cf, mvcc::timestamp};
use store_gc::Settings;

use crate::world::{INTERVAL, KEYSPACE, START_MS, World, before_any_gc, key, restore_keyspace};

/// The leader sweeps. The follower has polled only before, when the safe points were 0.
fn sweep(world: &mut World) {
    world.start(world.follower());
    world.run(1);
    world.shared.cut_off.replace([world.follower()].into());
    world.start(world.leader);
    world.run(1);
    world.make_garbage();
    world.run(5);
    world.cluster.tick(3);
}

fn assert_follower_alone_keeps_the_safe_points(world: &mut World) {
    let follower = world.follower();
    assert_eq!((world.has(follower, Cf::Write), world.reads(follower, 29)), ([false; 2], ["rejected"; 2]));
    world.cluster.crash(follower, usize::MAX);
    world.recover(&[follower]);
    assert_eq!(world.safe_points(), [30, 31]);
    world.cluster.start(follower);
    assert_eq!(world.reads(follower, 29), ["rejected"; 2]);
    world.shared.cut_off.take();
    world.start(follower);
    world.run(1);
    assert_eq!((world.reads(follower, 30), world.reads(follower, 31)), (["served", "rejected"], ["served"; 2]));
}

#[test]
fn the_safe_point_survives_on_a_follower_that_applied_the_sweep() {
    let mut world = World::new();
    sweep(&mut world);
    assert_follower_alone_keeps_the_safe_points(&mut world);
}

#[test]
fn the_safe_point_survives_on_a_follower_that_received_a_snapshot() {
    let mut world = World::new();
    let follower = world.follower();
    world.cluster.isolated.insert(follower);
    sweep(&mut world);
    for ts in 0..60 {
        (0..2).for_each(|scope| world.write(scope, Cf::Default, key(scope).at(ts), "v".into()));
        world.cluster.tick(1);
    }
    world.cluster.isolated.clear();
    world.cluster.tick(50);
    assert_eq!(world.has(follower, Cf::Default), [true; 2]);
    assert!(world.router(world.leader).metrics().snapshots_generated.get() >= 2);
    assert_follower_alone_keeps_the_safe_points(&mut world);
}

#[test]
fn stores_correct_a_scheduler_from_an_old_backup() {
    let mut world = World::new();
    sweep(&mut world);
    world.shared.scheduler.replace(before_any_gc(&world.cluster));
    world.run(2);
    assert_eq!((world.safe_points(), world.reads(world.leader, 29)), ([30, 31], ["rejected"; 2]));
}

#[test]
fn all_history_is_rejected_if_an_earlier_release_may_have_swept() {
    let mut world = World::new();
    let store = world.follower();
    world.router(store).features().set(format::THIRD, false);
    world.start(store);
    world.run(1);
    // The second recovery has only the store's copy of the first one's bound.
    for proven in [format::SECOND, format::FOURTH] {
        world.recover(&[store]);
        let features = world.shared.scheduler.borrow().features(START_MS).unwrap();
        assert_eq!((features.format, features.exact_splits), (proven, false));
        assert_eq!(world.safe_points(), [0; 2], "nothing may be swept before the locks are resolved");
        assert_eq!(world.shared.scheduler.borrow().txn_safe_point(None, START_MS).unwrap(), timestamp(START_MS, 0));
        world.router(store).features().set(format::FOURTH, false);
        world.run(2);
        assert_eq!(world.reads(store, timestamp(START_MS, 0) - 1), ["rejected"; 2]);
        assert_eq!(world.reads(store, timestamp(START_MS, 1)), ["served"; 2]);
    }
}

#[test]
fn barriers_are_rebuilt_from_the_newest_copy_and_a_keyspace_waits_for_its_config() {
    let mut world = World::new();
    let (shared, caller) = (world.shared.clone(), GcCaller::Application);
    let scheduler = || shared.scheduler.borrow_mut();
    let barrier = |name: &str, barrier_ts| GcBarrierInfo { barrier_id: name.to_owned(), barrier_ts, ttl_seconds: 600 };
    scheduler().set_gc_barrier(None, caller, barrier("finished", 35), START_MS).unwrap();
    sweep(&mut world);
    scheduler().delete_gc_barrier(None, caller, "finished", START_MS).unwrap();
    scheduler().advance_txn_safe_point(None, 40, START_MS).unwrap();
    scheduler().set_gc_barrier(Some(KEYSPACE), caller, barrier("feed", 50), START_MS).unwrap();
    let global = GlobalGcBarrierInfo { barrier_id: "backup".to_owned(), barrier_ts: 60, ttl_seconds: 600 };
    scheduler().set_global_gc_barrier(global, START_MS).unwrap();
    world.start_with(world.leader, Settings::new(INTERVAL).life_time(INTERVAL));
    // The second recovery must not take the limit of the unnamed keyspace for a barrier.
    for _ in 0..2 {
        world.run(1);
        world.recover(&[1, 2, 3]);
    }
    let mut collect = || {
        world.run(2);
        world.safe_points()
    };
    assert_eq!(collect(), [40, 31]);
    restore_keyspace(&mut scheduler());
    assert_eq!(collect(), [40, 50]);
    scheduler().delete_gc_barrier(Some(KEYSPACE), caller, "feed", START_MS).unwrap();
    assert_eq!(collect(), [40, 60]);
    scheduler().delete_global_gc_barrier("backup", START_MS).unwrap();
    assert!(collect()[1] > 60);
}

#[test]
fn the_manual_says_what_a_recovery_does_with_every_scheduler_record() {
    let manual = include_str!("../../../../docs/internals/scheduler.md");
    let constants = include_str!("../../../../scheduler/src/state/records.rs").split("&[u8] = b\"").skip(1);
    let records: Vec<_> = constants.filter_map(|rest| rest.split('"').next()).collect();
    assert!(records.contains(&"gc_safe_point"));
    for record in records {
        assert!(manual.contains(&format!("`{record}`")), "scheduler.md does not list the record {record}");
    }
}
