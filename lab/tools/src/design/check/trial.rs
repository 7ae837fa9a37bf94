//! Runs the tests that judge one mistake: all of them, or as few as settle its bounds.

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
};

use super::harm::Claim;
use crate::{
    error::Result,
    labs::Project,
    scoring::{Class, Entry, SUMMARY, Score},
    test_project::{Outcome, Program, limit_of, name_of, run_each},
};

/// How much of a test runs. A test that fails in a sample also fails as a whole.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Depth {
    BasicRun,
    Sample,
    Whole,
}

/// The compiled tests of a solution with a mistake, and the deepest run of each so far.
pub struct Trial<'a> {
    project: &'a Project,
    tests: Vec<(Program, String)>,
    outcomes: BTreeMap<String, (Depth, Outcome)>,
}

impl<'a> Trial<'a> {
    pub fn new(project: &'a Project, tests: Vec<(Program, String)>) -> Self {
        Self { project, tests, outcomes: BTreeMap::new() }
    }

    pub fn run_all(&mut self) -> Result<()> {
        self.run(Depth::Whole, |_| true)
    }

    /// Runs the `named` tests until they fail, and what else the claim needs. The basic runs prove the lower bound of a
    /// harmful mistake, and one breach of safety proves the upper bound.
    pub fn run_few(&mut self, named: &BTreeSet<&str>, claim: Claim) -> Result<()> {
        self.run(Depth::Sample, |name| claim.harm == Class::Conformance || named.contains(name))?;
        let passing = Vec::from_iter(named.iter().copied().filter(|name| self.failure(name).is_none()));
        self.run(Depth::Whole, |name| passing.contains(&name))?;
        for milestone in self.project.tests.chunk_by(|one, next| one.milestone == next.milestone) {
            let untried = milestone.iter().find(|test| !self.outcomes.contains_key(&test.name));
            self.run(Depth::BasicRun, |name| untried.is_some_and(|test| test.name == name))?;
        }
        // The named tests are the likeliest to show the harm, and then those after them.
        let mut names = Vec::from_iter(self.project.tests.iter().map(|test| test.name.as_str()));
        let first = names.iter().position(|name| named.contains(name));
        names.rotate_left(first.unwrap_or(0));
        for depth in [Depth::Sample, Depth::Whole] {
            for next in named.iter().chain(&names) {
                let is_undetected = named.is_empty() && names.iter().all(|name| self.failure(name).is_none());
                if is_undetected || claim.lacks_breach(&self.score()) {
                    self.run(depth, |name| name == *next)?;
                }
            }
        }
        Ok(())
    }

    /// The outcome of a test, if it has failed.
    pub fn failure(&self, name: &str) -> Option<&Outcome> {
        self.outcomes.get(name).filter(|(depth, it)| *depth > Depth::BasicRun && !it.passed).map(|(_, it)| it)
    }

    /// A test that has not run counts as passed, unless the basic run of its milestone has failed.
    pub fn score(&self) -> Score<'_> {
        let tests = &self.project.tests;
        Score::new(tests.iter().map(|test| {
            let siblings = tests.iter().filter(|it| it.milestone == test.milestone);
            let basic = siblings.filter_map(|it| self.outcomes.get(&it.name)).find(|it| it.0 == Depth::BasicRun);
            let Some((depth, outcome)) = self.outcomes.get(&test.name).or(basic) else {
                return Entry { test, passed: true, summary: None };
            };
            let summary = outcome.summary.as_ref();
            let works = *depth == Depth::BasicRun && summary.is_some_and(|it| it.basic_failure.is_none());
            Entry { test, passed: outcome.passed || works, summary }
        }))
    }

    fn run(&mut self, depth: Depth, is_chosen: impl Fn(&str) -> bool) -> Result<()> {
        let seeds = env::var("SEEDS").unwrap_or_else(|_| "0..3".to_owned());
        let variables = match depth {
            Depth::BasicRun => vec![(SUMMARY, "basic")],
            Depth::Sample => vec![("SEEDS", &*seeds), ("TINYKV_STEPS", "150000")],
            Depth::Whole => vec![],
        };
        let is_due = |name: &str| is_chosen(name) && self.outcomes.get(name).is_none_or(|(done, _)| *done < depth);
        let mut tests = Vec::from_iter(self.tests.iter().filter(|(_, path)| is_due(name_of(path))).cloned());
        for (program, _) in &mut tests {
            program.variables.extend(variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())));
        }
        run_each(tests, limit_of(self.project).min(10 * self.project.limit()), |_, path, outcome| {
            self.outcomes.insert(name_of(&path).to_owned(), (depth, outcome));
        })
    }
}
