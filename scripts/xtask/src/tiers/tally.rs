//! Prints the outcomes of a tier as they arrive: a failure in full, a slow test by name, and a line for each program.

use std::{collections::BTreeMap, time::Duration};

use super::id;
use crate::{
    error::{Result, ToolError},
    test_project::{Outcome, Program},
};

/// A test that takes longer is named, so that the author sees what a tier's time goes into.
const SLOW: Duration = Duration::from_secs(10);

/// The outcomes so far.
pub struct Tally {
    programs: BTreeMap<String, Count>,
    failed: Vec<String>,
}

#[derive(Default)]
struct Count {
    waiting: usize,
    passed: usize,
    took: Duration,
}

impl Tally {
    /// Expects an outcome for each of these tests.
    pub fn new(tests: &[(Program, String)]) -> Self {
        let mut programs = BTreeMap::<String, Count>::new();
        tests.iter().for_each(|(program, _)| programs.entry(program.name.clone()).or_default().waiting += 1);
        Self { programs, failed: Vec::new() }
    }

    /// Records and prints one outcome.
    pub fn add(&mut self, program: &Program, path: &str, outcome: &Outcome) {
        let count = self.programs.get_mut(&program.name).expect("invariant: the tally knows every test program");
        count.waiting -= 1;
        count.passed += usize::from(outcome.passed);
        count.took += outcome.took;
        if !outcome.passed {
            println!("FAIL {}\n{}", id(program, path), outcome.output);
            self.failed.push(id(program, path));
        } else if outcome.took > SLOW {
            println!("      slow: {}, {} s", id(program, path), outcome.took.as_secs());
        }
        if count.waiting == 0 {
            println!("    {:<40} {:>5} passed, {:>3} s", program.name, count.passed, count.took.as_secs());
        }
    }

    /// Prints the sum. An error unless every test passed.
    pub fn finish(self) -> Result<()> {
        self.failed.iter().for_each(|id| println!("FAIL {id}"));
        let passed: usize = self.programs.values().map(|count| count.passed).sum();
        println!("{passed} passed, {} failed", self.failed.len());
        match self.failed.first() {
            None => Ok(()),
            Some(id) => {
                Err(ToolError::TestsFailed(format!("some tests failed; to rerun the first: make test TEST={id}"))
                    .into())
            }
        }
    }
}
