//! The verdict of a run, with its checks and its timeline.
//!
//! Invariant: a check that could not run is listed as such, and never as passed.

use std::fmt;
use std::time::Duration;

use crate::timeline::{Fault, Series, Span, overlap, seconds};

/// Bounds the problems that one check lists.
const MAX_PROBLEMS: usize = 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Passed,
    Failed,
    NotRun,
}

impl Status {
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "FAILED",
            Self::NotRun => "not run",
        }
    }
}

pub(crate) struct Check {
    pub(crate) name: String,
    pub(crate) status: Status,
    pub(crate) text: String,
}

/// The result of a run. It displays as a summary for a terminal.
pub struct Report {
    pub(crate) end: Duration,
    pub(crate) series: Vec<Series>,
    pub(crate) faults: Vec<Fault>,
    pub(crate) checks: Vec<Check>,
    seed: u64,
}

impl Report {
    pub(crate) fn new(seed: u64, end: Duration, series: Vec<Series>, faults: Vec<Fault>) -> Self {
        let mut report = Self { end, series, faults, checks: Vec::new(), seed };
        report.check_none("availability", &report.outages(), "no gap in service exceeded its limit");
        report
    }

    /// Adds a check with its evidence, or with the reason why it fails the run.
    pub fn check(&mut self, name: &str, result: Result<String, String>) {
        let status = if result.is_ok() { Status::Passed } else { Status::Failed };
        let (Ok(text) | Err(text)) = result;
        self.checks.push(Check { name: name.to_owned(), status, text });
    }

    /// Adds a check that passes if there are no problems.
    pub fn check_none(&mut self, name: &str, problems: &[String], evidence: &str) {
        let (listed, rest) = problems.split_at(problems.len().min(MAX_PROBLEMS));
        let more = if rest.is_empty() { String::new() } else { format!("\nand {} more", rest.len()) };
        self.check(name, if problems.is_empty() { Ok(evidence.to_owned()) } else { Err(listed.join("\n") + &more) });
    }

    /// Adds a check that no read or write of a register has failed during these kinds of faults, or without a fault.
    pub fn check_no_errors_during(&mut self, kinds: &[&str]) {
        let excuses = |fault: &Fault, span| !kinds.contains(&&*fault.kind) && overlap(&fault.span, span);
        let mut problems = Vec::new();
        for series in self.series.iter().filter(|series| ["reads", "writes"].contains(&series.workload)) {
            let failed = series.samples.iter().filter(|sample| !sample.is_ok).map(|sample| &sample.span);
            for span in failed.filter(|span| !self.faults.iter().any(|fault| excuses(fault, *span))) {
                let error = series.last_error.as_deref().unwrap_or_default();
                problems.push(format!("{}: one failed at {} s; last error: {error}", series.name, span.end.as_secs()));
            }
        }
        let evidence = format!("no call on a register failed between faults, or during {}", kinds.join(", "));
        self.check_none("errors", &problems, &evidence);
    }

    /// Lists a fault or a check that was not run.
    pub fn not_run(&mut self, name: &str, reason: &str) {
        self.checks.push(Check { name: name.to_owned(), status: Status::NotRun, text: reason.to_owned() });
    }

    /// Whether no check has failed.
    pub fn has_passed(&self) -> bool {
        self.checks.iter().all(|check| check.status != Status::Failed)
    }

    pub(crate) fn verdict(&self) -> String {
        let word = if self.has_passed() { "PASSED" } else { "FAILED" };
        let (faults, seconds) = (self.faults.len(), self.end.as_secs());
        format!("{word}: {faults} fault{} in {seconds} s, seed {}", if faults == 1 { "" } else { "s" }, self.seed)
    }

    /// The names of the workloads, without the background jobs.
    pub(crate) fn workloads(&self) -> Vec<&'static str> {
        let mut names = Vec::new();
        for series in self.series.iter().filter(|series| series.max_gap.is_some()) {
            if !names.contains(&series.workload) {
                names.push(series.workload);
            }
        }
        names
    }

    /// In seconds, the longest gap that overlaps `span` in any series of a workload.
    pub(crate) fn longest_gap(&self, workload: &str, span: &Span) -> f64 {
        let series = self.series.iter().filter(|series| series.workload == workload);
        let gaps = series.flat_map(|series| series.gaps(self.end)).filter(|gap| overlap(gap, span));
        gaps.map(|gap| seconds(&gap)).fold(0.0, f64::max)
    }

    fn outages(&self) -> Vec<String> {
        let mut outages = Vec::new();
        for series in &self.series {
            let Some(limit) = series.max_gap else { continue };
            for gap in series.gaps(self.end).filter(|gap| gap.end - gap.start > limit) {
                let fault = self.faults.iter().find(|fault| overlap(&fault.span, &gap));
                outages.push(format!(
                    "{}: no success for {:.1} s from {} s on (limit: {} s; fault: {})",
                    series.name,
                    seconds(&gap),
                    gap.start.as_secs(),
                    limit.as_secs(),
                    fault.map_or("none", |fault| &fault.kind),
                ));
            }
        }
        outages
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Check { name, status, text } in &self.checks {
            writeln!(formatter, "{:8} {name}: {}", status.label(), text.replace('\n', "\n           "))?;
        }
        formatter.write_str(&self.verdict())
    }
}
