//! The problems of schedulers that run, but whose disk or log is faulty.
//!
//! Owner: the driver, which passes them in [`Observations`](super::Observations). Invariant: they need no state, so a
//! scheduler that cannot serve still reports them.

use proto::pdpb::Member;

use super::{HealthProblem, Kind, Severity, Subject};
use crate::group::status::{DiskFault, Status};

/// The problems that a member's status shows.
pub(crate) fn problems_of(member: &Member, status: &Status) -> impl Iterator<Item = HealthProblem> + use<> {
    const CHECK_DEVICE: &str = "Check the device and its load. It recovers without a restart.";
    let disk = status.disk_fault().map(|fault| {
        let (kind, symptom, remedy) = match fault {
            DiskFault::Slow => (Kind::SlowDisk, "has a slow or stalling disk", CHECK_DEVICE),
            DiskFault::Hung => (Kind::HungDisk, "has a hung disk", CHECK_DEVICE),
            DiskFault::Full => (Kind::LowDisk, "has a full disk", "Free some space. It recovers without a restart."),
        };
        problem(member, kind, Severity::Warning, symptom, remedy)
    });
    let diverged = status.has_diverged.then(|| {
        let symptom =
            "has committed entries that the leader lacks, so the other schedulers have lost acknowledged writes";
        let remedy = "Stop it and keep a copy of its data directory, which has those writes. To continue without them, \
                      start it with --join on an empty directory.";
        problem(member, Kind::SchedulerDiverged, Severity::Critical, symptom, remedy)
    });
    disk.into_iter().chain(diverged)
}

/// The problem of a member that cannot read its state while no other leads.
pub(crate) fn unreadable(member: &Member, remedy: &str) -> HealthProblem {
    problem(member, Kind::SchedulerCorrupted, Severity::Critical, "cannot read its state", &format!("{remedy}."))
}

/// Marks a problem as a cause of an outage.
pub(crate) fn during_outage(mut problem: HealthProblem) -> HealthProblem {
    problem.severity = Severity::Critical;
    problem.cause.push_str(" No scheduler can serve, so the health of stores and regions is unknown.");
    problem
}

fn problem(member: &Member, kind: Kind, severity: Severity, symptom: &str, remedy: &str) -> HealthProblem {
    let (name, url) = (&member.name, member.client_urls.first().map_or("", String::as_str));
    let cause = format!("Scheduler {name} at {url} {symptom}.");
    HealthProblem::new(kind, severity, Subject::Scheduler(name.clone()), cause, remedy)
        .with_scheduler_id(member.member_id)
}
