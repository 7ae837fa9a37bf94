//! What an operator asks before maintenance: a leadership transfer, and whether a member can stop. The world checks at
//! every step that at most one member serves.

use storage::{Cf, WriteBatch};

use super::world::World;
use crate::group::transfer::Obstacle;

/// A group whose followers have all responded to its leader, and that leader.
fn settled(seed: u64, size: u64) -> (World, u64) {
    let mut world = World::with_members(seed, size);
    let leader = next_leader(&mut world);
    (world, leader)
}

fn next_leader(world: &mut World) -> u64 {
    world.run_until("leader", 5_000, |world| world.answering().is_some());
    world.run_for(300);
    world.answering().unwrap().0
}

fn transfer(world: &mut World, from: u64, to: u64) -> Result<(), Obstacle> {
    world.drive(from, |member| member.transfer_leadership(to)).unwrap()
}

#[test]
fn the_named_member_leads_sooner_than_after_an_election_timeout() {
    for seed in 0..20 {
        let size = [3, 5][seed as usize % 2];
        let (mut world, mut leader) = settled(seed, size);
        for _ in 0..size {
            let to = leader % size + 1;
            assert_eq!(transfer(&mut world, leader, to), Ok(()), "seed {seed}");
            assert_eq!(world.answering(), None, "seed {seed}: the lease ends with the request");
            world.run_until("the new leader", 300, |world| world.session(to).is_some());
            leader = next_leader(&mut world);
            assert_eq!(leader, to, "seed {seed}");
        }
    }
}

#[test]
fn a_repeated_or_rejected_transfer_does_not_interrupt_the_leader() {
    let (mut world, leader) = settled(1, 5);
    let [dead, corrupted, lagging] = [0, 1, 2].map(|offset| (leader + offset) % 5 + 1);
    world.add_empty(6);
    world.register(6);
    world.crash(dead, 1_000_000);
    let corruption = storage::Error::Corrupted { message: "a bad block".to_owned() };
    world.drive(corrupted, |member| member.mark_corrupted(&corruption));
    world.run_for(1_000);
    let (_, session) = world.answering().unwrap();

    assert_eq!(transfer(&mut world, leader, leader), Ok(()));
    assert_eq!(transfer(&mut world, lagging, leader), Err(Obstacle::NotLeading));
    assert_eq!(transfer(&mut world, leader, 17), Err(Obstacle::Unknown(17)));
    assert_eq!(transfer(&mut world, leader, 6), Err(Obstacle::Learner(6)));
    assert_eq!(transfer(&mut world, leader, dead), Err(Obstacle::Unresponsive(dead)));
    assert_eq!(transfer(&mut world, leader, corrupted), Err(Obstacle::Corrupted(corrupted)));
    for _ in 0..100 {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Default, &b"key"[..], &b"value"[..]);
        world.drive(leader, |member| member.propose(session, batch)).unwrap().unwrap();
    }
    assert_eq!(transfer(&mut world, leader, lagging), Err(Obstacle::Lagging(lagging)));
    world.run_for(2_000);
    assert_eq!(world.answering(), Some((leader, session)));
}

#[test]
fn another_member_leads_if_the_named_one_dies_during_the_transfer() {
    for seed in 0..20 {
        let (mut world, leader) = settled(seed, 3);
        let to = leader % 3 + 1;
        world.crash(to, 1_000_000);
        assert_eq!(transfer(&mut world, leader, to), Ok(()), "seed {seed}");
        assert_ne!(next_leader(&mut world), to, "seed {seed}");
    }
}

/// The successor needs no vote of the old leader, and its voters wait for no lease.
#[test]
fn the_leader_takes_no_new_lease_while_its_successor_is_late() {
    let (mut world, leader) = settled(1, 3);
    let to = leader % 3 + 1;
    world.stall(to, 200);
    assert_eq!(transfer(&mut world, leader, to), Ok(()));
    world.run_for(150);
    assert_eq!(world.answering(), None);
    world.cut_off.insert(leader);
    assert_eq!(next_leader(&mut world), to);
}

#[test]
fn a_member_can_stop_only_if_a_quorum_of_the_others_responds() {
    let (mut world, leader) = settled(1, 3);
    let [dead, other] = [0, 1].map(|offset| (leader + offset) % 3 + 1);
    let answers = |world: &mut World| {
        [&[][..], &[leader], &[other], &[dead], &[dead, other]]
            .map(|ids| world.drive(leader, |member| member.stop_obstacle(ids)).unwrap().unwrap().is_none())
    };
    assert_eq!(answers(&mut world), [true, true, true, true, false]);
    assert!(world.drive(other, |member| member.stop_obstacle(&[])).unwrap().is_err(), "only the leader knows");
    world.crash(dead, 3_000);
    // A learner does not make up for it.
    world.add_empty(4);
    world.register(4);
    world.run_for(600);
    assert_eq!(answers(&mut world), [false, false, false, true, false]);
    world.run_for(5_000);
    assert_eq!(answers(&mut world), [true, true, true, true, false]);
}
