//! Runs tests and simulations with a bug or without one, and reads their failures.
//!
//! Invariant: a program that crashes or times out has neither passed nor detected a bug.

use std::{collections::BTreeSet, fmt, process::Output, time::Duration};

use lab_tools::bugs::switch::MISTAKE;

use super::{
    build::Build,
    catalogue::{Mutant, Simulator},
};
use crate::{
    error::{Result, ToolError, at},
    test_project::{Outcome, name_of, run_each},
    verdict::{self, Verdict},
};

/// A test that runs longer than this hangs.
const LIMIT: Duration = Duration::from_secs(10 * 60);
/// The name that selects no bug.
pub const NO_BUG: &str = "";

/// A run that can be repeated without the bug.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    Test { program: String, path: String },
    Seed { simulator: Simulator, flags: String, seed: String },
}

/// A check that has failed, and the invariant that it has reported.
pub struct Failure {
    pub check: Check,
    pub rule: Option<String>,
}

/// The tests of `program` whose paths contain `part`, to be run with one bug.
pub struct Selection<'a> {
    pub bug: &'a str,
    pub program: &'a str,
    pub part: &'a str,
}

/// The failures with one bug, or why its run has proved nothing.
pub type Findings = std::result::Result<Vec<Failure>, String>;

/// Runs all selections in parallel, and passes on the findings of each test with the name of its bug.
pub fn run_tests(build: &Build, selections: &[Selection], mut report: impl FnMut(&str, Findings)) -> Result<()> {
    let mut tests = Vec::new();
    let programs = build.tests(&selections.iter().map(|it| it.program).collect())?;
    for Selection { bug, program, .. } in selections.iter().filter(|it| !programs.contains_key(it.program)) {
        report(bug, Err(format!("there is no test program {program}")));
    }
    for (name, program) in programs {
        let (paths, mut chosen) = (program.list(&[])?, BTreeSet::new());
        for Selection { bug, part, .. } in selections.iter().filter(|it| it.program == name) {
            let matching = Vec::from_iter(paths.iter().filter(|path| path.contains(part)));
            if matching.is_empty() {
                report(bug, Err(format!("{name} has no test {part}")));
            }
            chosen.extend(matching.into_iter().map(|path| (*bug, path)));
        }
        for (bug, path) in chosen {
            let mut program = program.clone();
            program.variables.insert(0, (MISTAKE.to_owned(), bug.to_owned()));
            tests.push((program, path.clone()));
        }
    }
    Ok(run_each(tests, LIMIT, |program, path, outcome| {
        report(&program.variables[0].1, read_test(Check::Test { program: program.name.clone(), path }, &outcome));
    })?)
}

fn read_test(check: Check, Outcome { passed, output, .. }: &Outcome) -> Findings {
    match (passed, output.contains("\ntest result: FAILED.")) {
        (true, _) => Ok(Vec::new()),
        (false, true) => Ok(vec![Failure { check, rule: verdict::rule_of(output) }]),
        (false, false) => Err(format!("{check} did not finish: {}", output.lines().last().unwrap_or_default())),
    }
}

/// Runs the bug's simulation up to its first failure.
pub fn search(build: &Build, mutant: &Mutant) -> Result<Findings> {
    let Mutant { name, simulator, flags, injection, seeds, .. } = mutant;
    let failure = |Verdict { rule, seed, .. }| Failure {
        check: Check::Seed { simulator: *simulator, flags: flags.clone(), seed },
        rule: Some(rule),
    };
    let output = simulate(build, *simulator, name, &format!("{flags} {injection} --seeds {seeds}"))?;
    Ok(read_simulation(&output).map(|verdict| Vec::from_iter(verdict.map(failure))))
}

/// The checks among these that do not pass without a bug.
pub fn failing_anyway(build: &Build, checks: &BTreeSet<&Check>) -> Result<BTreeSet<Check>> {
    let (mut failing, mut selections) = (BTreeSet::new(), Vec::new());
    for check in checks {
        match check {
            Check::Test { program, path } => selections.push(Selection { bug: NO_BUG, program, part: path }),
            Check::Seed { simulator, flags, seed } => {
                let output = simulate(build, *simulator, NO_BUG, &format!("{flags} --seeds {seed}"))?;
                failing.extend((!output.status.success()).then(|| (*check).clone()));
            }
        }
    }
    let mut unfinished = None;
    run_tests(build, &selections, |_, findings| match findings {
        Ok(failures) => failing.extend(failures.into_iter().map(|failure| failure.check)),
        Err(reason) => unfinished = Some(reason),
    })?;
    unfinished.map_or(Ok(failing), |reason| Err(ToolError::TestsFailed(format!("without a bug, {reason}")).into()))
}

/// Runs a simulator with the bug of this name.
pub fn simulate(build: &Build, simulator: Simulator, bug: &str, arguments: &str) -> Result<Output> {
    let mut command = build.simulator(simulator)?;
    command.env(MISTAKE, bug).args(arguments.split_whitespace()).output().map_err(at(simulator.program))
}

/// The failure of a simulation. Its exit status must agree with its output.
fn read_simulation(output: &Output) -> std::result::Result<Option<Verdict>, String> {
    match (verdict::of_campaign(&String::from_utf8_lossy(&output.stdout)), output.status.code()) {
        (verdict @ None, Some(0)) | (verdict @ Some(_), Some(1)) => Ok(verdict),
        _ => {
            let errors = String::from_utf8_lossy(&output.stderr);
            let cause = errors.lines().find(|line| !line.is_empty()).unwrap_or_default();
            Err(format!("the simulator's output does not explain its {}: {cause}", output.status))
        }
    }
}

impl fmt::Display for Check {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Test { path, .. } => write!(out, "test {}", name_of(path)),
            Self::Seed { seed, .. } => write!(out, "seed {seed}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn the_exit_status_of_a_simulator_must_agree_with_its_output() {
        let has_failed = |script: &str| {
            let output = Command::new("sh").args(["-c", script]).output().unwrap();
            read_simulation(&output).ok().map(|verdict| verdict.is_some())
        };
        let report = "echo 'FAIL sim  seed 4  step 31  R-ELECT  (safety)'";
        assert_eq!([has_failed("true"), has_failed(&format!("{report}; exit 1"))], [Some(false), Some(true)]);
        assert_eq!([has_failed("kill -ABRT $$"), has_failed(report), has_failed("exit 1")], [None; 3]);
    }
}
