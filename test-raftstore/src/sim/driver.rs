//! The event loop of one seed.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use proto::metapb::Region;
use raft_rules::Violation;
use raftstore::Config;
use raftstore::store::Layout;
use sim_kit::panics::capture;
use slog::Logger;

use super::checks::applied_state::AppliedStates;
use super::checks::quorum::QuorumCheck;
use super::checks::region_history::RegionHistory;
use super::checks::regions::RegionRecords;
use super::checks::tombstones::Tombstones;
use super::client::reads::{LeaseCounters, LocalReads};
use super::client::{Client, Workload};
use super::event::{Event, Queued};
use super::external::{External, Externals, Gate};
use super::finish::RunPhase;
use super::hooks;
use super::members::MemberCounters;
use super::settings::Settings;
use super::snapshot::SnapshotCounters;
use super::snapshot::transfers::Transfers;
use super::store::threads::Stage;
use super::store::timing::Timings;
use super::store::{SimStore, Stores};
use super::variations::Variations;
use super::world::{Answers, CallId, SimScheduler};
use crate::clock::{VirtualClock, VirtualTime};
use crate::events::EventQueue;
use crate::history::History;
use crate::invariants::Invariants;
use crate::network::{Network, NetworkCounters};
use crate::rng::SeededRng;
use crate::trace::{EventId, Trace};
use crate::verdict::{Failure, FailureKind};
use crate::view::ClusterView;

/// More steps than any run of reasonable length takes.
const STEP_LIMIT: u64 = 5_000_000;

/// Why a run ends early.
#[derive(Clone, Debug)]
pub(crate) struct Broken {
    pub kind: FailureKind,
    pub id: &'static str,
    pub details: String,
}

impl Broken {
    pub(crate) fn safety(id: &'static str, details: String) -> Self {
        Self { kind: FailureKind::Safety, id, details }
    }
}

impl From<Violation> for Broken {
    fn from(violation: Violation) -> Self {
        Self { kind: FailureKind::Safety, id: violation.id, details: violation.message }
    }
}

/// The counters of a run that passed.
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
    /// Snapshots, by outcome.
    pub snapshots: SnapshotCounters,
    /// Conf changes and leader transfers.
    pub members: MemberCounters,
    /// Administrator errors and their effects.
    #[cfg(not(core_only))]
    pub mistakes: crate::ext::admin_errors::MistakeCounters,
    /// Transactions, by outcome.
    #[cfg(not(core_only))]
    pub transactions: crate::ext::transactions::TransactionCounters,
    /// Lease reads, by outcome.
    pub leases: LeaseCounters,
    /// How often a peer hibernated.
    pub sleeps: u64,
    /// What the network did.
    pub network: NetworkCounters,
    /// Hash over the whole trace.
    pub digest: u64,
}

/// One seed in progress.
pub struct Simulation {
    pub(crate) seed: u64,
    pub(crate) settings: Settings,
    pub(crate) clock: VirtualClock,
    pub(crate) queue: EventQueue<Queued>,
    /// The trace id of the event being handled.
    pub(crate) current: EventId,
    /// The store and the stage that run in this step, if any. The trace records their work only when it is complete, so
    /// the report of a panic needs this.
    pub(super) at_work: Option<(u64, Stage)>,
    pub(crate) step: u64,
    pub(crate) trace: Trace,
    pub(crate) rng: SeededRng,
    pub(crate) crash_rng: SeededRng,
    pub(crate) network: Network,
    pub(crate) stores: Stores,
    pub(crate) config: Config,
    pub(crate) layout: Layout,
    pub(crate) scheduler: Arc<SimScheduler>,
    pub(crate) logger: Logger,
    pub(crate) view: ClusterView,
    pub(crate) invariants: Invariants,
    pub(crate) applied_states: AppliedStates,
    pub(crate) workload: Workload,
    pub(crate) clients: BTreeMap<u64, Client>,
    pub(crate) client_loss_permille: u32,
    pub(crate) mail_loss_permille: u32,
    /// Whether snapshot transfers can fail or be corrupted.
    pub(crate) has_transfer_faults: bool,
    /// The longest time that a background task waits for its turn.
    pub(crate) work_micros: u64,
    /// How often a store crashes just after a critical step, such as receiving a snapshot.
    pub(crate) targeted_crash_permille: u32,
    pub(crate) region_records: RegionRecords,
    pub(crate) region_history: RegionHistory,
    pub(crate) admin_calls: u64,
    pub(crate) admin_requests: u64,
    pub(crate) gate: Gate,
    pub(crate) history: History,
    pub(crate) answers: Answers,
    /// The requests without a response, each with its store and that store's incarnation.
    pub(crate) outstanding: BTreeMap<CallId, (u64, u64)>,
    pub(crate) phase: RunPhase,
    pub(crate) heal_at: VirtualTime,
    pub(crate) crashes: u64,
    pub(crate) background_tasks: u64,
    pub(crate) snapshots: SnapshotCounters,
    pub(crate) transfers: Transfers,
    pub(crate) members: MemberCounters,
    pub(crate) tombstones: Tombstones,
    pub(crate) local_reads: LocalReads,
    /// Stores that are permanently lost. If there are any, acknowledged writes may be lost too.
    pub(crate) lost: Stores,
    pub(crate) variations: Variations,
    pub(crate) quorum: QuorumCheck,
    pub(crate) timings: Timings,
    /// When all clients pause, in virtual microseconds, so that regions hibernate.
    pub(crate) rest: Range<u64>,
    /// The time in microseconds, for the clocks of the stores.
    pub(crate) true_time: Arc<AtomicU64>,
    /// How many times more often than usual the administrator acts.
    pub(crate) admin_speedup: u64,
    pub(crate) playground: super::playground::Playground,
    #[cfg(not(core_only))]
    pub(crate) ext: crate::ext::Extensions,
}

impl Simulation {
    /// Schedules an event that follows from the one being handled.
    pub(crate) fn push(&mut self, at: VirtualTime, event: impl Into<Event>) {
        self.queue.push(at, Queued { cause: self.current, event: event.into() });
    }

    /// Schedules an event `micros` from now.
    pub(crate) fn push_in(&mut self, micros: u64, event: impl Into<Event>) {
        self.push(self.clock.now() + micros, event);
    }

    /// Runs the seed to its end.
    ///
    /// # Errors
    /// The first violation of an invariant. The trace stays in the simulation.
    pub fn run(&mut self) -> Result<Report, Failure> {
        let outcome = capture(|| self.run_to_end()).unwrap_or_else(|panic| Err(self.panicked(panic)));
        let seen = |broken| if self.checks_only_clients() { self.as_seen_by_clients(broken) } else { broken };
        outcome.map_err(|broken| self.failure(seen(broken)))
    }

    fn run_to_end(&mut self) -> Result<Report, Broken> {
        while self.phase != RunPhase::Done {
            self.run_event()?;
            // Ending soon after a wrong response keeps the trace short, and makes shrinking fast.
            if self.checks_only_clients() && self.step.is_multiple_of(1000) {
                self.check_history()?;
            }
        }
        hooks::check_end(self)?;
        self.check_history()?;
        hooks::check_histories(self, self.report())
    }

    fn report(&self) -> Report {
        Report {
            seed: self.seed,
            steps: self.step,
            time: self.clock.now(),
            outcomes: self.history.count_outcomes(),
            crashes: self.crashes,
            background_tasks: self.background_tasks,
            regions: self.scheduler.regions().len(),
            snapshots: self.all_snapshots(),
            members: self.all_members(),
            leases: self.local_reads.counters,
            sleeps: self.stores.values().map(SimStore::sleeps).sum(),
            network: self.network.counters(),
            digest: self.trace.digest(),
            ..Report::default()
        }
    }

    /// The report of a violation in the current step.
    pub(crate) fn failure(&self, broken: Broken) -> Failure {
        Failure {
            kind: broken.kind,
            id: broken.id,
            name: self.settings.name.clone(),
            seed: self.seed,
            step: self.step,
            details: broken.details.into(),
            trace: None,
            replay: self.settings.replay_command(self.seed).into(),
        }
    }

    /// The events so far.
    pub fn trace(&self) -> &Trace {
        &self.trace
    }

    /// The clients' requests and responses.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// The regions as the scheduler knows them, in key order.
    pub fn regions(&self) -> Vec<Region> {
        self.scheduler.regions()
    }

    /// The faults, administrator requests and client operations so far.
    pub fn externals(&self) -> Externals {
        self.gate.seen()
    }

    /// Runs the next event.
    pub(crate) fn run_event(&mut self) -> Result<(), Broken> {
        let Some((at, Queued { cause, event })) = self.queue.pop() else {
            let details = "the event queue is empty before the end of the run".to_string();
            return Err(Broken { kind: FailureKind::Stuck, id: "L-COMMIT", details });
        };
        self.clock.advance_to(at);
        self.true_time.store(self.clock.now().as_micros(), Ordering::Relaxed);
        self.step += 1;
        self.trace.begin_step(self.step, self.clock.now());
        let limit = if self.settings.hunt.is_some() { super::hunt::STEP_LIMIT } else { STEP_LIMIT };
        if self.step > limit {
            let details = format!("the run exceeded {limit} steps after {} of virtual time", self.clock.now());
            return Err(Broken { kind: FailureKind::Resource, id: "STEPS", details });
        }
        self.current = cause;
        self.at_work = event.stage();
        self.handle(event)?;
        hooks::after_event(self);
        self.at_work = None;
        Ok(())
    }

    /// Ends the trace with the stage that has panicked.
    pub(crate) fn panicked(&mut self, details: String) -> Broken {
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
            Event::Mail { store, mail } => self.on_mail(store, mail),
            Event::AdminRequest => self.on_admin_request(),
            Event::MemberRequest => self.on_member_request(),
            Event::OperatorStep { store, answer } => self.on_operator_step(store, *answer),
            Event::Fault { number, .. } if !self.gate.admits(External::Fault(number)) => Ok(()),
            Event::Fault { fault, .. } => self.on_fault(fault),
            Event::Restart { store, incarnation } => self.on_restart(store, incarnation),
            Event::Die { store, incarnation } => self.on_die(store, incarnation, 50_000..=1_000_000),
            Event::Replace { store, incarnation } => self.on_die(store, incarnation, 10..=1_000),
            Event::Heal => self.on_heal(),
            Event::Progress => self.on_progress(),
            #[cfg(not(core_only))]
            Event::Ext(event) => event.handle(self),
        }
    }
}
