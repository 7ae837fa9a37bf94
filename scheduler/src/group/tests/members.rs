//! Members come and go, and disks fail.

use std::sync::{Arc, Mutex};

use proto::metapb::Store;
use rand::RngExt;
use storage::MemEngine;

use super::clients::Clients;
use super::world::{CLUSTER_ID, World, options, record};
use crate::group::{Progress, Refused, found, identity};
use crate::state::Cluster;

fn leader(world: &mut World) -> u64 {
    world.run_until("leader", 5_000, |world| world.answering().is_some());
    world.answering().unwrap().0
}

#[test]
fn a_founder_goes_on_with_the_state_that_is_there() {
    let engine = MemEngine::new();
    let mut cluster = Cluster::open(engine.clone(), options(Some(CLUSTER_ID))).unwrap();
    cluster.put_store(&Store { id: 7, address: "a:1".into(), ..Default::default() }).unwrap();
    let founded = found(&engine, options(Some(4711)), record(1)).unwrap();
    assert_eq!(founded.cluster_id, CLUSTER_ID);
    assert_eq!(identity(&engine).unwrap(), Some(founded));
    let cluster = Cluster::open(engine, options(None)).unwrap();
    assert!(cluster.stores().get(7).is_ok());
}

#[test]
fn a_member_that_has_lost_its_disk_comes_back_in_its_own_place() {
    let mut world = World::with_members(1, 3);
    let leader = leader(&mut world);
    let lost = *world.nodes.keys().find(|id| **id != leader).unwrap();
    world.crash(lost, 1_000_000);
    // Same address, another disk.
    world.add_empty(9);
    let successor = proto::pdpb::Member { member_id: 9, ..record(lost) };
    world.run_until("successor", 20_000, |world| {
        let Some((leader, _)) = world.answering() else { return false };
        let done = world.drive(leader, |member| member.register(&successor, true));
        done == Some(Ok(Progress::Done))
    });
    world.run_until("vote", 20_000, |world| {
        let Some((leader, _)) = world.answering() else { return false };
        let voters = world.nodes[&leader].member.as_ref().unwrap().node.raft.tracker().voters().ids();
        let voters: Vec<u64> = voters.collect();
        voters.len() == 3 && voters.contains(&9) && !voters.contains(&lost)
    });
    let (leader, _) = world.answering().unwrap();
    let refused = world.drive(leader, |member| member.register(&record(lost), false)).unwrap();
    assert_eq!(refused, Err(Refused::Removed(lost)));
}

#[test]
fn every_member_learns_the_version_that_one_registers_again_with() {
    let mut world = World::with_members(1, 3);
    let upgraded = proto::pdpb::Member { git_hash: "0.1.3".into(), ..record(2) };
    world.run_until("the new version", 20_000, |world| {
        let Some((leader, _)) = world.answering() else { return false };
        world.drive(leader, |member| member.register(&upgraded, false));
        let mut members = world.nodes.values().map(|node| node.member.as_ref());
        members.all(|member| member.is_some_and(|member| member.view().members.get(&2) == Some(&upgraded)))
    });
}

#[test]
fn nobody_goes_without_whom_there_would_be_no_majority() {
    let mut world = World::with_members(2, 3);
    let leader = leader(&mut world);
    let others: Vec<u64> = world.nodes.keys().copied().filter(|id| *id != leader).collect();
    assert_eq!(world.drive(leader, |member| member.remove(17)), Some(Err(Refused::Unknown(17))));
    world.crash(others[0], 1_000_000);
    world.run_for(1_500);
    assert_eq!(world.drive(leader, |member| member.remove(others[1])), Some(Err(Refused::Needed(others[1]))));
    // The one that is down is not needed, nor is anybody asked for it.
    assert_eq!(world.drive(leader, |member| member.remove(others[0])), Some(Ok(Progress::Pending)));
    world.run_until("removal", 5_000, |world| {
        !world.nodes[&leader].member.as_ref().unwrap().view().members.contains_key(&others[0])
    });
}

#[test]
fn a_full_disk_ends_the_session_and_the_next_one_begins_with_all_that_was_written() {
    let mut world = World::new(3);
    let (only, session) = world.answering().unwrap();
    let faults = world.nodes[&only].engine.faults();
    faults.set_free_bytes(Some(0));
    let mut batch = storage::WriteBatch::new();
    batch.put(storage::Cf::Default, &b"key"[..], &b"value"[..]);
    world.drive(only, |member| member.propose(session, batch)).unwrap().unwrap();
    world.run_for(500);
    assert_eq!(world.answering(), None);
    faults.clear();
    world.run_until("session", 500, |world| world.answering().is_some());
    let (_, next) = world.answering().unwrap();
    assert!(next > session);
    let value = storage::Reader::get(&world.nodes[&only].engine, storage::Cf::Default, b"key").unwrap();
    assert_eq!(value.as_deref(), Some(&b"value"[..]));
}

/// Time passes, and a client asks any scheduler for something.
pub fn ask_somebody(world: &Arc<Mutex<World>>, clients: &mut Clients) {
    let node = {
        let mut world = world.lock().unwrap();
        let (pause, count) = (world.rng.random_range(0..20), world.nodes.len());
        world.run_for(pause);
        let index = world.rng.random_range(0..count);
        *world.nodes.keys().nth(index).unwrap()
    };
    clients.ask(node);
}

/// Lets clients ask until a condition holds, and for a while after that.
fn under_load(world: &Arc<Mutex<World>>, clients: &mut Clients, what: &str, mut holds: impl FnMut(&mut World) -> bool) {
    let holds_in_time = (0..5_000).any(|_| {
        ask_somebody(world, clients);
        holds(&mut world.lock().unwrap())
    });
    assert!(holds_in_time, "no {what}");
    (0..50).for_each(|_| ask_somebody(world, clients));
}

#[test]
#[ignore = "slow: make test-all PARTS=ci"]
fn members_come_and_go_while_clients_ask() {
    let mut answers = 0;
    for seed in 0..20 {
        let world = Arc::new(Mutex::new(World::with_members(seed, 3)));
        let mut clients = Clients::new(world.clone());
        for newcomer in 10..16 {
            world.lock().unwrap().add_empty(newcomer);
            under_load(&world, &mut clients, "new member", |world| {
                let Some((leader, _)) = world.answering() else { return false };
                world.drive(leader, |member| member.register(&record(newcomer), true)) == Some(Ok(Progress::Done))
            });
            // Whoever leads goes, in every other round.
            let going = {
                let world = world.lock().unwrap();
                let leader = world.answering().map(|(leader, _)| leader);
                let is_wanted = |id: &&u64| (newcomer % 2 == 0) == (Some(**id) == leader) && **id != newcomer;
                world.nodes.keys().find(is_wanted).copied()
            };
            let Some(going) = going else { continue };
            under_load(&world, &mut clients, "removal", |world| {
                let Some((leader, _)) = world.answering() else { return false };
                let _refused_or_not = world.drive(leader, |member| member.remove(going));
                !world.nodes[&leader].member.as_ref().unwrap().view().members.contains_key(&going)
            });
            world.lock().unwrap().nodes.remove(&going);
        }
        answers += clients.answers;
    }
    assert!(answers > 500, "only {answers} answers: the schedulers were hardly ever there");
}
