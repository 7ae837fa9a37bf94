//! The invariants of automatic placement, which also hold across failovers of the scheduler.
//!
//! | Id | Invariant |
//! |---|---|
//! | P-ONE | only an eviction from a full disk replaces an operator, and a region has at most one surplus replica |
//! | P-HEALTHY | no step reduces a region's healthy voters, unless it has too many |
//! | P-BACK | no replica moves back to a store that it left, while the cluster is unchanged |
//! | P-RESUME | a new scheduler leader continues all running operators |
//! | L-REPLICAS | after healing, every region has the configured number of voters, and no other peers |
//! | L-BALANCE | after healing, data and leaders are balanced, within 10 % or the effect of moving one region |
//! | L-SPREAD | after healing, replicas are in as many zones as possible |
//!
//! A voter is healthy if it has data, and the scheduler does not consider its store lost.
//!
//! Half of the seeds change the settings during the faults (`settings.rs`), and half fill the disks afterwards
//! (`full_disks.rs`).

mod full_disks;
mod settings;

use std::collections::{BTreeMap, BTreeSet};

use proto::eraftpb::ConfChangeType;
use proto::metapb::{Peer, PeerRole, Region};
use proto::pdpb::RegionHeartbeatResponse;
use scheduler::state::{Decision, OperatorKind};

use super::swarm;
use crate::rng::SeededRng;
use crate::show::{Show, listed};
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;
use crate::sim::members::is_joint;
use crate::sim::variations::in_half_of_the_seeds;

/// How often a scheduler is followed by another one in a run, at the most.
const SCHEDULERS: u32 = 3;
/// Weight of a replica: all regions here are small.
const REPLICA: u64 = 1;

/// What is remembered of a scheduler's decisions.
#[derive(Debug)]
pub struct Placement {
    rng: SeededRng,
    /// Stores 1 and 2 are in one zone, 3 and 4 in another, and so on.
    pub has_zones: bool,
    successions: u32,
    /// What balance depends on, but for its own work.
    scene: (usize, Vec<u64>),
    /// The stores that each region's replicas have left since the scene has changed, and why.
    left: BTreeMap<(u64, u64), String>,
    premises: settings::Premises,
}

impl Placement {
    /// Nothing has happened.
    pub fn new(seed: u64) -> Self {
        let mut rng = SeededRng::stream(seed, "placement");
        let has_zones = rng.chance(300);
        Self {
            rng,
            has_zones,
            successions: 0,
            scene: Default::default(),
            left: BTreeMap::new(),
            premises: Default::default(),
        }
    }

    /// The zone of a store.
    pub fn zone(store: u64) -> u64 {
        store.div_ceil(2)
    }

    /// Looks for something that is undone again.
    fn check_back(&mut self, decisions: &[Decision]) -> Result<(), String> {
        for Decision { region_id, kind, why, .. } in decisions {
            let OperatorKind::MovePeer { from, to } = *kind else { continue };
            if let Some(before) = self.left.get(&(*region_id, to)) {
                return Err(format!(
                    "region {region_id}: the scheduler decided to {kind} ({why}), \
                     but it had moved the replica off store {to} earlier ({before})"
                ));
            }
            self.left.insert((*region_id, from), why.clone());
        }
        Ok(())
    }
}

/// The voters of a region after the changes that an answer orders.
fn voters_after(region: &Region, answer: &RegionHeartbeatResponse) -> Vec<Peer> {
    let mut voters: Vec<Peer> = voters(region).collect();
    let changes = answer.change_peer_v2.iter().flat_map(|v2| &v2.changes).chain(&answer.change_peer);
    for change in changes {
        let peer = change.peer.unwrap_or_default();
        voters.retain(|voter| voter.id != peer.id);
        if change.change_type() == ConfChangeType::AddNode {
            voters.push(peer);
        }
    }
    voters
}

fn voters(region: &Region) -> impl Iterator<Item = Peer> {
    region.peers.iter().copied().filter(|peer| peer.role() != PeerRole::Learner)
}

impl Simulation {
    /// Puts the scheduler in charge, and adds the workloads that test its decisions.
    pub(crate) fn start_auto_schedule(&mut self) {
        self.scheduler.run_by_itself(self.ext.placement.has_zones);
        self.scheduler.report_formats();
        let half = |kind| in_half_of_the_seeds(self.seed, &self.settings, kind);
        // A zone leaves a replica no choice of store.
        let (settings, disks) =
            (half("changing settings"), half("full disks").filter(|_| !self.ext.placement.has_zones));
        let workloads = &mut self.ext.combined.workloads;
        workloads.push(swarm::health_reports());
        workloads.extend(settings.map(|rng| Box::new(settings::ChangingSettings::new(rng)) as _));
        workloads.extend(disks.map(|rng| Box::new(full_disks::FullDisks::new(rng)) as _));
    }

    /// A store has reported, and the scheduler looks at the cluster.
    pub(crate) fn run_scheduler(&mut self, store: u64, now_ms: u64) -> Result<(), Broken> {
        if self.phase != RunPhase::Settling
            && self.ext.placement.successions < SCHEDULERS
            && self.ext.placement.rng.chance(20)
        {
            self.ext.placement.successions += 1;
            self.on_succession()?;
        }
        let (decisions, orders) = self.scheduler.look_around(store, now_ms);
        self.ext.placement.premises.note(&decisions);
        for Decision { region_id, kind, why, .. } in &decisions {
            self.note("decision", 0, *region_id, vec![("what", kind.to_string().into()), ("why", why.clone().into())]);
        }
        if let Some(replaced) = self.scheduler.replaced_operator() {
            return Err(Broken::safety("P-ONE", format!("a running operator was replaced by another: {replaced}")));
        }
        let troubled = [self.scheduler.unfit_stores(), self.scheduler.stores_known_as_full()].concat();
        let scene = (self.scheduler.regions().len(), troubled);
        if self.phase == RunPhase::Faults || scene != self.ext.placement.scene {
            self.ext.placement.scene = scene;
            self.ext.placement.left.clear();
        }
        self.ext.placement.check_back(&decisions).map_err(|details| Broken::safety("P-BACK", details))?;
        for (store, order) in orders {
            self.check_operator_step(&order)?;
            self.send_operator_step(store, order);
        }
        Ok(())
    }

    /// Another scheduler leads from now on. It has what is on disk, and the stores tell it the rest.
    fn on_succession(&mut self) -> Result<(), Broken> {
        let before = self.scheduler.running_operators();
        self.scheduler.succeed();
        self.note("another scheduler", 0, 0, Vec::new());
        let after = self.scheduler.running_operators();
        if before != after {
            let list = |operators: &[(u64, OperatorKind)]| {
                listed(operators.iter().map(|(region, kind)| format!("region {region}: {kind}")))
            };
            let details = format!(
                "operators of the old scheduler leader: {}\noperators of the new one: {}",
                list(&before),
                list(&after)
            );
            return Err(Broken::safety("P-RESUME", details));
        }
        self.report_again();
        Ok(())
    }

    /// Does an order do harm?
    pub(crate) fn check_operator_step(&self, answer: &RegionHeartbeatResponse) -> Result<(), Broken> {
        let regions = self.scheduler.regions();
        let known = regions.iter().find(|region| region.id == answer.region_id);
        let Some(region) = known.filter(|_| self.settings.ext.auto_schedule) else { return Ok(()) };
        let wanted = self.scheduler.wanted_replicas();
        self.check_premises(region, answer)?;
        if region.peers.len() > wanted.max(self.ext.placement.premises.most_replicas) + 1 {
            let details = format!("{} has more than one surplus replica; configured replicas: {wanted}", region.show());
            return Err(Broken::safety("P-ONE", details));
        }
        let unfit = self.scheduler.unfit_stores();
        let has_data = |peer: &Peer| self.view.region(region.id).all(|seen| seen.peer != peer.id || seen.last > 0);
        let is_good = |peer: &Peer| !unfit.contains(&peer.store_id) && has_data(peer);
        let before = voters(region).filter(&is_good).count();
        let after = voters_after(region, answer).iter().filter(|peer| is_good(peer)).count();
        match after < before.min(wanted) {
            true => Err(Broken::safety(
                "P-HEALTHY",
                format!(
                    "region {}: an operator step reduces the healthy voters from {before} to {after}\n\
                     members before: {}\nvoters after: {}\nlost stores: {unfit:?}",
                    region.id,
                    region.peers.show(),
                    voters_after(region, answer).show()
                ),
            )),
            false => Ok(()),
        }
    }

    /// L-REPLICAS, L-SPREAD or L-BALANCE, if one of them does not hold yet.
    pub(crate) fn unsettled_placement(&self, regions: &[Region]) -> Option<(&'static str, String)> {
        // A joint configuration is reported as L-CONF.
        if !self.settings.ext.auto_schedule || regions.iter().any(is_joint) {
            return None;
        }
        let Some(lacking) = regions.iter().find(|region| !self.is_whole(region)) else { return self.misplaced() };
        let why = self.scheduler.why(lacking.id, self.clock.now().as_micros() / 1000);
        Some(("L-REPLICAS", format!("{} does not have the configured replicas: {why}", lacking.show())))
    }

    fn is_whole(&self, region: &Region) -> bool {
        let voters = region.peers.iter().filter(|peer| peer.role() == PeerRole::Voter).count();
        voters == region.peers.len() && voters == self.scheduler.wanted_replicas()
    }

    /// Is everything where it should be in the end? If not, says what is not.
    fn misplaced(&self) -> Option<(&'static str, String)> {
        if self.ext.placement.has_zones {
            let is_crowded = |region: &Region| {
                let zones: BTreeSet<u64> = region.peers.iter().map(|peer| Placement::zone(peer.store_id)).collect();
                zones.len() < region.peers.len()
            };
            let crowded = self.scheduler.regions().into_iter().find(is_crowded)?;
            let details = format!("region {} has two replicas in one zone: {}", crowded.id, crowded.peers.show());
            return Some(("L-SPREAD", details));
        }
        let loads = self.scheduler.loads();
        let spread = |amounts: Vec<u64>, one: u64| {
            let (least, most) = (amounts.iter().min().copied()?, amounts.iter().max().copied()?);
            (most - least > (most / 10).max(2 * one)).then_some(())
        };
        let data = spread(loads.values().map(|load| load.0).collect(), REPLICA);
        let leaders = spread(loads.values().map(|load| load.1).collect(), 1);
        data.or(leaders).map(|()| {
            let stores =
                loads.iter().map(|(store, load)| format!("store {store} (data weight {}, leaders {})", load.0, load.1));
            ("L-BALANCE", format!("the stores are not balanced: {}", listed(stores)))
        })
    }
}

#[cfg(test)]
mod tests {
    use scheduler::state::Author;

    use super::*;

    #[test]
    fn what_goes_back_is_found() {
        let decision =
            |region_id, kind| Decision { region_id, kind, author: Author::BalanceRegions, why: String::new() };
        let mut placement = Placement::new(1);
        let there = decision(1, OperatorKind::MovePeer { from: 1, to: 2 });
        let on = decision(1, OperatorKind::MovePeer { from: 2, to: 3 });
        placement.check_back(&[there, on]).unwrap();
        let back = OperatorKind::MovePeer { from: 3, to: 1 };
        assert!(placement.check_back(&[decision(1, back)]).is_err());
        placement.check_back(&[decision(2, back)]).unwrap();
    }
}
