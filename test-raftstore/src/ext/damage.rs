//! Corrupted Raft logs and SST files, which the production code repairs, and which an operator may restore later.
//!
//! A corrupted log stays intact until its reset, so restoring it only ends the store's wait.
//!
//! Owner: the store's [`StoreState`](super::StoreState). Invariant: a store with a [`Damage`] does not start.

use std::collections::{BTreeMap, BTreeSet};

use proto::metapb::Region;
use proto::raft_serverpb::PeerState;
use raftstore::Engines;
use raftstore::ext::recovery::clearance::Clearance;
use raftstore::ext::recovery::mark_unavailable;
use raftstore::ext::recovery::reinstate::{lacks_data, lost_in_rebuild, reinstate};
use raftstore::ext::recovery::repair::discard_log;
use storage::engine::mem::MemFault;
use storage::{Cf, Durability, WriteBatch};

use crate::clock::VirtualTime;
use crate::rng::SeededRng;
use crate::sim::disk::SimDisk;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::store::SimStore;
use crate::sim::store::stages::is_injected;
use crate::sim::world::scheduler::known;
use crate::sim::world::{Node, SchedulerMail};
use crate::verdict::FailureKind;

/// What is corrupted.
pub(super) enum File {
    Log,
    /// An SST file with a region's data.
    Table(Cf, Box<Region>),
}

/// By region: when its SST file is restored, and the KV engine from before the rebuild.
pub(super) type Kept = BTreeMap<u64, (VirtualTime, SimDisk)>;

/// A corrupted log.
pub(super) struct Damage {
    pub(super) clearance: Clearance,
    /// When the files are restored, if ever.
    pub(super) until: Option<VirtualTime>,
}

fn failed(store: u64) -> impl Fn(raftstore::Error) -> Broken {
    move |error| {
        let details = format!("store {store} cannot repair itself: {error}");
        Broken { kind: FailureKind::Contract, id: "RESTART", details }
    }
}

impl Simulation {
    /// Crashes a store and corrupts a file, unless the store is damaged already.
    pub(super) fn damage(&mut self, id: u64, file: &File, until: Option<VirtualTime>) -> Result<(), Broken> {
        self.crash(BTreeSet::from([id]), 0)?;
        let Some(store) = self.stores.get_mut(&id).filter(|store| store.ext.damage.is_none()) else { return Ok(()) };
        let kv = store.intact_data().copied();
        let File::Table(cf, region) = file else {
            store.ext.damage = Some(Damage { clearance: Clearance::for_log(&kv).map_err(failed(id))?, until });
            return Ok(());
        };
        let corrupted = kv.copied();
        let end = if region.end_key.is_empty() { &[0xff; 64][..] } else { &region.end_key[..] };
        corrupted.engine().damage_pairs(*cf, &region.start_key, end);
        let lost = lost_in_rebuild(&corrupted, *cf).map_err(failed(id))?;
        let mut removal = WriteBatch::new();
        for own in lost.iter().filter(|it| it.state() != PeerState::Unavailable).flat_map(|it| &it.region) {
            removal.delete_range(*cf, own.start_key.clone(), own.end_key.clone());
            store.ext.kept.extend(until.map(|until| (own.id, (until, kv.clone()))));
        }
        store.before_repairs.push(Engines { kv, raft: store.engines.raft.copied() });
        store.engines.kv.engine().faults().clear();
        mark_unavailable(&store.engines.kv, lost.into_iter()).map_err(failed(id))?;
        store.engines.kv.write_directly(removal, Durability::Sync).map_err(|error| failed(id)(error.into()))
    }

    /// The operator restores a store's SST files if their time has come, and restarts it.
    fn restore_tables(&mut self, id: u64) -> Result<(), Broken> {
        let Some(store) = self.stores.get_mut(&id) else { return Ok(()) };
        let due: Kept;
        (due, store.ext.kept) =
            std::mem::take(&mut store.ext.kept).into_iter().partition(|(_, (until, _))| *until <= self.clock.now());
        for (region, (_, old)) in due {
            if lacks_data(&self.stores[&id].engines.kv, region).map_err(failed(id))? {
                self.crash(BTreeSet::from([id]), 0)?;
                let kv = &self.stores[&id].engines.kv;
                kv.engine().faults().clear();
                let is_back = reinstate(kv, &old, region).map_err(failed(id))?;
                self.note("files restored", id, region, vec![("reinstated", u64::from(is_back).into())]);
            }
        }
        Ok(())
    }

    /// Lets a damaged store poll the scheduler, and starts it once it is repaired or has its files back.
    pub(super) fn poll_damaged(&mut self, id: u64, rng: &mut SeededRng) -> Result<(), Broken> {
        self.restore_tables(id)?;
        let (now, is_connected) = (self.clock.now(), self.are_connected(Node::Store(id), Node::Scheduler));
        let Some(store) = self.stores.get_mut(&id) else { return Ok(()) };
        let (incarnation, Some(damage)) = (store.incarnation, &mut store.ext.damage) else { return Ok(()) };
        if damage.until.is_some_and(|until| until <= now) {
            store.ext.damage = None;
            self.note("files restored", id, 0, Vec::new());
            return self.on_restart(id, incarnation);
        }
        if is_connected {
            let look_up = |region| self.scheduler.call(|cluster| known(cluster, region));
            let records = Vec::from_iter(damage.clearance.pending().iter().filter_map(look_up));
            records.iter().for_each(|known| damage.clearance.on_region_known(known));
            let heartbeat = SchedulerMail::Store(Box::new(damage.clearance.heartbeat()));
            self.scheduler.deliver(heartbeat, now.as_micros() / 1_000);
        }
        if !damage.clearance.pending().is_empty() && !store.ext.is_loss_accepted {
            return Ok(());
        }
        self.repair(id, rng)?;
        self.on_restart(id, incarnation)
    }

    fn repair(&mut self, id: u64, rng: &mut SeededRng) -> Result<(), Broken> {
        self.note("repair", id, 0, Vec::new());
        let store = self.stores.get_mut(&id).expect("invariant: the victim is a store of the run");
        store.before_repairs.push(Engines { kv: store.engines.kv.copied(), raft: store.engines.raft.copied() });
        store.ext.damage = None;
        store.ext.kept.clear();
        // An uninitialised peer keeps its vote, but may return to the term of that vote: it has acknowledged nothing.
        let initialised = BTreeSet::from_iter(store.regions().iter().map(|region| region.id));
        let loses_term = |region| store.durable().hard_state(region).is_some_and(|it| it.term > 0 && it.vote == 0);
        for (region, _) in self.view.stores.keys().filter(|(it, _)| !initialised.contains(it) && loses_term(*it)) {
            self.invariants.forget_region(*region);
        }
        reset_log(store, rng).map_err(failed(id))
    }
}

/// Begins a new log. Crashes and disk errors interrupt that.
fn reset_log(store: &mut SimStore, rng: &mut SeededRng) -> raftstore::Result<()> {
    loop {
        store.engines.kv.engine().faults().clear();
        store.engines.raft = SimDisk::new(None);
        match rng.below(6) {
            0 => store.engines.raft.engine().faults().fail_next(MemFault::Io, 1),
            1 => store.engines.kv.engine().faults().set_free_bytes(Some(rng.below(300))),
            _ => {}
        }
        match discard_log(&store.engines) {
            Err(error) if !is_injected(&error) => return Err(error),
            // A crash before the repair is marked as done repeats it, too.
            Ok(()) if rng.chance(800) => break,
            _ => store.crash(rng),
        }
    }
    store.engines.kv.engine().faults().clear();
    Ok(())
}
