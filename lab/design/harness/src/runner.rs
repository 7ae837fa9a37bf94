//! Runs one graded test over its seeds, and reports the first failure with its trace and the command that replays it.
//!
//! A run keeps only a digest of its trace. A failed run is repeated to record the events.

use std::fmt::Write as _;
use std::process::ExitCode;

use sim_kit::external::Externals;
use sim_kit::page;
use sim_kit::panics::capture;
use sim_kit::shrink::reduce;
use sim_kit::trace::{DEFAULT_CAPACITY, default_folder};
use sim_kit::verdict::Failure;

use crate::broken::{Broken, Checked};
use crate::efficiency::{self, Figure};
use crate::settings::{Seeds, Settings, given_argument};
use crate::supervisor::{SUPERVISOR, Supervisor};
use crate::world::World;

/// Case `c` of [`Test::each_case`] with seed `s` is reported as the seed `s * CASES + c`.
const CASES: u64 = 100_000;

/// The most runs that shrinking takes.
const SHRINK_LIMIT: usize = 500;

/// A graded test.
pub struct Test {
    /// The name of the test function.
    pub name: &'static str,
    /// A Markdown page whose table defines the project's own invariants: the id, then the definition.
    pub invariants: &'static str,
}

/// One run: the seed of its world, the seed in its report, and what it does.
pub(crate) struct Run<'a, E, T> {
    pub world_seed: u64,
    pub reported_seed: u64,
    pub scenario: &'a dyn Fn(&mut World<E>) -> Checked<T>,
}

impl<E, T> Run<'_, E, T> {
    fn perform(&self, trace_capacity: usize, only: Option<&Externals>) -> (World<E>, Checked<T>) {
        let mut world = World::new(self.world_seed, trace_capacity, only);
        let supervisor = SUPERVISOR.get().inspect(|supervisor| supervisor.begin_run(false));
        let outcome = capture(|| (self.scenario)(&mut world));
        let outcome = outcome.unwrap_or_else(|message| Err(Broken::contract("PANIC", message)));
        (world, supervisor.map_or(Ok(()), |it| it.end_run(outcome.as_ref().err().cloned())).and(outcome))
    }
}

impl Test {
    /// Runs `scenario` once for each seed.
    pub fn each_seed<E>(&self, scenario: impl Fn(&mut World<E>) -> Checked) -> ExitCode {
        self.conclude(|settings| {
            let seeds = match &settings.seeds {
                Seeds::One(seed) => *seed..=*seed,
                Seeds::Range(seeds) => seeds.start..=seeds.end - 1,
            };
            seeds.clone().try_for_each(|seed| {
                let run = Run { world_seed: seed, reported_seed: seed, scenario: &scenario };
                self.check(&run, settings, seed == *seeds.start())
            })
        })
    }

    /// Runs `scenario` for the cases 0, 1, 2 and so on of the first seed, until it returns `false` because the case does
    /// not exist. For example, case `n` crashes a node at its `n`th write.
    pub fn each_case<E>(&self, scenario: impl Fn(&mut World<E>, u64) -> Checked<bool>) -> ExitCode {
        self.conclude(|settings| {
            let (seed, cases) = match &settings.seeds {
                Seeds::One(seed) => (seed / CASES, seed % CASES..seed % CASES + 1),
                Seeds::Range(seeds) => (seeds.start % (u64::MAX / CASES), 0..CASES),
            };
            for case in cases.clone() {
                let scenario = &|world: &mut World<E>| scenario(world, case);
                let run = Run { world_seed: seed, reported_seed: seed * CASES + case, scenario };
                if !self.check(&run, settings, case == cases.start)? {
                    break;
                }
            }
            Ok(())
        })
    }

    /// Runs `scenario` with seed 0, whatever `SEEDS` says, and prints its figures beside the reference solution's.
    pub fn efficiency<E>(&self, scenario: impl Fn(&mut World<E>) -> Checked<Vec<Figure>>) -> ExitCode {
        self.conclude(|settings| {
            let figures = self.check(&Run { world_seed: 0, reported_seed: 0, scenario: &scenario }, settings, true)?;
            print!("{}", efficiency::table(&figures));
            efficiency::check(&figures)
        })
    }

    fn conclude(&self, test: impl FnOnce(&Settings) -> Result<(), String>) -> ExitCode {
        match Settings::from_environment().and_then(|settings| test(&settings)) {
            Ok(()) => ExitCode::SUCCESS,
            Err(report) => {
                println!("{report}");
                ExitCode::FAILURE
            }
        }
    }

    /// Performs a run; with `twice`, checks that it is deterministic. The error is the report for the student.
    pub(crate) fn check<E, T>(&self, run: &Run<E, T>, settings: &Settings, twice: bool) -> Result<T, String> {
        let only = settings.only.as_ref();
        let (world, outcome) = run.perform(0, only);
        if twice || outcome.is_err() {
            audit().map_err(|broken| self.report(run, &world, broken, only))?;
        }
        let broken = match outcome {
            Ok(value) if !twice => return Ok(value),
            Ok(value) => match run.perform(0, only) {
                (again, Ok(_)) if again.trace.digest() == world.trace.digest() => return Ok(value),
                (_, second) => return Err(self.report(run, &world, nondeterministic(second.err()), only)),
            },
            Err(broken) => broken,
        };
        if !settings.shrink {
            return Err(self.replay_and_report(run, &world, broken, only));
        }
        let (events, id) = (world.externals(), broken.id);
        let before = events.0.len();
        let reduced = reduce(events, (world, broken), SHRINK_LIMIT, |only| {
            let (world, outcome) = run.perform(0, Some(&only));
            let broken = outcome.err().filter(|broken| broken.id == id)?;
            Some((world.externals(), (world, broken)))
        });
        let (world, broken) = reduced.failure;
        let report = self.replay_and_report(run, &world, broken, Some(&reduced.needed));
        Err(format!("{report}\nthe failure needs {} of {before} faults and operations", reduced.needed.0.len()))
    }

    fn replay_and_report<E, T>(
        &self,
        run: &Run<E, T>,
        first: &World<E>,
        broken: Broken,
        only: Option<&Externals>,
    ) -> String {
        let (traced, _) = run.perform(DEFAULT_CAPACITY, only);
        let is_same = traced.trace.digest() == first.trace.digest();
        self.report(run, &traced, if is_same { broken } else { nondeterministic(Some(broken)) }, only)
    }

    fn report<E, T>(&self, run: &Run<E, T>, world: &World<E>, broken: Broken, only: Option<&Externals>) -> String {
        let Broken { kind, id, details } = broken;
        let (name, seed) = (self.name, run.reported_seed);
        let given = SUPERVISOR.get().map_or_else(given_argument, Supervisor::make_arguments);
        let definition = page::look_up(self.invariants, id);
        let details = definition.map_or_else(String::new, |text| format!("must hold: {text}\n")) + &details;
        let selection = only.map_or_else(String::new, |only| format!(" ONLY={only}"));
        let mut failure = Failure {
            kind,
            id,
            name: name.to_owned(),
            seed,
            step: world.steps(),
            details: details.into(),
            trace: None,
            replay: format!("make replay-test TEST={name} SEED={seed}{given}{selection}").into(),
        };
        let has_events = world.trace.events().next().is_some();
        let written = has_events.then(|| world.trace.write(&default_folder(), &failure)).transpose();
        failure.trace = written.as_ref().ok().cloned().flatten();
        let mut report = failure.to_string();
        if only.is_none() && !matches!(id, "REPLAY" | "P-STATE") && !world.externals().0.is_empty() {
            let _ = write!(report, "\n  shrink  make shrink TEST={name} SEED={seed}{given}");
        }
        if let Err(error) = written {
            let _ = write!(report, "\n  the trace could not be written: {error}");
        }
        report
    }
}

fn audit() -> Checked {
    SUPERVISOR.get().map_or(Ok(()), Supervisor::audit)
}

/// Explains why the last run differed from the one before it. One of them may have failed.
fn nondeterministic(failure: Option<Broken>) -> Broken {
    let details = "two runs of this seed differed. Keep no state in global variables, take time and randomness only from \
                   the interface, and iterate over no unordered map or set (in Rust, replace HashMap with BTreeMap)";
    let failure = failure.map_or_else(String::new, |it| format!("\none run failed with {}: {}", it.id, it.details));
    audit().err().unwrap_or_else(|| Broken::contract("REPLAY", format!("{details}{failure}")))
}
