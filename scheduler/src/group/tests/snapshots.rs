//! Snapshots that the member's owner builds, however long that takes.

use raft_core::{Error, Storage};
use storage::WriteBatch;

use super::world::World;
use crate::group::settings::KEPT_ENTRIES;
use crate::group::snapshots::StateImage;

/// The leader is member 1, and waits for the image for member 2.
fn awaiting_image() -> World {
    let mut world = World::new(1);
    world.drive(1, |member| member.snapshots().offload_above(0));
    world.add_empty(2);
    world.register(2);
    await_request(&mut world);
    world
}

fn await_request(world: &mut World) {
    world.run_until("a request", 5_000, |world| world.drive(1, |member| member.snapshots().is_requested()).unwrap());
}

/// Passes the leader an image that was read before `meanwhile`.
fn build(world: &mut World, meanwhile: impl FnOnce(&mut World)) {
    let image = StateImage::read(&world.nodes[&1].engine, None);
    meanwhile(world);
    world.drive(1, |member| member.snapshots().finish(image));
}

fn serve_for_five_seconds(world: &mut World) {
    let end = world.now_ms + 5_000;
    while world.now_ms < end {
        world.step();
        assert!(world.answering().is_some());
    }
}

fn assert_no_snapshot(world: &World, to: u64) {
    let snapshot = world.member(1).unwrap().node.store().snapshot(0, to);
    assert!(matches!(snapshot, Err(Error::SnapshotTemporarilyUnavailable)), "{snapshot:?}");
}

#[test]
fn the_leader_serves_during_a_slow_build_and_then_sends_its_result() {
    let mut world = awaiting_image();
    build(&mut world, serve_for_five_seconds);
    assert_eq!(world.member(2).unwrap().view().applied, 0);
    world.run_until("the snapshot", 1_000, |world| world.member(2).unwrap().view().applied > 0);
}

#[test]
fn an_image_from_before_a_member_joined_is_built_again() {
    let mut world = awaiting_image();
    world.add_empty(3);
    build(&mut world, |world| world.register(3));
    assert_no_snapshot(&world, 3);
    await_request(&mut world);
}

#[test]
fn an_image_whose_recipient_has_gone_is_freed() {
    let mut world = awaiting_image();
    world.cut_off.insert(2);
    build(&mut world, serve_for_five_seconds);
    serve_for_five_seconds(&mut world);
    assert_no_snapshot(&world, 2);
}

#[test]
fn the_log_keeps_the_entries_after_an_image_until_its_recipient_has_them() {
    let mut world = awaiting_image();
    let write = |world: &mut World, count| {
        let session = world.session(1).unwrap();
        world.drive(1, |member| (0..count).for_each(|_| _ = member.propose(session, WriteBatch::new()).unwrap()));
        world.run_for(100);
    };
    build(&mut world, |world| [1, 2 * KEPT_ENTRIES, 1].into_iter().for_each(|count| write(world, count)));
    world.run_until("catching up", 2_000, |world| world.member(2).unwrap().view().applied > 2 * KEPT_ENTRIES);
    world.run_for(100);
    write(&mut world, 1);
    assert!(world.member(1).unwrap().node.store().first_index().unwrap() > KEPT_ENTRIES);
}
