//! In a balanced cluster, all disks but one fill together. A store gets space back some time after a replica has left.
//!
//! P-SCARCE: while a region has no majority with space, and each of its full stores could give up a replica, no store
//! gives up more than it must. L-WRITES: once enough replicas have moved, every region accepts writes.
//!
//! Region balancing is off until the scheduler knows of every change of the disks, so it is judged only on what it knows.

use std::collections::{BTreeMap, VecDeque};

use proto::metapb::Region;
use proto::operatorpb::Schedule;
use scheduler::state::OperatorKind;

use crate::clock::VirtualTime;
use crate::ext::workload::Workload;
use crate::rng::SeededRng;
use crate::sim::driver::{Broken, Simulation};

/// The size of every replica, as the scheduler counts it.
const REPLICA_BYTES: u64 = 1 << 20;
const RESERVE: u64 = 4 << 20;
/// In microseconds: the delay until a store has its space back, and the limit for the shortage and its aftermath.
const RECLAIM: u64 = 1_500_000;
const LIMIT: u64 = 90_000_000;

#[derive(Clone, Copy, PartialEq)]
enum Stage {
    Before,
    Filling,
    Relief,
    Emptying,
    Done,
}

struct FullStore {
    /// When the relief began.
    replicas: usize,
    /// How many of them must go.
    excess: usize,
    /// Its number of replicas at recent turns.
    history: VecDeque<(VirtualTime, usize)>,
}

impl FullStore {
    /// The replicas whose space it has got back.
    fn reclaimed(&self) -> usize {
        self.history.front().map_or(0, |(_, replicas)| self.replicas.saturating_sub(*replicas))
    }
}

pub(super) struct FullDisks {
    rng: SeededRng,
    stage: Stage,
    full: BTreeMap<u64, FullStore>,
}

fn holds(stores: &[Vec<u64>], store: u64) -> usize {
    stores.iter().filter(|stores| stores.contains(&store)).count()
}

/// The stores of each region, as if the running moves had finished.
fn planned_stores(sim: &Simulation) -> Vec<Vec<u64>> {
    let planned = |region: Region| {
        let mut stores = Vec::from_iter(region.peers.iter().map(|peer| peer.store_id));
        if let Some(OperatorKind::MovePeer { from, to }) = sim.scheduler.running_operator(region.id) {
            stores.retain(|store| ![from, to].contains(store));
            stores.push(to);
        }
        stores
    };
    sim.scheduler.regions().into_iter().map(planned).collect()
}

impl FullDisks {
    pub(super) fn new(rng: SeededRng) -> Self {
        Self { rng, stage: Stage::Before, full: BTreeMap::new() }
    }

    fn enter(&mut self, sim: &Simulation, stage: Stage) {
        let balance_regions = matches!(stage, Stage::Relief | Stage::Done);
        let changed = sim.scheduler.call(|it| it.put_schedule(Schedule { balance_regions, ..*it.schedule() }));
        assert!(matches!(changed, Some(Ok(()))), "invariant: the scheduler runs after the faults");
        self.stage = stage;
    }

    /// Reports each full disk to its store, and to the scheduler.
    fn measure(&mut self, sim: &Simulation) {
        for (id, store) in &mut self.full {
            let Some(running) = &sim.stores[id].running else { continue };
            store.history.push_back((sim.clock.now(), running.parts.router.region_ids().len()));
            while store.history.get(1).is_some_and(|(at, _)| *at + RECLAIM <= sim.clock.now()) {
                store.history.pop_front();
            }
            let reclaimed = store.reclaimed() as u64 * REPLICA_BYTES;
            let free = RESERVE + reclaimed + REPLICA_BYTES * 3 / 4 - store.excess as u64 * REPLICA_BYTES;
            running.parts.router.disk().report(free, RESERVE);
            sim.scheduler.limit_space(*id, Some(free.saturating_sub(RESERVE)));
        }
    }

    /// Begins the relief once heartbeats and health reports have shown every full disk, and no replica has just moved.
    fn await_knowledge(&mut self, sim: &Simulation) {
        let stores = planned_stores(sim);
        let is_steady = |(id, store): (&u64, &FullStore)| {
            store.history.front().is_some_and(|(at, _)| *at + RECLAIM <= sim.clock.now())
                && store.history.iter().all(|(_, replicas)| *replicas == holds(&stores, *id))
        };
        if sim.scheduler.stores_known_as_full().iter().eq(self.full.keys()) && self.full.iter().all(is_steady) {
            self.full.iter_mut().for_each(|(id, store)| store.replicas = holds(&stores, *id));
            self.enter(sim, Stage::Relief);
        }
    }

    /// Checks P-SCARCE. Returns whether the relief is over.
    fn check_relief(&self, sim: &Simulation) -> Result<bool, Broken> {
        let stores = planned_stores(sim);
        let given_up = |id: u64| self.full[&id].replicas.saturating_sub(holds(&stores, id));
        let lacks = |id: &&u64| self.full.get(*id).is_some_and(|store| given_up(**id) < store.excess);
        let can_give =
            |id: &u64| stores.iter().any(|it| it.contains(id) && it.iter().all(|id| self.full.contains_key(id)));
        let blocked = Vec::from_iter(stores.iter().filter(|it| 2 * it.iter().filter(lacks).count() >= it.len()));
        if blocked.iter().any(|it| !it.iter().filter(lacks).all(can_give)) {
            return Ok(true); // The spared store has too many of the regions.
        }
        let Some(waiting) = blocked.first() else {
            let accepts_writes = |id: &u64| {
                sim.scheduler.call(|it| it.store_health(*id).is_some_and(|it| it.read_only_regions.is_empty()))
            };
            return Ok(sim.stores.keys().all(|id| accepts_writes(id) == Some(true)));
        };
        let Some((id, store)) = self.full.iter().find(|(id, store)| given_up(**id) > store.excess) else {
            return Ok(false);
        };
        let details = format!(
            "store {id} gives up {} replicas where {} would do, while a region on stores {waiting:?} waits",
            given_up(*id),
            store.excess
        );
        Err(Broken::safety("P-SCARCE", details))
    }

    fn empty_disks(&mut self, sim: &Simulation) {
        for id in std::mem::take(&mut self.full).into_keys() {
            sim.stores[&id].running.iter().for_each(|it| _ = it.parts.router.disk().report(u64::MAX, RESERVE));
            sim.scheduler.limit_space(id, None);
        }
        self.enter(sim, Stage::Emptying);
    }
}

impl Workload for FullDisks {
    fn begin_epilogue(&mut self, sim: &Simulation) -> Option<u64> {
        if self.stage != Stage::Before {
            return None;
        }
        let spared = *self.rng.pick(&Vec::from_iter(sim.stores.keys().copied()))?;
        let mut full = || FullStore { replicas: 0, excess: self.rng.within(1..=2) as usize, history: [].into() };
        self.full = sim.stores.keys().filter(|id| **id != spared).map(|id| (*id, full())).collect();
        self.enter(sim, Stage::Filling);
        Some(LIMIT)
    }

    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        self.measure(sim);
        match self.stage {
            Stage::Filling => self.await_knowledge(sim),
            Stage::Relief if self.check_relief(sim)? => self.empty_disks(sim),
            Stage::Emptying if sim.scheduler.stores_known_as_full().is_empty() => self.enter(sim, Stage::Done),
            _ => {}
        }
        Ok(())
    }

    fn pending(&self, _: &Simulation) -> Option<(&'static str, String)> {
        let stores = Vec::from_iter(self.full.keys());
        let is_running = !matches!(self.stage, Stage::Before | Stage::Done);
        is_running.then(|| ("L-WRITES", format!("regions reject writes since stores {stores:?} filled up")))
    }
}
