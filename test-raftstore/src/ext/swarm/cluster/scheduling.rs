//! The scheduler's periodic work, and an administrator who creates the run's keyspaces and restores their names.

use std::collections::BTreeMap;
use std::rc::Rc;

use scheduler::ext::keyspaces::NewKeyspace;
use scheduler::state::Cluster;
use storage::MemEngine;

use super::super::run::Run;
use super::now_ms;
use crate::ext::workload::Workload;
use crate::rng::SeededRng;
use crate::sim::driver::{Broken, Simulation};

const INTERVAL_MS: u64 = 50;

pub(super) struct Scheduling {
    run: Rc<Run>,
    /// The config of each keyspace.
    configs: Vec<BTreeMap<String, String>>,
    next_ms: u64,
}

impl Scheduling {
    pub(super) fn new(sim: &Simulation, run: &Rc<Run>) -> Self {
        let mut rng = SeededRng::stream(sim.seed, "keyspace configs");
        let config = |_| {
            let kind = if rng.chance(500) { "keyspace_level" } else { "unified" };
            [("gc_management_type".to_owned(), kind.to_owned())].into()
        };
        Self { run: run.clone(), configs: run.keyspaces.iter().map(config).collect(), next_ms: 0 }
    }

    /// A rejected request is repeated at the next turn. One that never succeeds violates L-SERVICE.
    fn keep_keyspaces(&self, cluster: &mut Cluster<MemEngine>, now_ms: u64) {
        for (number, (known, config)) in self.run.keyspaces.iter().zip(&self.configs).enumerate() {
            let name = format!("tenant-{number}");
            match (known.get(), cluster.keyspace_by_name(&name).map(|keyspace| keyspace.id)) {
                (None, None) => {
                    _ = cluster.create_keyspace(NewKeyspace::named(name).with_config(config.clone()), now_ms)
                }
                (None, created) => known.set(created),
                // A backup from the middle of the creation gives the old name to a new keyspace.
                (Some(id), _) => _ = cluster.restore_keyspace(id, &format!("{name}-restored"), config.clone(), now_ms),
            }
        }
    }
}

impl Workload for Scheduling {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        let now_ms = now_ms(sim);
        if now_ms < self.next_ms {
            return Ok(());
        }
        self.next_ms = now_ms + INTERVAL_MS;
        sim.scheduler.report_formats();
        let orders = sim.scheduler.call(|cluster| {
            self.keep_keyspaces(cluster, now_ms);
            // Without ids yet, both wait for the next turn, as in the scheduler's process.
            sim.stores.keys().for_each(|store| drop(cluster.replace_corrupted(*store, now_ms)));
            let merging = cluster.schedule_merges(now_ms).unwrap_or_default();
            let mut orders = cluster.dispatch_keyspaces(now_ms);
            orders.extend(merging.into_iter().filter_map(|region| cluster.dispatch_now(region, now_ms)));
            for store in sim.stores.keys() {
                orders.extend(cluster.dispatch_changed(*store, now_ms).into_iter().map(|order| (*store, order)));
            }
            orders
        });
        orders.into_iter().flatten().for_each(|(store, order)| sim.send_operator_step(store, order));
        Ok(())
    }
}
