//! Runs the nodes of one group: gives them their inputs, has their outputs checked, and carries the outputs out.

use std::collections::{BTreeMap, BTreeSet};

use design_harness::sim_kit::clock::VirtualTime;
use design_harness::sim_kit::external::External;
use design_harness::sim_kit::faults::{Fault, Victim};
use design_harness::sim_kit::rng::SeededRng;
use design_harness::sim_kit::trace::EventId;
use design_harness::{Broken, Checked, MILLISECOND, Step, World};
use raft_interface::eraftpb::{Message, MessageType};
use raft_interface::{Bytes, Host, Node, Start};

use crate::host::{Output, Recorder};
use crate::observer::{Observed, Observer};
use crate::size::Size;
use crate::{GROUP, words};

/// The virtual time between two ticks of a node.
pub const TICK: u64 = 20 * MILLISECOND;

/// Crashes during a sync are numbered from here, after the faults of the world's plan.
const FIRST_SYNC_CRASH: u64 = 10_000;

/// What the world schedules for the cluster.
#[derive(Clone)]
pub enum Event {
    /// A node's clock ticks.
    Tick(u64),
    /// A node's oldest sync completes.
    Synced(u64),
    /// A message arrives.
    Deliver(Box<Message>),
}

/// Totals over all nodes.
#[derive(Clone, Copy, Default)]
pub struct Counts {
    /// Messages sent.
    pub messages: u64,
    /// Syncs started.
    pub syncs: u64,
    /// Snapshots sent.
    pub snapshots: u64,
}

/// One Raft group in a world.
pub struct Cluster<'a> {
    /// Time, the network and faults.
    pub world: &'a mut World<Event>,
    /// What is known of the nodes.
    pub observer: Observer,
    /// The scenario's random numbers.
    pub rng: SeededRng,
    /// Totals so far.
    pub counts: Counts,
    /// Of 1000 syncs, how many a crash interrupts.
    pub sync_crash_permille: u32,
    /// How many of the next snapshots the network loses.
    pub snapshots_to_lose: u64,
    /// The index that each read got, by context.
    pub read_indexes: BTreeMap<Bytes, u64>,
    /// The messages that have arrived at scripted peers.
    pub(crate) captured: Vec<Message>,
    /// During a search, the messages and syncs that wait for it instead of the world, with their causes in the trace.
    pub(crate) held: Option<Vec<(EventId, Event)>>,
    /// If set, it collects the outputs of nodes, and its owner executes them.
    pub(crate) intercepted: Option<Vec<Output>>,
    pub(crate) size: Size,
    /// Of 1000 `MsgAppend`s, how many arrive with only their first entries.
    pub(crate) prefix_permille: u32,
    pub(crate) start: Start,
    running: BTreeMap<u64, Box<dyn Node>>,
    shut_down: BTreeSet<u64>,
    last_sync_ends: BTreeMap<u64, VirtualTime>,
    pub(crate) last_sent: BTreeMap<u64, (VirtualTime, Message)>,
    pub(crate) node_rng: SeededRng,
    pub(crate) fault_rng: SeededRng,
    pub(crate) requests: u64,
}

impl<'a> Cluster<'a> {
    /// Starts a group with the voters `1..=size`.
    pub fn new(world: &'a mut World<Event>, start: Start, size: u64) -> Checked<Self> {
        Self::of_voters(world, start, &Vec::from_iter(1..=size))
    }

    /// Starts a group of `least` to seven voters. Any twelve consecutive seeds have every size.
    pub(crate) fn of_at_least(world: &'a mut World<Event>, start: Start, least: u64) -> Checked<Self> {
        let size = [3, 5, 1, 3, 3, 4, 2, 7, 3, 5, 6, 5][(world.seed() % 12) as usize];
        Self::new(world, start, least.max(size))
    }

    pub(crate) fn of_voters(world: &'a mut World<Event>, start: Start, voters: &[u64]) -> Checked<Self> {
        let mut cluster = Self::without_nodes(world, start, voters);
        voters.iter().try_for_each(|&id| cluster.add_node(id))?;
        Ok(cluster)
    }

    /// Starts a group whose observer judges only what the nodes apply and read.
    pub(crate) fn judging_outcomes(world: &'a mut World<Event>, start: Start, voters: &[u64]) -> Checked<Self> {
        let mut cluster = Self::without_nodes(world, start, voters);
        cluster.observer.only_outcomes = true;
        voters.iter().try_for_each(|&id| cluster.add_node(id))?;
        Ok(cluster)
    }

    /// Starts a group of three or five voters, as the seed decides.
    pub fn of_three_or_five(world: &'a mut World<Event>, start: Start) -> Checked<Self> {
        let size = 3 + 2 * world.rng("size").below(2);
        Self::new(world, start, size)
    }

    pub(crate) fn without_nodes(world: &'a mut World<Event>, start: Start, voters: &[u64]) -> Self {
        world.stop_loops();
        Self {
            observer: Observer::new(voters),
            rng: world.rng("scenario"),
            counts: Counts::default(),
            sync_crash_permille: 0,
            snapshots_to_lose: 0,
            read_indexes: BTreeMap::new(),
            captured: Vec::new(),
            held: None,
            intercepted: None,
            size: Size::of_seed(world.seed()),
            prefix_permille: 0,
            start,
            running: BTreeMap::new(),
            shut_down: BTreeSet::new(),
            last_sync_ends: BTreeMap::new(),
            last_sent: BTreeMap::new(),
            node_rng: world.rng("nodes"),
            fault_rng: world.rng("crashes"),
            requests: 0,
            world,
        }
    }

    /// What is known of a node.
    pub fn node(&self, id: u64) -> &Observed {
        &self.observer.nodes[&id]
    }

    /// The nodes that are running.
    pub fn running(&self) -> Vec<u64> {
        self.running.keys().copied().collect()
    }

    /// Starts a node with a new disk.
    pub fn add_node(&mut self, id: u64) -> Checked {
        self.world.add_node(id);
        self.observer.add(id);
        self.start_node(id)
    }

    /// Crashes a node until [`Cluster::restart`] or the end of the faults.
    pub fn crash(&mut self, id: u64) -> Checked {
        self.world.crash(id, None);
        self.run_for(0)
    }

    /// Restarts a node that is down.
    pub fn restart(&mut self, id: u64) -> Checked {
        self.world.restart(id);
        self.run_for(0)
    }

    /// Stops a node for ever.
    pub fn shut_down(&mut self, id: u64) -> Checked {
        self.shut_down.insert(id);
        self.crash(id)
    }

    /// Cuts the links between a node and all others, and restores all other links.
    pub fn isolate(&mut self, id: u64) {
        self.world.inject(&Fault::Isolate { victim: Victim::Store(id) });
    }

    /// Lets virtual time pass.
    pub fn run_for(&mut self, duration: u64) -> Checked {
        self.run_until(duration, |_| false).map(drop)
    }

    /// Runs until `is_done`, or for `limit` at most. Returns whether it is done.
    pub fn run_until(&mut self, limit: u64, is_done: impl Fn(&Self) -> bool) -> Checked<bool> {
        let deadline = self.world.now() + limit;
        while !is_done(self) {
            let Some(step) = self.world.next(deadline)? else { return Ok(false) };
            self.take(step)?;
        }
        Ok(true)
    }

    /// The state of every node, one after the other.
    pub fn describe(&self) -> String {
        let describe = |(&id, node): (&u64, &Observed)| {
            if !self.running.contains_key(&id) {
                return format!("node {id} is down");
            }
            let sent = self.last_sent.get(&id).map_or("it has sent nothing".to_owned(), |(at, message)| {
                let ago = (self.world.now().as_micros() - at.as_micros()) / MILLISECOND;
                format!("its last message, {ago} ms ago: {}", words::message(message))
            });
            let cut = self.running.keys().filter(|&&other| self.world.network.is_cut(id, other));
            let cut = Some(Vec::from_iter(cut)).filter(|cut| !cut.is_empty());
            let cut = cut.map_or(String::new(), |cut| format!("\n  the test has cut its links to {cut:?}"));
            format!("node {id} {}\n  {sent}{cut}", words::node(node))
        };
        let nodes = Vec::from_iter(self.observer.nodes.iter().map(describe)).join("\n");
        format!("as derived from each node's messages, writes and applied entries; its own fields may differ:\n{nodes}")
    }

    /// Records a breach after which the run continues.
    pub(crate) fn record(&mut self, broken: Broken) {
        if !self.observer.only_outcomes {
            self.world.record(broken);
        }
    }

    pub(crate) fn send(&mut self, mut message: Message) {
        let has_entries = message.msg_type() == MessageType::MsgAppend && !message.entries.is_empty();
        if has_entries && self.prefix_permille > 0 && self.fault_rng.chance(self.prefix_permille) {
            let all = message.entries.len() as u64;
            message.entries.truncate(self.fault_rng.below(all) as usize);
            let what = format!("sends {all} entries, of which the network keeps {}", message.entries.len());
            self.world.note("prefix", message.from, GROUP, vec![("what", what.into())]);
        }
        let mut fields = words::message_fields(&message);
        if let Some(held) = &mut self.held {
            fields.push(("to", message.to.into()));
            return held
                .push((self.world.note("send", message.from, GROUP, fields), Event::Deliver(Box::new(message))));
        }
        self.world.send(message.from, message.to, GROUP, fields, Event::Deliver(Box::new(message)));
    }

    pub(crate) fn take(&mut self, step: Step<Event>) -> Checked {
        match step {
            Step::Event(Event::Tick(id)) => {
                self.world.begin("tick", id, GROUP, Vec::new());
                self.world.after_on(id, TICK, Event::Tick(id));
                self.call(id, |node, host| node.tick(host))
            }
            Step::Event(Event::Synced(id)) => {
                self.world.begin("synced", id, GROUP, vec![("what", "completes a sync".into())]);
                let token = self.observer.synced(id)?;
                self.call(id, |node, host| node.synced(host, token))
            }
            Step::Event(Event::Deliver(mut message)) if self.running.contains_key(&message.to) => {
                self.observer.received(&message)?;
                if self.observer.is_late_and_termless(&message) {
                    message.term = 0;
                    let what = "gets that message without its term, as the solution sends such messages";
                    self.world.note("termless", message.to, GROUP, vec![("what", what.into())]);
                }
                self.call(message.to, |node, host| node.receive(host, *message))
            }
            Step::Event(Event::Deliver(message)) => {
                self.captured.push(*message);
                Ok(())
            }
            Step::Crash(id) => {
                let unsynced = self.node(id).disk.unsynced_writes() as u64;
                let kept = if self.held.is_some() { 0 } else { self.fault_rng.within(0..=unsynced) };
                let what = format!("keeps {kept} of {unsynced} unsynced writes");
                self.world.note("disk", id, GROUP, vec![("what", what.into())]);
                self.observer.crashed(id, kept as usize);
                self.running.remove(&id);
                self.last_sync_ends.remove(&id);
                Ok(())
            }
            Step::Restart(id) if self.shut_down.contains(&id) => {
                self.world.crash(id, None);
                Ok(())
            }
            Step::Restart(id) => self.start_node(id),
        }
    }

    fn start_node(&mut self, id: u64) -> Checked {
        let observed = &self.observer.nodes[&id];
        let mut host = Recorder { machine: observed.machine.clone(), rng: &mut self.node_rng, outputs: Vec::new() };
        self.running.insert(id, (self.start)(id, observed.disk.written.0.clone(), &mut host));
        let outputs = host.into_outputs();
        self.world.after_on(id, self.fault_rng.within(1..=TICK), Event::Tick(id));
        self.carry_out(id, outputs)
    }

    pub(crate) fn call<T>(&mut self, id: u64, input: impl FnOnce(&mut dyn Node, &mut dyn Host) -> T) -> Checked<T> {
        let node = self.running.get_mut(&id).expect("the test calls only running nodes");
        let machine = self.observer.nodes[&id].machine.clone();
        let mut host = Recorder { machine, rng: &mut self.node_rng, outputs: Vec::new() };
        let result = input(node.as_mut(), &mut host);
        let outputs = host.into_outputs();
        if !outputs.is_empty() {
            self.carry_out(id, outputs)?;
        }
        Ok(result)
    }

    fn carry_out(&mut self, id: u64, outputs: Vec<Output>) -> Checked {
        if let Some(intercepted) = &mut self.intercepted {
            intercepted.extend(outputs);
            return Ok(());
        }
        let role = self.node(id).view.role;
        let checked =
            outputs.into_iter().try_for_each(|it| self.output(id, it)).and_then(|()| self.observer.returned(id));
        std::mem::take(&mut self.observer.recorded).into_iter().for_each(|broken| self.record(broken));
        checked?;
        let node = self.observer.node(id);
        if (role, node.checked().term) != (node.view.role, node.view.term) {
            let role = format!("{:?}", node.view.role).to_lowercase();
            let fields = vec![("peer", id.into()), ("role", role.into()), ("term", node.view.term.into())];
            self.world.note("role", id, GROUP, fields);
        }
        self.world.trace.believe(&node.view);
        node.mark_checked();
        self.world.leader = self.observer.leaders.values().next_back().copied();
        Ok(())
    }

    pub(crate) fn output(&mut self, id: u64, output: Output) -> Checked {
        let mut note = |kind, what: String| self.world.note(kind, id, GROUP, vec![("what", what.into())]);
        match output {
            Output::Write(write) => {
                note("write", words::write(&write));
                self.observer.wrote(id, write)
            }
            Output::Sync(token) => {
                self.start_sync(id, token);
                Ok(())
            }
            Output::Apply(entry) => {
                note("applied", format!("applies entry {} of term {}", entry.index, entry.term));
                self.observer.applied(id, &entry)
            }
            Output::Restore(snapshot) => {
                note("restore", format!("restores a snapshot at index {}", crate::disk::position(&snapshot).0));
                self.observer.restored(id, &snapshot)
            }
            Output::ReadReady(context, index) => {
                note("read ready", format!("returns read index {index} for {}", context.escape_ascii()));
                self.read_indexes.insert(context.clone(), index);
                self.observer.read_ready(id, &context, index)
            }
            Output::Send(mut message) => {
                if !self.observer.repair(id, &mut message) {
                    return Ok(());
                }
                let is_snapshot = message.msg_type() == MessageType::MsgSnapshot;
                self.counts.messages += 1;
                self.counts.snapshots += u64::from(is_snapshot);
                if is_snapshot && self.snapshots_to_lose > 0 {
                    self.snapshots_to_lose -= 1;
                    note("lost", format!("sends a snapshot to node {}, which the test drops", message.to));
                } else {
                    self.send(message.clone());
                }
                self.observer.sent(id, &message)?;
                self.last_sent.insert(id, (self.world.now(), message));
                Ok(())
            }
        }
    }

    fn start_sync(&mut self, id: u64, token: u64) {
        self.counts.syncs += 1;
        self.observer.node(id).disk.start_sync(token);
        if let Some(held) = &mut self.held {
            return held.push((0, Event::Synced(id)));
        }
        let now = self.world.now();
        let end = self.last_sync_ends.entry(id).or_default();
        *end = (now + self.world.sync_time(id)).max(*end);
        self.world.after_on(id, end.as_micros() - now.as_micros(), Event::Synced(id));
        let crashes = self.fault_rng.chance(self.sync_crash_permille);
        if crashes && self.world.admits(External::Fault(FIRST_SYNC_CRASH + self.counts.syncs)) {
            self.world.crash(id, Some(self.fault_rng.within(1..=TICK)));
        }
    }
}
