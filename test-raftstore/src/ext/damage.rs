//! A stopped store with a corrupted Raft log or SST file, which waits until the production code clears its repair.
//!
//! The disks stay intact until the repair, so taking the damage back is the operator who restores the files.
//!
//! Owner: the store's [`StoreState`](super::StoreState). Invariant: a store with a [`Damage`] does not start.

use std::collections::BTreeSet;

use proto::metapb::Region;
use proto::raft_serverpb::RegionLocalState;
use raftstore::Engines;
use raftstore::ext::recovery::clearance::Clearance;
use raftstore::ext::recovery::mark_unavailable;
use raftstore::ext::recovery::repair::discard_log;
use storage::Cf;
use storage::engine::mem::MemFault;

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

pub(super) struct Damage {
    pub(super) clearance: Clearance,
    /// The replicas in a corrupted SST file; `None` for the log.
    unreadable: Option<Vec<RegionLocalState>>,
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
        let kv = store.engines.kv.copied();
        let clearance = match file {
            File::Log => Clearance::for_log(&kv),
            File::Table(cf, region) => {
                let end = if region.end_key.is_empty() { &[0xff; 64][..] } else { &region.end_key };
                kv.engine().damage_pairs(*cf, &region.start_key, end);
                Clearance::for_column_family(&kv, *cf)
            }
        };
        let clearance = clearance.map_err(failed(id))?;
        let unreadable = matches!(file, File::Table(..)).then(|| clearance.records());
        store.ext.damage = Some(Damage { clearance, unreadable, until });
        Ok(())
    }

    /// Lets a damaged store poll the scheduler, and starts it once it is repaired or has its files back.
    pub(super) fn poll_damaged(&mut self, id: u64, rng: &mut SeededRng) -> Result<(), Broken> {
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
        if let Some(unreadable) = store.ext.damage.take().and_then(|damage| damage.unreadable) {
            store.engines.kv.engine().faults().clear();
            return mark_unavailable(&store.engines.kv, unreadable.into_iter()).map_err(failed(id));
        }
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
