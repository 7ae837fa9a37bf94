//! The problems of regions. Regions with the same kind of problem share one entry.
//!
//! Invariant: a region has only its worst problem here.

use std::collections::{BTreeMap, BTreeSet};

use proto::healthpb::DiskCondition;
use storage::Engine;

use crate::ext::health::Severity::{Critical, Notice, Warning};
use crate::ext::health::{HealthProblem, Kind, Subject, Symptom};
use crate::state::error::{counted, stores_text};
use crate::state::placement::repair::{Obstacle, Verdict, check};
use crate::state::placement::veto::Fitness;
use crate::state::placement::view::{Health, View};
use crate::state::{Cluster, OperatorKind, RegionInfo};

/// The regions that a sentence names.
const NAMED: usize = 5;
/// The survivors of a majority loss resume within two minutes, if they can.
const RECOVERY_MS: u64 = 5 * 60 * 1000;

/// A region's worst problem, in the order of the report.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Diagnosis {
    Lost,
    NoQuorum,
    NotRecovering,
    Recovering,
    Corrupted,
    Observed(Symptom),
    NoTarget,
    Stalled,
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
            // A survivor that led before the loss stays in the record after it has stepped down.
            let has_leader = region.leader.is_some_and(|leader| self.is_reporting(leader.store_id))
                && observed != Some(Diagnosis::Observed(Symptom::NoLeader));
            Some(if has_leader {
                observed.unwrap_or_else(|| self.diagnose_repair(view, region))
            } else if region.meta.peers.iter().all(|peer| view.health(peer.store_id) == Health::Tombstone) {
                Diagnosis::Lost
            } else if self.awaited_stores(view, region).is_empty() {
                if self.may_recover(region) { Diagnosis::Recovering } else { Diagnosis::NotRecovering }
            } else {
                Diagnosis::NoQuorum
            })
        } else if self.has_lost_quorum(region) {
            Some(Diagnosis::NoQuorum)
        } else {
            observed.or_else(|| match check(view, region) {
                Verdict::Wait(Obstacle::NoTarget) => Some(Diagnosis::NoTarget),
                Verdict::Wait(_) | Verdict::Repair(..) => Some(self.diagnose_repair(view, region)),
                Verdict::Healthy => None,
            })
        }
    }

    fn diagnose_repair(&self, view: &View<'_>, region: &RegionInfo) -> Diagnosis {
        if self.is_repair_stalled(view, region) { Diagnosis::Stalled } else { Diagnosis::Repairing }
    }

    /// Whether the region has no leader that could execute a repair.
    pub(super) fn is_beyond_repair(&self, view: &View<'_>, region: &RegionInfo) -> bool {
        self.diagnose(view, region).is_some_and(|diagnosis| {
            diagnosis <= Diagnosis::Corrupted || diagnosis == Diagnosis::Observed(Symptom::NoLeader)
        })
    }

    /// Whether the region needs a repair that has stopped, cannot start, or relies on a target that is known to be bad.
    pub(super) fn is_repair_stalled(&self, view: &View<'_>, region: &RegionInfo) -> bool {
        let target = match check(view, region) {
            Verdict::Healthy | Verdict::Wait(Obstacle::NoTarget) => return false,
            _ if !self.schedule.repair => return false,
            _ if self.has_idle_operator(region) || view.lacks_quorum(region) => return true,
            Verdict::Repair(..) if self.check_stores_reported().is_err() => return true,
            Verdict::Repair(kind, _) => kind.added_store(),
            Verdict::Wait(Obstacle::Limit(store_id)) => Some(store_id),
            Verdict::Wait(_) => view.operator_of(region).and_then(OperatorKind::added_store),
        };
        match target {
            Some(id) if self.stores.get(id).is_ok_and(|store| store.is_receiving_snapshot()) => false,
            Some(id) if view.fitness(region, id) >= Fitness::Doubtful => true,
            _ => self.ext.stalls.failed_targets(region.id()).next().is_some(),
        }
    }

    /// Whether nothing suggests that the survivors of a majority loss cannot resume.
    fn may_recover(&self, region: &RegionInfo) -> bool {
        let mut survivors = region.meta.peers.iter().map(|peer| peer.store_id).filter(|id| !self.is_removed(*id));
        self.ext.monitor.recovery_ms(region.id()) < RECOVERY_MS
            && self.ext.monitor.badly_linked.is_empty()
            && survivors.all(|id| !self.is_corrupted(region, id) && self.disk_condition(id) != DiskCondition::Hung)
    }

    /// The advice to declare `stores` lost, as far as other replicas would survive.
    fn removal_advice(&self, stores: &BTreeSet<u64>, regions: &[&RegionInfo]) -> String {
        let is_gone = |id: u64| stores.contains(&id) || self.is_removed(id);
        let would_vanish = |region: &RegionInfo| region.meta.peers.iter().all(|peer| is_gone(peer.store_id));
        if regions.iter().all(|region| would_vanish(region)) {
            return "No other store has a replica, so keep their data. If all of it is lost, restore a backup."
                .to_owned();
        }
        let held = stores.iter().flat_map(|id| self.regions.all_on_store(*id));
        let doomed: BTreeSet<u64> = held.filter(|region| would_vanish(region)).map(RegionInfo::id).collect();
        let caution = match doomed.is_empty() {
            true => String::new(),
            false => {
                format!("Keep their data: they have the last replicas of {}. ", regions_text(&Vec::from_iter(doomed)))
            }
        };
        format!("{caution}If a store is permanently lost: tinykv-ctl store remove ID --force --accept-loss")
    }

    fn quorum_remedy(&self, view: &View<'_>, regions: &[&RegionInfo]) -> String {
        let awaited = BTreeSet::from_iter(regions.iter().flat_map(|region| self.awaited_stores(view, region)));
        let runs = |id: u64| self.is_running(id) || self.stores.get(id).is_ok_and(|store| store.awaits_repair());
        let (running, stopped): (BTreeSet<u64>, BTreeSet<u64>) = awaited.iter().partition(|id| runs(**id));
        let mut steps = Vec::new();
        if !running.is_empty() {
            steps.push(format!("Check the disk and the network of the running {}.", stores_text(running)));
        }
        if !stopped.is_empty() {
            steps.push(format!("Restart {}.", stores_text(&stopped)));
            steps.push(self.removal_advice(&stopped, regions));
        }
        steps.join(" ")
    }

    fn stall_remedy(&self, regions: &[&RegionInfo]) -> String {
        let failed = BTreeSet::from_iter(regions.iter().flat_map(|it| self.ext.stalls.failed_targets(it.id())));
        let advice = match self.check_stores_reported() {
            Err(_) => "Start the stores that have not reported since the schedulers started".to_owned(),
            Ok(()) if failed.is_empty() => {
                "Resolve the stores' problems, and read the log of the region's leader".to_owned()
            }
            Ok(()) => format!(
                "The scheduler tries every possible target in turn. Check {}, or add a store. If that one \
                 fails too, look for failed snapshots in the log of the region's leader",
                stores_text(failed)
            ),
        };
        format!("{advice}. For details: tinykv-ctl scheduler why region {}", regions[0].id())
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
                "Restore a backup of the cluster. Other stores may have old copies in quarantine: tinykv-ctl \
                 quarantine list --data DIR",
            ),
            Diagnosis::NoQuorum => problem(
                Kind::RegionNoQuorum,
                Critical,
                "without a quorum: the affected keys cannot be read or written.",
                &self.quorum_remedy(view, regions),
            ),
            Diagnosis::NotRecovering => problem(
                Kind::RegionNoLeader,
                Critical,
                "with most replicas lost, and the surviving replicas have not resumed.",
                "Resolve the problems of their stores, and read those stores' logs. If no survivor is intact, or they \
                 missed a split, keep their data and restore a backup.",
            ),
            Diagnosis::Recovering => problem(
                Kind::RegionRecovering,
                Critical,
                "with most replicas lost: the surviving replicas resume automatically within a few minutes.",
                "Keep all stores running. If a region's surviving replicas missed a split, its keys stay unavailable.",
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
                match regions.iter().any(|it| it.voters().any(|peer| self.is_outdated(it, peer.store_id))) {
                    true => {
                        "Start every store that is down: it may have the only copy of recent writes, because a \
                         replica that has lost entries does not vote."
                    }
                    false => {
                        "Check the logs and disks of their stores, and the network between them. To find the \
                         stores: tinykv-ctl region list"
                    }
                },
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
                "Free up disk space on their stores, or follow the advice for each store with low-disk.",
            ),
            Diagnosis::Observed(Symptom::Gap) => problem(
                Kind::RegionGap,
                Critical,
                "next to keys that belong to no known region: clients cannot reach those keys.",
                match view.stores().all(|store| self.is_removed(store.id) || self.is_reporting(store.id)) {
                    true => "All stores report, so read their logs for regions that cannot elect a leader.",
                    false => "Start every store that is down, so that the missing regions elect leaders and report.",
                },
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
                &format!(
                    "Add a store, or restore one. For each store's obstacle: tinykv-ctl scheduler why region {}",
                    regions[0].id()
                ),
            ),
            Diagnosis::Stalled => problem(
                Kind::RepairStalled,
                Warning,
                "awaiting a repair or move that makes no progress.",
                &self.stall_remedy(regions),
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
