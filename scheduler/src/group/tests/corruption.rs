//! A member that cannot read its state or its log resigns, never serves again, and still votes.

use storage::{Cf, Durability, Engine, WriteBatch};

use super::world::World;

fn leader(world: &mut World) -> u64 {
    world.run_until("leader", 5_000, |world| world.answering().is_some());
    world.answering().unwrap().0
}

fn corrupt(world: &mut World, id: u64) {
    world.drive(id, |member| member.mark_corrupted(&storage::Error::Corrupted { message: "000012.sst".into() }));
}

#[test]
fn a_corrupted_leader_resigns_and_only_votes_from_then_on() {
    for seed in 0..10 {
        let mut world = World::with_members(seed, 3);
        let corrupted = leader(&mut world);
        // In half of the seeds the transfer is lost.
        world.loss = seed % 2 * 100;
        corrupt(&mut world, corrupted);
        world.run_for(seed % 2 * 600);
        world.loss = 0;
        for _ in 0..4 {
            let current = leader(&mut world);
            assert_ne!(current, corrupted, "seed {seed}");
            world.run_for(500);
            assert_eq!(world.drive(current, |member| member.corrupted_members()), Some([corrupted].into()));
            world.drive(current, |member| member.hand_over());
            world.run_until("transfer to the intact member", 200, |world| world.answering().is_some());
            let successor = leader(&mut world);
            world.run_for(500);
            world.crash(successor, 1_000_000);
            world.run_until("election", 5_000, |world| {
                assert!(!world.nodes[&corrupted].member.as_ref().unwrap().view().leads, "seed {seed}");
                world.answering().is_some()
            });
            world.start(successor);
        }
    }
}

#[test]
fn a_corrupted_member_with_the_only_complete_log_passes_it_on() {
    for seed in 0..10 {
        let mut world = World::with_members(seed, 3);
        let old = leader(&mut world);
        let (session, corrupted, lagging) = (world.session(old).unwrap(), old % 3 + 1, (old + 1) % 3 + 1);
        corrupt(&mut world, corrupted);
        world.cut_off.insert(lagging);
        world.drive(old, |member| member.propose(session, WriteBatch::new()).unwrap());
        world.run_for(100);
        world.crash(old, 1_000_000);
        world.cut_off.clear();
        world.run_until("successor", 8_000, |world| world.answering().is_some());
        assert_eq!(leader(&mut world), lagging, "seed {seed}");
    }
}

#[test]
fn a_sole_corrupted_member_tells_clients_the_cause() {
    let mut world = World::new(1);
    corrupt(&mut world, 1);
    world.run_for(3_000);
    let response = world.drive(1, |member| member.view().answering_at(0)).flatten();
    assert!(matches!(response, Some(Err(storage::Error::Corrupted { .. }))), "{response:?}");
}

#[test]
fn a_leader_that_cannot_read_entries_for_a_follower_resigns() {
    let mut world = World::with_members(1, 3);
    let corrupted = leader(&mut world);
    let (session, lagging) = (world.session(corrupted).unwrap(), corrupted % 3 + 1);
    world.crash(lagging, 1_000_000);
    for _ in 0..5 {
        world.drive(corrupted, |member| member.propose(session, WriteBatch::new()).unwrap());
    }
    world.run_for(500);
    let last = world.drive(corrupted, |member| member.view().applied).unwrap();
    let mut damage = WriteBatch::new();
    damage.delete(Cf::Raft, crate::state::records::key_of(b"entry/", last - 2));
    world.nodes[&corrupted].engine.write(damage, Durability::Sync).unwrap();
    world.start(lagging);
    world.run_until("catching up", 5_000, |world| world.nodes[&lagging].member.as_ref().unwrap().view().applied > last);
    assert_ne!(leader(&mut world), corrupted);
}

/// The last entry can have many MiB. Its absence shows any read of it.
#[test]
fn an_idle_group_reads_no_entry() {
    let mut world = World::with_members(1, 3);
    let current = leader(&mut world);
    world.run_for(500);
    for node in world.nodes.values() {
        let mut damage = WriteBatch::new();
        damage.delete_range(Cf::Raft, "entry/", "entry0");
        node.engine.write(damage, Durability::Sync).unwrap();
    }
    world.run_for(2_000);
    assert_eq!(leader(&mut world), current);
    assert!((1..=3).all(|id| world.member(id).unwrap().corruption().is_none()));
}
