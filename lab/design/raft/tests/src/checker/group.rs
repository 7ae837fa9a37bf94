//! A cluster whose outputs pass through the checker: it judges them, and notes the moments at which a fault can hurt.

use std::collections::{BTreeMap, BTreeSet};

use design_harness::sim_kit::clock::VirtualTime;
use design_harness::sim_kit::network::LinkQuality;
use design_harness::sim_kit::rng::SeededRng;
use design_harness::sim_kit::trace::EventId;
use design_harness::sim_kit::view::PeerRole;
use design_harness::{Broken, Checked, MILLISECOND, Step, World};
use raft_interface::eraftpb::{ConfChange, ConfChangeType, Entry, Message, Snapshot};
use raft_interface::{Bytes, Host, Node, Write};

use super::evidence::{Evidence, check_snapshot, violation};
use super::tactics::Moment;
use super::{Checker, DURABLE_WRITES, TIMEOUT};
use crate::cluster::{Cluster, Event};
use crate::host::Output;
use crate::machine::{conf_change, digest};
use crate::{GROUP, words};

/// With this delay, an exchange must outlast an election timeout before the world takes it for a loop.
pub const LATENCY: u64 = 5 * MILLISECOND;
pub const HEALTHY: LinkQuality = LinkQuality { min_delay: LATENCY, max_delay: LATENCY, ..LinkQuality::CLEAN };

/// Of a link's distinct messages in one term, this many of the first and of the last can arrive again.
const KEPT: usize = 4;

/// So many messages in one election timeout, besides heartbeats, are a storm.
const STORM: u64 = 30_000;

/// The characters of a message that the trace shows.
const SHOWN: usize = 300;

/// A message that was sent, whether or not it arrived.
#[derive(Clone)]
pub struct Sent {
    event: EventId,
    from: u64,
    message: Message,
}

pub struct Group<'a> {
    pub cluster: Cluster<'a>,
    pub checker: &'a Checker,
    pub evidence: Evidence,
    /// What has happened to which node since the adversary last looked.
    pub moments: Vec<(Moment, u64)>,
    /// By receiver, sender's term and sender.
    pub sent: BTreeMap<(u64, u64, u64), Vec<Sent>>,
    /// The last message on each link, by sender and receiver.
    pub latest: BTreeMap<(u64, u64), Sent>,
    /// An estimate of the bytes sent.
    pub traffic: usize,
    /// The receivers of messages that are no nodes.
    pub unknown_receivers: BTreeSet<u64>,
    /// The nodes that a leader catches up before it appends their conf change (Ongaro's thesis, 4.2.1).
    pub newcomers: BTreeSet<u64>,
    /// The log before the snapshots of the current call, whose writes take effect before it applies entries.
    uncompacted: Vec<Entry>,
    has_synced: bool,
    /// The moment that each node's next message marks, because it probably reports a write.
    unannounced: BTreeMap<u64, Moment>,
    /// The number of the current election timeout, and the messages before it.
    window: (u64, u64),
    last_id: u64,
}

impl<'a> Group<'a> {
    pub fn new(world: &'a mut World<Event>, checker: &'a Checker, size: u64) -> Checked<Self> {
        world.network.set_quality(HEALTHY);
        let mut cluster = Cluster::without_nodes(world, checker.start, &Vec::from_iter(1..=size));
        (cluster.observer.only_outcomes, cluster.intercepted) = (true, Some(Vec::new()));
        let (evidence, (moments, sent, unannounced, window)) =
            (Evidence::new(checker.has("restart")), Default::default());
        let mut group = Self {
            cluster,
            checker,
            evidence,
            moments,
            sent,
            latest: BTreeMap::new(),
            traffic: 0,
            unknown_receivers: BTreeSet::new(),
            newcomers: BTreeSet::new(),
            uncompacted: Vec::new(),
            has_synced: checker.has(DURABLE_WRITES),
            unannounced,
            window,
            last_id: size,
        };
        (1..=size).try_for_each(|id| group.add_node(id))?;
        Ok(group)
    }

    fn add_node(&mut self, id: u64) -> Checked {
        let delay = self.cluster.world.rng(&format!("delay {id}")).below(LATENCY / 2);
        self.cluster.world.network.set_delay(id, delay);
        self.unknown_receivers.remove(&id);
        self.cluster.add_node(id)?;
        self.carry_out(id)
    }

    pub fn now(&self) -> VirtualTime {
        self.cluster.world.now()
    }

    /// Whether the node has campaigned in its term, or led it.
    pub fn may_lead(&self, id: u64) -> bool {
        let view = &self.cluster.node(id).view;
        view.vote == id || self.evidence.leaders.get(&view.term) == Some(&id)
    }

    pub fn run_for(&mut self, duration: u64) -> Checked {
        let deadline = self.now() + duration;
        while self.step(deadline)? {}
        Ok(())
    }

    /// Takes the next step, if there is one until `deadline`.
    pub fn step(&mut self, deadline: VirtualTime) -> Checked<bool> {
        let (before, step) = (self.now(), self.cluster.world.next(deadline)?);
        if self.now() != before {
            // Random numbers depend on the time and not on earlier draws, so that shrinking disturbs less of a run.
            self.cluster.node_rng = SeededRng::stream(digest((self.cluster.world.seed(), self.now())), "nodes");
            self.cluster.fault_rng = self.cluster.node_rng.fork("crashes");
        }
        let Some(step) = step else { return Ok(false) };
        let id = match step {
            Step::Event(Event::Tick(id)) => {
                self.tick(id)?;
                self.cluster.world.after_on(id, self.checker.tick, Event::Tick(id));
                return Ok(true);
            }
            Step::Event(Event::Deliver(ref message)) => message.to,
            Step::Event(Event::Synced(id)) | Step::Crash(id) => id,
            Step::Restart(id) => {
                self.moments.push((Moment::Restarted, id));
                id
            }
        };
        let changes_disk = matches!(step, Step::Event(Event::Synced(_)) | Step::Crash(_));
        self.cluster.take(step)?;
        if changes_disk {
            self.evidence.check_retained(&self.cluster.observer, id)?;
        }
        self.carry_out(id).map(|()| true)
    }

    pub fn tick(&mut self, id: u64) -> Checked {
        self.cluster.world.begin("tick", id, GROUP, Vec::new());
        self.call(id, |node, host| node.tick(host))
    }

    pub fn deliver_late(&mut self, Sent { event, from, message }: Sent) -> Checked {
        let what = format!("gets a late copy of a message from node {from}");
        self.cluster.world.begin("late", message.to, GROUP, vec![("what", what.into())]);
        self.cluster.world.trace.record(event, "deliver", message.to, GROUP, vec![("from", from.into())]);
        self.call(message.to, |node, host| node.receive(host, message))
    }

    /// Proposes a new command. What the node returns is ignored, because it may forward or queue the command.
    pub fn propose(&mut self, id: u64) -> Checked {
        let data = Bytes::from(format!("command {}", self.cluster.requests));
        self.evidence.proposed(data.clone());
        let outcome = self.request(id, "propose a command", |node, host| _ = node.propose(host, data.clone()));
        let log = &self.cluster.node(id).disk.written.0.entries;
        let appended = log.last().filter(|entry| entry.data == data);
        // A second leader explains whatever else is wrong with its write.
        appended.map_or(Ok(()), |entry| self.evidence.appended(&self.cluster.observer, id, entry)).and(outcome)
    }

    pub fn read(&mut self, id: u64) -> Checked {
        let name = format!("read {}", self.cluster.requests);
        self.evidence.read_requested(id, name.clone().into());
        self.request(id, &name, |node, host| node.read(host, name.clone().into()))
    }

    pub fn transfer(&mut self, id: u64, target: u64) -> Checked {
        let name = format!("transfer the leadership to node {target}");
        self.request(id, &name, |node, host| node.transfer_leader(host, target))
    }

    /// Proposes to remove a voter, or else to add a new one, which starts when a log or a message names it.
    pub fn change_voters(&mut self, id: u64, removed: Option<u64>) -> Checked {
        self.last_id += u64::from(removed.is_none());
        let (kind, node_id) =
            removed.map_or((ConfChangeType::AddNode, self.last_id), |it| (ConfChangeType::RemoveNode, it));
        let change = ConfChange { change_type: kind.into(), node_id, ..ConfChange::default() };
        self.evidence.changes.insert((kind, node_id));
        self.request(id, &format!("{kind:?} {node_id}"), |node, host| _ = node.propose_conf_change(host, change))
    }

    pub fn request(&mut self, id: u64, name: &str, input: impl FnOnce(&mut dyn Node, &mut dyn Host)) -> Checked {
        self.cluster.request(id, name);
        self.call(id, input)
    }

    fn call(&mut self, id: u64, input: impl FnOnce(&mut dyn Node, &mut dyn Host)) -> Checked {
        self.cluster.call(id, input)?;
        self.carry_out(id)
    }

    fn carry_out(&mut self, id: u64) -> Checked {
        let outputs = self.cluster.intercepted.replace(Vec::new()).unwrap_or_default();
        if outputs.is_empty() {
            return Ok(());
        }
        let has_written = matches!(outputs[0], Output::Write(_) | Output::Sync(_));
        let outcome = outputs.into_iter().try_for_each(|output| self.output(id, output));
        self.uncompacted.clear();
        self.show_state(id);
        outcome?;
        if has_written {
            // A snapshot may cover entries that the same call has applied.
            check_snapshot(&self.cluster.observer, id, &self.cluster.node(id).disk.written.0.snapshot)?;
            self.evidence.check_retained(&self.cluster.observer, id)?;
            for change in Vec::from_iter(self.cluster.node(id).disk.written.0.entries.iter().filter_map(conf_change)) {
                self.newcomers.remove(&change.node_id);
                if self.awaits_start(change.node_id) {
                    self.add_node(change.node_id)?;
                }
            }
        }
        while let Some(&newcomer) = self.unknown_receivers.iter().find(|&&it| self.awaits_start(it)) {
            self.newcomers.insert(newcomer);
            self.add_node(newcomer)?;
        }
        Ok(())
    }

    fn awaits_start(&self, id: u64) -> bool {
        self.evidence.changes.contains(&(ConfChangeType::AddNode, id)) && !self.cluster.observer.nodes.contains_key(&id)
    }

    fn show_state(&mut self, id: u64) {
        let node = self.cluster.observer.node(id);
        node.view.applied = node.machine.index;
        self.cluster.world.trace.believe(&node.view);
        node.mark_checked();
    }

    fn output(&mut self, id: u64, output: Output) -> Checked {
        match output {
            Output::Write(write) if write == Write::default() => Ok(()),
            Output::Write(write) => self.write(id, write),
            Output::Sync(_) if self.checker.has(DURABLE_WRITES) => {
                Err(Broken::contract("P-PROTOCOL", "the program declares `durable_writes`, so it must not call `sync`"))
            }
            Output::Sync(_) => {
                self.has_synced = true;
                self.cluster.output(id, output)
            }
            Output::Apply(entry) => self.apply(id, entry),
            Output::Restore(snapshot) => {
                self.moments.push((Moment::Restored, id));
                self.observe(id, "C-SNAPSHOT", Output::Restore(with_sorted_voters(snapshot)))
            }
            Output::ReadReady(context, index) => {
                let what = format!("returns read index {index} for {}", context.escape_ascii());
                self.cluster.world.note("read ready", id, GROUP, vec![("what", what.into())]);
                self.evidence.read_ready(&self.cluster.observer, id, context, index)
            }
            Output::Send(message) => self.send(id, message),
        }
    }

    /// Has the cluster carry out an output, and gives its failure an id of the checker.
    fn observe(&mut self, id: u64, invariant: &'static str, output: Output) -> Checked {
        self.cluster.output(id, output).or_else(|broken| violation(invariant, id, broken.details))
    }

    fn write(&mut self, id: u64, mut write: Write) -> Checked {
        write.snapshot = write.snapshot.map(with_sorted_voters);
        if write.snapshot.is_some() {
            self.uncompacted.extend_from_slice(&self.cluster.node(id).disk.written.0.entries);
        }
        let (disk, entries) = (&self.cluster.node(id).disk.written, write.entries.clone());
        let (before, last_term) = (disk.0.hard_state, disk.last_term());
        self.observe(id, "C-LOG", Output::Write(write))?;
        let disk = &mut self.cluster.observer.node(id).disk;
        if self.checker.has(DURABLE_WRITES) {
            disk.start_sync(0);
            disk.complete_sync();
        }
        let (now, new_last_term) = (disk.written.0.hard_state, disk.written.last_term());
        if now.term != before.term {
            self.moments.push((Moment::NewTerm, id));
            self.set_role(id, if now.vote == id { PeerRole::Candidate } else { PeerRole::Follower });
        }
        if now.vote != 0 && (now.term, now.vote) != (before.term, before.vote) {
            self.unannounced.insert(id, if now.vote == id { Moment::Campaigned } else { Moment::Voted });
        } else if !entries.is_empty() {
            self.unannounced.insert(id, Moment::Appended);
        }
        if [0, id].contains(&now.vote) && last_term < now.term && new_last_term == now.term {
            // A guess, which aims faults and is no evidence: a candidate that has lost gets such entries too.
            let disks = || self.cluster.observer.nodes.values().map(|it| &it.disk.written);
            let votes = disks().filter(|it| (it.term(), it.0.hard_state.vote) == (now.term, id)).count();
            let has_won = 2 * votes > disks().count() || disks().filter(|it| it.last_term() == now.term).count() == 1;
            if has_won || before.vote == id {
                self.set_role(id, if has_won { PeerRole::Leader } else { PeerRole::Follower });
                self.moments.push((if has_won { Moment::Elected } else { Moment::Defeated }, id));
            }
        }
        self.evidence.wrote(&self.cluster.observer, id, &entries)
    }

    fn set_role(&mut self, id: u64, role: PeerRole) {
        let view = &mut self.cluster.observer.node(id).view;
        view.role = role;
        let fields =
            vec![("peer", id.into()), ("role", format!("{role:?}").to_lowercase().into()), ("term", view.term.into())];
        self.cluster.world.note("role", id, GROUP, fields);
    }

    fn apply(&mut self, id: u64, entry: Entry) -> Checked {
        self.apply_compacted_empty_entries(id, entry.index)?;
        let is_first = entry.index > self.cluster.observer.ledger.last_index();
        self.observe(id, "C-APPLY", Output::Apply(entry.clone()))?;
        if !is_first {
            return Ok(());
        }
        self.moments.push((if conf_change(&entry).is_some() { Moment::Reconfigured } else { Moment::Committed }, id));
        self.evidence.committed(&self.cluster.observer, id, &entry).map_err(|mut broken| {
            if !self.has_synced && self.checker.has("restart") {
                broken.details += "\nno node has called `sync`: if writes need none, declare `durable_writes`";
            }
            broken
        })
    }

    /// A node may skip empty entries, but the observer finds only those that are still in its log.
    fn apply_compacted_empty_entries(&mut self, id: u64, end: u64) -> Checked {
        let (node, ledger) = (self.cluster.node(id), &self.cluster.observer.ledger);
        let empty = |index: u64| {
            let committed = (index <= ledger.last_index()).then(|| ledger.entry(index));
            let entry = committed.or_else(|| self.uncompacted.iter().rfind(|it| it.index == index));
            entry.filter(|it| it.data.is_empty() && index <= node.disk.written.snapshot_index()).cloned()
        };
        let skipped = Vec::from_iter((node.machine.index + 1..end).map_while(empty));
        skipped.into_iter().try_for_each(|entry| self.observe(id, "C-APPLY", Output::Apply(entry)))
    }

    fn send(&mut self, from: u64, mut message: Message) -> Checked {
        self.count_message(from)?;
        let (to, text) = (message.to, (self.checker.describe)(&message));
        if !self.cluster.observer.nodes.contains_key(&to) {
            self.unknown_receivers.insert(to);
        }
        if message.from == 0 {
            message.from = from;
        }
        let event = Event::Deliver(Box::new(message.clone()));
        if to == from {
            // Such a message passes no network, and so meets no fault.
            self.cluster.world.after_on(to, LATENCY, event);
            return Ok(());
        }
        let fields = match text {
            // The world compares these fields to find loops.
            Some(text) if text.len() > SHOWN => {
                vec![("what", format!("{text:.SHOWN$}... #{:x}", digest(&text)).into())]
            }
            Some(text) => vec![("what", text.into())],
            None => words::message_fields(&message),
        };
        self.cluster.world.send(from, to, GROUP, fields, event);
        self.moments.extend(self.unannounced.remove(&from).map(|moment| (moment, from)));
        self.traffic += message.context.len() + 100 + 50 * message.entries.len();
        let sent = Sent { event: self.cluster.world.trace.len(), from, message };
        self.latest.insert((from, to), sent.clone());
        let kept = self.sent.entry((to, self.cluster.node(from).view.term, from)).or_default();
        if kept.iter().all(|it| it.message != sent.message) {
            if kept.len() == 2 * KEPT {
                kept.remove(KEPT);
            }
            kept.push(sent);
        }
        Ok(())
    }

    fn count_message(&mut self, from: u64) -> Checked {
        let (window, total) = (self.now().as_micros() / TIMEOUT, &mut self.cluster.counts.messages);
        if window != self.window.0 {
            self.window = (window, *total);
        }
        *total += 1;
        let limit = STORM + 100 * self.checker.timeout_ticks();
        if *total - self.window.1 < limit {
            return Ok(());
        }
        let details = format!("messages multiply: the nodes sent {limit} within one election timeout");
        Err(Broken::resource("LOOP", details).at_node(from))
    }
}

fn with_sorted_voters(mut snapshot: Snapshot) -> Snapshot {
    snapshot.metadata.iter_mut().flat_map(|it| &mut it.conf_state).for_each(|it| it.voters.sort_unstable());
    snapshot
}
