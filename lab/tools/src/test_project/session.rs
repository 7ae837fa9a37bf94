//! One run of a project's tests on a student's machine, from compilation to the report.
//!
//! Each outcome is saved at once, so a run that is interrupted keeps those before it.

use std::{path::PathBuf, time::Duration};

use super::{
    Outcome, Program, Run, Runner, find_in, guard, limit_of, name_of, report, run_each, settings, stages, summary,
};
use crate::{
    error::Result,
    labs::{Project, Test},
    markers::taken::Taken,
    scoring::Scoring,
    student::{Lab, Results},
    tree,
};

/// A failure that takes this long was probably stopped, and others may follow, so it is printed at once.
const SLOW: Duration = Duration::from_secs(2);

/// The chosen tests of a project, and their outcomes so far.
pub struct Session<'a> {
    project: &'a Project,
    tests: &'a [&'a Test],
    /// The tree whose tests run.
    tree: PathBuf,
    run: Run,
    /// Where outcomes are kept for `make progress`, if they count.
    results: Option<Results>,
    taken: Taken,
    has_shown_failure: bool,
}

impl<'a> Session<'a> {
    /// A run in a handout, or in the tree with the solution.
    pub fn new(lab: Option<&Lab>, project: &'a Project, tests: &'a [&'a Test]) -> Self {
        let results = lab.filter(|_| settings::are_graded()).map(|lab| Results::load(lab, project));
        let (tree, taken) = (tree::root().to_owned(), lab.map(|lab| lab.taken(project)).unwrap_or_default());
        Self { project, tests, tree, run: Run::default(), results, taken, has_shown_failure: false }
    }

    /// Compiles and runs the tests.
    pub fn run(&mut self, runner: &Runner) -> Result<()> {
        self.tree = runner.folder().to_owned();
        let (project, tests) = (self.project, self.tests);
        let is_chosen = |name: &str| tests.iter().any(|test| test.name == name);
        for stage in stages(project)?.iter().filter(|stage| stage.tests.iter().any(|test| is_chosen(&test.name))) {
            if stage.cluster {
                report::before_clusters(&self.run);
            }
            let mut waiting = find_in(runner, project, stage)?;
            waiting.retain(|(_, path)| is_chosen(name_of(path)));
            if stage.cluster && tests.len() > 1 && settings::are_default() {
                waiting = try_first_seed(waiting, project.limit(), |path, outcome| self.record(path, outcome))?;
            }
            run_each(waiting, limit_of(project), |_, path, outcome| self.record(path, outcome))?;
        }
        Ok(())
    }

    /// Adds an outcome. The first failure of a long run is printed at once.
    pub fn record(&mut self, path: String, outcome: Outcome) {
        let name = name_of(&path).to_owned();
        let is_long = outcome.took >= SLOW || self.tests.iter().any(|test| test.cluster || test.milestone.is_some());
        if is_long && self.tests.len() > 1 && !outcome.passed && !std::mem::replace(&mut self.has_shown_failure, true) {
            report::first_failure(self.project, &name, &outcome, &self.tree);
        }
        summary::record(&name, outcome.passed && !self.taken.forfeits(&name), outcome.summary.as_ref());
        self.run.add(path, outcome);
        self.publish_points(&self.run);
        if let Some((results, outcome)) = self.results.as_mut().zip(self.run.of(&name)) {
            results.record(&name, &outcome);
        }
    }

    /// Notes that the code is rejected or does not compile, so that no outcome holds for it.
    pub fn void(&mut self) {
        self.tests.iter().for_each(|test| summary::record(&test.name, false, None));
        self.publish_points(&Run::default());
        self.results.iter_mut().for_each(Results::void);
    }

    fn publish_points(&self, run: &Run) {
        if self.project.scoring == Scoring::Harm {
            summary::record_points(&run.score(self.tests.iter().copied()));
        }
    }

    /// The first test that may have been stopped in an endless loop.
    pub fn first_stopped(&self) -> Option<&Test> {
        self.tests.iter().copied().find(|test| self.run.of(&test.name).is_some_and(|it| guard::has_stopped(&it.output)))
    }

    /// Prints the report, and fails unless all tests have passed.
    pub fn report(&self) -> Result<()> {
        report::print(self.project, self.tests, &self.run, &self.taken, &self.tree)
    }
}

/// Runs every test with seed 0 alone, records the failures, and returns the tests that passed.
///
/// Most bugs show in the first seed of some test, so this finds them in a tenth of the time. A failure is final: a whole run
/// would start with the same seed, and stop there.
fn try_first_seed(
    mut tests: Vec<(Program, String)>,
    limit: Duration,
    mut record: impl FnMut(String, Outcome),
) -> Result<Vec<(Program, String)>> {
    let mut trials = tests.clone();
    trials.iter_mut().for_each(|(program, _)| program.variables.push(("SEEDS".to_owned(), "0".to_owned())));
    run_each(trials, limit, |_, path, outcome| {
        if !outcome.passed {
            tests.retain(|(_, waiting)| *waiting != path);
            record(path, outcome);
        }
    })?;
    Ok(tests)
}
