//! What a node owes to whoever drives it, looked at early: `make check-contract`.
//!
//! All later projects lean on three promises. Code that breaks one fails late, and somewhere else:
//!
//! 1. The same inputs make it do the same. Otherwise no failure can be run again.
//! 2. Nothing that an honest node may send makes it panic, in whatever order it arrives.
//! 3. What it says is on its disk before it says it, so that a crash takes back no promise.
//!
//! The stages need one project more each. A stage that runs into a `todo!` waits for it.
//!
//! | file | what it holds |
//! |---|---|
//! | `alone.rs`, `neighbours.rs` | one node among honest ones that are made up: enough for the first two projects |
//! | `groups.rs` | groups made of the code itself, whose members crash |
//! | `words.rs` | a broken promise, on one screen |

mod alone;
mod groups;
mod neighbours;
#[cfg(test)]
mod tests;
mod words;

pub use words::Breach;

use sim_kit::clock::VirtualTime;
use sim_kit::trace::{DEFAULT_CAPACITY, Trace};
use sim_kit::verdict::Failure;

use crate::campaign::panics::as_violation;
use crate::invariants::Violation;

const NAME: &str = "check-contract";

/// What is looked at, in the order in which a student can have it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// A node that votes, campaigns and leads.
    Elections,
    /// One that also gets entries.
    Log,
    /// Groups whose members crash.
    Crashes,
    /// The same with logs that are cut.
    Snapshots,
    /// The same with leaders that hand over, and members that come and go.
    Members,
}

impl Stage {
    /// All stages.
    pub const ALL: [Stage; 5] = [Stage::Elections, Stage::Log, Stage::Crashes, Stage::Snapshots, Stage::Members];

    /// What is looked at, in a few words.
    pub fn title(self) -> &'static str {
        match self {
            Stage::Elections => "one node: elections and heartbeats",
            Stage::Log => "one node: entries from successive leaders",
            Stage::Crashes => "groups: crashes",
            Stage::Snapshots => "groups: log compaction and snapshots",
            Stage::Members => "groups: conf changes and leader transfers",
        }
    }
}

/// What came of a seed.
#[derive(Debug)]
pub enum Outcome {
    /// Every promise was kept.
    Kept,
    /// A piece is still to be written, and what came before it was in order.
    Unwritten(String),
    /// A promise was broken.
    Broken(Box<Breach>),
}

/// One thing that happened.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Step {
    /// To which node; 0 if to none.
    node: u64,
    /// What it was, and what came of it.
    words: String,
    /// The function that deals with it, behind its file.
    function: &'static str,
}

/// What can be wrong with a single run.
#[derive(Debug)]
enum Trouble {
    Panic(String),
    /// A promise that a crash would take back.
    Unsaved(String),
    /// A rule of Raft that is no part of the contract.
    Rule(Violation),
}

impl Trouble {
    fn into_violation(self) -> Violation {
        match self {
            Self::Panic(panic) => as_violation(panic),
            Self::Unsaved(message) => Violation { id: "R-PERSIST", message },
            Self::Rule(violation) => violation,
        }
    }
}

/// A run: all that happened, and what ended it early.
struct Run {
    steps: Vec<Step>,
    trouble: Option<Trouble>,
}

impl Run {
    /// What a run has come to that was caught if it panicked.
    fn of(steps: Vec<Step>, end: Result<Result<(), Trouble>, String>) -> Self {
        let trouble = match end {
            Ok(end) => end.err(),
            Err(panic) if panic.contains("R-RESTART violated") => Some(Trouble::Unsaved(panic)),
            Err(panic) => Some(Trouble::Panic(panic)),
        };
        Run { steps, trouble }
    }

    fn new(stage: Stage, seed: u64) -> Self {
        match stage {
            Stage::Elections | Stage::Log => alone::run(stage, seed),
            _ => groups::run(stage, seed),
        }
    }
}

/// Runs a seed twice, and looks at both.
pub fn check(stage: Stage, seed: u64) -> Outcome {
    let (one, other) = (Run::new(stage, seed), Run::new(stage, seed));
    let broken = |breach| Outcome::Broken(Box::new(breach));
    if let Some(breach) = Breach::of_two(&one.steps, &other.steps, seed) {
        return broken(breach);
    }
    match one.trouble {
        None => Outcome::Kept,
        Some(Trouble::Panic(panic)) if panic.starts_with(UNWRITTEN) => {
            let piece = panic[UNWRITTEN.len()..].split(" (").next().unwrap_or_default();
            Outcome::Unwritten(piece.to_owned())
        }
        Some(trouble) => broken(Breach::of(&one.steps, trouble, seed)),
    }
}

/// How the panic of a `todo!` begins.
const UNWRITTEN: &str = "not yet implemented: ";

/// Writes the page of a breach for the trace viewer, and returns where it is. Nondeterminism has none.
pub fn write_page(stage: Stage, breach: &Breach) -> Option<String> {
    let seed = breach.seed;
    if stage >= Stage::Crashes {
        return groups::write_page(stage, seed);
    }
    let (run, mut trace) = (Run::new(stage, seed), Trace::new(DEFAULT_CAPACITY));
    let Violation { id, message } = run.trouble?.into_violation();
    for (number, Step { node, words, .. }) in (1..).zip(run.steps) {
        trace.begin_step(number, VirtualTime::ZERO);
        trace.record(0, "program", node, 0, vec![("what", words.into()), ("lane", format!("node {node}").into())]);
    }
    let (name, step, replay) = (NAME.to_owned(), trace.len(), format!("make {NAME} SEED={seed}").into());
    Some(trace.publish(&Failure { id, name, seed, step, details: message.into(), replay, ..Failure::default() }))
}
