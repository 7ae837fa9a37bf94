//! Builds the simulation of a seed: its stores, settings, clients and fault plan.
//!
//! Each topic draws from a random stream of its own, so that a new draw does not change the rest of a recorded seed.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use proto::metapb::Region;
use raftstore::Config;
use raftstore::split::SplitLimits;
use raftstore::store::Layout;
use slog::{Discard, Logger, o};

use super::admin::ADMIN_INTERVAL;
use super::checks::applied_state::AppliedStates;
use super::checks::quorum::QuorumCheck;
use super::checks::region_history::RegionHistory;
use super::checks::regions::RegionRecords;
use super::checks::tombstones::Tombstones;
use super::client::reads::LocalReads;
use super::client::{Client, Workload};
use super::driver::Simulation;
use super::event::Event;
use super::external::Gate;
use super::finish::{HEALTHY_WORK, RunPhase};
use super::hooks;
use super::members::{MEMBER_INTERVAL, MemberCounters};
use super::settings::{NOMINAL_TICK, Settings};
use super::snapshot::SnapshotCounters;
use super::snapshot::transfers::Transfers;
use super::store::clock::StoreClock;
use super::store::timing::Timings;
use super::store::{SimStore, Stores};
use super::variations::Variations;
use super::world::{Answers, SimScheduler};
use crate::clock::{VirtualClock, VirtualTime};
use crate::events::EventQueue;
use crate::faults::{FaultMix, FaultPlan};
use crate::history::History;
use crate::invariants::Invariants;
use crate::network::{LinkQuality, Network};
use crate::rng::SeededRng;
use crate::trace::Trace;
use crate::view::ClusterView;

impl Simulation {
    /// Prepares a run: draws the cluster, its settings, its clients and its faults.
    pub fn with_settings(seed: u64, settings: Settings) -> Self {
        let mut setup = SeededRng::stream(seed, "setup");
        let stores = settings.stores.unwrap_or_else(|| *setup.pick(&[1, 3, 3, 4, 5]).unwrap_or(&3));
        let clients = settings.clients.unwrap_or_else(|| setup.within(1..=8));
        let store_ids: Vec<u64> = (1..=stores).collect();
        let (config, layout) = settings.config.clone().unwrap_or_else(|| (draw_config(&mut setup), draw_layout(seed)));
        let mix = settings.faults.unwrap_or_else(|| FaultMix::draw(&mut setup));
        let heal_at = VirtualTime::from_micros(settings.fault_time);
        let mut plan = FaultPlan::draw(&mut SeededRng::stream(seed, "faults"), mix, &store_ids, heal_at);
        let (scheduler, regions) = SimScheduler::new(&store_ids, settings.draw_replicas(seed, stores));
        if settings.scripted {
            scheduler.admit_what_is_newer();
        } else {
            scheduler.take_probes();
        }
        let (scheduler, true_time) = (Arc::new(scheduler), Arc::default());
        let mut simulation = Self {
            seed,
            clock: VirtualClock::new(),
            queue: EventQueue::new(SeededRng::stream(seed, "order")),
            current: 0,
            at_work: None,
            step: 0,
            trace: Trace::new(settings.trace_capacity),
            rng: SeededRng::stream(seed, "schedule"),
            crash_rng: SeededRng::stream(seed, "crashes"),
            network: Network::new(LinkQuality::CLEAN, SeededRng::stream(seed, "network")),
            stores: Stores::new(),
            config,
            layout,
            #[cfg(not(core_only))]
            ext: crate::ext::Extensions::new(seed, &settings, mix, &store_ids, &scheduler, &true_time),
            scheduler,
            logger: Logger::root(Discard, o!()),
            view: ClusterView::default(),
            invariants: Invariants::default(),
            applied_states: AppliedStates::default(),
            workload: draw_workload(&mut setup, &regions),
            region_records: RegionRecords::default(),
            region_history: RegionHistory::new(!settings.scripted, None),
            admin_calls: 0,
            admin_requests: 0,
            gate: Gate::new(settings.only.as_ref()),
            clients: BTreeMap::new(),
            client_loss_permille: if mix.unreliable { setup.within(0..=30) as u32 } else { 0 },
            has_transfer_faults: mix.unreliable,
            work_micros: if !mix.slow_disks {
                HEALTHY_WORK
            } else {
                *setup.pick(&[HEALTHY_WORK, HEALTHY_WORK, 200_000, 1_000_000]).unwrap_or(&HEALTHY_WORK)
            },
            targeted_crash_permille: if mix.crashes { 200 } else { 0 },
            mail_loss_permille: if mix.unreliable { setup.within(0..=300) as u32 } else { 0 },
            history: History::new(),
            answers: Answers::default(),
            outstanding: BTreeMap::new(),
            phase: RunPhase::Faults,
            heal_at,
            crashes: 0,
            background_tasks: 0,
            snapshots: SnapshotCounters::default(),
            transfers: Transfers::default(),
            members: MemberCounters::default(),
            tombstones: Tombstones::default(),
            local_reads: LocalReads::new(seed),
            lost: Stores::new(),
            variations: Variations::draw(seed, &settings),
            admin_speedup: 1,
            playground: Default::default(),
            quorum: QuorumCheck::default(),
            timings: Timings::new(seed, &settings),
            rest: draw_rest(seed),
            true_time,
            settings,
        };
        hooks::on_setup(&mut simulation, &store_ids, &mut plan);
        simulation.create_stores(&store_ids, &regions, &mut setup);
        simulation.create_clients(clients);
        if simulation.settings.hunt.is_some() {
            simulation.plan_hunt();
        }
        if simulation.settings.scripted {
            return simulation;
        }
        for (number, (at, fault)) in (1..).zip(plan.faults) {
            simulation.push(at, Event::Fault { number, fault });
        }
        simulation.push(heal_at, Event::Heal);
        if !hooks::replace_admin(&mut simulation) {
            simulation.push(VirtualTime::from_micros(ADMIN_INTERVAL), Event::AdminRequest);
        }
        if simulation.settings.conf_changes {
            simulation.push(VirtualTime::from_micros(MEMBER_INTERVAL), Event::MemberRequest);
        }
        simulation
    }

    pub(super) fn create_stores(&mut self, store_ids: &[u64], regions: &[Region], setup: &mut SeededRng) {
        for region in regions {
            self.view.stores.extend(region.peers.iter().map(|peer| ((region.id, peer.id), peer.store_id)));
        }
        // One store may begin without its peers, as if it had joined late. The others are a majority.
        let replicas = regions.first().map_or(0, |region| region.peers.len());
        let empty = (!self.settings.scripted && replicas > 2 && setup.chance(200)).then(|| setup.pick(store_ids));
        for id in store_ids {
            let regions = if empty == Some(Some(id)) { &[] } else { regions };
            let tick = setup.within(NOMINAL_TICK * 9 / 10..=NOMINAL_TICK * 11 / 10);
            let mut store = SimStore::new(*id, tick, self.settings.disk_bugs);
            hooks::bootstrap_store(self, &mut store, regions)
                .expect("invariant: a new store in memory can be bootstrapped");
            store.clock = self.make_clock(*id);
            store.lends_pollers = self.variations.lending;
            self.stores.insert(*id, store);
            self.push(self.clock.now(), Event::Restart { store: *id, incarnation: 0 });
        }
    }

    /// The clock for a store's leases. In a scripted run there is none, so every read uses ReadIndex.
    fn make_clock(&self, store: u64) -> Option<Arc<StoreClock>> {
        let rng = SeededRng::stream(self.seed, &format!("clock {store}"));
        let drift = self.settings.clock_drift.unwrap_or(u64::from(self.config.max_clock_drift) * 10);
        (!self.settings.scripted).then(|| Arc::new(StoreClock::new(self.true_time.clone(), rng, drift)))
    }

    fn create_clients(&mut self, clients: u64) {
        for id in 1..=clients {
            let rng = SeededRng::stream(self.seed, &format!("client {id}"));
            self.clients.insert(id, Client::new(id, rng));
            let start = VirtualTime::from_micros(self.rng.within(1_000..=100_000));
            self.push(start, Event::ClientNext { client: id });
        }
    }
}

/// Half of the runs have a pause of all clients.
fn draw_rest(seed: u64) -> Range<u64> {
    let mut rng = SeededRng::stream(seed, "rest");
    let start = rng.within(500_000..=2_500_000);
    if rng.chance(500) { start..start + rng.within(1_000_000..=3_500_000) } else { 0..0 }
}

fn draw_workload(setup: &mut SeededRng, regions: &[Region]) -> Workload {
    let keys = regions
        .iter()
        .map(|region| {
            let count = setup.within(1..=8);
            (0..count)
                .map(|number| Bytes::from([&region.start_key[..], format!("k{number}").as_bytes()].concat()))
                .collect()
        })
        .collect();
    Workload { keys }
}

/// Draws the threads of each stage. Unlike the server, this also allows several pollers without a log writer.
fn draw_layout(seed: u64) -> Layout {
    let mut rng = SeededRng::stream(seed, "layout");
    Layout {
        pollers: rng.within(1..=3) as usize,
        apply_workers: 1,
        log_writer: rng.chance(600),
        background_workers: rng.within(1..=3) as usize,
    }
}

/// Settings of the stores of a run. Small limits are drawn as often as large ones, so that every queue fills up in some
/// seed.
fn draw_config(rng: &mut SeededRng) -> Config {
    let log_gc_threshold = rng.within(1..=20);
    Config {
        messages_per_round: rng.within(1..=64) as usize,
        mailbox_capacity: rng.within(64..=4096) as usize,
        max_joined_bytes: rng.within(1..=4096) as usize,
        max_readies_in_flight: rng.within(1..=4) as usize,
        max_message_bytes: if rng.chance(300) { 1 } else { rng.within(1..=8192) },
        max_inflight_messages: rng.within(1..=16) as usize,
        max_inflight_bytes: rng.within(256..=65_536),
        entry_cache_bytes: rng.within(0..=8192) as usize,
        max_write_batch_bytes: rng.within(1..=8192) as usize,
        read_wait_ticks: rng.within(1..=40),
        max_leader_missing_ticks: 40,
        region_heartbeat_ticks: rng.within(5..=50),
        store_heartbeat_ticks: rng.within(5..=50),
        log_gc_ticks: rng.within(1..=10),
        split_check_ticks: rng.within(2..=20),
        split: draw_split(rng),
        split_wait_ticks: rng.within(3..=60),
        right_derive: rng.chance(500),
        log_gc_threshold,
        log_gc_count_limit: log_gc_threshold + if rng.chance(600) { rng.within(0..=6) } else { rng.within(0..=60) },
        log_gc_size_limit: if rng.chance(500) { rng.within(200..=3_000) } else { rng.within(500..=50_000) },
        snapshot_wait_ticks: rng.within(20..=200),
        snapshot_gc_ticks: rng.within(5..=50),
        snapshot_gc_patience: rng.within(1..=20) as u32,
        seed: rng.next_u64(),
        hibernate_ticks: if rng.chance(100) { 0 } else { rng.within(12..=40) },
        ..Config::default()
    }
}

/// Regions that are too large after a few writes, in half of the seeds.
fn draw_split(rng: &mut SeededRng) -> SplitLimits {
    if rng.chance(500) {
        return SplitLimits::default();
    }
    let (split_bytes, split_keys) = (rng.within(50..=1_000), rng.within(1..=5));
    SplitLimits {
        max_bytes: split_bytes * 3 / 2,
        split_bytes,
        max_keys: split_keys * 2,
        split_keys,
        max_cuts: rng.within(1..=4) as usize,
    }
}
