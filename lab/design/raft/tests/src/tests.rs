//! Tests of the basic runs, on the reference solution without one milestone. Handouts do not have this file.

use std::process::ExitCode;

use design_harness::World;
use raft_interface::eraftpb::{ConfChange, Message};
use raft_interface::{Bytes, Host, Node, Start, Stored};

use crate::{basic_run, run};

struct Without(u64, Box<dyn Node>);

fn without<const MILESTONE: u64>(id: u64, stored: Stored, host: &mut dyn Host) -> Box<dyn Node> {
    let stored = if MILESTONE == 3 { Stored { snapshot: stored.snapshot, ..Stored::default() } } else { stored };
    Box::new(Without(MILESTONE, my_raft::start(id, stored, host)))
}

impl Without {
    fn call<T: Default>(&mut self, milestone: u64, input: impl FnOnce(&mut dyn Node) -> T) -> T {
        if self.0 == milestone { T::default() } else { input(&mut *self.1) }
    }
}

impl Node for Without {
    fn tick(&mut self, host: &mut dyn Host) {
        self.call(1, |node| node.tick(host));
    }

    fn receive(&mut self, host: &mut dyn Host, message: Message) {
        self.call(1, |node| node.receive(host, message));
    }

    fn synced(&mut self, host: &mut dyn Host, token: u64) {
        self.call(1, |node| node.synced(host, token));
    }

    fn propose(&mut self, host: &mut dyn Host, data: Bytes) -> Option<u64> {
        self.call(2, |node| node.propose(host, data))
    }

    fn compact(&mut self, host: &mut dyn Host) {
        self.call(4, |node| node.compact(host));
    }

    fn transfer_leader(&mut self, host: &mut dyn Host, target: u64) {
        self.call(5, |node| node.transfer_leader(host, target));
    }

    fn propose_conf_change(&mut self, host: &mut dyn Host, change: ConfChange) -> Option<u64> {
        self.call(6, |node| node.propose_conf_change(host, change))
    }

    fn read(&mut self, host: &mut dyn Host, context: Bytes) {
        self.call(7, |node| node.read(host, context));
    }
}

#[test]
fn a_missing_milestone_fails_only_the_basic_runs_that_need_it() {
    let failing = |start: Start| {
        Vec::from_iter((1..=8).filter(|&it| basic_run(&mut World::new(0, 0, None), start, &[it], None).is_err()))
    };
    assert!(failing(my_raft::start).is_empty());
    assert_eq!(failing(without::<1>), [1, 2, 3, 4, 5, 6, 7, 8]);
    assert_eq!(failing(without::<2>), [2, 3, 4, 5, 6, 7, 8]);
    assert_eq!(failing(without::<3>), [3]);
    assert_eq!(failing(without::<4>), [4, 8]);
    assert_eq!(failing(without::<5>), [5, 8]);
    assert_eq!(failing(without::<6>), [6, 8]);
    assert_eq!(failing(without::<7>), [7, 8]);
}

#[test]
fn a_skipped_milestone_fails_no_test_of_the_next() {
    assert_eq!(run("m5_transfers_under_faults_raft", without::<4>), ExitCode::SUCCESS);
    assert_eq!(run("m6_rules_hold_in_every_phase_raft", without::<5>), ExitCode::SUCCESS);
    assert_eq!(run("m7_reads_under_faults_raft", without::<6>), ExitCode::SUCCESS);
}
