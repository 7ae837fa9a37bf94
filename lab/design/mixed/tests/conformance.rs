//! raft-core and the `raft` crate pass every graded test of the Raft design project. So those tests ask for the
//! protocol, and not for the design of the reference solution.

use std::process::ExitCode;

use design_harness::Test;
use raft_interface::Start;
use test_design_mixed::{raft_core_node, raft_crate_node, scenarios};

fn passes_every_test(start: Start) {
    let failed = test_design_raft::names().filter(|name| test_design_raft::run(name, start) != ExitCode::SUCCESS);
    let failed = Vec::from_iter(failed);
    assert!(failed.is_empty(), "these tests failed: {failed:?}");
}

#[test]
fn raft_core_passes_every_graded_test() {
    passes_every_test(raft_core_node::start);
}

#[test]
fn the_raft_crate_passes_every_graded_test() {
    passes_every_test(raft_crate_node::start);
}

#[test]
fn raft_core_passes_with_pre_vote() {
    passes_every_test(|id, stored, host| raft_core_node::start_with(true, id, stored, host));
}

#[test]
fn the_raft_crate_passes_with_pre_vote() {
    passes_every_test(|id, stored, host| raft_crate_node::start_with(true, id, stored, host));
}

#[test]
fn the_finale_accepts_a_solution_with_pre_vote() {
    const SOLUTION: Start = |id, stored, host| raft_core_node::start_with(true, id, stored, host);
    let start: Start = |id, stored, host| scenarios::start(SOLUTION, id, stored, host);
    let test = Test { name: "the_finale_accepts_a_solution_with_pre_vote", invariants: test_design_raft::INVARIANTS };
    for scenario in [
        scenarios::each_wins_an_election,
        scenarios::transfers_and_reads,
        scenarios::snapshots_cross,
        scenarios::conf_changes_cross,
        scenarios::replicates_under_faults,
        scenarios::everything_under_faults,
    ] {
        assert_eq!(test.each_seed(|world| scenario(world, start)), ExitCode::SUCCESS);
    }
}

#[cfg(feature = "checker")]
#[test]
fn the_checker_finds_no_bug_in_the_libraries() {
    use test_design_raft::checker::{Checker, FEATURES, Finder};

    let starts: [Start; 4] = [
        raft_core_node::start,
        raft_crate_node::start,
        |id, stored, host| raft_core_node::start_with(true, id, stored, host),
        |id, stored, host| raft_crate_node::start_with(true, id, stored, host),
    ];
    for (number, start) in starts.into_iter().enumerate() {
        let checker = Checker::new(start, FEATURES.map(str::to_owned).into(), |_| None);
        let mut finder = Finder::new(&checker, &Default::default, &|_, _| "run this test again".to_owned());
        for seed in 0..200 {
            if let Some(bug) = finder.examine(seed, None).unwrap() {
                panic!("library {number}: {}", bug.failure);
            }
        }
    }
}
