//! Runs the production GC and expiry rounds ([`store_gc`]) on every store, in every seed.
//!
//! Invariant L-JOBS: after the acceptance test, they delete all garbage and all expired keys from every replica.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use client_core::maintenance::Collection;
use client_core::{Cluster, Maintenance, Sender};
use futures_util::future::{AbortHandle, FutureExt, abortable};
use proto::metapb::Region;
use proto::pdpb::GetAllKeyspacesGcStatesResponse;
use scheduler::ext::gc::GcCaller;
use storage::ext::gc::sweep;
use storage::raw::value;
use storage::{Cf, Reader};
use store_gc::{Host, Settings};

use super::super::features::Feature;
use super::super::programs::CLIENTS;
use super::super::run::Run;
use crate::ext::transactions::own_client::World;
use crate::ext::transactions::tasks::Owner;
use crate::ext::workload::Workload;
use crate::rng::SeededRng;
use crate::show::Show;
use crate::sim::disk::{SimDisk, pairs};
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Jobs {
    run: Rc<Run>,
    settings: Settings,
    /// By store and incarnation.
    started: BTreeMap<(u64, u64), AbortHandle>,
}

impl Jobs {
    pub(super) fn new(seed: u64, run: &Rc<Run>) -> Self {
        let mut rng = SeededRng::stream(seed, "jobs");
        let mut settings = Settings::new(Duration::from_millis(rng.within(80..=300)));
        if run.features.has(Feature::Gc) && rng.chance(400) {
            settings = settings.life_time(Duration::from_millis(rng.within(200..=1_500)));
        }
        if rng.chance(400) {
            // Each deletion of an expired key is then an entry of its own.
            settings = settings.max_entry_bytes(1);
        }
        Self { run: run.clone(), settings, started: BTreeMap::new() }
    }

    fn start(&mut self, sim: &mut Simulation, store: u64, incarnation: u64) {
        let (Some(service), Some(running)) = (sim.service_of(store), &sim.stores[&store].running) else { return };
        let world = World::new(CLIENTS + store, &sim.ext.transactions.env, &sim.scheduler, &sim.true_time, sim.step);
        let host = SimHost(Sender::new(Arc::new(world), REQUEST_TIMEOUT));
        let (router, settings, log) = (running.parts.router.clone(), self.settings, sim.logger.clone());
        let (rounds, handle) =
            abortable(async move { store_gc::run(&host, service.commands, router, settings, log).await });
        sim.ext.transactions.tasks.spawn(Owner::Store { store, incarnation }, rounds.map(drop));
        self.started.insert((store, incarnation), handle);
    }

    /// Something that the jobs have yet to delete.
    fn leftover(&self, sim: &Simulation) -> Option<String> {
        let safe_points = self.run.final_safe_points.borrow();
        sim.stores.values().find_map(|store| {
            store.regions().iter().find_map(|region| {
                let safe_point = safe_points.get(&proto::keyspace::of_region(region)).copied().unwrap_or(0);
                let what = garbage_in(&store.intact_data(), region, safe_point)?;
                Some(format!("region {} on store {} still has {what}", region.id, store.id))
            })
        })
    }
}

fn garbage_in(kv: &SimDisk, region: &Region, safe_point: u64) -> Option<String> {
    const READABLE: &str = "invariant: disks do not fail after healing";
    let (start, end) = (&region.start_key[..], &region.end_key[..]);
    if sweep(kv, (start, end), safe_point).expect(READABLE).removed > 0 {
        return Some(format!("old versions below the safe point {safe_point}"));
    }
    // The raw workload's keys live for an hour, longer than any run.
    let expires_soon = |stored: &[u8]| value::decode(stored).is_ok_and(|(_, expiry)| value::is_expired(expiry, 1_000));
    let raw = pairs(kv.cursor(Cf::Raw, Some(start), (!end.is_empty()).then_some(end)).expect(READABLE));
    raw.iter().find(|(_, stored)| expires_soon(stored)).map(|(key, _)| format!("the expired key {}", key.show()))
}

impl Workload for Jobs {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        if self.run.are_jobs_done.get() {
            return Ok(());
        }
        for life in Vec::from_iter(sim.stores.values().map(|store| (store.id, store.incarnation))) {
            if !self.started.contains_key(&life) {
                self.start(sim, life.0, life.1);
            }
        }
        if sim.phase == RunPhase::Settling && self.leftover(sim).is_none() {
            self.run.are_jobs_done.set(true);
            self.started.values().for_each(AbortHandle::abort);
        }
        Ok(())
    }

    fn pending(&self, sim: &Simulation) -> Option<(&'static str, String)> {
        (sim.phase == RunPhase::Settling && !self.run.are_jobs_done.get())
            .then(|| ("L-JOBS", self.leftover(sim).unwrap_or_default()))
    }
}

/// The virtual clock and the simulated cluster, as one store's rounds see them.
struct SimHost(Sender<World>);

impl SimHost {
    fn maintenance(&self, keyspace: Option<u32>) -> Maintenance<World> {
        Maintenance::new(self.0.clone().in_keyspace(keyspace))
    }
}

impl Host for SimHost {
    fn now(&self) -> Duration {
        self.0.cluster().now()
    }

    fn unix_ms(&self) -> u64 {
        self.now().as_millis() as u64
    }

    async fn sleep(&self, time: Duration) {
        self.0.cluster().sleep(time).await;
    }

    async fn timestamp(&self) -> Result<u64, String> {
        self.0.cluster().timestamp().await.map_err(|error| error.reason)
    }

    async fn gc_states(&self) -> Result<GetAllKeyspacesGcStatesResponse, String> {
        let listed = self.0.cluster().at_scheduler(|scheduler, now_ms| {
            Ok(GetAllKeyspacesGcStatesResponse {
                gc_states: scheduler.all_gc_states(GcCaller::Maintenance, true, now_ms)?,
                global_gc_barriers: scheduler.global_gc_barriers(now_ms),
                ..Default::default()
            })
        });
        listed.await.map_err(|error| error.reason)
    }

    async fn collect(&self, keyspace: Option<u32>, wanted: u64, pause: Duration) -> Result<Collection, String> {
        self.maintenance(keyspace).collect_garbage(wanted, pause).await.map_err(|error| error.to_string())
    }

    async fn republish(&self, keyspace: Option<u32>, ts: u64) -> Result<(), String> {
        self.maintenance(keyspace).republish_safe_point(ts).await.map_err(|error| error.to_string())
    }
}
