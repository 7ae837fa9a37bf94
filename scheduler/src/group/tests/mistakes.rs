//! An operator restores, copies, swaps and wipes directories, among all other faults, and follows health's remedy.
//!
//! The clients find any lost write. S-NAMED: once the faults end, each member is level with the leader, or the leader
//! reports it as outdated. S-FALSE: no intact directory is ever reported.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use proto::pdpb;
use rand::RngExt;
use rand::seq::IndexedRandom;
use storage::MemEngine;

use super::clients::Clients;
use super::faults::{disturb, heal};
use super::members::ask_somebody;
use super::world::{CLUSTER_ID, World, record, seed_count};
use crate::group::transfer::Obstacle;
use crate::group::{Identity, Progress, Refused, identity, join};

/// After this time with writes, every member has stored that the others are past a backup.
const WITNESSED_MS: u64 = 3_000;
/// The address of a second process.
const SPARE: u64 = 50;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    RestoreOldBackup,
    /// Only the leader knows better, so no other fault happens until it has spoken.
    RestoreRecentSnapshot,
    StartOldCopyToo,
    /// Nothing tells it from the original but its address, so no other fault happens until it is rejected.
    StartFreshCopyToo,
    SwapDirectories,
    WipeDirectory,
}

const MISTAKES: [Mistake; 6] = [
    Mistake::RestoreOldBackup,
    Mistake::RestoreRecentSnapshot,
    Mistake::StartOldCopyToo,
    Mistake::StartFreshCopyToo,
    Mistake::SwapDirectories,
    Mistake::WipeDirectory,
];

struct Trial {
    world: Arc<Mutex<World>>,
    clients: Clients,
    /// The addresses whose directory has gone back in time.
    restored: BTreeSet<u64>,
    last_member_id: u64,
}

fn member_id(world: &World, address: u64) -> u64 {
    identity(&world.nodes[&address].engine).unwrap().unwrap().member_id
}

fn record_at(world: &World, address: u64) -> pdpb::Member {
    pdpb::Member { member_id: member_id(world, address), ..record(address) }
}

fn backup(world: &World, address: u64) -> MemEngine {
    world.nodes[&address].engine.crash_image(0)
}

fn restart_on(world: &mut World, address: u64, directory: MemEngine) {
    world.crash(address, 0);
    world.nodes.get_mut(&address).unwrap().engine = directory;
}

/// Registers the process at `address` with the leader, as it does itself. `None` while it has to wait.
fn register(world: &mut World, address: u64, is_new: bool) -> Option<Result<Progress, Refused>> {
    let (leader, _) = world.answering()?;
    let (candidate, own) = (record_at(world, address), record_at(world, leader));
    let is_rejected = world.member(leader)?.rival_of(&candidate, is_new, &own).is_some();
    world.drive(leader, |member| (!is_rejected).then(|| member.register(&candidate, is_new)))?
}

fn is_reported_outdated(world: &World, address: u64) -> bool {
    let leader = world.answering().and_then(|(leader, _)| world.member(leader));
    leader.is_some_and(|leader| leader.status_of(member_id(world, address)).is_outdated)
}

/// Whether a running member takes part in Raft, although its log ends before what the leader has counted.
fn hides_lost_entries(world: &World, address: u64) -> bool {
    let leader = world.answering().and_then(|(leader, _)| world.member(leader));
    let (Some(leader), Some(member)) = (leader, world.member(address)) else { return false };
    let matched = leader.node.raft.tracker().get(member.node.raft.id()).map_or(0, |progress| progress.matched);
    matched > member.node.raft.last_index() && !member.is_outdated() && !world.is_stalled(address)
}

impl Trial {
    fn new(seed: u64, size: u64) -> Self {
        let world = Arc::new(Mutex::new(World::with_members(seed, size)));
        Self { clients: Clients::new(world.clone()), world, restored: BTreeSet::new(), last_member_id: 100 }
    }

    fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap()
    }

    fn addresses(&self) -> Vec<u64> {
        self.world().nodes.keys().copied().collect()
    }

    fn run(&mut self, ms: u64, has_faults: bool) {
        let end = self.world().now_ms + ms;
        while self.world().now_ms < end {
            ask_somebody(&self.world, &mut self.clients);
            let mut world = self.world();
            if has_faults && world.rng.random_range(0..40) == 0 {
                disturb(&mut world);
            }
            for address in world.nodes.keys().filter(|address| !self.restored.contains(address)) {
                let is_outdated = world.member(*address).is_some_and(|member| member.is_outdated());
                assert!(!is_outdated, "S-FALSE: the intact directory at {address} counts as outdated");
            }
        }
    }

    fn run_until(&mut self, what: &str, mut holds: impl FnMut(&mut World) -> bool) {
        let deadline = self.world().now_ms + 30_000;
        while !holds(&mut self.world()) {
            let world = self.world();
            assert!(world.now_ms < deadline, "{what}: {}", world.describe());
            drop(world);
            self.run(1, false);
        }
    }

    /// Ends the faults, and waits until each member is level or named.
    fn settle(&mut self) {
        heal(&mut self.world());
        self.run_until("no leader", |world| world.answering().is_some());
        let committed = self.world().nodes.values().flat_map(|node| &node.member).map(|it| it.view().applied).max();
        let mut last_sound_ms = self.world().now_ms;
        self.run_until("S-NAMED: a member stays behind, and is not reported", |world| {
            if !world.nodes.keys().any(|address| hides_lost_entries(world, *address)) {
                last_sound_ms = world.now_ms;
            }
            assert!(world.now_ms < last_sound_ms + 1_000, "S-NAMED: a member lacks what it has acknowledged");
            let is_level = |address| world.member(address).is_some_and(|it| Some(it.view().applied) > committed);
            world.nodes.keys().all(|address| is_level(*address) || is_reported_outdated(world, *address))
        });
    }

    fn wipe(&mut self, address: u64) {
        self.last_member_id += 1;
        let directory = MemEngine::new();
        join(&directory, Identity { cluster_id: CLUSTER_ID, member_id: self.last_member_id }).unwrap();
        restart_on(&mut self.world(), address, directory);
        self.restored.remove(&address);
    }

    /// Lets every process register its address, and waits until all vote.
    fn complete(&mut self, new: Option<u64>) {
        heal(&mut self.world());
        for address in self.addresses() {
            let is_new = new == Some(address);
            self.run_until("no registration", |world| register(world, address, is_new) == Some(Ok(Progress::Done)));
        }
        self.run_until("not all vote", |world| {
            let voters = |address| world.member(address).map(|it| it.node.raft.tracker().voters().ids().count());
            world.nodes.keys().all(|address| voters(*address) == Some(world.nodes.len()))
        });
    }

    fn make(&mut self, mistake: Mistake, victim: u64, old_backup: MemEngine) {
        match mistake {
            Mistake::RestoreOldBackup => {
                self.restored.insert(victim);
                restart_on(&mut self.world(), victim, old_backup);
            }
            Mistake::RestoreRecentSnapshot => {
                self.settle();
                let snapshot = backup(&self.world(), victim);
                let age_ms = self.world().rng.random_range(0..500);
                self.run(age_ms, false);
                // A leader's newest state has no witness.
                if self.world().answering().is_some_and(|(leader, _)| leader != victim) {
                    self.restored.insert(victim);
                    restart_on(&mut self.world(), victim, snapshot);
                    self.settle();
                }
            }
            Mistake::StartOldCopyToo => {
                self.restored.insert(SPARE);
                self.world().add_node(SPARE, old_backup);
            }
            Mistake::StartFreshCopyToo => {
                self.settle();
                let copy = backup(&self.world(), victim);
                self.world().add_node(SPARE, copy);
                self.run(3_000, false);
                let mut world = self.world();
                assert_eq!(world.member(SPARE).unwrap().view().leader_id, 0, "S-ONE-START: a copy has a leader");
                assert_eq!(register(&mut world, SPARE, false), None, "S-ONE-START: a copy has registered");
                world.nodes.remove(&SPARE);
            }
            Mistake::SwapDirectories => {
                let mut world = self.world();
                let other = victim % world.nodes.len() as u64 + 1;
                [victim, other].into_iter().for_each(|address| world.crash(address, 0));
                let [first, second] = [victim, other].map(|address| world.nodes[&address].engine.clone());
                restart_on(&mut world, victim, second);
                restart_on(&mut world, other, first);
            }
            Mistake::WipeDirectory => self.wipe(victim),
        }
    }

    /// One mistake among faults, and its remedy.
    fn episode(&mut self, mistake: Mistake) {
        self.settle();
        let addresses = self.addresses();
        let victim = *addresses.choose(&mut self.world().rng).unwrap();
        let old_backup = backup(&self.world(), victim);
        self.run(WITNESSED_MS, false);
        let [before_ms, after_ms] = [4_000, 8_000].map(|longest| self.world().rng.random_range(0..longest));
        self.run(before_ms, true);
        self.make(mistake, victim, old_backup);
        self.run(after_ms, true);
        self.world().nodes.remove(&SPARE);
        if mistake != Mistake::WipeDirectory {
            self.settle();
        }
        let is_outdated = is_reported_outdated(&self.world(), victim);
        if is_outdated {
            self.wipe(victim);
        }
        self.complete((is_outdated || mistake == Mistake::WipeDirectory).then_some(victim));
        self.restored.clear();
    }
}

#[test]
#[ignore = "slow: make test-all PARTS=placement"]
fn no_mistake_with_a_directory_loses_a_write_or_goes_unnamed() {
    for seed in 0..seed_count(12) {
        let run = || {
            let mut trial = Trial::new(seed, [3, 3, 5][seed as usize % 3]);
            for _ in 0..3 {
                let mistake = *MISTAKES.choose(&mut trial.world().rng).unwrap();
                println!("seed {seed}: {mistake:?}");
                trial.episode(mistake);
            }
            assert!(trial.clients.answers > 100, "the schedulers were hardly ever there");
        };
        std::panic::catch_unwind(run).unwrap_or_else(|_| panic!("seed {seed}"));
    }
}

/// A group that member 1 leads, and backups that all members know to be old.
fn group_with_old_backups() -> (Trial, BTreeMap<u64, MemEngine>) {
    let mut trial = Trial::new(1, 3);
    let backups = (1..=3).map(|address| (address, backup(&trial.world(), address))).collect();
    trial.run(1_500, false);
    trial.restored.extend(1..=3);
    assert_eq!(trial.world().answering().unwrap().0, 1);
    (trial, backups)
}

fn assert_no_service(world: &mut World) {
    let end = world.now_ms + 4_000;
    world.run_until("end", 5_000, |world| {
        assert_eq!(world.answering(), None, "two members serve without an acknowledged write");
        world.now_ms > end
    });
}

#[test]
fn an_outdated_member_never_votes_again() {
    let mut trial = Trial::new(1, 3);
    trial.world().crash(3, u64::MAX / 2);
    let snapshot = backup(&trial.world(), 2);
    trial.run(200, false);
    let world = &mut *trial.world();
    restart_on(world, 2, snapshot);
    world.run_until("the report", 1_000, |world| is_reported_outdated(world, 2));
    assert!(world.member(1).unwrap().stop_obstacle(&[]).unwrap().unwrap().contains("outdated"));
    assert_eq!(world.drive(1, |member| member.transfer_leadership(2)), Some(Err(Obstacle::Outdated(2))));
    world.crash(1, u64::MAX / 2);
    world.crash(2, 0);
    world.start(2);
    assert!(world.member(2).unwrap().is_outdated(), "it has forgotten its mark");
    world.start(3);
    assert_no_service(world);
    world.start(1);
    world.run_until("a leader that it knows", 5_000, |world| world.member(2).unwrap().view().leader_id == 1);
}

#[test]
fn a_member_that_was_down_still_knows_that_a_directory_is_old() {
    let (mut trial, mut backups) = group_with_old_backups();
    trial.world().crash(3, u64::MAX / 2);
    trial.run(200, false);
    let world = &mut *trial.world();
    world.crash(1, u64::MAX / 2);
    restart_on(world, 2, backups.remove(&2).unwrap());
    world.start(3);
    assert_no_service(world);
    assert!(world.member(3).unwrap().status_of(2).is_outdated);
}

#[test]
fn a_backup_of_all_members_at_one_moment_is_not_outdated() {
    let (mut trial, backups) = group_with_old_backups();
    // No message outlives its process.
    trial.world().cut_off.extend(1..=3);
    trial.world().run_for(100);
    backups.into_iter().for_each(|(address, backup)| restart_on(&mut trial.world(), address, backup));
    (trial.clients, trial.restored) = (Clients::new(trial.world.clone()), BTreeSet::new());
    trial.settle();
}

#[test]
fn a_removed_member_that_returns_with_newer_entries_does_not_stop_the_group() {
    let (mut trial, _) = group_with_old_backups();
    let backups = [2, 3].map(|address| (address, backup(&trial.world(), address)));
    trial.run(1_500, false);
    let world = &mut *trial.world();
    world.cut_off.extend(1..=3);
    world.run_for(100);
    world.crash(1, u64::MAX / 2);
    backups.into_iter().for_each(|(address, backup)| restart_on(world, address, backup));
    world.cut_off.clear();
    world.run_until("the removal", 10_000, |world| {
        world
            .answering()
            .is_some_and(|(leader, _)| world.drive(leader, |it| it.remove(1)) == Some(Err(Refused::Unknown(1))))
    });
    world.run_for(200);
    world.start(1);
    world.run_for(2_000);
    assert!([2, 3].iter().all(|address| !world.member(*address).unwrap().is_outdated()));
}

#[test]
fn consent_gives_the_intact_member_a_majority_and_loses_nothing_that_it_has() {
    let (mut trial, mut backups) = group_with_old_backups();
    for address in [2, 3] {
        restart_on(&mut trial.world(), address, backups.remove(&address).unwrap());
    }
    trial.world().run_for(2_000);
    assert_no_service(&mut trial.world());
    trial.world().crash(2, 0);
    trial.world().start(2);
    trial.world().drive(2, |member| member.accept_loss());
    trial.settle();
    trial.world().crash(2, 0);
    trial.settle();
    assert_eq!([2, 3].map(|address| is_reported_outdated(&trial.world(), address)), [false, true]);
}

#[test]
fn a_sole_voter_from_before_the_others_joined_stops_serving() {
    let mut world = World::new(1);
    let alone = backup(&world, 1);
    for id in [2, 3] {
        world.add_empty(id);
        world.register(id);
    }
    world.run_for(1_000);
    world.crash(1, 0);
    world.cut_off.insert(1);
    restart_on(&mut world, 1, alone);
    world.run_for(100);
    world.cut_off.clear();
    world.run_until("its retirement", 400, |world| world.member(1).unwrap().is_outdated());
    assert!(!world.member(1).unwrap().view().leads);
}

#[test]
fn a_newcomer_does_not_take_the_address_of_a_running_member() {
    let mut world = World::with_members(1, 3);
    let rival = |world: &World, address| {
        world.member(1).unwrap().rival_of(&pdpb::Member { member_id: 9, ..record(address) }, true, &record(1))
    };
    assert!(rival(&world, 1).is_some() && rival(&world, 2).is_some());
    world.crash(2, u64::MAX / 2);
    world.run_until("a free address", 2_500, |world| rival(world, 2).is_none());
}

#[test]
fn a_member_that_is_shutting_down_or_cannot_write_makes_no_quorum() {
    for is_stopping in [false, true] {
        let mut world = World::with_members(1, 3);
        if is_stopping {
            world.drive(2, |member| member.process.is_stopping = true);
        } else {
            world.nodes[&2].engine.faults().set_free_bytes(Some(0));
        }
        world.run_for(6_000);
        assert!(world.member(1).unwrap().stop_obstacle(&[3]).unwrap().is_some());
        assert_eq!(world.drive(1, |member| member.remove(3)), Some(Err(Refused::Needed(3))));
    }
}
