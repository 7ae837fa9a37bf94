//! The workloads that act on stores and the scheduler directly, instead of through a client.

mod bandwidth;
pub(super) mod bit_rot;
mod common_cause;
#[cfg(test)]
mod false_alarms;
mod full_disks;
mod jobs;
mod latency;
mod log_repair;
mod lost_log;
mod merges;
mod outage;
mod region_check;
mod scheduler_recovery;
mod scheduling;
mod snapshot_requests;
mod stalled_disks;
mod store_removal;
mod wrong_clocks;

use std::ops::RangeInclusive;
use std::rc::Rc;

use proto::metapb::Region;
use proto::raft_serverpb::PeerState;
use raftstore::membership::conf_state;
use raftstore::region::peer_on_store;

use super::features::Feature;
use super::run::Run;
use crate::clock::VirtualTime;
use crate::ext::workload::Workload;
use crate::rng::SeededRng;
use crate::sim::driver::Simulation;
use crate::sim::finish::RunPhase;
use crate::sim::store::SimStore;
use crate::view::PeerView;

/// The workloads of a seed.
pub(super) fn workloads(sim: &mut Simulation, run: &Rc<Run>) -> Vec<Box<dyn Workload>> {
    let seed = sim.seed;
    let pace = |feature: Feature, millis| Pace::new(SeededRng::stream(seed, feature.name()), millis);
    let mut all: Vec<Box<dyn Workload>> = vec![
        Box::new(scheduling::Scheduling::new(sim, run)),
        Box::new(jobs::Jobs::new(seed, run)),
        Box::new(log_repair::Repairs::new(seed)),
    ];
    let split_millis = if run.features.has(Feature::Merges) { 400 } else { 900 };
    for feature in run.features.iter() {
        all.push(match feature {
            Feature::Splits => Box::new(merges::Splits(run.clone(), pace(feature, 20..=split_millis))),
            Feature::Latency => Box::new(latency::Latency::new(sim, pace(feature, 300..=4_000))),
            Feature::Bandwidth => Box::new(bandwidth::Bandwidth(pace(feature, 100..=1_500))),
            Feature::Merges => Box::new(merges::Merges::new(pace(feature, 10..=200))),
            Feature::WrongClocks => Box::new(wrong_clocks::WrongClocks::new(run, pace(feature, 100..=1_200))),
            Feature::RegionChecks => Box::new(region_check::RegionChecks::new(run, pace(feature, 10..=150))),
            Feature::SchedulerRecovery => Box::new(scheduler_recovery::Recovery::new(pace(feature, 500..=3_500))),
            Feature::LogRepair => Box::new(log_repair::LogRepair(pace(feature, 300..=3_000))),
            Feature::StoreRemoval => Box::new(store_removal::StoreRemoval::new(run, pace(feature, 100..=2_500))),
            Feature::SnapshotRequests => {
                Box::new(snapshot_requests::SnapshotRequests::new(run, pace(feature, 50..=500)))
            }
            Feature::BitRot => Box::new(bit_rot::BitRot::new(sim, run, pace(feature, 200..=2_500))),
            Feature::StalledDisks => Box::new(stalled_disks::StalledDisks::new(pace(feature, 700..=2_400))),
            Feature::LostLog => Box::new(lost_log::LostLog::new(pace(feature, 500..=3_000))),
            Feature::CommonCause => Box::new(common_cause::CommonCause::new(pace(feature, 500..=3_500))),
            Feature::StoreOutage => Box::new(outage::Outage::new(run, pace(feature, 1_500..=6_000))),
            Feature::FullDisks => Box::new(full_disks::FullDisks::new(pace(feature, 100..=1_500))),
            _ => continue,
        });
    }
    all
}

/// Random moments of the fault phase.
struct Pace {
    rng: SeededRng,
    /// The time between two of them.
    millis: RangeInclusive<u64>,
    next: VirtualTime,
}

impl Pace {
    fn new(mut rng: SeededRng, millis: RangeInclusive<u64>) -> Self {
        Self { next: VirtualTime::from_millis(rng.within(millis.clone())), rng, millis }
    }

    fn is_due(&mut self, sim: &Simulation) -> bool {
        let is_due = sim.phase == RunPhase::Faults && sim.clock.now() >= self.next;
        if is_due {
            self.next = sim.clock.now() + 1_000 * self.rng.within(self.millis.clone());
        }
        is_due
    }
}

pub(super) fn now_ms(sim: &Simulation) -> u64 {
    sim.clock.now().as_micros() / 1_000
}

/// Adds a line to the trace.
fn note(sim: &mut Simulation, store: u64, what: &'static str, how: String) {
    sim.note("fault", store, 0, vec![("what", what.into()), ("how", how.into())]);
}

/// The stores that have a replica in this state, each with that replica's region.
fn replicas_in(sim: &Simulation, wanted: PeerState) -> Vec<(u64, u64)> {
    let mut found = Vec::new();
    for store in sim.stores.values() {
        let states = store.region_states();
        let regions = states.iter().filter(|state| state.state() == wanted).filter_map(|state| state.region.as_ref());
        found.extend(regions.map(|region| (store.id, region.id)));
    }
    found
}

/// Whether the voters that count are no majority of some half of a replica's configuration.
pub(super) fn lacks_quorum(peer: &PeerView, counts: impl Fn(&&u64) -> bool) -> bool {
    peer.voters.iter().any(|voters| !voters.is_empty() && 2 * voters.iter().filter(&counts).count() <= voters.len())
}

/// Whether every configuration that some replica uses has a quorum of intact replicas without `store`.
fn is_dispensable(sim: &Simulation, store: u64) -> bool {
    let mut corrupted = Vec::from_iter(replicas_in(sim, PeerState::Unavailable).into_iter().map(|(store, _)| store));
    let is_damaged = |store: &&SimStore| store.ext.damage.is_some() || store.unreadable_pairs().next().is_some();
    corrupted.extend(sim.stores.values().filter(is_damaged).map(|it| it.id));
    let is_intact = |region: u64, voter: u64| {
        let host = sim.view.stores.get(&(region, voter));
        host.is_some_and(|host| *host != store && !corrupted.contains(host))
    };
    let has_other_replica =
        |region: u64| sim.view.region(region).any(|peer| peer.key.store != store && peer.applied > 0);
    // The only member that has applied the last conf change may be down, or not have run since its restart.
    let needs_it = |region: &Region| {
        let (own, state) = (peer_on_store(region, store), conf_state(region));
        let halves = [state.voters, state.voters_outgoing];
        own.is_some_and(|own| halves.iter().any(|voters| voters.len() <= 2 && voters.contains(&own.id)))
    };
    sim.view.peers.values().all(|peer| !lacks_quorum(peer, |voter| is_intact(peer.key.region, **voter)))
        && sim.newest_regions().iter().all(|region| has_other_replica(region.id) && !needs_it(region))
}
