//! Runs the graded tests of a project: as many at a time as there are processors, each in a process of its own.

use std::{
    collections::BTreeMap,
    sync::{Mutex, mpsc::channel},
    thread,
    time::Duration,
};

use super::{
    name_of,
    programs::Program,
    progress::Progress,
    single::{self, Outcome},
};
use crate::{
    error::{Error, Result},
    labs::Test,
    scoring::{Entry, Score},
};

/// What came of graded tests. One may exist for several engines, and under the same path in two programs.
#[derive(Default)]
pub struct Run {
    /// By the path of the test.
    outcomes: BTreeMap<String, Outcome>,
}

impl Run {
    /// Paths of all tests that ran.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.outcomes.keys().map(String::as_str)
    }

    /// Whether a test passed wherever it ran, and ran at all.
    pub fn passed(&self, path: &str) -> bool {
        self.outcomes.get(path).is_some_and(|outcome| outcome.passed)
    }

    /// What a test has printed.
    pub fn output_of(&self, path: &str) -> &str {
        self.outcomes.get(path).map_or("", |outcome| &outcome.output)
    }

    /// What came of a graded test by its name: it has passed if it has for every engine, and took as long as all of them together.
    pub fn of(&self, name: &str) -> Option<Outcome> {
        let all = self.outcomes.iter().filter(|(path, _)| name_of(path) == name).map(|(_, outcome)| outcome.clone());
        all.reduce(both)
    }

    /// The points of these tests of a project.
    pub(crate) fn score<'a>(&'a self, tests: impl IntoIterator<Item = &'a Test>) -> Score<'a> {
        Score::new(tests.into_iter().map(|test| {
            let all = self.outcomes.iter().filter(|(path, _)| name_of(path) == test.name);
            let worst = all.map(|(_, outcome)| outcome).min_by_key(|outcome| outcome.passed);
            Entry { test, passed: worst.is_some_and(|it| it.passed), summary: worst.and_then(|it| it.summary.as_ref()) }
        }))
    }

    pub(crate) fn add(&mut self, path: String, outcome: Outcome) {
        let outcome = match self.outcomes.remove(&path) {
            Some(before) => both(before, outcome),
            None => outcome,
        };
        self.outcomes.insert(path, outcome);
    }
}

/// Two runs of a test as one. What the one that failed has printed is what matters.
fn both(one: Outcome, other: Outcome) -> Outcome {
    let took = one.took + other.took;
    let telling = if one.passed { other } else { one };
    Outcome { took, ..telling }
}

/// Runs tests, each for `limit` at the most.
pub fn run(tests: Vec<(Program, String)>, limit: Duration) -> Result<Run> {
    let mut run = Run::default();
    #[cfg(feature = "full")]
    if tests.iter().any(|(program, _)| program.locked_in) {
        crate::sandbox::schedule::run(&tests, limit)?.into_iter().for_each(|(path, outcome)| run.add(path, outcome));
        return Ok(run);
    }
    run_each(tests, limit, |_, path, outcome| run.add(path, outcome))?;
    Ok(run)
}

/// Starts the tests in order, and reports each outcome as soon as it is known. `report` may print.
pub fn run_each(
    tests: Vec<(Program, String)>,
    limit: Duration,
    report: impl FnMut(&Program, String, Outcome),
) -> Result<()> {
    run_queues(vec![tests], limit, report)
}

/// Like [`run_each`] for several queues at once, each with its own workers.
#[allow(clippy::disallowed_methods, reason = "one result for each test")]
pub fn run_queues(
    queues: Vec<Vec<(Program, String)>>,
    limit: Duration,
    mut report: impl FnMut(&Program, String, Outcome),
) -> Result<()> {
    let tests = || queues.iter().flatten();
    let fitting = tests().next().map_or(0, |(program, _)| program.guard.most_parallel());
    let workers = thread::available_parallelism().map_or(1, usize::from).min(tests().count()).min(fitting);
    let mut progress = Progress::new("tests finished: ", " so far");
    let queues = Vec::from_iter(queues.into_iter().map(|tests| Mutex::new(tests.into_iter())));
    let (sender, receiver) = channel();
    thread::scope(|scope| {
        for waiting in (0..workers).flat_map(|_| &queues) {
            let sender = sender.clone();
            scope.spawn(move || {
                #[cfg(feature = "tester")]
                #[cfg(target_os = "linux")]
                super::affinity::pin_worker(workers);
                let next = || waiting.lock().expect("invariant: the test queue's lock is not poisoned").next();
                while let Some((program, path)) = next() {
                    let outcome = single::run(&program, &path, limit);
                    if sender.send((program, path, outcome)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        for (program, path, outcome) in receiver {
            progress.clear();
            report(&program, path, outcome?);
            progress.advance();
        }
        Ok::<(), Error>(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(passed: bool, output: &str) -> Outcome {
        Outcome { passed, took: Duration::from_secs(1), output: output.to_owned(), summary: None }
    }

    #[test]
    fn a_test_has_passed_where_all_of_its_name_have_and_what_failed_has_said_why() {
        let mut run = Run::default();
        run.add("mem::one_1".to_owned(), outcome(true, "fine"));
        run.add("rocks::one_1".to_owned(), outcome(false, "wrong"));
        run.add("two_1".to_owned(), outcome(false, "wrong"));
        run.add("two_1".to_owned(), outcome(true, "fine"));
        for name in ["one_1", "two_1"] {
            let all = run.of(name).expect("it ran");
            assert_eq!((all.passed, all.output.as_str(), all.took.as_secs()), (false, "wrong", 2), "{name}");
        }
        assert!(run.passed("mem::one_1") && !run.passed("two_1") && !run.passed("three_1"));
        assert!(run.of("three_1").is_none());
    }
}
