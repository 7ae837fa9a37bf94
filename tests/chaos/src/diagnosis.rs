//! Checks that a cluster's own health report names an injected fault.
//!
//! It keeps no state. Invariant: one problem must have both the right kind and the right member, and a report that
//! admits to being incomplete never passes.

/// The kinds with which `tinykv-ctl health` reports its own failure.
const FAILURES: [&str; 4] = ["no-scheduler-leader", "health-unknown", "health-denied", "unclassified"];

/// An entry of a health report.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Problem {
    /// A stable name, such as `slow-disk`.
    pub kind: String,
    /// The member that it concerns; empty if there is none.
    pub member: String,
}

impl Problem {
    /// A problem of this kind on this member.
    pub fn new(kind: &str, member: &str) -> Self {
        Self { kind: kind.to_owned(), member: member.to_owned() }
    }
}

/// Requires a complete report with a problem of one of `kinds` on `member`. Without `kinds`, any complete one passes.
/// Returns a summary of the report.
///
/// # Errors
/// What is missing, with that summary.
pub fn check(report: &[Problem], kinds: &[&str], member: &str) -> Result<String, String> {
    let describe =
        |it: &Problem| if it.member.is_empty() { it.kind.clone() } else { format!("{} ({})", it.kind, it.member) };
    let summary = if report.is_empty() {
        "no problems".to_owned()
    } else {
        Vec::from_iter(report.iter().map(describe)).join(", ")
    };
    if report.iter().any(|it| FAILURES.contains(&&*it.kind)) {
        Err(format!("`health` failed: {summary}"))
    } else if kinds.is_empty() || report.iter().any(|it| it.member == member && kinds.contains(&&*it.kind)) {
        Ok(summary)
    } else {
        Err(format!("`health` did not report {} for {member}, but {summary}", kinds.join(" or ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_problem_must_name_both_the_fault_and_the_member() {
        let report = [Problem::new("slow-disk", "store 12"), Problem::new("clock-offset", "store 1")];
        assert!(check(&report, &["hung-disk", "slow-disk"], "store 12").is_ok());
        assert!(check(&report, &["slow-disk"], "store 1").unwrap_err().contains("but slow-disk (store 12)"));
        assert!(check(&[], &["slow-disk"], "store 1").is_err());
        assert_eq!(check(&[], &[], "store 1").unwrap(), "no problems");
    }

    #[test]
    fn a_failure_of_health_never_passes() {
        for failure in FAILURES {
            let report = [Problem::new("slow-disk", "store 1"), Problem::new(failure, "")];
            assert!(check(&report, &["slow-disk"], "store 1").is_err() && check(&report, &[], "store 1").is_err());
        }
    }
}
