//! Pairs become unreadable on one store, which keeps running and finds that out when it reads them.
//!
//! A store that must quarantine such a pair stops, and gives up the replicas that have any. When requests and
//! background jobs have ended, a consistency check finds what no read has met. The operator restores the files only if
//! some region cannot do without that store.
//!
//! Invariant L-REPAIR: otherwise the scheduler replaces every corrupted replica.

use std::collections::BTreeSet;
use std::rc::Rc;

use raftstore::region::contains_key;
use storage::{Cf, Reader};

use super::super::run::Run;
use super::{Pace, is_dispensable, note};
use crate::ext::damage::File;
use crate::ext::workload::Workload;
use crate::show::Show;
use crate::sim::disk::pairs;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;
use crate::sim::store::SimStore;

pub(super) struct BitRot {
    run: Rc<Run>,
    pace: Pace,
    victim: u64,
}

impl BitRot {
    pub(super) fn new(sim: &Simulation, run: &Rc<Run>, mut pace: Pace) -> Self {
        Self { run: run.clone(), victim: pace.rng.within(1..=sim.stores.len() as u64), pace }
    }

    /// Corrupts a few adjacent pairs, as in one block of an SST file.
    fn corrupt(&mut self, sim: &mut Simulation) {
        let (rng, Some(store)) = (&mut self.pace.rng, sim.stores.get_mut(&self.victim)) else { return };
        let data = store.intact_data();
        let in_cf = |cf| data.cursor(cf, None, None).map(pairs).into_iter().flatten().map(move |pair| (cf, pair));
        let all = Vec::from_iter(Cf::DATA.into_iter().flat_map(in_cf));
        if store.running.is_none() || all.is_empty() {
            return;
        }
        let block = all[rng.below(all.len() as u64) as usize..].iter().take(rng.within(1..=8) as usize);
        let mut keys = Vec::new();
        for (cf, (key, value)) in block {
            store.corrupt_pair(*cf, key.clone(), value.clone());
            if *cf == Cf::Default {
                self.run.commits.lock().unreadable.insert(key.clone(), value.clone());
            }
            keys.push(format!("{cf} {}", key.show()));
        }
        note(sim, self.victim, "bit_rot", format!("store {} cannot read {}", self.victim, keys.join(", ")));
    }

    /// The replicas that have unreadable pairs lose their data, until the operator restores the files.
    fn rebuild(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        note(sim, self.victim, "rebuild", format!("store {} rebuilds its KV engine", self.victim));
        sim.crash(BTreeSet::from([self.victim]), 0)?;
        let store = sim.stores.get_mut(&self.victim).expect("invariant: the victim is a store of the run");
        let regions = store.regions();
        let file =
            |(cf, key, _)| Some(File::Table(cf, Box::new(regions.iter().find(|it| contains_key(it, key))?.clone())));
        let files =
            Vec::from_iter(store.unreadable_pairs().map(|(cf, key, value)| (cf, &key[..], value)).filter_map(file));
        store.restore_pairs();
        let until = sim.clock.now() + self.pace.rng.within(100_000..=3_000_000);
        files.iter().try_for_each(|file| sim.damage(self.victim, file, Some(until)))
    }
}

/// The regions whose replica on this store has unreadable pairs.
pub(in crate::ext::swarm) fn rotten_regions(store: &SimStore) -> Vec<u64> {
    let keys = Vec::from_iter(store.unreadable_pairs().map(|(_, key, _)| key));
    let regions = if keys.is_empty() { Vec::new() } else { store.regions() };
    regions.iter().filter(|it| keys.iter().any(|key| contains_key(it, key))).map(|it| it.id).collect()
}

/// The regions that a store reports as corrupted.
fn reported_regions(store: &SimStore) -> BTreeSet<u64> {
    store.running.as_ref().map(|it| it.parts.router.meta().lock().damaged().clone()).unwrap_or_default()
}

impl Workload for BitRot {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        if self.pace.is_due(sim) {
            self.corrupt(sim);
        }
        if sim.stores.get_mut(&self.victim).is_some_and(|store| std::mem::take(&mut store.ext.must_rebuild)) {
            self.rebuild(sim)?;
        }
        let store = sim.stores.get(&self.victim).filter(|store| !store.ext.originals.is_empty());
        let Some(store) = store.filter(|_| sim.phase != RunPhase::Faults) else { return Ok(()) };
        if sim.ext.surviving.is_some() || !is_dispensable(sim, self.victim) {
            note(sim, self.victim, "restore_pairs", format!("store {} restarts with intact files", self.victim));
            sim.crash(BTreeSet::from([self.victim]), 0)?;
            sim.stores.entry(self.victim).and_modify(SimStore::restore_pairs);
        } else if let Some(running) = store.running.as_ref().filter(|_| self.run.are_jobs_done.get()) {
            let reported = reported_regions(store);
            for region in rotten_regions(store).into_iter().filter(|region| !reported.contains(region)) {
                running.parts.router.damaged(region, 0, "a consistency check cannot read the replica".to_owned());
            }
            sim.after_step(self.victim, &[])?;
        }
        Ok(())
    }

    fn pending(&self, sim: &Simulation) -> Option<(&'static str, String)> {
        let store = sim.stores.get(&self.victim)?;
        let region = rotten_regions(store).into_iter().chain(reported_regions(store)).next()?;
        Some(("L-REPAIR", format!("store {} still has a corrupted replica of region {region}", self.victim)))
    }
}
