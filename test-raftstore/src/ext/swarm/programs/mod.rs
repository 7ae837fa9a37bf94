//! The clients and administrative tools of a seed. Each is a future that repeats one round until the faults have ended.
//!
//! A seed runs one or two instances of each program that it has drawn, so an operation also meets itself. When all
//! have finished, `acceptance.rs` makes every kind of request. Invariant L-SERVICE: all of that ends after healing.

mod acceptance;
mod backup;
mod client;
mod feed;
mod flashback;
mod gc;
mod range_deletion;
mod raw;
mod transactions;

use std::rc::Rc;

use self::client::Client;
use super::features::Feature;
use super::run::Run;
use crate::ext::transactions::tasks::Owner;
use crate::ext::workload::Workload;
use crate::rng::SeededRng;
use crate::sim::driver::{Broken, Simulation};

/// The programs have the client ids from 1 to below this one.
pub(super) const CLIENTS: u64 = 28;

pub(super) struct Programs {
    run: Rc<Run>,
    rng: SeededRng,
    last_client: u64,
    /// The position in [`Run::keyspaces`] of the keyspace that most programs use; API V1 if it is out of range.
    busy_scope: usize,
    has_begun_acceptance: bool,
}

impl Programs {
    pub(super) fn start(sim: &mut Simulation, run: &Rc<Run>) -> Self {
        let mut rng = SeededRng::stream(sim.seed, "programs");
        let busy_scope = rng.within(0..=run.keyspaces.len() as u64) as usize;
        let mut programs = Self { run: run.clone(), rng, last_client: 0, busy_scope, has_begun_acceptance: false };
        programs.add(sim, Feature::Raw, raw::call_everything);
        programs.add(sim, Feature::Ttl, raw::expire);
        programs.add(sim, Feature::ClientTransactions, transactions::with_client);
        programs.add(sim, Feature::ProtocolTransactions, transactions::with_protocol);
        programs.add(sim, Feature::StaleReads, transactions::read_the_past);
        programs.add(sim, Feature::Feeds, feed::follow);
        programs.add(sim, Feature::Gc, gc::collect);
        programs.add(sim, Feature::Holds, gc::hold);
        programs.add(sim, Feature::RangeDeletion, range_deletion::fill_and_delete);
        programs.add(sim, Feature::Flashback, flashback::revert);
        programs.add(sim, Feature::Backup, backup::back_up);
        programs.add(sim, Feature::Restore, backup::restore);
        programs
    }

    fn add(&mut self, sim: &mut Simulation, feature: Feature, round: impl AsyncFn(&mut Client) + Copy + 'static) {
        let instances = if self.run.features.has(feature) { self.rng.within(1..=2) } else { 0 };
        for _ in 0..instances {
            let keyspaces = self.run.keyspaces.len();
            let scope = match feature {
                Feature::ProtocolTransactions => keyspaces,
                _ if self.rng.chance(700) => self.busy_scope,
                _ => self.rng.within(0..=keyspaces as u64) as usize,
            };
            self.spawn(sim, Some(feature), scope, async move |client| {
                while !client.process.env.is_closed() {
                    client.round += 1;
                    round(client).await;
                }
            });
        }
    }

    fn spawn(
        &mut self,
        sim: &mut Simulation,
        feature: Option<Feature>,
        scope: usize,
        program: impl AsyncFnOnce(&mut Client) + 'static,
    ) {
        self.last_client += 1;
        let (id, death_permille) = (self.last_client, *self.rng.pick(&[0, 3, 10]).unwrap_or(&0));
        let mut client = Client::new(sim, &self.run, id, feature, death_permille);
        client.report("waits for the creation of its keyspace");
        sim.ext.transactions.tasks.spawn(Owner::Client(id), async move {
            client.connect(scope).await;
            program(&mut client).await;
        });
    }
}

impl Workload for Programs {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        if sim.clock.now() > sim.heal_at + sim.settings.calm_time {
            sim.ext.transactions.close();
        }
        if !self.has_begun_acceptance && sim.ext.transactions.env.is_closed() && sim.ext.transactions.are_idle() {
            self.has_begun_acceptance = true;
            let has_lost_state = sim.ext.surviving.is_some() || sim.scheduler.resets() > 0;
            for scope in 0..=self.run.keyspaces.len() {
                self.spawn(sim, None, scope, async move |client| acceptance::run(client, has_lost_state).await);
            }
        }
        Ok(())
    }

    fn pending(&self, _: &Simulation) -> Option<(&'static str, String)> {
        let programs: Vec<String> = self.run.programs.borrow().values().cloned().collect();
        (!self.has_begun_acceptance || !programs.is_empty()).then(|| ("L-SERVICE", programs.join("\n")))
    }
}
