//! Runs one graded test over its seeds or cases, and reports each distinct cause of its failure.
//!
//! A failed run does not end the test, because a later one may show a worse cause. For the grader, a failed test prints
//! a summary as its last line, after anything that a student's code can print. `docs/lab/design/scoring.md` says what
//! the causes cost.

use std::cell::OnceCell;
use std::process::ExitCode;

use serde_json::json;
use sim_kit::panics::capture;

use crate::broken::{Broken, Checked};
use crate::causes::{Cause, Causes, Effect};
use crate::efficiency::{self, Figure};
use crate::run::{Performed, Run};
use crate::settings::{Seeds, Settings, Summary};
use crate::specification::{Class, Specification};
use crate::world::World;

/// Case `c` of [`Test::each_case`] with seed `s` is reported as the seed `s * CASES + c`.
const CASES: u64 = 100_000;

/// A test ends when its failed runs have taken this many steps. Each counts for `STEPS_OF_A_START` more.
const STEPS_OF_FAILURES: u64 = 400_000;
const STEPS_OF_A_START: u64 = 500;
const MOST_CRASHES: u64 = 10;

/// The grader keeps the last 64 KiB of a test's output, so a summary takes the first length of reports that fits.
const SUMMARY_BYTES: usize = 60_000;
const REPORT_LENGTHS: [usize; 4] = [8000, 3000, 1000, 0];

/// A graded test.
pub struct Test {
    /// The name of the test function.
    pub name: &'static str,
    /// A Markdown page whose table defines the project's own invariants: the id, then the definition.
    pub invariants: &'static str,
}

/// A test whose failures are scored by their harm.
pub struct Graded<'a> {
    test: Test,
    specification: &'a Specification,
    basic_run: Box<dyn Fn(u64) -> Checked + 'a>,
    basic_outcome: OnceCell<Checked>,
}

impl Test {
    /// Gives the test its project's rules, and the **basic run** of its milestone.
    ///
    /// That scenario uses the milestone's feature in the simplest way, and judges only what a user would see. It runs
    /// only if the test fails, and tells a milestone with a mistake from one that is missing. Recorded breaches do not
    /// count in it.
    pub fn graded<'a, E>(
        &self,
        specification: &'a Specification,
        basic_run: impl Fn(&mut World<E>) -> Checked + 'a,
    ) -> Graded<'a> {
        let basic_run = Box::new(move |seed| {
            let run = Run { world_seed: seed, reported_seed: seed, scenario: &basic_run };
            run.perform(0, None, None).outcome.map_err(|breach| breach.broken)
        });
        Graded { test: Self { ..*self }, specification, basic_run, basic_outcome: OnceCell::new() }
    }

    /// [`Graded::each_seed`] for a test that earns all of its points or none.
    pub fn each_seed<E>(&self, scenario: impl Fn(&mut World<E>) -> Checked) -> ExitCode {
        self.without_rules().each_seed(scenario)
    }

    /// [`Graded::each_case`] for such a test.
    pub fn each_case<E>(&self, scenario: impl Fn(&mut World<E>, u64) -> Checked<bool>) -> ExitCode {
        self.without_rules().each_case(scenario)
    }

    /// [`Graded::efficiency`] for such a test.
    pub fn efficiency<E>(&self, scenario: impl Fn(&mut World<E>) -> Checked<Vec<Figure>>) -> ExitCode {
        self.without_rules().efficiency(scenario)
    }

    fn without_rules(&self) -> Graded<'static> {
        const NONE: &Specification = &Specification::new(&[], &[]);
        self.graded(NONE, |_: &mut World<()>| Err(Broken::contract("TEST", "this test has no basic run")))
    }
}

/// The steps that a test has spent on all its runs, and on the failed ones.
#[derive(Default)]
struct Spent {
    all: u64,
    failed: u64,
}

impl Graded<'_> {
    /// Runs `scenario` once for each seed, until one breaks a rule of safety.
    pub fn each_seed<E>(&self, scenario: impl Fn(&mut World<E>) -> Checked) -> ExitCode {
        self.conclude(|causes| self.examine_seeds(causes, &scenario))
    }

    pub(crate) fn examine_seeds<E>(&self, causes: &mut Causes, scenario: &dyn Fn(&mut World<E>) -> Checked) {
        let seeds = match &causes.settings.seeds {
            Seeds::One(seed) => *seed..=*seed,
            Seeds::Range(seeds) => seeds.start..=seeds.end - 1,
        };
        let mut spent = Spent::default();
        for seed in seeds.clone() {
            let run = causes.examine(&Run { world_seed: seed, reported_seed: seed, scenario }, seed == *seeds.start());
            let is_unsafe = causes.found.first().is_some_and(|cause| cause.rule.class == Class::Safety);
            if is_unsafe || !self.continues(&run, &mut spent, causes.settings) {
                break;
            }
        }
    }

    /// Runs `scenario` for the cases 0, 1, 2 and so on of the first seed, until it returns `false` because the case does
    /// not exist. For example, case `n` crashes a node at its `n`th write.
    pub fn each_case<E>(&self, scenario: impl Fn(&mut World<E>, u64) -> Checked<bool>) -> ExitCode {
        self.conclude(|causes| {
            let (seed, cases) = match &causes.settings.seeds {
                Seeds::One(seed) => (seed / CASES, seed % CASES..seed % CASES + 1),
                Seeds::Range(seeds) => (seeds.start % (u64::MAX / CASES), 0..CASES),
            };
            let mut spent = Spent::default();
            for case in cases.clone() {
                let scenario = &|world: &mut World<E>| scenario(world, case);
                let run = Run { world_seed: seed, reported_seed: seed * CASES + case, scenario };
                let run = causes.examine(&run, case == cases.start);
                if matches!(run.outcome, Ok(false)) || !self.continues(&run, &mut spent, causes.settings) {
                    break;
                }
            }
        })
    }

    /// Runs `scenario` with seed 0, whatever `SEEDS` says, and prints its figures beside the reference solution's.
    pub fn efficiency<E>(&self, scenario: impl Fn(&mut World<E>) -> Checked<Vec<Figure>>) -> ExitCode {
        self.conclude(|causes| {
            let run = causes.examine(&Run { world_seed: 0, reported_seed: 0, scenario: &scenario }, true);
            let Ok(figures) = run.outcome else { return };
            if let Err(report) = efficiency::check(&figures) {
                let rule = self.specification.rule_of(&Broken::resource("EFFICIENCY", ""));
                causes.add(Cause { rule, effect: Effect::Forfeited, report });
            }
            // No code of the student's may print after the figures.
            if !causes.found.is_empty() && causes.settings.summary != Summary::None {
                self.basic_outcome();
            }
            print!("{}", efficiency::table(&figures));
        })
    }

    /// Whether the basic run succeeds.
    pub fn works(&self) -> bool {
        self.basic_outcome().is_ok()
    }

    /// Whether the test goes on after this run.
    fn continues<E, T>(&self, run: &Performed<E, T>, spent: &mut Spent, settings: &Settings) -> bool {
        if settings.fail_fast && (run.outcome.is_err() || !run.world.breaches.is_empty()) {
            return false;
        }
        let steps = run.world.steps() + STEPS_OF_A_START;
        spent.all += steps;
        if let Err(ending) = &run.outcome {
            spent.failed += match ending.broken.id {
                "P-HANG" | "P-STATE" | "P-TRAFFIC" => STEPS_OF_FAILURES,
                _ if matches!(settings.seeds, Seeds::One(_)) || !self.works() => STEPS_OF_FAILURES,
                "REPLAY" => STEPS_OF_FAILURES / MOST_CRASHES,
                _ if ending.broken.is_crash() => STEPS_OF_FAILURES / MOST_CRASHES,
                _ => steps,
            };
        } else if run.world.breaches.iter().any(|breach| breach.broken.id == "LOOP") {
            spent.failed += steps;
        }
        spent.failed < STEPS_OF_FAILURES && settings.most_steps.is_none_or(|most| spent.all < most)
    }

    /// The seeds are fixed, so that a student and the grader agree on whether a milestone works.
    fn basic_outcome(&self) -> &Checked {
        self.basic_outcome.get_or_init(|| (self.basic_run)(0).or_else(|_| (self.basic_run)(1)))
    }

    fn conclude(&self, test: impl FnOnce(&mut Causes)) -> ExitCode {
        let Ok(settings) = &Settings::from_environment().inspect_err(|error| println!("{error}")) else {
            return ExitCode::FAILURE;
        };
        let mut causes = Causes { test: &self.test, specification: self.specification, settings, found: Vec::new() };
        // A student's destructor can panic outside a run, and the summary must still be the last line.
        let basic = capture(|| {
            if settings.summary != Summary::OfBasicRun {
                test(&mut causes);
                causes.found.first()?;
            }
            Some(if settings.summary == Summary::None { Ok(()) } else { self.basic_outcome().clone() })
        });
        let panicked = |message| Some(Err(Broken::contract("PANIC", message)));
        let Some(basic) = basic.inspect_err(|message| println!("{message}")).unwrap_or_else(panicked) else {
            return ExitCode::SUCCESS;
        };
        // The most harmful cause comes last, where a terminal shows it.
        causes.found.iter().rev().for_each(|cause| println!("{}", cause.report));
        if settings.summary != Summary::None {
            let basic_failure = basic.err().map(|broken| format!("{}: {:.1500}", broken.id, broken.facts()));
            let summaries = REPORT_LENGTHS.into_iter().map(|length| {
                let found = Vec::from_iter(causes.found.iter().map(|cause| cause.to_json(length)));
                json!({ "basic_failure": basic_failure, "causes": found }).to_string()
            });
            println!("\nsummary {}", summaries.min_by_key(|it| it.len() > SUMMARY_BYTES).unwrap_or_default());
        }
        ExitCode::FAILURE
    }
}
