//! The event loop of one seed.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use proto::metapb::Region;
use raft_rules::Violation;
use raftstore::Config;
use raftstore::store::Layout;
use slog::{Discard, Logger, o};
use test_raft::panics::capture;

use super::client::{Client, Workload};
use super::event::{Event, Queued};
use super::extension::Extensions;
use super::external::{External, Externals, Gate};
use super::finish::{HEALTHY_WORK, Stage};
use super::key_shapes::KeyShapes;
use super::local_reads::{LeaseCounters, LocalReads};
use super::losses::Left;
use super::members::{Graveyard, MEMBER_INTERVAL, MemberCounters};
use super::merges::Merges;
use super::mistakes::{Consequences, MistakeCounters};
use super::occasions::Occasions;
use super::operator::OPERATOR_INTERVAL;
use super::options::{NOMINAL_TICK, Options, draw_config, draw_layout};
use super::partitions::Partitions;
use super::placement_check::Placement;
use super::quorum_check::Heard;
use super::region_check::RegionRecords;
use super::region_history::RegionHistory;
use super::snapshots::SnapshotCounters;
use super::state_check::AppliedStates;
use super::store::{SimStore, Stores};
use super::store_clock::StoreClock;
use super::threads::Failed;
use super::timing::Timings;
use super::transactions::{TransactionCounters, Transactions};
use super::transfers::Transfers;
use super::world::{Answers, CallId, SimScheduler};
use crate::clock::{VirtualClock, VirtualTime};
use crate::events::EventQueue;
use crate::faults::{Fault, FaultMix, FaultPlan};
use crate::history::History;
use crate::invariants::Invariants;
use crate::mistakes::{Mistake, Mistakes};
use crate::network::{LinkQuality, Network, NetworkCounters};
use crate::rng::SeededRng;
use crate::trace::{EventId, Trace};
use crate::verdict::{Failure, FailureKind};
use crate::view::ClusterView;

/// More steps than any run of reasonable length takes.
const STEP_LIMIT: u64 = 5_000_000;

/// Why a run ends early.
#[derive(Clone, Debug)]
pub(super) struct Broken {
    pub kind: FailureKind,
    pub id: &'static str,
    pub details: String,
}

impl From<Violation> for Broken {
    fn from(violation: Violation) -> Self {
        Self { kind: FailureKind::Safety, id: violation.id, details: violation.message }
    }
}

/// What a run that held all rules came to.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// Events handled.
    pub steps: u64,
    /// Virtual time at the end.
    pub time: VirtualTime,
    /// Operations that ended ok, failed, unknown.
    pub outcomes: (usize, usize, usize),
    /// Stores that crashed.
    pub crashes: u64,
    /// Tasks that background workers have done.
    pub background_tasks: u64,
    /// Regions at the end.
    pub regions: usize,
    /// What became of snapshots.
    pub snapshots: SnapshotCounters,
    /// What became of members.
    pub members: MemberCounters,
    /// What became of operators' mistakes.
    pub mistakes: MistakeCounters,
    /// What became of transactions.
    pub transactions: TransactionCounters,
    /// What became of reads under a lease.
    pub leases: LeaseCounters,
    /// Times a peer fell asleep.
    pub sleeps: u64,
    /// What the network did.
    pub network: NetworkCounters,
    /// Hash over the whole trace.
    pub digest: u64,
}

/// Who supplies the transactional clients and the administrator of a run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cast {
    BuiltIn,
    Extensions,
}

/// One seed in progress.
pub struct Simulation {
    pub(super) seed: u64,
    pub(super) options: Options,
    pub(super) clock: VirtualClock,
    pub(super) queue: EventQueue<Queued>,
    /// The trace id of the event being handled.
    pub(super) current: EventId,
    /// The store and its stage that work in this step, if any: the trace hears of their work only when it is done, which a panic prevents.
    at_work: Option<(u64, Failed)>,
    pub(super) step: u64,
    pub(super) trace: Trace,
    pub(super) rng: SeededRng,
    pub(super) crash_rng: SeededRng,
    pub(super) network: Network,
    pub(super) stores: Stores,
    pub(super) config: Config,
    pub(super) layout: Layout,
    pub(super) scheduler: Arc<SimScheduler>,
    pub(super) logger: Logger,
    pub(super) view: ClusterView,
    pub(super) invariants: Invariants,
    pub(super) applied_states: AppliedStates,
    pub(super) workload: Workload,
    pub(super) clients: BTreeMap<u64, Client>,
    pub(super) client_loss_permille: u32,
    pub(super) mail_loss_permille: u32,
    /// Snapshots arrive damaged, or not at all.
    pub(super) mishaps: bool,
    /// The longest time that a background task waits for its turn.
    pub(super) work_micros: u64,
    /// How often a store crashes soon after it has received a snapshot.
    pub(super) ambush_permille: u32,
    pub(super) region_records: RegionRecords,
    pub(super) region_history: RegionHistory,
    pub(super) operator_calls: u64,
    pub(super) wishes: u64,
    pub(super) gate: Gate,
    pub(super) history: History,
    pub(super) answers: Answers,
    /// Calls that a store took and has not answered, with the store's incarnation.
    pub(super) outstanding: BTreeMap<CallId, (u64, u64)>,
    pub(super) stage: Stage,
    pub(super) heal_at: VirtualTime,
    pub(super) crashes: u64,
    pub(super) background_tasks: u64,
    pub(super) snapshots: SnapshotCounters,
    pub(super) transfers: Transfers,
    pub(super) members: MemberCounters,
    pub(super) graveyard: Graveyard,
    pub(super) consequences: Consequences,
    pub(super) transactions: Transactions,
    pub(super) local_reads: LocalReads,
    pub(super) placement: Placement,
    /// What most stores have left behind, once they are lost.
    pub(super) left: Option<Left>,
    /// Those stores.
    pub(super) lost: Stores,
    pub(super) occasions: Occasions,
    pub(super) key_shapes: Option<KeyShapes>,
    pub(super) merges: Merges,
    pub(super) extensions: Extensions,
    pub(super) heard: Heard,
    pub(super) timings: Timings,
    pub(super) partitions: Partitions,
    /// When all clients rest, in virtual microseconds, so that regions fall asleep.
    pub(super) rest: Range<u64>,
    /// The time in microseconds, for the clocks of the stores.
    pub(super) truth: Arc<AtomicU64>,
}

impl Simulation {
    /// Prepares a run: draws the cluster, its settings, its clients and its faults.
    pub fn new(seed: u64, options: Options) -> Self {
        Self::with_cast(seed, options, Cast::BuiltIn)
    }

    pub(super) fn with_cast(seed: u64, options: Options, cast: Cast) -> Self {
        let mut setup = SeededRng::stream(seed, "setup");
        let stores = options.stores.unwrap_or_else(|| *setup.pick(&[1, 3, 3, 4, 5]).unwrap_or(&3));
        let clients = options.clients.unwrap_or_else(|| setup.within(1..=8));
        let store_ids: Vec<u64> = (1..=stores).collect();
        let (mut config, layout) =
            options.config.clone().unwrap_or_else(|| (draw_config(&mut setup), draw_layout(seed)));
        if options.most_are_lost {
            // A leader that may keep only a few entries for a lost member compacts its log for ever.
            config.log_gc_count_limit = config.log_gc_count_limit.max(5);
        }
        let mut people = SeededRng::stream(seed, "mistakes");
        let drawn =
            |setup: &mut SeededRng, people| FaultMix { mistakes: Mistakes::draw(people), ..FaultMix::draw(setup) };
        let mix = options.faults.unwrap_or_else(|| drawn(&mut setup, &mut people));
        let heal_at = VirtualTime::from_micros(options.fault_time);
        let plan = FaultPlan::draw(&mut SeededRng::stream(seed, "faults"), mix, &store_ids, heal_at);
        let mistakes = Mistake::draw_all(&mut people, mix.mistakes, &store_ids, heal_at);
        let (scheduler, regions) = SimScheduler::new(&store_ids, options.draw_replicas(seed, stores));
        if mix.mistakes.old_schedulers || mix.mistakes.copied_folders {
            scheduler.ask_again();
        }
        let placement = Placement::new(seed);
        if options.self_running {
            scheduler.run_by_itself(placement.has_zones);
        }
        if options.scripted {
            scheduler.admit_what_is_newer();
        }
        if !options.scripted {
            scheduler.take_probes();
        }
        let (scheduler, truth) = (Arc::new(scheduler), Arc::default());
        let mut simulation = Self {
            seed,
            clock: VirtualClock::new(),
            queue: EventQueue::new(SeededRng::stream(seed, "order")),
            current: 0,
            at_work: None,
            step: 0,
            trace: Trace::new(options.trace_capacity),
            rng: SeededRng::stream(seed, "schedule"),
            crash_rng: SeededRng::stream(seed, "crashes"),
            network: Network::new(LinkQuality::CLEAN, SeededRng::stream(seed, "network")),
            stores: Stores::new(),
            config,
            layout,
            transactions: match cast {
                Cast::BuiltIn => Transactions::new(seed, options.transactions, &scheduler, &truth),
                Cast::Extensions => Transactions::for_extensions(seed, &scheduler, &truth),
            },
            scheduler,
            logger: Logger::root(Discard, o!()),
            view: ClusterView::default(),
            invariants: Invariants::default(),
            applied_states: AppliedStates::default(),
            workload: draw_workload(&mut setup, &regions),
            region_records: RegionRecords::default(),
            region_history: RegionHistory::new(!options.scripted),
            operator_calls: 0,
            wishes: 0,
            gate: Gate::new(options.only.as_ref()),
            clients: BTreeMap::new(),
            client_loss_permille: if mix.unreliable { setup.within(0..=30) as u32 } else { 0 },
            mishaps: mix.unreliable,
            work_micros: if !mix.slow_disks {
                HEALTHY_WORK
            } else {
                *setup.pick(&[HEALTHY_WORK, HEALTHY_WORK, 200_000, 1_000_000]).unwrap_or(&HEALTHY_WORK)
            },
            ambush_permille: if mix.crashes { 200 } else { 0 },
            mail_loss_permille: if mix.unreliable { setup.within(0..=300) as u32 } else { 0 },
            history: History::new(),
            answers: Answers::default(),
            outstanding: BTreeMap::new(),
            stage: Stage::Faults,
            heal_at,
            crashes: 0,
            background_tasks: 0,
            snapshots: SnapshotCounters::default(),
            transfers: Transfers::default(),
            members: MemberCounters::default(),
            graveyard: Graveyard::default(),
            consequences: Consequences::new(people),
            local_reads: LocalReads::new(seed),
            placement,
            left: None,
            lost: Stores::new(),
            occasions: Occasions::draw(seed, &options),
            key_shapes: None,
            merges: Merges::new(seed),
            extensions: Extensions::default(),
            heard: Heard::default(),
            timings: Timings::new(seed, &options),
            partitions: Partitions::new(seed, &options, mix, &store_ids),
            rest: draw_rest(seed),
            truth,
            options,
        };
        simulation.key_shapes =
            KeyShapes::draw(seed, &simulation.options, &simulation.scheduler, &mut simulation.workload.keys);
        simulation.create_stores(&store_ids, &regions, &mut setup);
        simulation.create_clients(clients);
        if simulation.options.scripted {
            return simulation;
        }
        let mistakes = mistakes.into_iter().map(|(at, mistake)| (at, Fault::Mistake(mistake)));
        for (number, (at, fault)) in (1..).zip(plan.faults.into_iter().chain(mistakes)) {
            simulation.push(at, Event::Fault { number, fault });
        }
        simulation.push(heal_at, Event::Heal);
        match cast {
            Cast::BuiltIn => simulation.push(VirtualTime::from_micros(OPERATOR_INTERVAL), Event::Operator),
            Cast::Extensions => simulation.push(VirtualTime::ZERO, Event::Extensions),
        }
        if simulation.options.members_change {
            simulation.push(VirtualTime::from_micros(MEMBER_INTERVAL), Event::MemberWish);
        }
        simulation
    }

    fn create_stores(&mut self, store_ids: &[u64], regions: &[Region], setup: &mut SeededRng) {
        for region in regions {
            self.view.stores.extend(region.peers.iter().map(|peer| ((region.id, peer.id), peer.store_id)));
        }
        // One that lost its disks before it was asked for anything, or came to know of its peers only now. The others are a majority.
        let replicas = regions.first().map_or(0, |region| region.peers.len());
        let empty = (!self.options.scripted && replicas > 2 && setup.chance(200)).then(|| setup.pick(store_ids));
        for id in store_ids {
            let regions = if empty == Some(Some(id)) { &[] } else { regions };
            let tick = setup.within(NOMINAL_TICK * 9 / 10..=NOMINAL_TICK * 11 / 10);
            let mut store = SimStore::create(*id, regions, tick, self.options.lies, self.options.watch.as_ref());
            store.clock = self.make_clock(*id);
            store.lends_pollers = self.occasions.lending;
            self.stores.insert(*id, store);
            self.push(VirtualTime::ZERO, Event::Restart { store: *id, incarnation: 0 });
        }
    }

    /// What a store counts its leases by. Those in the hands of a test have none, and ask a quorum for every read.
    fn make_clock(&self, store: u64) -> Option<Arc<StoreClock>> {
        let rng = SeededRng::stream(self.seed, &format!("clock {store}"));
        let drift = self.options.clock_drift.unwrap_or(u64::from(self.config.max_clock_drift) * 10);
        (!self.options.scripted).then(|| Arc::new(StoreClock::new(self.truth.clone(), rng, drift)))
    }

    fn create_clients(&mut self, clients: u64) {
        for id in 1..=clients {
            let rng = SeededRng::stream(self.seed, &format!("client {id}"));
            self.clients.insert(id, Client::new(id, rng));
            let start = VirtualTime::from_micros(self.rng.within(1_000..=100_000));
            self.push(start, Event::ClientNext { client: id });
        }
    }

    /// Schedules an event that follows from the one being handled.
    pub(super) fn push(&mut self, at: VirtualTime, event: Event) {
        self.queue.push(at, Queued { cause: self.current, event });
    }

    /// Schedules an event `micros` from now.
    pub(super) fn push_in(&mut self, micros: u64, event: Event) {
        self.push(self.clock.now() + micros, event);
    }

    /// Runs the seed to its end.
    ///
    /// # Errors
    /// The first rule that was broken. The trace stays in the simulation.
    pub fn run(&mut self) -> Result<Report, Failure> {
        let checked = |simulation: &Self| simulation.check_history().and_then(|()| simulation.check_transactions());
        let outcome = match capture(|| self.run_events().and_then(|()| checked(self))) {
            Ok(outcome) => outcome,
            Err(panic) => Err(self.panicked(panic)),
        };
        match outcome {
            Ok(transactions) => Ok(Report {
                seed: self.seed,
                steps: self.step,
                time: self.clock.now(),
                outcomes: self.history.count_outcomes(),
                crashes: self.crashes,
                background_tasks: self.background_tasks,
                regions: self.scheduler.regions().len(),
                snapshots: self.all_snapshots(),
                members: self.all_members(),
                mistakes: self.consequences.counters,
                transactions,
                leases: self.local_reads.counters,
                sleeps: self.stores.values().map(SimStore::sleeps).sum(),
                network: self.network.counters(),
                digest: self.trace.digest(),
            }),
            Err(broken) => Err(self.failure(broken)),
        }
    }

    /// The verdict over a rule that broke just now.
    pub(super) fn failure(&self, broken: Broken) -> Failure {
        Failure {
            kind: broken.kind,
            id: broken.id,
            name: self.options.name.clone(),
            seed: self.seed,
            step: self.step,
            details: broken.details.into(),
            trace: None,
            replay: self.options.replay_command(self.seed).into(),
        }
    }

    /// What happened.
    pub fn trace(&self) -> &Trace {
        &self.trace
    }

    /// What the clients saw.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// The regions as the scheduler knows them, in key order.
    pub fn regions(&self) -> Vec<Region> {
        self.scheduler.regions()
    }

    /// What came from outside so far.
    pub fn externals(&self) -> Externals {
        self.gate.seen()
    }

    fn run_events(&mut self) -> Result<(), Broken> {
        while self.stage != Stage::Done {
            self.run_event()?;
        }
        self.finish_checkers()
    }

    /// Runs the next event.
    pub(super) fn run_event(&mut self) -> Result<(), Broken> {
        let Some((at, Queued { cause, event })) = self.queue.pop() else {
            let details = "the event queue is empty before the end of the run".to_string();
            return Err(Broken { kind: FailureKind::Stuck, id: "L-COMMIT", details });
        };
        self.clock.advance_to(at);
        self.truth.store(self.clock.now().as_micros(), Ordering::Relaxed);
        self.step += 1;
        self.trace.begin_step(self.step, self.clock.now());
        if self.step > STEP_LIMIT {
            let details = format!("the run exceeded {STEP_LIMIT} steps after {} of virtual time", self.clock.now());
            return Err(Broken { kind: FailureKind::Resource, id: "STEPS", details });
        }
        self.current = cause;
        self.at_work = event.stage();
        self.handle(event)?;
        self.schedule_tasks();
        self.end_event();
        self.at_work = None;
        Ok(())
    }

    /// Ends the trace with the stage that has panicked.
    pub(super) fn panicked(&mut self, details: String) -> Broken {
        if let Some((store, stage)) = self.at_work.take() {
            self.note("fatal", store, 0, vec![("stage", stage.name().into()), ("error", details.clone().into())]);
        }
        Broken { kind: FailureKind::Contract, id: "PANIC", details }
    }

    fn handle(&mut self, event: Event) -> Result<(), Broken> {
        match event {
            Event::Tick { store, incarnation } => self.on_tick(store, incarnation),
            Event::Poll { store, incarnation, poller } => self.on_poll(store, incarnation, poller),
            Event::EndPoll { store, incarnation, poller } => self.on_end_poll(store, incarnation, poller),
            Event::Persist { store, incarnation } => self.on_persist(store, incarnation),
            Event::Apply { store, incarnation, worker } => self.on_apply(store, incarnation, worker),
            Event::Work { store, incarnation, worker } => self.on_work(store, incarnation, worker),
            Event::Deliver { from, to, message } => self.on_deliver(from, to, *message),
            Event::Transfer { transfer } => self.on_transfer(transfer),
            Event::Collect { store, incarnation } => self.on_collect(store, incarnation),
            Event::SnapshotStatus { store, incarnation, region, to_peer, ok } => {
                self.on_snapshot_status(store, incarnation, region, to_peer, ok)
            }
            Event::ClientNext { client } => self.on_client_next(client),
            Event::ClientCall { client, operation } => self.on_client_call(client, operation),
            Event::Arrive { call, store, region } => self.on_arrive(call, store, &region),
            Event::Reply { call, store, reply } => self.on_reply(call, store, reply),
            Event::Deadline { client, operation } => self.on_deadline(client, operation),
            Event::Read(step) => self.on_read_step(*step),
            Event::Transaction(event) => self.on_transaction(event),
            Event::Mail { store, mail } => self.on_mail(store, mail),
            Event::Operator => self.on_operator(),
            Event::MemberWish => self.on_member_wish(),
            Event::Order { store, answer } => self.on_order(store, *answer),
            Event::Fault { number, .. } if !self.gate.admits(External::Fault(number)) => Ok(()),
            Event::Fault { fault, .. } => self.on_fault(fault),
            Event::Restart { store, incarnation } => self.on_restart(store, incarnation),
            Event::Die { store, incarnation } => self.on_die(store, incarnation, 50_000..=1_000_000),
            Event::Replace { store, incarnation } => self.on_die(store, incarnation, 10..=1_000),
            Event::Outsider { number } => self.on_outsider(number),
            Event::FromOutside { sender, message } => self.on_message_from_outside(sender, *message),
            Event::SchedulerStarts => self.on_scheduler_starts(),
            Event::Exodus => self.on_exodus(),
            Event::GiveUp { store } => self.on_give_up(store),
            Event::Heal => self.on_heal(),
            Event::Progress => self.on_progress(),
            Event::Trial => self.on_trial(),
            Event::Extensions => self.step_extensions(),
        }
    }
}

/// Half of the runs have one.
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
