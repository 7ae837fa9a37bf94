//! Model checker: explores every order of events in a small Raft group, and checks the invariants in every state.
//!
//! Exit code 0: no invariant was violated. 1: one was, and a shortest sequence of events is on standard output. 2:
//! invalid usage.

use std::process::ExitCode;
use std::time::Instant;

use clap::Parser;
use test_raft::check::{Bounds, check};
use test_raft::group::Breakage;

/// Model-checks a Raft group of three nodes: explores every order of events within the given bounds.
#[derive(Parser)]
#[command(name = "check-raft")]
struct Arguments {
    /// Highest term in which an election may start; the group starts in term 1.
    #[arg(long)]
    terms: Option<u64>,
    /// Maximum number of proposals.
    #[arg(long)]
    proposals: Option<u8>,
    /// Maximum number of crashes, each followed by a restart.
    #[arg(long)]
    crashes: Option<u8>,
    /// Maximum number of duplicated messages.
    #[arg(long = "duplicates", alias = "copies", value_name = "DUPLICATES")]
    copies: Option<u8>,
    /// Maximum number of times that a disk is slow, so that other events can happen before a write completes.
    #[arg(long = "slow-writes", alias = "delays", value_name = "SLOW_WRITES")]
    delays: Option<u8>,
    /// Maximum number of conf changes. Each removes the last node, in one step or through joint consensus.
    #[arg(long)]
    changes: Option<u8>,
    /// Maximum number of ReadIndex requests, at the leader or through a follower.
    #[arg(long)]
    reads: Option<u8>,
    /// Maximum number of messages in flight; states with more are not explored.
    #[arg(long = "in-flight", alias = "wire", value_name = "IN_FLIGHT")]
    wire: Option<usize>,
    /// Stop after this many distinct states.
    #[arg(long)]
    states: Option<usize>,
    /// Inject this fault into the code that drives the nodes, to check that it is detected.
    #[arg(long, value_name = "FAULT")]
    broken: Option<String>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let large = Bounds::large();
    let breakage = match arguments.broken.as_deref().map(|name| (name, Breakage::named(name))) {
        Some((name, None)) => {
            eprintln!(
                "error: unknown fault {name:?}; expected one of {}",
                Breakage::ALL.map(Breakage::name).join(", ")
            );
            return ExitCode::from(2);
        }
        Some((_, breakage)) => breakage,
        None => None,
    };
    let bounds = Bounds {
        max_term: arguments.terms.unwrap_or(large.max_term),
        proposals: arguments.proposals.unwrap_or(large.proposals),
        crashes: arguments.crashes.unwrap_or(large.crashes),
        copies: arguments.copies.unwrap_or(large.copies),
        delays: arguments.delays.unwrap_or(large.delays),
        changes: arguments.changes.unwrap_or(large.changes),
        reads: arguments.reads.unwrap_or(large.reads),
        wire: arguments.wire.unwrap_or(large.wire),
        states: arguments.states.unwrap_or(large.states),
        breakage,
        ..large
    };
    print_bounds(&bounds);
    let started = Instant::now();
    let outcome = check(&bounds);
    let seconds = started.elapsed().as_secs_f64();
    match outcome {
        Ok(summary) => {
            let end = if summary.complete {
                "explored all states within the bounds"
            } else {
                "stopped at the --states limit"
            };
            println!(
                "no invariant violated (states: {}, transitions: {}, depth: {}, time: {seconds:.1} s); {end}",
                summary.states, summary.moves, summary.depth
            );
            ExitCode::SUCCESS
        }
        Err(counterexample) => {
            println!("{counterexample}\ntime: {seconds:.1} s");
            ExitCode::FAILURE
        }
    }
}

fn print_bounds(bounds: &Bounds) {
    let Bounds { nodes, max_term, proposals, crashes, copies, delays, changes, reads, wire, states, .. } = bounds;
    print!("bounds: nodes {nodes}, highest term {max_term}, proposals {proposals}, crashes {crashes}, ");
    print!("duplicates {copies}, slow writes {delays}, conf changes {changes}, reads {reads}, ");
    println!("messages in flight {wire}, states {states}");
    if let Some(breakage) = bounds.breakage {
        println!("injected fault: {}", breakage.name());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_keep_their_old_names() {
        for [copies, delays, wire] in
            [["--duplicates", "--slow-writes", "--in-flight"], ["--copies", "--delays", "--wire"]]
        {
            let arguments =
                Arguments::try_parse_from(["check-raft", copies, "1", delays, "2", wire, "3"]).expect("known flags");
            assert_eq!((arguments.copies, arguments.delays, arguments.wire), (Some(1), Some(2), Some(3)));
        }
    }
}
