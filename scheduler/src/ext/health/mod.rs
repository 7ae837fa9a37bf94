//! The cluster's health: one list of problems, which `tinykv-ctl`, the dashboard, metrics and alerts all show.
//!
//! Members report facts, and [`Cluster::problems`] derives the list from them. To add a problem, add its [`Kind`] and
//! one line there.
//!
//! Owner: the [`Cluster`], in memory only. Invariants: the list decides nothing, a region that has not served for 30
//! seconds is in it, a problem disappears with its fault, and no remedy contradicts another fact that is known here.

mod backups;
mod cautions;
pub(crate) mod etcd;
mod labels;
mod monitor;
mod network;
mod problem;
mod redundancy;
mod regions;
mod replicas;
mod risks;
#[cfg(feature = "shell")]
pub(crate) mod schedulers;
pub(crate) mod stores;

use std::cmp::Reverse;

use proto::pdpb::Member;
use storage::Engine;
use storage::text::escape;

pub use self::monitor::TICK_MS;
pub(super) use self::monitor::{Monitor, Symptom};
pub use self::problem::{HealthProblem, Kind, Severity, Subject};
pub use self::replicas::ReportMark;
use crate::state::Cluster;

/// The regions whose placement is inspected. An unavailable region is reported even beyond this limit.
const INSPECTED_REGIONS: usize = 20_000;
/// The bytes of a restore's marker that a problem quotes. Any etcd client can write one.
const QUOTED_BYTES: usize = 300;

/// What the scheduler's other state machines know: its Raft group and its etcd keys.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Observations {
    /// The schedulers from which the leader receives no Raft messages.
    pub unreachable_schedulers: Vec<Member>,
    /// The schedulers that vote, but cannot read their state.
    pub corrupted_schedulers: Vec<Member>,
    /// The faults of the schedulers' disks and logs.
    pub scheduler_problems: Vec<HealthProblem>,
    /// The etcd keys under [`proto::RESTORE_MARKER_PREFIX`], with their values.
    pub restore_markers: Vec<(bytes::Bytes, bytes::Bytes)>,
    pub(crate) pruning_records: Vec<proto::pruning_record::PruningRecord>,
    pub(crate) etcd_usage: Option<crate::ext::etcd::Usage>,
}

impl<E: Engine> Cluster<E> {
    /// Everything that is wrong, the most severe first.
    pub fn problems(&self) -> Vec<HealthProblem> {
        self.problems_within(INSPECTED_REGIONS)
    }

    /// Like [`Cluster::problems`], but inspects the placement of the first `regions` regions only.
    pub fn problems_within(&self, regions: usize) -> Vec<HealthProblem> {
        let observed = &self.ext.monitor.observations;
        let mut problems: Vec<_> = observed.unreachable_schedulers.iter().map(unreachable_scheduler).collect();
        problems.extend(observed.corrupted_schedulers.iter().map(corrupted_scheduler));
        problems.extend_from_slice(&observed.scheduler_problems);
        problems.extend(observed.pruning_records.iter().flat_map(backups::problems));
        problems.extend(observed.etcd_usage.into_iter().flat_map(etcd::problems));
        problems.extend(self.placement_problems(regions));
        problems.extend(self.label_problems());
        problems.extend(self.clock_problems());
        problems.extend(self.slow_disk_problems());
        problems.extend(self.risk_problems());
        problems.extend(observed.restore_markers.iter().map(|(key, value)| unfinished_restore(key, value)));
        self.add_cautions(&mut problems);
        problems.sort_by_key(|problem| Reverse(problem.severity));
        problems
    }

    /// Replaces the observations that [`Cluster::problems`] takes into account.
    pub fn observe(&mut self, observations: Observations) {
        self.ext.monitor.observations = observations;
    }
}

fn unreachable_scheduler(member: &Member) -> HealthProblem {
    let (name, url) = (&member.name, member.client_urls.first().map_or("", String::as_str));
    HealthProblem::new(
        Kind::SchedulerUnreachable,
        Severity::Warning,
        Subject::Scheduler(name.clone()),
        format!("Scheduler {name} at {url} is unreachable."),
        format!(
            "Check its log, disk and network. Restart it, or remove it permanently: tinykv-ctl scheduler member remove \
             {}",
            member.member_id
        ),
    )
    .with_scheduler_id(member.member_id)
}

fn corrupted_scheduler(member: &Member) -> HealthProblem {
    let (name, url) = (&member.name, member.client_urls.first().map_or("", String::as_str));
    HealthProblem::new(
        Kind::SchedulerCorrupted,
        Severity::Warning,
        Subject::Scheduler(name.clone()),
        format!("Scheduler {name} at {url} cannot read its state and cannot lead."),
        "Stop it, move its data directory aside, and start it with --join.",
    )
    .with_scheduler_id(member.member_id)
}

fn unfinished_restore(key: &[u8], description: &[u8]) -> HealthProblem {
    let [key, description] = [key, description].map(|bytes| escape(&bytes[..bytes.len().min(QUOTED_BYTES)]));
    HealthProblem::new(
        Kind::RestoreUnfinished,
        Severity::Warning,
        Subject::Cluster,
        format!("A restore is unfinished, so its data is incomplete: {description}."),
        format!(
            "Unless it is still running, repeat its tinykv restore command. To abandon it, delete the etcd key {key}"
        ),
    )
}
