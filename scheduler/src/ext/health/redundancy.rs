//! Decides whether stores can stop now. `tinykv-ctl`, the list of problems and a store's readiness all ask here.
//!
//! A store can stop if each of its regions has a quorum of current voters on other stores that work, and that hear
//! each other.
//!
//! Owner: the [`Cluster`]. Invariant H-STOP: a yes needs evidence for every region concerned, so silence means no.
//!
//! The answer covers the conf changes of running operators. It cannot cover one whose operator was cancelled, or began
//! under an earlier scheduler leader, until a heartbeat reports it.

use std::collections::{BTreeMap, BTreeSet};

use proto::metapb::{Peer, PeerRole};
use storage::Engine;

use super::Symptom;
use super::regions::regions_text;
use super::replicas::{Evidence, ReportMark};
use crate::state::error::{counted, stores_text};
use crate::state::operators::{is_joint, lags};
use crate::state::placement::veto::Fitness;
use crate::state::placement::view::Health;
use crate::state::{Cluster, Error, RegionInfo, Result, StoreInfo};

/// The cluster's redundancy at one moment.
pub(super) struct Redundancy<'a, E: Engine> {
    cluster: &'a Cluster<E>,
    /// By store; see [`Cluster::store_fault`].
    faults: BTreeMap<u64, Option<&'static str>>,
    /// The pairs of working stores of which one does not hear the other, in both orders.
    broken_links: BTreeSet<(u64, u64)>,
}

impl<'a, E: Engine> Redundancy<'a, E> {
    /// With a mark, only the stores count that have reported after it.
    pub(super) fn of(cluster: &'a Cluster<E>, since: Option<ReportMark>) -> Self {
        let fault = |store: &StoreInfo| (store.meta.id, cluster.store_fault(store, since));
        let faults = BTreeMap::from_iter(cluster.stores.iter().map(fault));
        let working = || faults.iter().filter(|(_, fault)| fault.is_none()).map(|(id, _)| *id);
        let links = working().flat_map(|to| working().map(move |from| (to, from)));
        let broken = links.filter(|(to, from)| cluster.is_unheard(*to, *from) == Some(true));
        let broken_links = broken.flat_map(|(to, from)| [(to, from), (from, to)]).collect();
        Self { cluster, faults, broken_links }
    }

    /// The sets of stores that each need a majority: both halves of a joint configuration, and the voters that a
    /// running operator may bring about at any moment.
    fn voter_sets(&self, region: &RegionInfo) -> Vec<Vec<u64>> {
        let without = |role| Vec::from_iter(region.voters().filter(|it| it.role() != role).map(|it| it.store_id));
        let mut sets = vec![without(PeerRole::DemotingVoter)];
        sets.extend(is_joint(region).then(|| without(PeerRole::IncomingVoter)));
        let operator = self.cluster.operators.is_running(region.id()).then(|| self.cluster.operator(region.id()));
        if let Some(kind) = operator.flatten().map(|operator| operator.kind).filter(|it| it.removed_store().is_some()) {
            // A new peer gets its vote only after it has its data.
            let is_due = |peer: &Peer| Some(peer.store_id) == kind.added_store() && !lags(region, peer);
            if kind.added_store().is_none() || region.meta.peers.iter().any(is_due) {
                let next = region.meta.peers.iter().filter(|peer| sets[0].contains(&peer.store_id) || is_due(peer));
                sets.push(next.map(|peer| peer.store_id).filter(|id| Some(*id) != kind.removed_store()).collect());
            }
        }
        sets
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
        let current = region.meta.peers.iter().filter(|peer| self.defect(evidence, region, peer).is_none());
        let (current, sets) = (Vec::from_iter(current.map(|peer| peer.store_id)), self.voter_sets(region));
        let can_spare = |stores: &[u64]| {
            let remains = |id: &&u64| current.contains(id) && !stores.contains(id);
            sets.iter().all(|voters| {
                let remaining = || voters.iter().filter(remains);
                let votes_for =
                    |leader: u64| remaining().filter(|id| !self.broken_links.contains(&(leader, **id))).count();
                remaining().any(|leader| 2 * votes_for(*leader) > voters.len())
            })
        };
        match stores {
            [] => region.meta.peers.iter().all(|peer| can_spare(&[peer.store_id])),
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
        let peers = || region.meta.peers.iter();
        let has_peer = |id: &u64| peers().any(|peer| peer.store_id == *id);
        let links = self.broken_links.iter().filter(|(one, other)| one < other && has_peer(one) && has_peer(other));
        let links = links.map(|(one, other)| format!("the link between stores {one} and {other} is broken"));
        match Vec::from_iter(peers().filter_map(defect).chain(links)) {
            defects if defects.is_empty() && self.voter_sets(region).len() > 1 => {
                format!("Region {id} is changing its voters")
            }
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
        if let Some(id) = stores.iter().find(|id| self.stores.get(**id).is_err()) {
            return Err(Error::invalid(format!("there is no store {id}: `tinykv-ctl store list` lists the stores")));
        }
        if let Some(region) = self.region_beside_gap() {
            return Ok(Some(format!("the region next to region {region} has not reported, so its stores are unknown")));
        }
        let redundancy = Redundancy::of(self, Some(since));
        let needs_them = |region: &&RegionInfo| {
            let is_asked = |id| (stores.is_empty() || stores.contains(&id)) && !self.is_removed(id);
            region.meta.peers.iter().any(|peer| is_asked(peer.store_id))
                && self.evidence(region).is_none_or(|evidence| !redundancy.can_spare(evidence, region, stores))
        };
        let regions = Vec::from_iter(self.regions.iter().filter(needs_them));
        Ok(regions.first().map(|first| {
            let ids = regions_text(&Vec::from_iter(regions.iter().map(|region| region.id())));
            let stopped = if stores.is_empty() { "one more store".to_owned() } else { stores_text(stores) };
            format!("{ids} may have no quorum without {stopped}. {}", redundancy.describe(first))
        }))
    }

    /// Why a store that has started is not ready yet: regions wait for it to catch up, or to take a missing replica.
    /// Faults that it cannot cure do not count, or a degraded cluster could not be repaired.
    ///
    /// # Errors
    /// The store is unknown or was removed.
    pub fn ready_obstacle(&self, store_id: u64) -> Result<Option<String>> {
        let (store, view) = (self.stores.get_live(store_id)?, self.view());
        let lacks_voter = |region: &RegionInfo| {
            region.voters().filter(|voter| view.health(voter.store_id) < Health::Down).count() < view.replicas
        };
        // Kubernetes may evict a pod that is not ready, so a survivor that a quorum needs must not wait for the repair.
        let votes_in = |region: &&RegionInfo| region.voters().any(|voter| voter.store_id == store_id);
        let is_survivor = self.regions.all_on_store(store_id).filter(votes_in).any(lacks_voter);
        let could_take = |region: &RegionInfo| {
            // Its free space is unknown until its first heartbeat.
            let is_fit = || store.stats.is_none() || view.fitness(region, store_id) != Fitness::Unfit;
            self.schedule.repair
                && !is_survivor
                && lacks_voter(region)
                && is_fit()
                && !self.is_beyond_repair(&view, region)
        };
        let waits = |region: &&RegionInfo| match region.voters().find(|voter| voter.store_id == store_id) {
            Some(voter) => match self.evidence(region) {
                Some(evidence @ Evidence::Report(_)) => !self.keeps_up(evidence, region, voter),
                // The store has checked its own replicas against their leaders.
                Some(Evidence::Heartbeat) | None => false,
            },
            None => could_take(region),
        };
        let first = self.regions.iter().find(waits).map(RegionInfo::id);
        Ok(first.map(|id| format!("replicas are still missing or catching up, such as that of region {id}")))
    }

    /// The regions that serve, but that the failure of one more store would stop, as of the last tick that saw each.
    pub fn regions_at_risk(&self) -> BTreeSet<u64> {
        let serves =
            |id: &u64| self.regions.get(*id).is_some_and(|it| self.lasting_symptom(it) != Some(Symptom::NoLeader));
        self.ext.monitor.risks.regions().filter(serves).collect()
    }
}
