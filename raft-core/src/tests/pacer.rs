//! Adaptive timeouts, in groups whose syncs and messages take many ticks.

use std::collections::BTreeMap;

use bytes::Bytes;
use eraftpb::Message;
use slog::{Discard, Logger, o};

use crate::rng::Rng;
use crate::{Config, MemStorage, RawNode, Ready, Role};

const TIMEOUT: usize = 12;

struct Member {
    node: RawNode<MemStorage>,
    /// Ticks for a sync, and for a message from or to this member.
    sync: usize,
    delay: usize,
    sends: bool,
    receives: bool,
    /// The Readies of the running sync, its end, and the Readies that wait for the next one.
    writing: Vec<Ready>,
    synced_at: usize,
    queued: Vec<Ready>,
}

impl Member {
    /// Returns the messages to send.
    fn work(&mut self, now: usize) -> Vec<Message> {
        let mut messages = Vec::new();
        loop {
            if self.node.has_ready() {
                let mut ready = self.node.ready();
                messages.append(&mut ready.messages);
                self.queued.push(ready);
            }
            if self.writing.is_empty() {
                self.writing = std::mem::take(&mut self.queued);
                self.synced_at = now + self.sync * usize::from(self.writing.iter().any(|ready| ready.must_sync));
            }
            if self.writing.is_empty() || now < self.synced_at {
                return messages;
            }
            for mut ready in self.writing.drain(..) {
                self.node.mut_store().append(&ready.entries);
                messages.append(&mut ready.persisted_messages);
                self.node.advance(ready);
            }
        }
    }
}

struct Group {
    members: Vec<Member>,
    in_flight: BTreeMap<usize, Vec<Message>>,
    now: usize,
}

impl Group {
    /// A fast group that member 0 leads.
    fn new(size: u64, seed: u64, is_adaptive: bool) -> Self {
        let member = |id| {
            let config =
                Config { id, seed, election_tick: TIMEOUT, pre_vote: true, check_quorum: true, ..Config::default() };
            let storage = MemStorage::with_voters(1..=size);
            let mut node = RawNode::new(&config, storage, &Logger::root(Discard, o!())).unwrap();
            if is_adaptive {
                node.enable_adaptive_timeouts();
            }
            let (writing, queued) = Default::default();
            Member { node, sync: 0, delay: 0, sends: true, receives: true, writing, synced_at: 0, queued }
        };
        let mut group = Group { members: (1..=size).map(member).collect(), in_flight: BTreeMap::new(), now: 0 };
        group.members[0].node.campaign().unwrap();
        group.run(2);
        group
    }

    /// One tick, in which every leader gets a proposal now and then.
    fn tick(&mut self) {
        self.now += 1;
        for member in &mut self.members {
            member.node.tick();
            if self.now.is_multiple_of(5) {
                let _not_leader = member.node.propose(Bytes::new(), "data".into());
            }
        }
        loop {
            for from in 0..self.members.len() {
                for message in self.members[from].work(self.now) {
                    let (from, to) = (&self.members[from], &self.members[message.to as usize - 1]);
                    if from.sends && to.receives {
                        self.in_flight.entry(self.now + from.delay.max(to.delay)).or_default().push(message);
                    }
                }
            }
            let Some(due) = self.in_flight.remove(&self.now) else { return };
            due.into_iter().for_each(|message| self.members[message.to as usize - 1].node.step(message).unwrap());
        }
    }

    fn run(&mut self, ticks: usize) {
        (0..ticks).for_each(|_| self.tick());
    }

    /// The ticks until the condition holds; `usize::MAX` if it never does.
    fn ticks_until(&mut self, holds: impl Fn(&Self) -> bool) -> usize {
        let is_reached = |_: &usize| {
            self.tick();
            holds(self)
        };
        (1..5_000).find(is_reached).unwrap_or(usize::MAX)
    }

    fn connect(&mut self, member: usize, is_connected: bool) {
        (self.members[member].sends, self.members[member].receives) = (is_connected, is_connected);
    }

    /// The connected leader that has committed in its term, and that term.
    fn leader(&self) -> Option<(usize, u64)> {
        let serves = |it: &Member| it.receives && it.node.raft.is_leader() && it.node.raft.committed_in_term();
        self.members.iter().position(serves).map(|leader| (leader, self.members[leader].node.raft.term()))
    }

    fn elect(&mut self) -> usize {
        self.ticks_until(|group| group.leader().is_some())
    }

    /// Isolates the leader, and runs until there is a candidate.
    fn candidate(&mut self) -> usize {
        self.members.iter_mut().for_each(|member| member.sync = 1);
        self.connect(0, false);
        let find = |group: &Self| group.members.iter().position(|it| it.node.raft.role() == Role::Candidate);
        self.ticks_until(|group| find(group).is_some());
        find(self).unwrap()
    }
}

/// Groups of three and five lose their leader while a random subset is slow. A successor must commit within `bound`
/// times the longest sync and delay, and must stay.
fn check_failovers(max_sync: u64, max_delay: u64, bound: usize) {
    for seed in 0..60 {
        let (mut rng, size) = (Rng::new(seed, 0), 3 + seed % 2 * 2);
        let mut group = Group::new(size, seed, true);
        let (sync, delay) = (rng.below(max_sync + 1) as usize, rng.below(max_delay + 1) as usize);
        for member in &mut group.members {
            let mut draw = |most: usize| [0, most, most, rng.below(most as u64 + 1) as usize][rng.below(4) as usize];
            (member.sync, member.delay) = (draw(sync), draw(delay));
        }
        group.run(rng.below(TIMEOUT as u64) as usize);
        (0..=rng.below(size / 2) as usize).for_each(|member| group.connect(member, false));
        let times = Vec::from_iter(group.members.iter().map(|it| (it.sync, it.delay, it.sends)));
        let ticks = group.elect();
        assert!(ticks <= 6 * TIMEOUT + bound * (sync + 2 * delay), "seed {seed}, {times:?}: {ticks} ticks");
        let leader = group.leader();
        group.run(4 * (TIMEOUT + sync + delay));
        assert_eq!(group.leader(), leader, "seed {seed}, {times:?}");
    }
}

#[test]
fn slow_disks_elect_a_stable_leader() {
    check_failovers(200, 0, 8);
}

#[test]
fn slow_links_elect_a_stable_leader() {
    check_failovers(0, 60, 10);
}

#[test]
fn slow_disks_behind_slow_links_elect_a_stable_leader() {
    check_failovers(60, 60, 10);
}

#[test]
fn split_votes_end_on_slow_links_when_every_vote_is_needed() {
    const DELAY: usize = 30;
    for seed in 0..30 {
        let mut group = Group::new(7, seed, true);
        group.members.iter_mut().for_each(|member| member.delay = DELAY);
        (0..3).for_each(|member| group.connect(member, false));
        assert!(group.elect() <= 6 * TIMEOUT + 10 * 2 * DELAY, "seed {seed}");
    }
}

#[test]
fn fixed_timeouts_elect_no_leader_on_slow_disks() {
    let mut group = Group::new(3, 0, false);
    group.members.iter_mut().for_each(|member| member.sync = 14);
    group.connect(0, false);
    assert_eq!(group.elect(), usize::MAX);
}

#[test]
fn a_fast_group_fails_over_no_slower() {
    let failover = |seed, is_adaptive| {
        let mut group = Group::new(3, seed, is_adaptive);
        group.connect(0, false);
        group.elect()
    };
    (0..50).for_each(|seed| assert!(failover(seed, true) <= failover(seed, false), "seed {seed}"));
}

#[test]
fn a_long_partition_during_an_election_lengthens_no_timeout() {
    for seed in 0..10 {
        let mut group = Group::new(3, seed, true);
        let candidate = group.candidate();
        group.connect(candidate, false);
        group.run(50 * TIMEOUT);
        group.connect(candidate, true);
        assert!(group.elect() <= 3 * TIMEOUT, "seed {seed}");
        let (leader, _) = group.leader().unwrap();
        group.connect(leader, false);
        assert!(group.ticks_until(|group| !group.members[leader].node.raft.is_leader()) <= 2 * TIMEOUT);
    }
}

#[test]
fn a_candidate_that_receives_nothing_does_not_block_its_voters() {
    for seed in 0..20 {
        let mut group = Group::new(5, seed, true);
        let candidate = group.candidate();
        group.members[candidate].receives = false;
        assert!(group.elect() <= 3 * TIMEOUT, "seed {seed}");
    }
}

#[test]
fn a_transfer_waits_for_slow_disks_and_timeouts_recover_with_them() {
    let mut group = Group::new(3, 0, true);
    group.members.iter_mut().for_each(|member| member.sync = 40);
    group.run(400);
    group.members[0].node.transfer_leader(2).unwrap();
    group.run(400);
    assert_eq!(group.leader(), Some((1, 2)));

    group.members.iter_mut().for_each(|member| member.sync = 0);
    group.run(400);
    group.connect(2, false);
    group.members[1].node.transfer_leader(3).unwrap();
    assert_eq!(group.ticks_until(|group| group.members[1].node.raft.transfer_target().is_none()), TIMEOUT);
}
