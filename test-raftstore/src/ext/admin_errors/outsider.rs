//! A process that should not run: a whole store, with the real stages, outside of the cluster.
//!
//! It finds the members by the addresses that it remembers; its own is known to nobody. So it is deaf, and how its steps lie in time makes
//! no difference to anybody: at each of its ticks all of them are done.

use std::sync::Arc;

use proto::metapb::Region;
use proto::raft_serverpb::{RaftMessage, StoreIdent};
use raft_core::Role;
use raftstore::poller::Round;
use raftstore::{Write, WriteCommand};
use storage::Modify;

use crate::clock::VirtualTime;
use crate::cluster::driver::header;
use crate::ext::ExtEvent;
use crate::show::Show;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;
use crate::sim::settings::NOMINAL_TICK;
use crate::sim::store::SimStore;
use crate::sim::world::SimScheduler;
use crate::verdict::FailureKind;

/// See the module.
pub(super) struct Outsider {
    /// How it names itself.
    pub ident: StoreIdent,
    pub store: SimStore,
    /// When it ends at the latest.
    pub until: VirtualTime,
}

impl Outsider {
    /// One tick and everything that follows from it. Returns what it says.
    fn tick(&mut self) -> raftstore::Result<Vec<RaftMessage>> {
        let Some(running) = &mut self.store.running else { return Ok(Vec::new()) };
        running.parts.router.tick();
        loop {
            let mut steps = 0;
            while running.pollers.with(0, |poller| poller.round(1))? != Round::Handled(0) {
                steps += 1;
            }
            if let Some(writer) = &mut running.parts.log_writer {
                steps += writer.round()?;
            }
            steps += running.parts.apply_workers[0].round()? + running.parts.workers[0].round()?;
            if steps == 0 {
                return Ok(self.store.outbox.take());
            }
        }
    }

    /// S-ONE-START: a copy that leads takes writes which nobody will ever see.
    fn check_leads_nothing(&self) -> Result<(), Broken> {
        let statuses = self.store.running.as_ref().map(|running| running.parts.router.statuses()).unwrap_or_default();
        let Some(led) = statuses.iter().find(|status| status.role == Role::Leader) else { return Ok(()) };
        let details = format!(
            "a copy of store {} leads region {}, which has the members {}",
            self.ident.store_id,
            led.region.id,
            led.region.peers.show()
        );
        Err(Broken::safety("S-ONE-START", details))
    }

    /// Has something written, wherever it leads.
    fn write(&self, change: impl Fn(&Region) -> Modify) {
        let Some(running) = &self.store.running else { return };
        for region in self.store.regions() {
            let Some(own) = region.peers.iter().find(|peer| peer.store_id == self.ident.store_id) else { continue };
            let write = Write::Changes(vec![change(&region)]);
            // Nobody waits for the answer.
            let callback = Box::new(|_| ());
            running.parts.router.write(WriteCommand { header: header(&region, own.store_id), write, callback });
        }
    }
}

fn broken(ident: &StoreIdent, error: &raftstore::Error) -> Broken {
    let details =
        format!("an extra process (store {} of cluster {}) failed: {error}", ident.store_id, ident.cluster_id);
    Broken { kind: FailureKind::Contract, id: "STORE-ERROR", details }
}

impl Simulation {
    /// Starts a process beside the cluster. What it reports reaches no scheduler.
    pub(super) fn start_outsider(&mut self, mut outsider: Outsider) -> Result<(), Broken> {
        let scheduler = SimScheduler::new(&[outsider.ident.store_id], 1).0;
        // The one of another cluster knows its store.
        let is_foreign = outsider.ident.cluster_id != super::CLUSTER_ID;
        let nobody = Arc::new(if is_foreign { scheduler } else { scheduler.out_of_reach() });
        let started = outsider.store.start(&self.config, self.layout, &nobody, &self.logger);
        started.map_err(|error| broken(&outsider.ident, &error))?;
        let number = self.ext.admin_errors.outsiders.keys().next_back().map_or(1, |last| last + 1);
        self.ext.admin_errors.outsiders.insert(number, outsider);
        self.push_in(1, ExtEvent::Outsider { number });
        Ok(())
    }

    /// An outsider goes on, until somebody notices it; at the latest when everything heals.
    pub(crate) fn on_outsider(&mut self, number: u64) -> Result<(), Broken> {
        let Some(mut outsider) = self.ext.admin_errors.outsiders.remove(&number) else { return Ok(()) };
        if self.phase != RunPhase::Faults || self.clock.now() >= outsider.until {
            outsider.store.stop();
            return self.end_outsider(&outsider.ident);
        }
        let is_foreign = outsider.ident.cluster_id != super::CLUSTER_ID;
        if is_foreign {
            outsider.write(super::other_cluster::other_data);
        }
        let said = outsider.tick().map_err(|error| broken(&outsider.ident, &error))?;
        if !is_foreign {
            self.ext.admin_errors.counters.copied_voices += said.len() as u64;
            outsider.check_leads_nothing()?;
        }
        for message in said {
            self.send_from_outside(outsider.ident, message);
        }
        self.ext.admin_errors.outsiders.insert(number, outsider);
        self.push_in(NOMINAL_TICK, ExtEvent::Outsider { number });
        Ok(())
    }

    fn end_outsider(&mut self, ident: &StoreIdent) -> Result<(), Broken> {
        if ident.cluster_id != super::CLUSTER_ID || self.phase != RunPhase::Faults {
            return Ok(());
        }
        self.refuse_copy(ident.store_id)
    }
}
