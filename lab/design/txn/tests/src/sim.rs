//! One run: the state of the cluster, and the loop that turns the world's events into polls of tasks.
//!
//! A scenario is a task like any other, on a node that no fault hits. Times are virtual microseconds.
//!
//! Invariant: the state is never borrowed across an `.await`, or while a solution's server or transaction runs.

use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use design_harness::sim_kit::clock::VirtualTime;
use design_harness::sim_kit::network::NodeId;
use design_harness::sim_kit::panics::capture;
use design_harness::sim_kit::rng::SeededRng;
use design_harness::sim_kit::verdict::FailureKind;
use design_harness::{Broken, Checked, FIRST_CLIENT, SECOND, Step, World};
use txn_interface::{Bytes, ShardId, Timestamp};

use crate::client::{Operation, Record};
use crate::executor::{Executor, Slot};
use crate::inputs::Inputs;
use crate::link::Envelope;
use crate::mishap::Faults;
use crate::report::{Entry, Subject};
use crate::shard::Shard;
use crate::size::{Size, WIDE_COMMITS};
use crate::solution::Solution;

/// The number of a client, from 1.
pub type ClientId = u64;

/// The node of the scenario's own tasks.
const SCENARIO: NodeId = 0;

/// The time in which an operation must return.
pub const PATIENCE: u64 = 20 * SECOND;

#[derive(Clone)]
pub enum Event {
    Alarm(Slot<()>),
    Arrival(Envelope),
    CallTimeout(Envelope),
    Written { shard: ShardId, write: u64, done: Slot<()> },
    Watchdog,
}

/// A handle to the cluster of one run.
#[derive(Clone)]
pub struct Sim {
    pub(crate) solution: Solution,
    pub(crate) executor: Rc<Executor>,
    pub(crate) inputs: Rc<Inputs>,
    state: Rc<RefCell<State>>,
}

pub(crate) struct State {
    pub world: World<Event>,
    pub rng: SeededRng,
    pub inputs: Rc<Inputs>,
    pub shards: BTreeMap<ShardId, Shard>,
    pub faults: Faults,
    /// All transactions, by start timestamp.
    pub records: BTreeMap<Timestamp, Record>,
    /// The operations that have not returned, by the start timestamp of their transaction.
    pub operations: BTreeMap<Timestamp, Operation>,
    /// All keys that a transaction has written, and the unusual values that each has had.
    pub keys: BTreeSet<Bytes>,
    pub values: BTreeSet<(Bytes, Bytes)>,
    pub next_timestamp: Timestamp,
    /// How far the clients' clock is ahead of the run's time.
    pub clock_offset: u64,
    /// See [`Sim::audit_space`].
    pub fresh_size: Option<u64>,
    /// All faults and calls with their times, from which a report selects those of `subject`.
    pub journal: Vec<(u64, Entry)>,
    pub subject: Subject,
    pub costs: Costs,
    /// What the servers have read since the last event.
    pub bytes_in_step: usize,
    pub entries_in_step: usize,
    /// How often an entry of an engine has changed.
    pub engine_changes: u64,
    /// How many more commits [`Sim::widen`] fills up.
    pub wide_commits: usize,
    /// Whether the audit follows the scenario.
    pub audits: bool,
    /// The report of each rule that the run has broken and continued past.
    pub tolerated: BTreeMap<&'static str, String>,
    serial: u64,
    broken: Option<Broken>,
}

/// Totals since the start of the run.
#[derive(Clone, Copy, Default)]
pub(crate) struct Costs {
    pub requests: u64,
    pub writes: u64,
    pub bytes_written: u64,
    pub bytes_read: u64,
}

impl State {
    pub fn now(&self) -> u64 {
        self.world.now().as_micros()
    }

    /// A number greater than all earlier ones.
    pub fn serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// Ends the run with this failure, unless there is an earlier one.
    pub fn fail(&mut self, broken: Broken) {
        self.broken.get_or_insert(broken);
    }

    /// Records a breach of `rule`, after which the run continues.
    pub fn tolerate(&mut self, rule: &'static str, broken: Broken) {
        if !self.tolerated.contains_key(rule) {
            let broken = self.explain(broken).rule(rule);
            self.tolerated.insert(rule, broken.details.clone());
            self.world.record(broken);
        }
        self.subject = Subject::default();
    }

    /// The report of a run that `broken` has ended. A stall or a panic must not hide a wrong read before it.
    fn conclude(&mut self, mut broken: Broken) -> Broken {
        // A replay ends at a recorded breach.
        if self.tolerated.values().any(|details| *details == broken.details) {
            return broken;
        }
        if broken.kind != FailureKind::Safety {
            broken = self.check_reads().err().unwrap_or(broken);
        }
        if broken.id == "STEPS" {
            broken = Broken::resource("STEPS", format!("{}\n{}", broken.details, self.describe_waits())).rule("txn-24");
        }
        if broken.id == "PANIC" { broken } else { self.explain(broken) }
    }
}

/// Returns the world to the runner, which needs its trace after a panic too.
struct Loan<'a>(&'a mut World<Event>, Sim);

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        std::mem::swap(self.0, &mut self.1.state().world);
    }
}

impl Sim {
    /// Starts the shards, runs the scenario, and audits the history.
    pub(crate) fn run<T: Clone + 'static>(
        world: &mut World<Event>,
        solution: Solution,
        inputs: Inputs,
        scenario: impl AsyncFnOnce(&Sim) -> Checked<T> + 'static,
    ) -> Checked<T> {
        let sim = Self::new(std::mem::replace(world, World::new(0, 0, None)), solution, Rc::new(inputs));
        let _loan = Loan(world, sim.clone());
        for &(shard, _) in sim.inputs.ranges.iter() {
            sim.state().world.add_node(shard);
            sim.start_server(shard);
        }
        sim.state().world.after(SECOND, Event::Watchdog);
        let main = sim.background(async move |sim| {
            let value = scenario(&sim).await?;
            if sim.state().audits {
                sim.audit().await?;
            }
            Ok(value)
        });
        let result = capture(|| sim.drive(&main)).unwrap_or_else(|message| Err(Broken::contract("PANIC", message)));
        let result = result.map_err(|broken| sim.state().conclude(broken));
        // Tasks and servers hold handles to the state that holds them.
        sim.executor.drop_tasks(|_| true);
        sim.inputs.ranges.iter().for_each(|&(shard, _)| sim.stop_server(shard));
        result
    }

    fn new(world: World<Event>, solution: Solution, inputs: Rc<Inputs>) -> Self {
        let state = State {
            rng: world.rng("cluster"),
            world,
            inputs: inputs.clone(),
            shards: inputs.ranges.iter().map(|(shard, _)| (*shard, Shard::default())).collect(),
            faults: Faults::default(),
            records: BTreeMap::new(),
            operations: BTreeMap::new(),
            keys: BTreeSet::new(),
            values: BTreeSet::new(),
            next_timestamp: inputs.first_timestamp,
            clock_offset: inputs.clock,
            fresh_size: None,
            journal: Vec::new(),
            subject: Subject::default(),
            costs: Costs::default(),
            bytes_in_step: 0,
            entries_in_step: 0,
            engine_changes: 0,
            wide_commits: if inputs.size == Size::Wide { WIDE_COMMITS } else { 0 },
            audits: true,
            tolerated: BTreeMap::new(),
            serial: 0,
            broken: None,
        };
        Self { solution, executor: Rc::default(), inputs, state: Rc::new(RefCell::new(state)) }
    }

    fn drive<T: Clone>(&self, main: &Slot<Option<Checked<T>>>) -> Checked<T> {
        loop {
            self.state().bytes_in_step = 0;
            self.state().entries_in_step = 0;
            self.executor.run()?;
            if let Some(broken) = self.state().broken.take() {
                return Err(broken);
            }
            if let Some(result) = main.value().flatten() {
                return result;
            }
            let step = self.state().world.next(VirtualTime::from_micros(u64::MAX))?;
            match step.expect("the watchdog is always scheduled") {
                Step::Event(Event::Alarm(slot)) => slot.fill(()),
                Step::Event(Event::Arrival(envelope)) => self.receive(envelope),
                Step::Event(Event::CallTimeout(envelope)) => self.time_out(&envelope),
                Step::Event(Event::Written { shard, write, done }) => self.complete_write(shard, write, &done),
                Step::Event(Event::Watchdog) => {
                    self.state().world.after(SECOND, Event::Watchdog);
                    self.state().check_progress()?;
                }
                Step::Crash(shard) => {
                    self.state().log(Entry::Fault(format!("shard {shard} crashes"), None));
                    self.stop_server(shard);
                }
                Step::Restart(shard) => self.start_server(shard),
            }
        }
    }

    pub(crate) fn state(&self) -> RefMut<'_, State> {
        self.state.borrow_mut()
    }

    pub(crate) fn now(&self) -> u64 {
        self.state().now()
    }

    /// The random stream called `name`.
    pub(crate) fn rng(&self, name: &str) -> SeededRng {
        self.state().world.rng(name)
    }

    /// Whether to depart from the plain scenario: never with plain inputs, and otherwise with this probability.
    pub(crate) fn varies(&self, permille: u32) -> bool {
        self.inputs.is_random && self.state().rng.chance(permille)
    }

    pub(crate) async fn sleep(&self, duration: u64) {
        let alarm = Slot::new();
        self.state().world.after(duration, Event::Alarm(alarm.clone()));
        alarm.wait().await;
    }

    /// Runs a part of the scenario concurrently with the rest.
    pub(crate) fn background<T: 'static>(&self, task: impl AsyncFnOnce(Sim) -> T + 'static) -> Slot<Option<T>> {
        let sim = self.clone();
        self.executor.spawn(SCENARIO, async move { task(sim).await })
    }

    /// Runs a task that stalls and dies with `client`.
    pub(crate) fn on_client<T: 'static>(
        &self,
        client: ClientId,
        task: impl AsyncFnOnce(Sim) -> T + 'static,
    ) -> Slot<Option<T>> {
        let sim = self.clone();
        self.executor.spawn(FIRST_CLIENT + client, async move { task(sim).await })
    }
}
