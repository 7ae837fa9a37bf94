//! Runs the seeds of a hunt, each in a process of its own.
//!
//! A workload is the test `hunt::bug_hunt` of a test program. It reads these variables:
//!
//! | Variable | Meaning |
//! |---|---|
//! | `HUNT_PROJECT`, `HUNT_SEED` | which run |
//! | `HUNT_CLIENTS` | check only what clients can see; otherwise every invariant is checked |
//! | `HUNT_TRACE` | print or write the trace |
//! | `HUNT_SHRINK` | shrink the run, print a line that starts with `shrunk from`, and repeat the smallest run |
//! | `HUNT_ONLY` | the faults and operations of a cluster's run that take place |
//!
//! Its report starts with `FAIL hunt`, and its further lines are indented.

use std::{thread, time::Duration};

use super::catalogue::Group;
use crate::{
    error::{Error, Result},
    test_project::{Program, Runner, guard, single, wrap::wrapped},
};

/// The name of the test.
pub const TEST: &str = "bug_hunt";
const RUN_LIMIT: Duration = Duration::from_secs(60);
const SHRINK_LIMIT: Duration = Duration::from_secs(900);

/// A failed seed.
pub struct Failure {
    /// Whether a client saw it. Otherwise only an invariant was violated.
    pub is_visible: bool,
    pub report: String,
}

#[derive(Clone)]
pub struct Workload {
    program: Program,
    path: String,
    seeds: u64,
}

impl Workload {
    /// Compiles it in the runner's tree. Warnings are dropped, because one could point at the bug.
    pub fn build(group: &Group, runner: Runner) -> Result<Self> {
        let target = runner.target().to_owned();
        for mut program in runner.silenced().build(&group.cargo).inspect_err(Error::print_diagnostics)? {
            if let Some(path) = program.list(&[])?.into_iter().find(|path| path.ends_with(TEST)) {
                program.guard.memory = Some(guard::MEMORY);
                let workload = Self { program, path, seeds: group.seeds };
                return Ok(workload.with("HUNT_PROJECT", &group.project).with("CARGO_TARGET_DIR", target.display()));
            }
        }
        Err(Error::Usage(format!("the test {TEST} is missing; restore the tests from the handout")))
    }

    /// The same with another variable.
    pub fn with(&self, name: &str, value: impl ToString) -> Self {
        let mut changed = self.clone();
        changed.program.variables.push((name.to_owned(), value.to_string()));
        changed
    }

    /// The report of a failed run, from the last line that starts with `start`.
    fn run(&self, start: &str, limit: Duration) -> Result<Option<String>> {
        let outcome = single::run(&self.program, &self.path, limit)?;
        Ok((!outcome.passed).then(|| excerpt(&outcome.output, start)))
    }

    /// How a seed fails, if it does.
    pub fn failure(&self, seed: u64) -> Result<Option<Failure>> {
        let checked = self.with("HUNT_SEED", seed);
        let Some(violation) = checked.run("FAIL hunt", RUN_LIMIT)? else { return Ok(None) };
        if !violation.starts_with("FAIL hunt") {
            let report = format!("FAIL hunt  seed {seed}\n{violation}\n  replay  make test-hunt SEED={seed}");
            // A crash or an endless loop: further seeds would only repeat the wait.
            return Ok(Some(Failure { is_visible: true, report }));
        }
        let seen = checked.with("HUNT_CLIENTS", 1).run("FAIL hunt", RUN_LIMIT)?.filter(|it| it.starts_with("FAIL"));
        let report = Vec::from_iter(seen.as_ref().unwrap_or(&violation).lines().map(wrapped)).join("\n");
        Ok(Some(Failure { is_visible: seen.is_some(), report }))
    }

    /// The failures in the order of their seeds, at least up to the first that `suffices`.
    pub fn failures(&self, suffices: impl Fn(&Failure) -> bool) -> Result<Vec<Failure>> {
        let workers = thread::available_parallelism().map_or(1, usize::from).min(self.program.guard.most_parallel());
        let mut found = Vec::new();
        for seeds in Vec::from_iter(0..self.seeds).chunks(workers) {
            let outcomes: Result<Vec<_>> = thread::scope(|scope| {
                let runs = Vec::from_iter(seeds.iter().map(|seed| scope.spawn(|| self.failure(*seed))));
                runs.into_iter().map(|run| run.join().expect("invariant: a worker does not panic")).collect()
            });
            found.extend(outcomes?.into_iter().flatten());
            if found.iter().any(&suffices) {
                break;
            }
        }
        Ok(found)
    }

    /// The first failure that a client saw, or else the first of any kind.
    pub fn search(&self) -> Result<Option<Failure>> {
        Ok(self.failures(|it| it.is_visible)?.into_iter().min_by_key(|it| !it.is_visible))
    }

    /// Shows one seed with its trace, as clients see it if they see a failure. Returns whether it passed.
    pub fn replay(&self, seed: u64, shrinks: bool) -> Result<bool> {
        let checked = self.with("HUNT_SEED", seed);
        let clients = checked.with("HUNT_CLIENTS", 1);
        let traced = if clients.run("", RUN_LIMIT)?.is_some() { clients } else { checked }.with("HUNT_TRACE", 1);
        if !shrinks {
            return single::show(&traced.program, &traced.path);
        }
        eprintln!("shrinking seed {seed}");
        let report = traced.with("HUNT_SHRINK", 1).run("shrunk from", SHRINK_LIMIT)?;
        Ok(report.inspect(|report| println!("{report}")).is_none())
    }
}

/// A test's output from the last line that starts with `start`, or else its last lines, without libtest's summary.
fn excerpt(output: &str, start: &str) -> String {
    let is_summary = |line: &str| line.starts_with("test ") && line.ends_with(" ... FAILED");
    let lines = Vec::from_iter(output.lines().take_while(|line| !is_summary(line)));
    let first = lines.iter().rposition(|line| line.starts_with(start)).unwrap_or(lines.len().saturating_sub(20));
    lines[first..].join("\n").trim_end().to_owned()
}
