//! The problems of regions. Regions with the same kind of problem share one entry.
//!
//! Invariant: a region has only its worst problem here.

use std::collections::{BTreeMap, BTreeSet};

use storage::Engine;

use crate::ext::health::Severity::{Critical, Notice, Warning};
use crate::ext::health::{HealthProblem, Kind, Subject, Symptom};
use crate::state::error::{counted, stores_text};
use crate::state::placement::repair::{Obstacle, Verdict, check};
use crate::state::placement::view::{Health, View};
use crate::state::{Cluster, RegionInfo};

/// The regions that a sentence names.
const NAMED: usize = 5;

/// A region's worst problem, in the order of the report.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Diagnosis {
    Lost,
    NoQuorum,
    Recovering,
    Corrupted,
    Observed(Symptom),
    NoTarget,
    Repairing,
}

impl<E: Engine> Cluster<E> {
    /// Inspects the first `limit` regions, and all others that are suspected of not serving.
    pub(super) fn region_problems(&self, view: &View<'_>, limit: usize) -> Vec<HealthProblem> {
        let first_skipped = self.regions.iter().nth(limit).map(|region| &region.meta.start_key);
        let suspects = self.ext.monitor.suspects().filter_map(|id| self.regions.get(id));
        let skipped = suspects.filter(|region| first_skipped.is_some_and(|key| region.meta.start_key >= *key));
        let mut groups = BTreeMap::<Diagnosis, Vec<&RegionInfo>>::new();
        for region in self.regions.iter().take(limit).chain(skipped) {
            if let Some(diagnosis) = self.diagnose(view, region) {
                groups.entry(diagnosis).or_default().push(region);
            }
        }
        groups.into_iter().map(|(diagnosis, regions)| self.region_problem(view, diagnosis, &regions)).collect()
    }

    fn diagnose(&self, view: &View<'_>, region: &RegionInfo) -> Option<Diagnosis> {
        let observed = self.lasting_symptom(region).map(Diagnosis::Observed);
        if self.lacks_intact_quorum(region) {
            Some(Diagnosis::Corrupted)
        } else if view.is_majority_removed(region) {
            Some(if region.leader.is_some_and(|leader| self.is_reporting(leader.store_id)) {
                observed.unwrap_or(Diagnosis::Repairing)
            } else if region.meta.peers.iter().all(|peer| view.health(peer.store_id) == Health::Tombstone) {
                Diagnosis::Lost
            } else if self.awaited_stores(view, region).is_empty() {
                Diagnosis::Recovering
            } else {
                Diagnosis::NoQuorum
            })
        } else if self.has_lost_quorum(region) {
            Some(Diagnosis::NoQuorum)
        } else {
            observed.or_else(|| match check(view, region) {
                Verdict::Wait(Obstacle::NoTarget) => Some(Diagnosis::NoTarget),
                Verdict::Wait(_) | Verdict::Repair(..) => Some(Diagnosis::Repairing),
                Verdict::Healthy => None,
            })
        }
    }

    /// The silent stores that a region needs. After a majority loss, any store may hold its last committed entries.
    fn awaited_stores(&self, view: &View<'_>, region: &RegionInfo) -> Vec<u64> {
        let is_silent = |id: &u64| view.health(*id) != Health::Tombstone && !self.is_reporting(*id);
        match view.is_majority_removed(region) {
            true => view.stores().map(|store| store.id).filter(is_silent).collect(),
            false => region.meta.peers.iter().map(|peer| peer.store_id).filter(is_silent).collect(),
        }
    }

    fn region_problem(&self, view: &View<'_>, diagnosis: Diagnosis, regions: &[&RegionInfo]) -> HealthProblem {
        let ids: Vec<u64> = regions.iter().map(|region| region.id()).collect();
        let (named, target) = (regions_text(&ids), counted(view.replicas, "healthy replica"));
        let problem = |kind, severity, cause: &str, remedy: &str| {
            HealthProblem::new(kind, severity, Subject::Regions(ids), format!("{named} {cause}"), remedy)
        };
        match diagnosis {
            Diagnosis::Lost => problem(
                Kind::RegionLost,
                Critical,
                "without any replica: all replicas were on removed stores. The affected keys are unavailable.",
                "Other stores may have old copies in quarantine: tinykv-ctl quarantine list --data DIR",
            ),
            Diagnosis::NoQuorum => problem(
                Kind::RegionNoQuorum,
                Critical,
                "without a quorum: the affected keys cannot be read or written.",
                &format!(
                    "Restart {}. If a store is permanently lost: tinykv-ctl store remove ID --force --accept-loss",
                    stores_text(BTreeSet::from_iter(regions.iter().flat_map(|it| self.awaited_stores(view, it))))
                ),
            ),
            Diagnosis::Recovering => problem(
                Kind::RegionRecovering,
                Critical,
                "with most replicas lost: the surviving replicas resume automatically within a few minutes.",
                "If a region does not resume, start or remove every store that is down. If its surviving replicas \
                 missed a split, its keys stay unavailable.",
            ),
            Diagnosis::Corrupted => problem(
                Kind::RegionCorrupted,
                Critical,
                "with most replicas corrupted or lost: too few healthy replicas remain to replace them all.",
                crate::ext::corruption::advice::NO_INTACT_QUORUM,
            ),
            Diagnosis::Observed(Symptom::NoLeader) => problem(
                Kind::RegionNoLeader,
                Critical,
                "without a leader that commits writes: the affected keys are unavailable.",
                "Check the logs and disks of their stores, and the network between them. To find the stores: \
                 tinykv-ctl region list",
            ),
            Diagnosis::Observed(Symptom::Closed) => problem(
                Kind::RegionClosed,
                Critical,
                "closed by a flashback: the affected keys cannot be read or written.",
                "Unless the flashback is still running, repeat it. To find its range and timestamp: tinykv-ctl gc \
                 status",
            ),
            Diagnosis::Observed(Symptom::ReadOnly) => problem(
                Kind::RegionReadOnly,
                Critical,
                "rejecting writes for lack of disk space.",
                "Free up disk space on their stores, or add stores.",
            ),
            Diagnosis::Observed(Symptom::Gap) => problem(
                Kind::RegionGap,
                Critical,
                "next to keys that belong to no known region: clients cannot reach those keys.",
                "Start every store that is down, so that the missing regions elect leaders and report.",
            ),
            Diagnosis::Observed(Symptom::Unconfirmed) => problem(
                Kind::RegionUnconfirmed,
                Warning,
                "not yet confirmed as serving: this scheduler has just become the leader.",
                "Check again in a few seconds.",
            ),
            Diagnosis::NoTarget => problem(
                Kind::RegionUnderReplicated,
                Warning,
                &format!("with fewer than {target}, and no store can take another one."),
                "Add a store, or start those that are down.",
            ),
            Diagnosis::Repairing => {
                let (severity, remedy) = match self.schedule.repair {
                    true => (Notice, "No action needed: the scheduler repairs this automatically."),
                    false => (Warning, super::stores::REPAIR_IS_OFF),
                };
                let cause = format!("awaiting repair, with a target of {target} per region.");
                problem(Kind::RegionRepairing, severity, &cause, remedy)
            }
        }
    }
}

/// The number of regions, and the first of their ids.
pub(super) fn regions_text(ids: &[u64]) -> String {
    let first: Vec<String> = ids.iter().take(NAMED).map(u64::to_string).collect();
    let more = if ids.len() > NAMED { ", …" } else { "" };
    format!("{} ({}{more})", counted(ids.len(), "region"), first.join(", "))
}
