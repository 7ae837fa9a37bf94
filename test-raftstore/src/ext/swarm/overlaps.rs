//! Samples which features are in progress on each region.
//!
//! A program counts while it has a call in flight for keys of the region. Everything else is read from the state of
//! the region's replicas, so a feature that was drawn but never took effect does not count. Message loss and
//! delays last for the whole fault phase.

use std::collections::BTreeSet;
use std::rc::Rc;

use proto::metapb::Region;
use proto::raft_serverpb::PeerState;

use super::cluster::bit_rot::rotten_regions;
use super::features::Feature;
use super::run::Run;
use crate::ext::workload::Checker;
use crate::faults::HEALTHY_SYNC;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;
use crate::sim::store::SimStore;
use crate::sim::store::records::of_region;

/// The longest sync of the fault plan, in microseconds.
const MAX_SLOW_DISK_SYNC: u64 = 100_000;

pub(super) struct Overlaps {
    run: Rc<Run>,
    /// Each region, and what was in progress on it at the last turn of the fault phase.
    last: Vec<(Region, Vec<Feature>)>,
    /// The store and incarnation of each process that a disk error has stopped.
    failed: BTreeSet<(u64, u64)>,
}

impl Overlaps {
    pub(super) fn new(run: &Rc<Run>) -> Self {
        Self { run: run.clone(), last: Vec::new(), failed: BTreeSet::new() }
    }

    fn record(&self, features: &[Feature]) {
        let mut pairs = self.run.pairs.borrow_mut();
        for (position, one) in features.iter().enumerate() {
            pairs.extend(features[..position].iter().map(|other| (*one.min(other), *one.max(other))));
        }
    }

    fn in_progress(&self, sim: &Simulation, region: &Region) -> Vec<Feature> {
        let stores: Vec<&SimStore> = region.peers.iter().filter_map(|peer| sim.stores.get(&peer.store_id)).collect();
        let any = |holds: &dyn Fn(&SimStore) -> bool| stores.iter().any(|store| holds(store));
        let has_state =
            |state| any(&|store| of_region(&store.region_states(), region.id).is_some_and(|it| it.state() == state));
        let has = |feature, holds: &dyn Fn(&SimStore) -> bool| self.run.features.has(feature) && any(holds);
        let is_repairing = |cause| has(cause, &|store| store.ext.damage.is_some());
        let has_failed = |store: &SimStore| self.failed.contains(&(store.id, store.incarnation));
        let states = [
            (Feature::Keyspaces, proto::keyspace::of_region(region).is_some()),
            (Feature::Splits, is_splitting(sim, region.id)),
            (Feature::Merges, has_state(PeerState::Merging)),
            (Feature::ConfChanges, sim.scheduler.running_operator(region.id).is_some()),
            (Feature::RegionChecks, self.run.checked_regions.borrow().contains(&region.id)),
            (Feature::SchedulerRecovery, sim.scheduler.is_lost()),
            (Feature::LogRepair, is_repairing(Feature::LogRepair)),
            (Feature::StoreRemoval, any(&|store| self.run.leaving.borrow().contains(&store.id))),
            (Feature::SnapshotRequests, self.run.requesting.borrow().contains(&region.id)),
            (Feature::BitRot, has(Feature::BitRot, &|store| rotten_regions(store).contains(&region.id))),
            (Feature::LostLog, is_repairing(Feature::LostLog)),
            (Feature::CommonCause, is_repairing(Feature::CommonCause)),
            (Feature::Crashes, any(&|store| store.running.is_none() && !store.is_kept_down && !has_failed(store))),
            (Feature::StoreOutage, any(&|store| self.run.outage.get() == Some(store.id))),
            (Feature::Partitions, any(&|from| any(&|to| sim.network.is_cut(from.id, to.id)))),
            (Feature::LossyNetwork, sim.client_loss_permille > 0),
            (Feature::WrongClocks, self.run.wrong_clock.get().is_some_and(|id| id == 0 || any(&|it| it.id == id))),
            (Feature::Delays, sim.ext.transactions.has_delays),
            (Feature::SlowDisks, any(&|store| (HEALTHY_SYNC + 1..=MAX_SLOW_DISK_SYNC).contains(&store.sync_micros))),
            (Feature::StalledDisks, any(&|store| store.running.iter().any(|it| it.threads.stalled.contains(&true)))),
            (Feature::Latency, any(&|store| sim.network.delay(store.id) > 0 || store.sync_micros > MAX_SLOW_DISK_SYNC)),
            (Feature::Bandwidth, any(&|store| store.ext.link.is_some())),
            (Feature::FailingDisks, any(&has_failed)),
            (Feature::FullDisks, any(&|store| store.ext.free_bytes.is_some())),
            (Feature::AdminErrors, any(&|store| sim.ext.admin_errors.involve(store.id))),
        ];
        let mut features = self.run.calls_in(region);
        features.extend(states.into_iter().filter_map(|(feature, is_on)| is_on.then_some(feature)));
        features
    }
}

/// Whether one replica has applied a split that another has not.
fn is_splitting(sim: &Simulation, region: u64) -> bool {
    let peers = || sim.view.region(region).filter(|peer| peer.applied > 0);
    let (Some(old), Some(new)) = (peers().min_by_key(|it| it.applied), peers().max_by_key(|it| it.applied)) else {
        return false;
    };
    new.range.0 > old.range.0 || (!new.range.1.is_empty() && (old.range.1.is_empty() || new.range.1 < old.range.1))
}

impl Checker for Overlaps {
    fn observe(&mut self, sim: &Simulation) -> Result<(), Broken> {
        let last = std::mem::take(&mut self.last);
        if sim.phase != RunPhase::Faults {
            // The loss ends the fault phase, and interrupts whatever was in progress.
            for (region, mut features) in last {
                let lost = region.peers.iter().filter(|peer| sim.lost.contains_key(&peer.store_id)).count();
                features.extend((2 * lost >= region.peers.len()).then_some(Feature::MajorityLoss));
                self.record(&features);
            }
            return Ok(());
        }
        let failing = sim.stores.values().filter(|store| store.running.as_ref().is_some_and(|it| it.failing));
        self.failed.extend(failing.map(|store| (store.id, store.incarnation)));
        for region in sim.scheduler.regions() {
            let features = self.in_progress(sim, &region);
            if last.iter().all(|(_, recorded)| *recorded != features) {
                self.record(&features);
            }
            self.last.push((region, features));
        }
        Ok(())
    }
}
