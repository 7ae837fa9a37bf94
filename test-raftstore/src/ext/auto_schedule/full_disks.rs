//! In a balanced cluster, all disks but one fill together. A store gets space back some time after a replica has left.
//!
//! P-SCARCE: while a region has no majority with space, and each of its full stores could give up a replica, no store
//! gives up more than it must. L-WRITES: once enough replicas have moved, every region accepts writes.

use std::collections::{BTreeMap, VecDeque};

use proto::metapb::Region;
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

struct FullStore {
    replicas: usize,
    /// How many of them must go.
    excess: usize,
    /// How many had gone before the scheduler knew of every full disk.
    gone_uninformed: usize,
    /// Its number of replicas at recent turns.
    history: VecDeque<(VirtualTime, usize)>,
}

impl FullStore {
    /// The replicas that still take space.
    fn unreclaimed(&self) -> usize {
        self.history.iter().map(|(_, replicas)| *replicas).max().unwrap_or(self.replicas)
    }
}

pub(super) struct FullDisks {
    /// `None` once the disks have filled.
    rng: Option<SeededRng>,
    full: BTreeMap<u64, FullStore>,
    /// Whether the scheduler knew of every full disk at the last turn.
    was_informed: bool,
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
        Self { rng: Some(rng), full: BTreeMap::new(), was_informed: false }
    }

    /// Reports each full disk to its store, and to the scheduler.
    fn measure(&mut self, sim: &Simulation) {
        for (id, store) in &mut self.full {
            let Some(running) = &sim.stores[id].running else { continue };
            store.history.push_back((sim.clock.now(), running.parts.router.region_ids().len()));
            while store.history.get(1).is_some_and(|(at, _)| *at + RECLAIM <= sim.clock.now()) {
                store.history.pop_front();
            }
            // A replica that was on its way takes no space here, so the store need not give up another for it.
            store.replicas = store.replicas.max(store.unreclaimed());
            let gone = (store.replicas - store.unreclaimed()) as u64;
            let free = RESERVE + (gone * REPLICA_BYTES + REPLICA_BYTES * 3 / 4) - store.excess as u64 * REPLICA_BYTES;
            running.parts.router.disk().report(free, RESERVE);
            sim.scheduler.limit_space(*id, Some(free.saturating_sub(RESERVE)));
        }
    }

    fn end(&mut self, sim: &mut Simulation) {
        for id in std::mem::take(&mut self.full).into_keys() {
            sim.stores[&id].running.iter().for_each(|it| _ = it.parts.router.disk().report(u64::MAX, RESERVE));
            sim.scheduler.limit_space(id, None);
        }
    }
}

impl Workload for FullDisks {
    fn begin_epilogue(&mut self, sim: &Simulation) -> Option<u64> {
        let (mut rng, stores) = (self.rng.take()?, planned_stores(sim));
        let spared = *rng.pick(&Vec::from_iter(sim.stores.keys().copied()))?;
        let mut full = |id| FullStore {
            replicas: holds(&stores, id),
            excess: rng.within(1..=2) as usize,
            gone_uninformed: 0,
            history: [].into(),
        };
        self.full = sim.stores.keys().copied().filter(|id| *id != spared).map(|id| (id, full(id))).collect();
        self.measure(sim);
        Some(LIMIT)
    }

    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        if self.full.is_empty() {
            return Ok(());
        }
        self.measure(sim);
        let stores = planned_stores(sim);
        let known = sim.scheduler.stores_known_as_full();
        let is_informed = self.full.keys().all(|id| known.contains(id));
        if !std::mem::replace(&mut self.was_informed, is_informed) || !is_informed {
            for (id, store) in &mut self.full {
                store.gone_uninformed = store.replicas.saturating_sub(holds(&stores, *id));
            }
        }
        let given_up = |id: u64| self.full[&id].replicas.saturating_sub(holds(&stores, id));
        let lacks = |id: &&u64| self.full.get(*id).is_some_and(|store| given_up(**id) < store.excess);
        let can_give =
            |id: &u64| stores.iter().any(|it| it.contains(id) && it.iter().all(|id| self.full.contains_key(id)));
        let blocked = Vec::from_iter(stores.iter().filter(|it| 2 * it.iter().filter(lacks).count() >= it.len()));
        if blocked.iter().any(|it| !it.iter().filter(lacks).all(can_give)) {
            self.end(sim); // The spared store has too many of the regions.
        } else if let Some(waiting) = blocked.first() {
            if let Some((id, store)) =
                self.full.iter().find(|(id, store)| given_up(**id) > store.excess.max(store.gone_uninformed))
            {
                let details = format!(
                    "store {id} gives up {} replicas where {} would do, while a region on stores {waiting:?} waits",
                    given_up(*id),
                    store.excess
                );
                return Err(Broken::safety("P-SCARCE", details));
            }
        } else if self.full.values().any(|store| store.unreclaimed() < store.replicas) {
            // By now every store has reported on its full disk.
            let accepts_writes = |id: &u64| {
                sim.scheduler.call(|it| it.store_health(*id).is_some_and(|it| it.read_only_regions.is_empty()))
                    == Some(true)
            };
            if sim.stores.keys().all(accepts_writes) {
                self.end(sim);
            }
        }
        Ok(())
    }

    fn pending(&self, _: &Simulation) -> Option<(&'static str, String)> {
        let stores = Vec::from_iter(self.full.keys());
        (!stores.is_empty()).then(|| ("L-WRITES", format!("regions reject writes since stores {stores:?} filled up")))
    }
}
