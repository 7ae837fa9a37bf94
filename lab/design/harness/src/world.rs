//! The surroundings of the nodes in one run: virtual time, the network, faults and the trace.
//!
//! The world knows nodes only by their ids. A test owns the nodes, takes one [`Step`] after another from
//! [`World::next`], and schedules what follows from each.
//!
//! Invariant: a node gets no step between its [`Step::Crash`] and its [`Step::Restart`], and none that
//! [`World::after_on`] scheduled before the crash.

use std::collections::{BTreeMap, BTreeSet};

use sim_kit::clock::{VirtualClock, VirtualTime};
use sim_kit::events::EventQueue;
use sim_kit::external::{External, Externals, Gate};
use sim_kit::faults::{Fault, FaultMix, FaultPlan, HEALTHY_SYNC, Victim};
use sim_kit::network::{Fate, LinkQuality, Network, NodeId};
use sim_kit::rng::SeededRng;
use sim_kit::trace::{EventId, Field, Trace};

use crate::broken::{Breach, Broken, Checked};
use crate::exchange::Chain;
use crate::inputs;

/// Virtual time is counted in microseconds.
pub const MILLISECOND: u64 = 1_000;
/// A virtual second.
pub const SECOND: u64 = 1_000 * MILLISECOND;

/// The trace viewer shows the node `FIRST_CLIENT + n` as client `n`.
pub const FIRST_CLIENT: NodeId = 1_000_000;

/// A run that takes more steps, or has more events waiting, is sending messages in a loop.
const STEP_LIMIT: u64 = 2_000_000;
const QUEUE_LIMIT: usize = 100_000;

/// How often a message may cause itself again. Once a run has had one loop, further ones are stopped sooner.
const REPETITIONS: u32 = 30;
const REPETITIONS_AFTER_A_LOOP: u32 = 2;

/// The details of an event in the trace.
pub type Fields = Vec<(&'static str, Field)>;

/// What the test must do next.
#[derive(Debug, PartialEq, Eq)]
pub enum Step<E> {
    /// Handle an event that the test scheduled, or a message that arrived.
    Event(E),
    /// Drop the node's memory and its unsynced writes.
    Crash(NodeId),
    /// Start the node again from its disk.
    Restart(NodeId),
}

enum Scheduled<E> {
    Event(E),
    OnNode { node: NodeId, incarnation: u64, event: E },
    Message { from: NodeId, to: NodeId, region: u64, event: E },
    Fault { number: u64, fault: Fault },
    Restart { node: NodeId, incarnation: u64 },
}

/// The surroundings of one run. `E` is the test's type of events.
pub struct World<E> {
    /// The links between nodes.
    pub network: Network,
    /// The events so far.
    pub trace: Trace,
    /// The node that faults aimed at the leader hit. The test keeps it current.
    pub leader: Option<NodeId>,
    seed: u64,
    clock: VirtualClock,
    queue: EventQueue<(EventId, Chain, Scheduled<E>)>,
    gate: Gate,
    step: u64,
    cause: EventId,
    nodes: Vec<NodeId>,
    down: BTreeSet<NodeId>,
    incarnations: BTreeMap<NodeId, u64>,
    sync_times: BTreeMap<NodeId, u64>,
    /// Crashes and restarts that the test has not been told of, oldest first.
    unreported: Vec<Step<E>>,
    faults_planned: u64,
    /// The first of each kind of breach that the run has continued past.
    pub(crate) breaches: Vec<Breach>,
    /// A replay ends at a breach like this one.
    pub(crate) until: Option<Broken>,
    /// The node of the current step.
    active: NodeId,
    chain: Chain,
    most_repetitions: Option<u32>,
}

impl<E> World<E> {
    /// A world with a clean network. Its trace keeps `trace_capacity` events; only the external events in `only` occur.
    pub fn new(seed: u64, trace_capacity: usize, only: Option<&Externals>) -> Self {
        Self {
            network: Network::new(LinkQuality::CLEAN, SeededRng::stream(seed, "network")),
            trace: Trace::new(trace_capacity),
            leader: None,
            seed,
            clock: VirtualClock::new(),
            queue: EventQueue::new(SeededRng::stream(seed, "events")),
            gate: Gate::new(only),
            step: 0,
            cause: 0,
            nodes: Vec::new(),
            down: BTreeSet::new(),
            incarnations: BTreeMap::new(),
            sync_times: BTreeMap::new(),
            unreported: Vec::new(),
            faults_planned: 0,
            breaches: Vec::new(),
            until: None,
            active: 0,
            chain: Chain::default(),
            most_repetitions: None,
        }
    }

    /// Gives a new world another seed.
    pub fn reseed(&mut self, seed: u64) {
        let old = std::mem::replace(self, Self::new(seed, 0, None));
        (self.trace, self.until) = (old.trace, old.until);
    }

    /// Records a breach after which the run can continue. The test fails, and the rule is charged once.
    pub fn record(&mut self, broken: Broken) {
        if !self.breaches.iter().any(|known| known.broken.is_like(&broken)) {
            self.breaches.push(self.locate(broken));
        }
    }

    pub(crate) fn locate(&self, broken: Broken) -> Breach {
        let inputs = inputs::describe(&self.trace, broken.named_node().unwrap_or(self.active));
        Breach { broken, step: self.step, digest: self.trace.digest(), inputs }
    }

    /// From now on, drops a message that keeps causing itself, and records the breach `LOOP`. Messages are compared by
    /// their fields in the trace, so those must show any progress.
    pub fn stop_loops(&mut self) {
        self.most_repetitions = Some(REPETITIONS);
    }

    /// The random stream called `name`. Each call starts it anew, so keep the result.
    pub fn rng(&self, name: &str) -> SeededRng {
        SeededRng::stream(self.seed, name)
    }

    /// The seed of this run.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// The current virtual time.
    pub fn now(&self) -> VirtualTime {
        self.clock.now()
    }

    /// How many steps the run has taken.
    pub fn steps(&self) -> u64 {
        self.step
    }

    /// Adds a node that crashes and partitions can hit, and records its start.
    pub fn add_node(&mut self, node: NodeId) {
        self.nodes.push(node);
        self.incarnations.insert(node, 1);
        self.note("start", node, 0, vec![("incarnation", 1.into())]);
    }

    /// Whether the node is running.
    pub fn is_up(&self, node: NodeId) -> bool {
        !self.down.contains(&node)
    }

    /// How often the node has been started.
    pub fn incarnation(&self, node: NodeId) -> u64 {
        self.incarnations.get(&node).copied().unwrap_or(1)
    }

    /// How long a sync of the node's disk takes now.
    pub fn sync_time(&self, node: NodeId) -> u64 {
        self.sync_times.get(&node).copied().unwrap_or(HEALTHY_SYNC)
    }

    /// Whether an operation or administrator's request occurs. Shrinking removes those that a failure does not need.
    pub fn admits(&mut self, external: External) -> bool {
        self.gate.admits(external)
    }

    pub(crate) fn externals(&self) -> Externals {
        self.gate.seen()
    }

    /// Records an event that follows from the current step. `node` and `region` are 0 where they do not apply.
    pub fn note(&mut self, kind: &'static str, node: NodeId, region: u64, fields: Fields) -> EventId {
        self.trace.record(self.cause, kind, node, region, fields)
    }

    /// Records an event, and makes it the cause of what the current step records and schedules afterwards.
    pub fn begin(&mut self, kind: &'static str, node: NodeId, region: u64, fields: Fields) {
        self.cause = self.note(kind, node, region, fields);
        self.active = node;
        if matches!(kind, "tick" | "request" | "invoke" | "fault" | "heal") {
            self.chain = Chain::default();
        }
    }

    /// Schedules an event.
    pub fn after(&mut self, delay: u64, event: E) {
        self.push(delay, Scheduled::Event(event));
    }

    /// Schedules an event that a crash of `node` cancels, such as a tick or the end of a sync.
    pub fn after_on(&mut self, node: NodeId, delay: u64, event: E) {
        self.push(delay, Scheduled::OnNode { node, incarnation: self.incarnation(node), event });
    }

    /// Sends a message, which the network may lose, delay or duplicate. `fields` describe it in the trace.
    pub fn send(&mut self, from: NodeId, to: NodeId, region: u64, mut fields: Fields, event: E)
    where
        E: Clone,
    {
        fields.push(("to", to.into()));
        let chain = self.most_repetitions.map_or(self.chain, |_| self.chain.followed_by((from, region, &fields)));
        if self.most_repetitions.is_some_and(|most| chain.repetitions >= most) {
            return self.stop_loop(from, to, region, fields);
        }
        let arrivals = match self.network.send(self.now(), from, to) {
            Fate::Arrives(arrivals) => arrivals,
            Fate::Dropped(reason) => {
                fields.push(("lost", reason.name().into()));
                Vec::new()
            }
        };
        let sent = self.note("send", from, region, fields);
        for at in arrivals {
            self.queue.push(at, (sent, chain, Scheduled::Message { from, to, region, event: event.clone() }));
        }
    }

    fn stop_loop(&mut self, from: NodeId, to: NodeId, region: u64, mut fields: Fields) {
        let (sender, receiver, message) = (inputs::name(from), inputs::name(to), inputs::fields(&fields));
        let details = format!(
            "an exchange repeats without progress: {sender} has sent {receiver} this {REPETITIONS} times, each time in \
             reaction to what the last copy caused:\n  {message:.400}\nthe test dropped the next copy, and continued"
        );
        fields.push(("lost", "loop".into()));
        self.note("send", from, region, fields);
        self.record(Broken::resource("LOOP", details).at_node(from));
        self.most_repetitions = Some(REPETITIONS_AFTER_A_LOOP);
    }

    /// Schedules faults of these kinds, drawn from the seed, for the next `duration`. Call [`World::heal`] afterwards.
    pub fn plan_faults(&mut self, mix: FaultMix, duration: u64) {
        assert!(!mix.failing_disks && mix.mistakes == FaultMix::NONE.mistakes, "the design track has no such faults");
        let mut rng = self.rng(&format!("faults after {}", self.faults_planned));
        for (at, fault) in FaultPlan::draw(&mut rng, mix, &self.nodes, VirtualTime::from_micros(duration)).faults {
            self.faults_planned += 1;
            self.push(at.as_micros(), Scheduled::Fault { number: self.faults_planned, fault });
        }
    }

    /// Injects a fault now.
    pub fn inject(&mut self, fault: &Fault) {
        self.begin("fault", 0, 0, vec![("what", fault.name().into()), ("how", fault.to_string().into())]);
        let nodes = self.nodes.clone();
        match *fault {
            Fault::Crash { victim, down } => self.crash(self.victim(victim), Some(down)),
            Fault::CrashAll { down } => nodes.iter().for_each(|&node| self.crash(node, Some(down))),
            Fault::Partition { ref side } => self.network.partition(side, &nodes),
            Fault::Isolate { victim } => self.network.partition(&BTreeSet::from([self.victim(victim)]), &nodes),
            Fault::OneWay { victim, inbound } => {
                let victim = self.victim(victim);
                self.network.reconnect();
                for other in nodes.into_iter().filter(|&other| other != victim) {
                    let (from, to) = if inbound { (other, victim) } else { (victim, other) };
                    self.network.cut(from, to);
                }
            }
            Fault::Apart { victim, other } => {
                let victim = self.victim(victim);
                let mut from_other = nodes.iter().cycle().skip_while(|&&node| node != other).take(nodes.len());
                self.network.reconnect();
                if let Some(&other) = from_other.find(|&&node| node != victim) {
                    self.network.cut(victim, other);
                    self.network.cut(other, victim);
                }
            }
            Fault::Reconnect => self.network.reconnect(),
            Fault::SetNetwork(quality) => self.network.set_quality(quality),
            Fault::SetDisk { store, sync_micros } => drop(self.sync_times.insert(store, sync_micros)),
            Fault::FailDisk { .. } | Fault::Mistake(_) => panic!("the design track has no fault {}", fault.name()),
        }
    }

    /// Crashes a running node; the next step reports it. It restarts after `down`, or when the test restarts it.
    pub fn crash(&mut self, node: NodeId, down: Option<u64>) {
        if !self.down.insert(node) {
            return;
        }
        self.note("crash", node, 0, vec![("down", down.unwrap_or(0).into())]);
        self.unreported.push(Step::Crash(node));
        if let Some(down) = down {
            self.push(down, Scheduled::Restart { node, incarnation: self.incarnation(node) });
        }
    }

    /// Restarts a node that is down; the next step reports it.
    pub fn restart(&mut self, node: NodeId) {
        if self.down.remove(&node) {
            let incarnation = self.incarnation(node) + 1;
            self.incarnations.insert(node, incarnation);
            self.note("start", node, 0, vec![("incarnation", incarnation.into())]);
            self.unreported.push(Step::Restart(node));
        }
    }

    /// Ends all faults that have occurred, and restarts every node of [`World::add_node`] that is down.
    pub fn heal(&mut self) {
        self.begin("heal", 0, 0, Vec::new());
        self.network.heal();
        self.sync_times.clear();
        self.nodes.clone().into_iter().for_each(|node| self.restart(node));
    }

    /// The next step up to `deadline`. Without one, the clock moves to `deadline`.
    pub fn next(&mut self, deadline: VirtualTime) -> Checked<Option<Step<E>>> {
        if let Some(last) =
            self.until.as_ref().and_then(|until| self.breaches.iter().find(|it| it.broken.is_like(until)))
        {
            return Err(last.broken.clone());
        }
        loop {
            if let Some(&(Step::Crash(node) | Step::Restart(node))) = self.unreported.first() {
                self.active = node;
                return Ok(Some(self.unreported.remove(0)));
            }
            let is_due = self.queue.next_time().is_some_and(|at| at <= deadline);
            let Some((at, (cause, chain, scheduled))) = is_due.then(|| self.queue.pop()).flatten() else {
                self.clock.advance_to(deadline);
                self.trace.begin_step(self.step, self.now());
                (self.cause, self.chain) = (0, Chain::default());
                return Ok(None);
            };
            self.clock.advance_to(at);
            self.step += 1;
            self.trace.begin_step(self.step, self.now());
            (self.cause, self.chain) = (cause, chain);
            if self.step > STEP_LIMIT || self.queue.len() > QUEUE_LIMIT {
                let waiting = self.queue.len();
                let details = format!("{waiting} events are waiting; look for messages that answer each other forever");
                return Err(Broken::resource("STEPS", details));
            }
            if let Some(event) = self.happen(scheduled) {
                return Ok(Some(Step::Event(event)));
            }
        }
    }

    fn happen(&mut self, scheduled: Scheduled<E>) -> Option<E> {
        match scheduled {
            Scheduled::Event(event) => return Some(event),
            Scheduled::OnNode { node, incarnation, event } => {
                return (self.is_up(node) && self.incarnation(node) == incarnation).then_some(event);
            }
            Scheduled::Message { from, to, region, event } => return self.deliver(from, to, region).then_some(event),
            Scheduled::Fault { number, fault } if self.gate.admits(External::Fault(number)) => self.inject(&fault),
            Scheduled::Restart { node, incarnation } if self.incarnation(node) == incarnation => self.restart(node),
            Scheduled::Fault { .. } | Scheduled::Restart { .. } => {}
        }
        None
    }

    fn deliver(&mut self, from: NodeId, to: NodeId, region: u64) -> bool {
        let mut fields = vec![("from", from.into())];
        let obstacle = if self.network.is_cut(from, to) { Some("cut") } else { (!self.is_up(to)).then_some("down") };
        fields.extend(obstacle.map(|why| ("why", why.into())));
        self.begin(if obstacle.is_some() { "drop" } else { "deliver" }, to, region, fields);
        obstacle.is_none()
    }

    fn victim(&self, victim: Victim) -> NodeId {
        match victim {
            Victim::Store(node) => node,
            Victim::Leader => self.leader.or(self.nodes.first().copied()).expect("the test has added a node"),
        }
    }

    fn push(&mut self, delay: u64, scheduled: Scheduled<E>) {
        self.queue.push(self.now() + delay, (self.cause, self.chain, scheduled));
    }
}
