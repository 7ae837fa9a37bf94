//! An administrator changes the number of replicas and the scheduler's switches while the faults last.
//!
//! P-SWITCH: no operator begins its work after its switch was turned off. P-DEAD-FIRST: repair removes no voter from a
//! store that is up, while one stays on a store that had already crashed when it decided.

use std::collections::{BTreeMap, BTreeSet};

use proto::eraftpb::ConfChangeType;
use proto::metapb::{self, PeerRole, Region};
use proto::operatorpb::Schedule;
use proto::pdpb::RegionHeartbeatResponse;
use scheduler::state::{Author, Decision, OperatorKind};

use crate::clock::VirtualTime;
use crate::ext::workload::Workload;
use crate::rng::SeededRng;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;

/// The stores that are down, each with its incarnation.
type Crashed = BTreeSet<(u64, u64)>;

/// What the invariants have to remember.
#[derive(Debug, Default)]
pub(super) struct Premises {
    /// The highest number of replicas that was ever set.
    pub(super) most_replicas: usize,
    /// At the last two turns. A heartbeat of a store that was down in both is no longer in flight.
    crashed: [Crashed; 2],
    /// By region: the stores that had crashed before the last decision.
    crashed_before: BTreeMap<u64, Crashed>,
}

impl Premises {
    pub(super) fn note(&mut self, decisions: &[Decision]) {
        let crashed = &self.crashed[0] & &self.crashed[1];
        self.crashed_before.extend(decisions.iter().map(|decision| (decision.region_id, crashed.clone())));
    }
}

pub(super) struct ChangingSettings {
    rng: SeededRng,
    next: VirtualTime,
    /// What to return to when the faults end.
    original: Option<(u32, Schedule)>,
}

impl ChangingSettings {
    pub(super) fn new(rng: SeededRng) -> Self {
        Self { rng, next: VirtualTime::ZERO, original: None }
    }

    fn change(&mut self, replicas: &mut u32, schedule: &mut Schedule) {
        let is_on = self.rng.chance(700);
        match self.rng.within(0..=7) {
            0 => schedule.repair = is_on,
            1 => schedule.balance_regions = is_on,
            2 => schedule.balance_leaders = is_on,
            3 => schedule.replicas_at_a_time = self.rng.within(1..=4) as u32,
            _ => *replicas = if *replicas > 3 { 3 } else { self.rng.within(4..=5) as u32 },
        }
    }
}

fn crashed(sim: &Simulation) -> Crashed {
    sim.stores.values().filter(|store| store.running.is_none()).map(|store| (store.id, store.incarnation)).collect()
}

impl Workload for ChangingSettings {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        let now = crashed(sim);
        let premises = &mut sim.ext.placement.premises;
        premises.crashed = [std::mem::take(&mut premises.crashed[1]), now];
        let Some(current) = sim.scheduler.call(|it| (it.config().max_peer_count, *it.schedule())) else {
            return Ok(());
        };
        let (mut replicas, mut schedule) = current;
        if sim.phase != RunPhase::Faults {
            (replicas, schedule) = self.original.take().unwrap_or(current);
        } else if sim.clock.now() >= self.next {
            self.next = sim.clock.now() + 1_000 * self.rng.within(50..=1_500);
            self.original.get_or_insert(current);
            self.change(&mut replicas, &mut schedule);
        }
        if (replicas, schedule) != current {
            let how = format!("{replicas} replicas, {schedule:?}");
            sim.note("fault", 0, 0, vec![("what", "change_settings".into()), ("how", how.into())]);
            let config = metapb::Cluster { id: 0, max_peer_count: replicas };
            let changed = sim.scheduler.call(|it| it.put_config(config).and(it.put_schedule(schedule)));
            assert!(matches!(changed, Some(Ok(()))), "invariant: the settings are valid");
            let placement = &mut sim.ext.placement;
            placement.premises.most_replicas = placement.premises.most_replicas.max(replicas as usize);
            placement.left.clear();
        }
        Ok(())
    }
}

impl Simulation {
    /// Checks P-SWITCH and P-DEAD-FIRST for a step that the scheduler sends.
    pub(super) fn check_premises(&self, region: &Region, step: &RegionHeartbeatResponse) -> Result<(), Broken> {
        let known =
            self.scheduler.call(|it| Some((it.operator(region.id)?.clone(), *it.schedule(), it.store_states())));
        let Some((operator, schedule, states)) = known.flatten() else { return Ok(()) };
        let change = step.change_peer.and_then(|change| Some((change.change_type(), change.peer?)));
        let is_voter = |id| region.peers.iter().any(|peer| peer.id == id && peer.role() == PeerRole::Voter);
        let adds_peer = change.is_some_and(|(kind, peer)| kind == ConfChangeType::AddLearnerNode && !is_voter(peer.id));
        let removes_voter = change.is_some_and(|(kind, peer)| kind == ConfChangeType::RemoveNode && is_voter(peer.id));
        let is_switched_off = match (operator.author, operator.kind) {
            (Author::Repair, OperatorKind::RemovePeer { .. }) => !schedule.repair && removes_voter,
            (Author::Repair, _) => !schedule.repair && adds_peer,
            (Author::BalanceRegions, _) => !schedule.balance_regions && adds_peer,
            (Author::BalanceLeaders, _) => !schedule.balance_leaders && step.transfer_leader.is_some(),
            _ => false,
        };
        if is_switched_off {
            let details =
                format!("region {}: {} is off, but begins to {}", region.id, operator.author.name(), operator.kind);
            return Err(Broken::safety("P-SWITCH", details));
        }
        let (Author::Repair, OperatorKind::RemovePeer { store_id }) = (operator.author, operator.kind) else {
            return Ok(());
        };
        let before = self.ext.placement.premises.crashed_before.get(&region.id).cloned().unwrap_or_default();
        let stays = |(store, _): &(u64, u64)| {
            *store != store_id && region.peers.iter().any(|peer| peer.store_id == *store && is_voter(peer.id))
        };
        match (&before & &crashed(self)).into_iter().find(stays) {
            Some((dead, _)) if removes_voter && states[&store_id] == "Up" => Err(Broken::safety(
                "P-DEAD-FIRST",
                format!(
                    "region {} loses its voter on store {store_id}, and keeps that on crashed store {dead}",
                    region.id
                ),
            )),
            _ => Ok(()),
        }
    }
}
