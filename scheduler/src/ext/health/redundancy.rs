//! Decides whether stores can stop now. `tinykv-ctl`, the list of problems and a store's readiness all ask here.
//!
//! A store can stop if each of its regions has a quorum of current voters on other stores that work.
//!
//! Owner: the [`Cluster`]. Invariant H-STOP: a yes needs evidence for every region concerned, so silence means no.

use std::collections::{BTreeMap, BTreeSet};

use proto::metapb::{Peer, PeerRole};
use storage::Engine;

use super::Symptom;
use super::regions::regions_text;
use super::replicas::{Evidence, ReportMark};
use crate::state::error::{counted, stores_text};
use crate::state::placement::veto::Fitness;
use crate::state::placement::view::Health;
use crate::state::{Cluster, RegionInfo, Result, StoreInfo};

/// The cluster's redundancy at one moment.
pub(super) struct Redundancy<'a, E: Engine> {
    cluster: &'a Cluster<E>,
    /// By store; see [`Cluster::store_fault`].
    faults: BTreeMap<u64, Option<&'static str>>,
}

/// Whether the voters on the selected stores are a majority, in both halves of a joint configuration.
fn is_quorum(region: &RegionInfo, is_selected: impl Fn(u64) -> bool) -> bool {
    [PeerRole::IncomingVoter, PeerRole::DemotingVoter].into_iter().all(|half| {
        let voters = || region.meta.peers.iter().filter(|peer| [PeerRole::Voter, half].contains(&peer.role()));
        2 * voters().filter(|peer| is_selected(peer.store_id)).count() > voters().count()
    })
}

impl<'a, E: Engine> Redundancy<'a, E> {
    /// With a mark, only the stores count that have reported after it.
    pub(super) fn of(cluster: &'a Cluster<E>, since: Option<ReportMark>) -> Self {
        let fault = |store: &StoreInfo| (store.meta.id, cluster.store_fault(store, since));
        Self { cluster, faults: cluster.stores.iter().map(fault).collect() }
    }

    /// What is wrong with a replica apart from its lag, as the end of a sentence about its store.
    pub(super) fn fault(&self, region: &RegionInfo, store_id: u64) -> Option<&'static str> {
        let fault = self.faults.get(&store_id).copied().unwrap_or(Some("is not registered"));
        fault.or_else(|| self.cluster.is_corrupted(region, store_id).then_some("has a corrupted replica"))
    }

    fn defect(&self, evidence: Evidence<'_>, region: &RegionInfo, voter: &Peer) -> Option<&'static str> {
        let lag = || (!self.cluster.keeps_up(evidence, region, voter)).then_some("has not caught up");
        self.fault(region, voter.store_id).or_else(lag)
    }

    /// Whether the region keeps a quorum without `stores`, or if that is empty, without any single store.
    pub(super) fn can_spare(&self, evidence: Evidence<'_>, region: &RegionInfo, stores: &[u64]) -> bool {
        let current = region.voters().filter(|voter| self.defect(evidence, region, voter).is_none());
        let current = Vec::from_iter(current.map(|voter| voter.store_id));
        let can_spare = |stores: &[u64]| is_quorum(region, |id| current.contains(&id) && !stores.contains(&id));
        match stores {
            [] => region.voters().all(|voter| can_spare(&[voter.store_id])),
            stores => can_spare(stores),
        }
    }

    /// Whether the region serves, but some store's failure would end that.
    pub(super) fn is_at_risk(&self, evidence: Evidence<'_>, region: &RegionInfo) -> bool {
        !self.can_spare(evidence, region, &[]) && !self.cluster.has_lost_quorum(region)
    }

    /// Says which of a region's voters do not count, and why.
    pub(super) fn describe(&self, region: &RegionInfo) -> String {
        let id = region.id();
        let Some(evidence) = self.cluster.evidence(region) else {
            return format!("No leader confirms the replicas of region {id}");
        };
        let defect = |voter: &Peer| Some(format!("store {} {}", voter.store_id, self.defect(evidence, region, voter)?));
        match Vec::from_iter(region.voters().filter_map(defect)) {
            defects if defects.is_empty() => {
                format!("Region {id} has only {}", counted(region.voters().count(), "voter"))
            }
            defects => format!("In region {id}, {}", defects.join(" and ")),
        }
    }
}

impl<E: Engine> Cluster<E> {
    /// Why `stores` cannot stop together now, or if that is empty, why some store cannot stop. `None` if they can.
    ///
    /// Another store counts only if it has reported after `since`. With the [`report_mark`](Self::report_mark) of the
    /// moment of the question, no store counts that had crashed by then.
    ///
    /// # Errors
    /// One of the stores is unknown.
    pub fn stop_obstacle(&self, stores: &[u64], since: ReportMark) -> Result<Option<String>> {
        stores.iter().try_for_each(|id| self.stores.get(*id).map(drop))?;
        if let Some(region) = self.region_beside_gap() {
            return Ok(Some(format!("the region next to region {region} has not reported, so its stores are unknown")));
        }
        let redundancy = Redundancy::of(self, Some(since));
        let needs_them = |region: &&RegionInfo| {
            (stores.is_empty() || region.voters().any(|voter| stores.contains(&voter.store_id)))
                && self.evidence(region).is_none_or(|evidence| !redundancy.can_spare(evidence, region, stores))
        };
        let regions = Vec::from_iter(self.regions.iter().filter(needs_them));
        Ok(regions.first().map(|first| {
            let ids = regions_text(&Vec::from_iter(regions.iter().map(|region| region.id())));
            let stopped = if stores.is_empty() { "one more store".to_owned() } else { stores_text(stores) };
            format!("without {stopped}, {ids} may have no quorum. {}", redundancy.describe(first))
        }))
    }

    /// Why a store that has started is not ready yet: regions wait for it to catch up, or to take a missing replica.
    /// Faults that it cannot cure do not count, or a degraded cluster could not be repaired.
    ///
    /// # Errors
    /// The store is unknown or was removed.
    pub fn ready_obstacle(&self, store_id: u64) -> Result<Option<String>> {
        let (store, view) = (self.stores.get_live(store_id)?, self.view());
        let could_take = |region: &RegionInfo| {
            // Its free space is unknown until its first heartbeat.
            let is_fit = store.stats.is_none() || view.fitness(region, store_id) != Fitness::Unfit;
            let voters = region.voters().filter(|voter| view.health(voter.store_id) < Health::Down);
            voters.count() < view.replicas && self.schedule.repair && is_fit && !self.is_beyond_repair(&view, region)
        };
        let waits = |region: &&RegionInfo| match region.voters().find(|voter| voter.store_id == store_id) {
            Some(voter) => match self.evidence(region) {
                Some(evidence @ Evidence::Report(_)) => !self.keeps_up(evidence, region, voter),
                // The store has checked its own replicas against their leaders.
                Some(Evidence::Heartbeat) | None => false,
            },
            None => could_take(region),
        };
        let ids = Vec::from_iter(self.regions.iter().filter(waits).map(RegionInfo::id));
        Ok((!ids.is_empty()).then(|| format!("replicas are still missing or catching up in {}", regions_text(&ids))))
    }

    /// The regions that serve, but that the failure of one more store would stop, as of the last tick that saw each.
    pub fn regions_at_risk(&self) -> BTreeSet<u64> {
        let serves =
            |id: &u64| self.regions.get(*id).is_some_and(|it| self.lasting_symptom(it) != Some(Symptom::NoLeader));
        self.ext.monitor.risks.regions().filter(serves).collect()
    }
}
