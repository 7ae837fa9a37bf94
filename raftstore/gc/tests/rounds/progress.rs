//! When the rounds delete, and that nothing blocked or failing delays the rest.

use storage::{Cf, raw::value};
use store_gc::Settings;

use crate::world::{INTERVAL, SCOPES, START_MS, World, key};

fn write_expiring(world: &mut World, scope: usize, seconds: u64) {
    world.write(scope, Cf::Raw, key(scope).at(10), value::encode(b"v", START_MS / 1000 + seconds));
}

#[test]
fn versions_are_deleted_two_rounds_after_reads_are_rejected_and_clean_regions_are_skipped() {
    let mut world = World::new();
    world.make_garbage();
    world.start(world.leader);
    world.run(2);
    assert_eq!((world.reads(world.leader, 29), world.has(world.leader, Cf::Write)), (["rejected"; 2], [true; 2]));
    world.run(3);
    assert_eq!(world.has(world.leader, Cf::Write), [false; 2]);
    world.shared.sweep_steps.set(0);
    world.run(3);
    assert_eq!(world.shared.sweep_steps.get(), 0);
}

#[test]
fn a_blocked_region_delays_no_other_and_continues_later() {
    for blocked in 0..2 {
        let mut world = World::new();
        world.make_garbage();
        (0..2).for_each(|scope| write_expiring(&mut world, scope, if scope == blocked { 0 } else { 4 }));
        world.cluster.tick(3);
        let region_id = world.regions[blocked].id;
        // As with full followers: heartbeats pass, and entries do not.
        world.cluster.lost = Box::new(move |raft| {
            raft.region_id == region_id && raft.message.as_ref().is_some_and(|message| !message.entries.is_empty())
        });
        let router = world.router(world.leader);
        let last_index = || router.statuses().iter().find(|status| status.region.id == region_id).unwrap().last;
        let before = last_index();
        world.start(world.leader);
        world.run(10);
        for cf in [Cf::Write, Cf::Raw] {
            assert_eq!(world.has(world.leader, cf), [blocked == 0, blocked == 1], "{cf:?}");
        }
        world.cluster.lost = Box::new(|_| false);
        world.cluster.tick(5);
        assert_eq!(last_index(), before + 2, "one proposal of each loop");
        write_expiring(&mut world, blocked, 0);
        world.run(3);
        assert_eq!([Cf::Write, Cf::Raw].map(|cf| world.has(world.leader, cf)), [[false; 2]; 2]);
    }
}

#[test]
fn a_snapshot_keeps_its_life_time_when_timestamps_jump() {
    let mut world = World::new();
    world.start_with(world.leader, Settings::new(INTERVAL).life_time(10 * INTERVAL));
    for jump in 0..2 {
        let snapshot = storage::mvcc::timestamp(START_MS + jump * (7_200_000 + 15_000), 0);
        world.shared.lead_ms.set((jump + 1) * 7_200_000);
        world.run(8);
        assert!(world.safe_points().iter().all(|safe_point| *safe_point < snapshot));
        world.run(7);
        let after_jump = storage::mvcc::timestamp(START_MS + world.shared.lead_ms.get(), 0);
        assert!(world.safe_points().iter().all(|safe_point| *safe_point > after_jump));
    }
}

#[test]
fn a_hung_collection_delays_no_other_scope() {
    for hung in SCOPES {
        let mut world = World::new();
        world.shared.hung.replace(vec![hung]);
        world.start_with(world.leader, Settings::new(INTERVAL).life_time(INTERVAL));
        world.run(3);
        let before = world.safe_points();
        world.run(3);
        assert_eq!([0, 1].map(|scope| world.safe_points()[scope] > before[scope]), SCOPES.map(|scope| scope != hung));
    }
}

#[test]
fn old_reads_wait_during_a_scheduler_outage_and_the_rounds_resume_after_it() {
    let mut world = World::new();
    world.start(world.leader);
    world.run(1);
    world.shared.cut_off.replace([world.leader].into());
    world.make_garbage();
    write_expiring(&mut world, 0, 0);
    world.run(5);
    assert_eq!(world.reads(world.leader, 40), ["delayed"; 2]);
    world.shared.cut_off.take();
    world.run(5);
    assert_eq!(world.reads(world.leader, 40), ["served"; 2]);
    assert_eq!([Cf::Write, Cf::Raw].map(|cf| world.has(world.leader, cf)), [[false; 2]; 2]);
}

#[test]
fn a_store_clock_that_is_ahead_expires_nothing_early() {
    let mut world = World::new();
    world.shared.skew_ms.set(3_600_000);
    write_expiring(&mut world, 0, 100);
    write_expiring(&mut world, 1, 1);
    world.start(world.leader);
    world.run(5);
    assert_eq!(world.has(world.leader, Cf::Raw), [true, false]);
}
