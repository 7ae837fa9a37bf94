//! The finale of the Raft design project: groups that mix a solution with raft-core and TiKV's `raft` crate.
//!
//! [`raft_core_node`] and [`raft_crate_node`] put the two libraries behind the project's interface. Both run with
//! check-quorum. In the finale they respond to pre-votes, but ask for none. [`scenarios`] has the graded tests.

mod adapter;
pub mod raft_core_node;
pub mod raft_crate_node;
pub mod scenarios;

use std::process::ExitCode;

use design_harness::Test;
use raft_interface::Start;
use test_design_raft::{INVARIANTS, SPECIFICATION, basic_run};

/// Runs the graded test `name`. `start` wraps a solution in [`scenarios::start`].
pub fn run(name: &'static str, start: Start) -> ExitCode {
    let scenario = match name {
        "m1_each_wins_an_election_mixed" => scenarios::each_wins_an_election,
        "m1_transfers_and_reads_mixed" => scenarios::transfers_and_reads,
        "m1_snapshots_cross_mixed" => scenarios::snapshots_cross,
        "m1_conf_changes_cross_mixed" => scenarios::conf_changes_cross,
        "m2_replicates_under_faults_mixed" => scenarios::replicates_under_faults,
        "m2_everything_under_faults_mixed" => scenarios::everything_under_faults,
        _ => panic!("there is no test {name}; add it to `run`"),
    };
    // A test can earn a part of its points if the Raft milestones that it needs work while the solution leads.
    let milestones: &[u64] = match name {
        "m1_each_wins_an_election_mixed" => &[2],
        "m1_snapshots_cross_mixed" | "m2_replicates_under_faults_mixed" => &[4, 5],
        "m1_conf_changes_cross_mixed" => &[5, 6],
        "m1_transfers_and_reads_mixed" => &[5, 7],
        _ => &[8],
    };
    let basic_run = |world: &mut _| basic_run(world, start, milestones, Some(1));
    Test { name, invariants: INVARIANTS }.graded(&SPECIFICATION, basic_run).each_seed(|world| scenario(world, start))
}
