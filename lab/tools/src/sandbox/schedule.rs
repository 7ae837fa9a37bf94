//! Runs a submission's tests so that those that loop cannot use up the time of the others.
//!
//! Under a deadline, a test first gets a share of the remaining time. If that is too short, it runs again after the
//! others, with at least twice as much. Invariant: every test gets an outcome.

use std::{
    collections::VecDeque,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use super::limits;
use crate::{
    error::Result,
    test_project::{Outcome, Program, single},
};

const TOO_LATE: &str = "the test did not finish before the time limit of the whole grading run; \
                        check this and the other tests for infinite loops and slow code\n";

/// Runs tests, each for `limit` at the most, and returns their paths and outcomes.
pub fn run(tests: &[(Program, String)], limit: Duration) -> Result<Vec<(String, Outcome)>> {
    let limits = limits();
    let attempt = |index: usize, time| single::run(&tests[index].0, &tests[index].1, time);
    let outcomes = share(tests.len(), limits.parallel.max(1), limit, || limits.time_left(), attempt)?;
    Ok(tests.iter().map(|(_, path)| path.clone()).zip(outcomes).collect())
}

fn share(
    tests: usize,
    workers: usize,
    limit: Duration,
    time_left: impl Fn() -> Option<Duration> + Sync,
    attempt: impl Fn(usize, Duration) -> Result<Outcome> + Sync,
) -> Result<Vec<Outcome>> {
    let waiting = Mutex::new(VecDeque::from_iter((0..tests).map(|index| (index, 0, Duration::ZERO))));
    let queue = || waiting.lock().expect("invariant: the test queue's lock is not poisoned");
    let next = || queue().pop_front();
    let has_timed_out = AtomicBool::new(false);
    let work = || -> Result<Vec<(usize, Outcome)>> {
        let mut finished = Vec::new();
        while let Some((index, round, too_short)) = next() {
            let rivals = queue().iter().filter(|(_, other, _)| *other == round).count();
            let even = (workers as f64 / (rivals + 1) as f64).min(1.0);
            // Until a test times out, the others probably need far less than their shares.
            let part = if has_timed_out.load(Relaxed) { even } else { even.max(1.0 / 3.0) };
            let time = time_left().map_or(limit, |left| left.mul_f64(part).max(2 * too_short).min(left).min(limit));
            if time <= too_short {
                let output = TOO_LATE.to_owned();
                finished.push((index, Outcome { passed: false, took: too_short, output, summary: None }));
                continue;
            }
            let outcome = attempt(index, time)?;
            let is_timeout = !outcome.passed && outcome.took >= time;
            has_timed_out.fetch_or(is_timeout, Relaxed);
            if is_timeout && time < limit {
                queue().push_back((index, round + 1, time));
            } else {
                finished.push((index, outcome));
            }
        }
        Ok(finished)
    };
    let finished = thread::scope(|scope| {
        let threads: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
        threads.into_iter().map(|it| it.join().expect("invariant: a worker does not panic")).collect::<Result<Vec<_>>>()
    });
    let mut finished = finished?.concat();
    finished.sort_by_key(|(index, _)| *index);
    Ok(finished.into_iter().map(|(_, outcome)| outcome).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOOPS: u64 = u64::MAX;

    /// The verdicts of tests that need these seconds of virtual time. It panics if they overrun the deadline.
    fn verdicts(needs: &[u64], deadline: u64) -> Vec<&'static str> {
        let left = Mutex::new(Duration::from_secs(deadline));
        let attempt = |index: usize, time: Duration| {
            let took = time.min(Duration::from_secs(needs[index]));
            *left.lock().unwrap() -= took;
            Ok(Outcome { passed: took < time, took, output: String::new(), summary: None })
        };
        let outcomes = share(needs.len(), 1, Duration::from_secs(120), || Some(*left.lock().unwrap()), attempt);
        let failure = |it: &Outcome| if it.output == TOO_LATE { "late" } else { "timeout" };
        outcomes.unwrap().iter().map(|it| if it.passed { "pass" } else { failure(it) }).collect()
    }

    #[test]
    fn tests_that_loop_leave_time_for_the_others() {
        assert_eq!(verdicts(&[LOOPS, LOOPS, LOOPS, 2, 2], 100), ["late", "late", "late", "pass", "pass"]);
        assert_eq!(verdicts(&[[LOOPS; 46].as_slice(), &[8]].concat(), 540)[46], "pass");
    }

    #[test]
    fn a_slow_test_gets_the_time_that_the_others_leave() {
        assert_eq!(verdicts(&[50, 1, 1, 1, 1, 1, 1, 1], 100), ["pass"; 8]);
    }

    #[test]
    fn a_failure_names_the_limit_that_came_first() {
        assert_eq!(verdicts(&[LOOPS, 1], 1000), ["timeout", "pass"]);
        assert_eq!(verdicts(&[1, 1], 0), ["late", "late"]);
    }
}
