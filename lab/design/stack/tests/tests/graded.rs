//! The graded tests. Each names the layers that are given, and its scenario in `src/scenarios.rs`.

use std::process::ExitCode;

use design_stack::Layer::{Raft, Store, Txn};
use test_design_stack::{run, scenarios};

#[test]
fn m1_your_raft_stack() -> ExitCode {
    run("m1_your_raft_stack", &[Store, Txn], scenarios::faults)
}

#[test]
fn m1_your_store_stack() -> ExitCode {
    run("m1_your_store_stack", &[Raft, Txn], scenarios::faults)
}

#[test]
fn m1_your_transactions_stack() -> ExitCode {
    run("m1_your_transactions_stack", &[Raft, Store], scenarios::faults)
}

#[test]
fn m2_split_races_with_move_stack() -> ExitCode {
    run("m2_split_races_with_move_stack", &[Txn], scenarios::split_races_with_move)
}

#[test]
fn m2_store_on_raft_stack() -> ExitCode {
    run("m2_store_on_raft_stack", &[Txn], scenarios::faults)
}

#[test]
fn m2_transactions_on_store_stack() -> ExitCode {
    run("m2_transactions_on_store_stack", &[Raft], scenarios::faults)
}

#[test]
fn m3_largest_inputs_stack() -> ExitCode {
    run("m3_largest_inputs_stack", &[], scenarios::largest_inputs)
}

#[test]
fn m3_leader_dies_stack() -> ExitCode {
    run("m3_leader_dies_stack", &[], scenarios::leader_dies)
}

#[test]
fn m3_everything_stack() -> ExitCode {
    run("m3_everything_stack", &[], scenarios::everything)
}
