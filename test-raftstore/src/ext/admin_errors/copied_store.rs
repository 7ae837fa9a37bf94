//! A store's folder is copied, and the copy is started at another address while the store runs.
//!
//! As long as the scheduler is there, it refuses the second process before that has done anything. Here it is away at first, so the copy
//! starts without being asked who it is, as any store would; it asks for votes in the name of the store, and takes for its own what was so when the
//! folder was copied. When the scheduler is back, it hears of the second process, refuses it, and that stops.
//!
//! Nobody answers the copy: the answers go to the address that the scheduler and the other stores know.

use proto::raft_serverpb::StoreIdent;
use raftstore::Engines;
use raftstore::snapshot::MemDir;

use super::outsider::Outsider;
use super::{CLUSTER_ID, ident};
use crate::sim::driver::{Broken, Simulation};
use crate::sim::settings::NOMINAL_TICK;
use crate::sim::store::SimStore;

impl Simulation {
    /// Copies the folder of a store that runs, and starts a second process on it.
    pub(super) fn start_copy(&mut self, store: u64, lasts: u64) -> Result<(), Broken> {
        let Some(sim_store) = self.stores.get(&store).filter(|store| store.running.is_some()) else { return Ok(()) };
        let Engines { kv, raft } = &sim_store.engines;
        let engines = Engines { kv: kv.copied(), raft: raft.copied() };
        let copy = SimStore::on_disks(store, engines, MemDir::new(), NOMINAL_TICK);
        self.ext.admin_errors.counters.copies += 1;
        let ident: StoreIdent = ident(CLUSTER_ID, store);
        self.start_outsider(Outsider { ident, store: copy, until: self.clock.now() + lasts })
    }

    /// The scheduler hears of the second process. S-ONE-START: it must not take it for the store.
    pub(super) fn refuse_copy(&mut self, store: u64) -> Result<(), Broken> {
        let now_ms = self.clock.now().as_micros() / 1000;
        self.note("second start", store, 0, Vec::new());
        // A rebuilt scheduler cannot tell the original from the copy until one of them has registered.
        if self.scheduler.call(|it| it.stores().get(store).is_ok_and(|known| known.meta.incarnation > 0)) == Some(false)
        {
            return Ok(());
        }
        // A store that waits for its repair reports itself as stopped.
        let has_stopped = self.scheduler.call(|it| Some(it.stores().get(store).ok()?.stats.as_ref()?.is_stopping));
        match has_stopped.flatten() != Some(true) && self.scheduler.admits_elsewhere(store, now_ms) {
            false => Ok(()),
            true => {
                let details = format!("the scheduler registered a copy of store {store} while the original is running");
                Err(Broken::safety("S-ONE-START", details))
            }
        }
    }
}
