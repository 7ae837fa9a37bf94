//! Connects a gateway to the simulated stores of the store project's tests.
//!
//! Invariant: a request reaches its store at most once, but possibly after the gateway that sent it has crashed.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use design_harness::sim_kit::clock::VirtualTime;
use design_harness::sim_kit::rng::SeededRng;
use design_harness::{Checked, MILLISECOND, SECOND, World};
use design_stack::{Event, Gateway, Layers, Settings, first_region};
use store_interface::Input;
use test_design_store::relay::{CrashableEngine, Relay};
use test_design_store::{Event as StoreEvent, Solution};

use crate::audit::preload;
use crate::clients::Clients;
use crate::size::Size;

pub const STORES: u64 = 4;

pub struct Cluster<'a> {
    pub stores: Relay<'a>,
    pub gateway: Gateway,
    pub clients: Clients,
    pub settings: Settings,
    pub rng: SeededRng,
    /// Of 1,000 requests, how many are late by seconds.
    pub late_permille: u32,
    disk: CrashableEngine,
    /// The gateway's requests by their time of arrival.
    in_flight: BTreeMap<VirtualTime, Vec<(u64, Input)>>,
    /// How many requests the gateways have sent.
    sent: u64,
    /// Requests of a crashed gateway, by the number of the later request that they arrive just before.
    stragglers: BTreeMap<u64, Vec<(u64, Input)>>,
}

impl<'a> Cluster<'a> {
    /// A cluster for inputs of the seed's size. Its regions and records are so small for them that a short run has
    /// splits, checkpoints, and batches of several records.
    pub fn sized(world: &'a mut World<StoreEvent>, layers: Layers) -> Checked<Self> {
        let (mut settings, size) = (Settings::new(layers, 0), Size::of_seed(world.seed()));
        (settings.region_bytes, settings.record_bytes) = match size {
            Size::Small => (6 << 10, 256),
            Size::Long => (384 << 10, 8 << 10),
            Size::Many => (64 << 10, 2 << 10),
        };
        let mut cluster = Self::new(world, settings)?;
        cluster.clients.size = size;
        for pairs in size.preloaded().chunks(50).map(<[_]>::to_vec) {
            cluster.require(async |client| preload(client, pairs).await)?;
        }
        Ok(cluster)
    }

    pub fn new(world: &'a mut World<StoreEvent>, mut settings: Settings) -> Checked<Self> {
        let (mut rng, disk) = (world.rng("gateway"), CrashableEngine::default());
        (settings.seed, settings.message_delay) = (rng.next_u64(), Duration::from_millis(1));
        world.stop_loops();
        let (bootstrap, open) = settings.layers.entry_points();
        Ok(Self {
            stores: Relay::new(world, Solution { bootstrap, open }, STORES, first_region())?,
            gateway: Gateway::start(settings.clone(), disk.open(), Duration::ZERO),
            clients: Clients::default(),
            late_permille: 0,
            in_flight: BTreeMap::new(),
            sent: 0,
            stragglers: BTreeMap::new(),
            settings,
            rng,
            disk,
        })
    }

    pub fn world(&mut self) -> &mut World<StoreEvent> {
        self.stores.world()
    }

    /// Runs until `is_done`, for at most `limit`. Returns whether it is done.
    pub fn run_until(&mut self, limit: u64, mut is_done: impl FnMut(&Self) -> bool) -> Checked<bool> {
        let deadline = self.world().now() + limit;
        loop {
            self.step_gateway();
            self.clients.record.borrow_mut().wrong_result.take().map_or(Ok(()), Err)?;
            let (now, is_done) = (self.world().now(), is_done(self));
            if is_done || now >= deadline {
                return Ok(is_done);
            }
            // Time passes even for a task that never sleeps longer than zero.
            let wakeup = VirtualTime::from_micros(self.gateway.next_wakeup().as_micros() as u64).max(now + 50);
            let arrival = self.in_flight.keys().next().copied().unwrap_or(deadline);
            self.stores.run_until_output(deadline.min(wakeup).min(arrival)).map_err(|broken| self.worst(broken))?;
            for (store, input) in self.in_flight.remove(&self.stores.world().now()).unwrap_or_default() {
                self.stores.input(store, input)?;
            }
        }
    }

    /// Crashes and restarts the gateway, if possible while it has requests in flight. Those arrive late.
    pub fn crash_gateway(&mut self) -> Checked {
        let mut steps = self.rng.below(8);
        self.run_until(100 * MILLISECOND, |cluster| {
            steps = steps.saturating_sub(u64::from(!cluster.in_flight.is_empty()));
            steps == 0 && !cluster.in_flight.is_empty()
        })?;
        let fields = vec![("what", "crash".into()), ("how", "the gateway crashes and restarts".into())];
        self.world().begin("fault", 0, 0, fields);
        for (arrival, inputs) in std::mem::take(&mut self.in_flight) {
            // A random delay would almost never hit the moment in which the successor recovers a journal.
            match self.rng.chance(500) {
                true => self.stragglers.entry(self.sent + self.rng.within(1..=6)).or_default().extend(inputs),
                false => self.in_flight.entry(arrival + self.rng.below(SECOND)).or_default().extend(inputs),
            }
        }
        self.disk.crash();
        self.settings.seed = self.rng.next_u64();
        self.gateway = Gateway::start(self.settings.clone(), self.disk.open(), self.age());
        Ok(())
    }

    fn age(&mut self) -> Duration {
        Duration::from_micros(self.world().now().as_micros())
    }

    fn step_gateway(&mut self) {
        let (age, now, output) = (self.age(), self.world().now(), self.stores.take_output());
        let running = (1..=STORES).filter(|&store| self.world().is_up(store));
        let mut events = Vec::from_iter(running.map(|store| Event::Heartbeat { store }));
        events.extend(output.reports.into_iter().map(|(store, region, term)| Event::Report { store, region, term }));
        events.extend(
            output.responses.into_iter().map(|(request_id, response)| Event::Response { request_id, response }),
        );
        let inputs = catch_unwind(AssertUnwindSafe(|| self.gateway.step(age, events))).unwrap_or_else(|panic| {
            // The report would otherwise show the inputs of the store that has had the last step.
            self.world().begin("note", 0, 0, vec![("what", "the gateway panics".into())]);
            resume_unwind(panic)
        });
        for input in inputs {
            self.sent += 1;
            if let Some(stragglers) = self.stragglers.remove(&self.sent) {
                self.in_flight.entry(now + 1).or_default().extend(stragglers);
            }
            let longest = if self.rng.chance(self.late_permille) { 5 * SECOND } else { MILLISECOND / 2 };
            self.in_flight.entry(now + self.rng.within(50..=longest)).or_default().push(input);
        }
        self.clients.write_trace(self.stores.world());
    }
}
