//! The checker for any step-driven Raft. `docs/lab/design/checker.md` says what it assumes and what it reports.
//!
//! | Module | Contents |
//! |---|---|
//! | `group` | the cluster, with opaque messages and the program's own timeouts |
//! | `tactics`, `adversary` | which faults and requests a run has, and how each is executed |
//! | `evidence` | safety, judged by what nodes write, apply and read |
//! | `recovery` | liveness, judged after the faults have ended |
//!
//! Invariant: no decision depends on the contents of a message, except on whether two messages are equal.

mod adversary;
mod evidence;
mod group;
mod recovery;
mod tactics;

pub use design_harness::finder::Finder;
use design_harness::finder::{MayEnd, Subject};
use design_harness::sim_kit::external::External;
pub use design_harness::sim_kit::external::Externals;
use design_harness::{Checked, MILLISECOND, SUPERVISOR, World};
use raft_interface::eraftpb::Message;
use raft_interface::{ELECTION_TICKS, Start};

use self::group::Group;
use crate::catching;
use crate::cluster::{Event, TICK};

/// The features that a program can declare. One that declares nothing has them all.
pub const FEATURES: [&str; 5] = ["restart", "snapshot", "transfer", "conf_change", "read"];

/// The declaration that every write is durable at once.
pub const DURABLE_WRITES: &str = "durable_writes";

/// The virtual time of a typical election timeout. The length of a tick follows from it.
const TIMEOUT: u64 = 250 * MILLISECOND;

/// How many ticks the measurement of a timeout waits.
const MOST_TICKS: u64 = 5_000;

/// A Raft, and what is known about it. A [`Finder`] runs it.
pub struct Checker {
    start: Start,
    features: Vec<String>,
    describe: fn(&Message) -> Option<String>,
    /// The virtual time between two ticks.
    tick: u64,
}

impl Checker {
    /// Measures the election timeout of the nodes. `describe` puts a message of their own format into words.
    pub fn new(start: Start, features: Vec<String>, describe: fn(&Message) -> Option<String>) -> Self {
        let checker = Self { start, features, describe, tick: TICK };
        let mut samples = Vec::new();
        for seed in 0..5 {
            SUPERVISOR.get().inspect(|supervisor| supervisor.begin_run(false));
            let mut ticks = None;
            // The runs will meet a failure again, and report it.
            let has_failed = catching(|| checker.measure(seed, &mut ticks)).is_err();
            samples.extend(ticks);
            if has_failed || ticks.is_none() {
                break;
            }
        }
        samples.sort_unstable();
        Self { tick: TIMEOUT / samples.get(samples.len() / 2).unwrap_or(&ELECTION_TICKS), ..checker }
    }

    /// The ticks of a typical election timeout.
    pub fn timeout_ticks(&self) -> u64 {
        TIMEOUT / self.tick
    }

    fn has(&self, feature: &str) -> bool {
        self.features.iter().any(|it| it == feature)
    }

    /// Finds the longer wait of two elections, because a new node may campaign at once.
    fn measure(&self, seed: u64, longest: &mut Option<u64>) -> Checked {
        let world = &mut World::new(seed, 0, None);
        let (mut group, mut connected) = (Group::new(world, self, 3)?, vec![1, 2, 3]);
        for _ in 0..2 {
            let term = connected.iter().map(|&id| group.cluster.node(id).view.term).max();
            for ticks in 1..=MOST_TICKS {
                group.run_for(TICK)?;
                if let Some(&first) = connected.iter().find(|&&id| Some(group.cluster.node(id).view.term) > term) {
                    *longest = Some(ticks).max(*longest);
                    group.run_for(3 * TICK)?;
                    let leader = connected.iter().copied().find(|&id| group.may_lead(id)).unwrap_or(first);
                    group.cluster.isolate(leader);
                    connected.retain(|&id| id != leader);
                    break;
                }
            }
        }
        Ok(())
    }
}

impl Subject for Checker {
    type Event = Event;
    const INVARIANTS: &'static str = include_str!("../../../../../../docs/lab/design/checker.md");

    fn run(&self, world: &mut World<Event>, may_end: MayEnd<Event>) -> Checked {
        let size = [3, 5, 3, 4, 3, 1, 3, 5, 2, 3, 7, 3, 4, 5, 3, 6][(world.seed() % 16) as usize];
        let mut group = Group::new(world, self, size)?;
        adversary::attack(&mut group, may_end)?;
        if may_end(group.cluster.world, None) { Ok(()) } else { recovery::recover(&mut group, may_end) }
    }

    fn kind(event: External) -> Option<u64> {
        tactics::Action::of(event).map(|action| action as u64)
    }

    fn ingredient(event: External) -> Option<&'static str> {
        tactics::Action::of(event)?.ingredient()
    }
}
