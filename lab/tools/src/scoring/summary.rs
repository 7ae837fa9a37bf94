//! The summary that a failed test of a design project prints: its causes, and whether its milestone works.
//!
//! `lab/design/harness/src/runner.rs` writes it, after anything that a student's code can print.

use serde::{Deserialize, Serialize};

/// The variable that makes a test print its summary.
pub const SUMMARY: &str = "TINYKV_SUMMARY";

/// The most bytes that libtest prints after a test. If more follow, the true summary was cut out of a long output.
const TRAILER: usize = 2000;

/// What the breach of a rule can do, from the most to the least harmful.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "lowercase")]
pub enum Class {
    Safety,
    Liveness,
    /// As the `harm` of a listed mistake, it is called `none`.
    #[serde(alias = "none")]
    Conformance,
}

/// What a cause did to the runs of a test, from the least to the most.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "lowercase")]
pub enum Effect {
    Continued,
    Ended,
    Crashed,
    /// The test earns nothing.
    Forfeited,
}

/// A broken rule in one test.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq, Eq)]
pub struct Cause {
    pub rule: String,
    pub class: Class,
    /// `None` for a failure without a rule, such as `PANIC`.
    pub sentence: Option<String>,
    pub effect: Effect,
    pub report: String,
}

#[derive(Clone, Debug, Deserialize, Serialize, PartialEq, Eq)]
pub struct Summary {
    /// Why the basic run of the test's milestone failed, if it did.
    pub basic_failure: Option<String>,
    pub causes: Vec<Cause>,
}

impl Class {
    pub fn name(self) -> &'static str {
        match self {
            Self::Safety => "safety",
            Self::Liveness => "liveness",
            Self::Conformance => "conformance",
        }
    }
}

impl Summary {
    /// Removes the last summary from the output of a test that has returned. An earlier one is a student's print.
    pub fn take(output: &mut String) -> Option<Self> {
        let (before, rest) = output.rsplit_once("\nsummary ")?;
        let (json, after) = rest.split_once('\n').filter(|(_, after)| after.len() <= TRAILER)?;
        let summary = serde_json::from_str(json).ok()?;
        *output = format!("{before}{after}");
        Some(summary)
    }

    /// The part that decides the points.
    pub fn without_text(&self) -> Self {
        let causes = self.causes.iter().map(|it| Cause { sentence: None, report: String::new(), ..it.clone() });
        Self { basic_failure: self.basic_failure.as_ref().map(|_| String::new()), causes: causes.collect() }
    }
}
