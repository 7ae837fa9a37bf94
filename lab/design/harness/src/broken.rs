//! The reason that a run fails, before the runner adds the seed, the step and the trace.

use sim_kit::history::History;
use sim_kit::linearizability::{self, Verdict};
use sim_kit::verdict::FailureKind;
use sim_kit::{invariants, snapshot_isolation};

/// The starts of the lines in [`Broken::details`] that name the rule and the node.
const RULE: &str = "broken rule: ";
const NODE: &str = "at node: ";

/// The result of a step that checks something.
pub type Checked<T = ()> = Result<T, Broken>;

/// A violated invariant.
#[derive(Clone, Debug)]
pub struct Broken {
    /// The kind of failure.
    pub kind: FailureKind,
    /// The id under which the manual defines the invariant.
    pub id: &'static str,
    /// What happened, in words, one fact a line.
    pub details: String,
}

impl Broken {
    /// Something happened that must never happen.
    pub fn safety(id: &'static str, details: impl Into<String>) -> Self {
        Self { kind: FailureKind::Safety, id, details: details.into() }
    }

    /// Something that must happen did not happen in time.
    pub fn stuck(id: &'static str, details: impl Into<String>) -> Self {
        Self { kind: FailureKind::Stuck, id, details: details.into() }
    }

    /// The code under test misused its interface.
    pub fn contract(id: &'static str, details: impl Into<String>) -> Self {
        Self { kind: FailureKind::Contract, id, details: details.into() }
    }

    /// The code under test exceeded a limit on steps, messages or space.
    pub fn resource(id: &'static str, details: impl Into<String>) -> Self {
        Self { kind: FailureKind::Resource, id, details: details.into() }
    }

    /// Names the broken rule of the specification, such as `raft-12`. Its class decides what the failure costs.
    #[must_use]
    pub fn rule(self, rule: &str) -> Self {
        self.labelled(RULE, rule)
    }

    /// Names the node whose last inputs the report shows. By default that is the node of the current step.
    #[must_use]
    pub fn at_node(self, node: u64) -> Self {
        self.labelled(NODE, &node.to_string())
    }

    /// Whether the solution panicked, or its process failed.
    pub(crate) fn is_crash(&self) -> bool {
        self.id == "PANIC" || self.id.starts_with("P-")
    }

    pub(crate) fn named_rule(&self) -> Option<&str> {
        self.label(RULE)
    }

    pub(crate) fn named_node(&self) -> Option<u64> {
        self.label(NODE)?.parse().ok()
    }

    pub(crate) fn is_like(&self, other: &Self) -> bool {
        self.id == other.id && self.named_rule() == other.named_rule()
    }

    /// The details without the lines that name the rule and the node.
    pub(crate) fn facts(&self) -> String {
        Vec::from_iter(self.details.lines().filter(|it| !it.starts_with(RULE) && !it.starts_with(NODE))).join("\n")
    }

    fn labelled(self, label: &str, value: &str) -> Self {
        Self { details: format!("{label}{value}\n{}", self.details), ..self }
    }

    /// The details of a crash are the student's own text, which must not choose a cheaper rule.
    fn label(&self, label: &str) -> Option<&str> {
        self.details.lines().find_map(|line| line.strip_prefix(label)).filter(|_| !self.is_crash())
    }
}

/// A violation, and where in its run it occurred.
#[derive(Clone)]
pub(crate) struct Breach {
    pub broken: Broken,
    pub step: u64,
    /// The digest of the trace up to it.
    pub digest: u64,
    /// The node's last inputs in words, if the run kept its trace.
    pub inputs: String,
}

impl From<invariants::Violation> for Broken {
    fn from(violation: invariants::Violation) -> Self {
        Self::safety(violation.id, violation.message)
    }
}

impl From<snapshot_isolation::Violation> for Broken {
    fn from(violation: snapshot_isolation::Violation) -> Self {
        Self::safety(violation.rule, violation.to_string())
    }
}

/// Checks that the clients' history is linearizable.
pub fn check_linearizable(history: &History) -> Checked {
    match linearizability::check(history) {
        Verdict::Linearizable(_) => Ok(()),
        verdict @ Verdict::Undecided { .. } => Err(Broken::resource("LINEARIZABLE", verdict.to_string())),
        verdict => Err(Broken::safety("LINEARIZABLE", verdict.to_string())),
    }
}
