//! What the generated tests of project 4 share: seeds, random choices, and the shrinking of a failed history.
//!
//! A history depends only on its seed, so every failure can be replayed.

#![allow(dead_code)] // each test binary uses its own part

use std::ops::Range;

use bytes::Bytes;
use sim_kit::clock::VirtualTime;
use sim_kit::trace::{DEFAULT_CAPACITY, Trace};
use sim_kit::{heartbeat, verdict};

use crate::txn_fixture::long;

const HISTORIES_PER_SEED: u64 = 20;

/// The seeds in `SEEDS`: one, or a range such as `0..50`.
pub fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var("SEEDS") else { return 0..10 };
    let number = |text: &str| text.parse::<u64>().expect("SEEDS is a number or a range, such as 0..50");
    let Some((first, end)) = text.split_once("..") else { return number(&text)..number(&text) + 1 };
    assert!(number(first) < number(end), "SEEDS={text} has no seed; the end of a range such as 0..50 is excluded");
    number(first)..number(end)
}

/// A linear congruential generator.
pub struct Random(u64);

impl Random {
    /// One generator for each history of a seed. Each counts as progress, so that many seeds are no infinite loop.
    pub fn for_histories(seed: u64) -> impl Iterator<Item = Self> {
        (0..HISTORIES_PER_SEED)
            .inspect(|_| heartbeat::beat())
            .map(move |number| Self(seed.wrapping_mul(HISTORIES_PER_SEED).wrapping_add(number)))
    }

    /// A number below `end`, from the upper bits of the state.
    pub fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    pub fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// `text` as a short or a long value.
    pub fn value(&mut self, text: String) -> Bytes {
        if self.one_in(2) { long(&text) } else { text.into() }
    }
}

/// A read's result in words, without the padding of a long value.
pub fn describe_value(value: Option<&Bytes>) -> String {
    match value {
        Some(value) => format!("the value {}", String::from_utf8_lossy(value).trim_end_matches('.')),
        None => "no value".to_owned(),
    }
}

/// What was wrong, and the history that led to it, one line for each step.
pub struct Failure {
    pub reason: String,
    pub history: Vec<String>,
}

impl Failure {
    /// Writes the history for the trace viewer, with a lane for each transaction, and returns where it is.
    pub fn write_page(&self, name: &str, seed: u64, replay: &str) -> String {
        let (mut trace, mut lanes) = (Trace::new(DEFAULT_CAPACITY), Vec::new());
        for (step, line) in (1..).zip(&self.history) {
            let name = lane_of(line);
            let lane = lanes.iter().position(|(it, _)| *it == name).unwrap_or_else(|| {
                lanes.push((name.clone(), 0));
                lanes.len() - 1
            });
            let (fields, last) = (vec![("what", line.clone().into()), ("lane", name.into())], &mut lanes[lane].1);
            trace.begin_step(step, VirtualTime::ZERO);
            *last = trace.record(*last, "program", lane as u64 + 1, 0, fields);
        }
        let (name, details, replay) = (name.to_owned(), self.reason.as_str().into(), replay.into());
        let step = trace.len();
        trace.publish(&verdict::Failure { id: "HISTORY", name, seed, step, details, replay, ..Default::default() })
    }
}

/// The transaction that sent the request in a line of a history. Reads share a lane.
fn lane_of(line: &str) -> String {
    let request = line.split(" returns ").next().unwrap_or(line);
    let start_ts = request.split_once("transaction ").and_then(|(_, rest)| rest.split([' ', ':']).next());
    start_ts.map_or("others".to_owned(), |start_ts| format!("txn {start_ts}"))
}

/// Runs `steps`. If they fail, panics with a failing history from which no run of adjacent steps can be removed.
///
/// `run` must accept every subsequence of `steps`.
pub fn check_steps<S: Clone>(test: &str, seed: u64, steps: Vec<S>, run: impl Fn(&[S]) -> Result<(), Failure>) {
    let Err(failure) = run(&steps) else { return };
    let (_, failure) = shortest(steps, failure, run);
    let replay = format!("make replay-test TEST={test} SEEDS={seed}");
    let page = failure.write_page(test, seed, &replay);
    let (reason, history) = (failure.reason, failure.history.join("\n  "));
    panic!("{reason}\nreplay: {replay}\n  trace   {page}\nshortest history found:\n  {history}");
}

/// Shrinks `steps`, which end in `failure`.
pub fn shortest<S: Clone>(
    mut steps: Vec<S>,
    mut failure: Failure,
    run: impl Fn(&[S]) -> Result<(), Failure>,
) -> (Vec<S>, Failure) {
    // Some steps can only be removed together, such as a prewrite and the commit that releases its lock.
    let mut count = 1;
    while count < steps.len() {
        let length = steps.len();
        for first in (0..=length - count).rev() {
            let Some(rest) = steps.get(first + count..) else { continue };
            let shorter = [&steps[..first], rest].concat();
            if let Err(found) = run(&shorter) {
                (steps, failure) = (shorter, found);
            }
        }
        count = if steps.len() < length { 1 } else { count + 1 };
    }
    (steps, failure)
}
