//! The problems of schedulers that run, but whose disk or log is faulty.
//!
//! Owner: the driver, which passes them in [`Observations`](super::Observations). Invariant: they need no state, so a
//! scheduler that cannot serve still reports them.

use proto::pdpb::Member;

use super::stores::FREE_INODES;
use super::{HealthProblem, Kind, Severity, Subject};
use crate::group::catch_up::LAG_MS;
use crate::group::outdated;
use crate::group::status::{DiskFault, ProcessStatus, Status};

/// The problems that a member's status shows, and its lag if that has no other explanation.
pub(crate) fn problems_of(
    member: &Member,
    status: &Status,
    is_lagging: bool,
) -> impl Iterator<Item = HealthProblem> + use<> {
    const CHECK_DEVICE: &str = "Check the device and its load. It recovers without a restart.";
    const FREE_SPACE: &str = "Free some space. It recovers without a restart.";
    let ProcessStatus { is_short_of_space, lacks_inodes, .. } = status.process();
    let warning = |kind, symptom: &str, remedy: &str| problem(member, kind, Severity::Warning, symptom, remedy);
    let disk = match status.disk_fault() {
        Some(DiskFault::Hung) => Some(warning(Kind::HungDisk, "has a hung disk", CHECK_DEVICE)),
        _ if is_short_of_space && lacks_inodes => {
            Some(warning(Kind::LowDisk, "has a disk with few free inodes, or none", FREE_INODES))
        }
        Some(DiskFault::Full) => Some(warning(Kind::LowDisk, "has a full disk", FREE_SPACE)),
        _ if is_short_of_space => Some(warning(Kind::LowDisk, "has little free disk space", "Free some space.")),
        Some(DiskFault::Slow) => Some(warning(Kind::SlowDisk, "has a slow or stalling disk", CHECK_DEVICE)),
        None => None,
    };
    let outdated = status.is_outdated.then(|| {
        let symptom = "runs on an outdated copy of its data directory, so it does not vote";
        warning(Kind::SchedulerOutdated, symptom, &format!("Stop it. {}.", outdated::REMEDY))
    });
    let lagging = (is_lagging && status.can_append()).then(|| {
        let remedy = "After an outage, let it catch up. If it does not, check that the leader reaches that address, and \
                      that its link and its disk can carry the writes.";
        warning(Kind::SchedulerLagging, &format!("has lagged for over {} s", LAG_MS / 1000), remedy)
    });
    let diverged = status.has_diverged.then(|| {
        let symptom =
            "has committed entries that the leader lacks, so the other schedulers have lost acknowledged writes";
        let remedy = "Stop it and keep a copy of its data directory, which has those writes. To continue without them, \
                      start it with --join on an empty directory.";
        problem(member, Kind::SchedulerDiverged, Severity::Critical, symptom, remedy)
    });
    [disk, outdated, lagging, diverged].into_iter().flatten()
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
