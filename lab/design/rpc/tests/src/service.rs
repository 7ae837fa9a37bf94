//! A solution's clients and server in the simulated world. Invariant: the history has every command and result.

use std::collections::{BTreeMap, BTreeSet};

use design_harness::sim_kit::history::{Answer, History, OperationId, Outcome};
use design_harness::{Broken, Checked, FIRST_CLIENT, MILLISECOND, SECOND, SUPERVISOR, Step, World, check_linearizable};
use rpc_interface::{Client, Command, Disk, Server, StartClient, StartServer};

use crate::history::{abridge, answer, operation};
use crate::host::{self, Host, Output};
use crate::large::padded;

pub const SERVER: u64 = 1;
const TICK: u64 = 10 * MILLISECOND;

/// The node of the client with this id.
pub const fn client(id: u32) -> u64 {
    FIRST_CLIENT + id as u64
}

#[derive(Clone)]
pub enum Event {
    Tick(u64),
    Message { from: u64, to: u64, text: String },
}

#[derive(Default)]
struct Nodes {
    server: Option<Box<dyn Server>>,
    clients: BTreeMap<u64, Option<Box<dyn Client>>>,
    ticking: BTreeSet<u64>,
    /// The number of heap blocks that each node has allocated and not freed.
    blocks: BTreeMap<u64, i64>,
}

/// What the tests know about a run.
#[derive(Default)]
pub struct Observed {
    pub history: History,
    /// The incomplete command of each client's node.
    pub pending: BTreeMap<u64, OperationId>,
    /// The sender, receiver and text of every message that the solution has sent.
    pub sent: Vec<(u64, u64, String)>,
    pub disk: Disk,
}

pub struct Service<'a> {
    pub world: &'a mut World<Event>,
    pub observed: Observed,
    /// The server crashes after this many more writes and sends, instead of the next one.
    pub outputs_until_crash: Option<u64>,
    /// Whether [`Service::submit`] pads keys and values to the greatest length.
    pub pads: bool,
    start: (StartClient, StartServer),
    nodes: Nodes,
}

impl<'a> Service<'a> {
    pub fn start(world: &'a mut World<Event>, start: (StartClient, StartServer)) -> Checked<Self> {
        world.add_node(SERVER);
        world.stop_loops();
        let (observed, nodes) = Default::default();
        let mut service = Self { world, observed, outputs_until_crash: None, pads: false, start, nodes };
        service.handle(Step::Restart(SERVER)).map(|()| service)
    }

    /// Submits a command. A client starts with its first one.
    pub fn submit(&mut self, node: u64, command: &Command) -> Checked {
        let command = &if self.pads { padded(command) } else { command.clone() };
        if self.nodes.ticking.insert(node) {
            self.world.after(TICK, Event::Tick(node));
        }
        self.world.begin("invoke", node, 0, vec![("what", operation(command).to_string().into())]);
        let id = self.observed.history.invoke(node - FIRST_CLIENT, operation(command), self.world.now());
        self.observed.pending.insert(node, id);
        self.call_client(node, |client, host| client.submit(host, command.clone()))
    }

    /// Submits a command, and waits for it.
    pub fn execute(&mut self, node: u64, command: &Command) -> Checked {
        self.submit(node, command)?;
        self.await_result(node)
    }

    pub fn await_result(&mut self, node: u64) -> Checked {
        self.run_until(2 * SECOND, |service| !service.observed.pending.contains_key(&node))?;
        let Some(&id) = self.observed.pending.get(&node) else { return Ok(()) };
        Err(Broken::stuck("C-PROGRESS", self.observed.history.records()[id].to_string()).at_node(node))
    }

    pub fn check_history(&self) -> Checked {
        check_linearizable(&self.observed.history).map_err(|broken| broken.at_node(SERVER))
    }

    /// Stops the ticks of each client until its next command. To the server, its messages are lost meanwhile.
    pub fn suspend_clients(&mut self) -> Checked {
        self.nodes.ticking.clear();
        self.run_for(TICK)
    }

    pub fn run_for(&mut self, duration: u64) -> Checked {
        self.run_until(duration, |_| false)
    }

    pub fn run_until(&mut self, timeout: u64, is_done: impl Fn(&Self) -> bool) -> Checked {
        let deadline = self.world.now() + timeout;
        while !is_done(self) {
            let Some(step) = self.world.next(deadline)? else { break };
            self.handle(step)?;
        }
        Ok(())
    }

    pub fn restart_server(&mut self) -> Checked {
        self.outputs_until_crash = None;
        self.world.crash(SERVER, None);
        self.world.restart(SERVER);
        self.run_for(0)
    }

    /// Delivers a late copy of every message that was ever sent to `node`.
    pub fn duplicate_messages_to(&mut self, node: u64) -> Checked {
        self.duplicate_messages(usize::MAX, |_, to| to == node)
    }

    /// Delivers late copies of the first `count` different messages whose sender and receiver are selected.
    pub fn duplicate_messages(&mut self, count: usize, select: impl Fn(u64, u64) -> bool) -> Checked {
        let mut seen = BTreeSet::new();
        let selected = self.observed.sent.iter().filter(|&sent| select(sent.0, sent.1) && seen.insert(sent));
        for (from, to, text) in selected.take(count).cloned() {
            let what = format!("(a late copy) {}", abridge(&text));
            self.world.send(from, to, 0, vec![("what", what.into())], Event::Message { from, to, text });
        }
        self.run_for(TICK)
    }

    /// Drops a node, and returns the bytes that this frees, plus 16 for each leaked block. Counting the bytes that its
    /// calls allocate instead would include the buffer in which the test runner collects what it prints.
    pub fn drop_and_measure(&mut self, node: u64) -> i64 {
        let owned = (self.nodes.server.take_if(|_| node == SERVER), self.nodes.clients.remove(&node));
        if let Some(supervisor) = SUPERVISOR.get() {
            return supervisor.measure(Box::new(|| drop(owned)));
        }
        let change = allocation_counter::measure(|| drop(owned));
        16 * (self.nodes.blocks[&node] + change.count_current) - change.bytes_current
    }

    fn handle(&mut self, step: Step<Event>) -> Checked {
        let (server, blocks) = (&mut self.nodes.server, self.nodes.blocks.entry(SERVER).or_default());
        let outputs = match step {
            Step::Crash(_) => host::measure(blocks, |_| *server = None)?,
            Step::Restart(_) => host::measure(blocks, |_| *server = Some(self.start.1(self.observed.disk.clone())))?,
            Step::Event(Event::Message { from, to: SERVER, text }) => {
                let server = server.as_mut().expect("a crashed node receives nothing");
                host::measure(blocks, |host| server.receive(host, (from - FIRST_CLIENT) as u32, text.clone()))?
            }
            Step::Event(Event::Message { to, text, .. }) => {
                return self.call_client(to, |client, host| client.receive(host, text.clone()));
            }
            Step::Event(Event::Tick(node)) if !self.nodes.ticking.contains(&node) => return Ok(()),
            Step::Event(Event::Tick(node)) => {
                self.world.after(TICK, Event::Tick(node));
                self.world.begin("tick", node, 0, Vec::new());
                return self.call_client(node, |client, host| client.tick(host));
            }
        };
        for output in outputs {
            if self.outputs_until_crash.take_if(|left| *left == 0).is_some() {
                self.world.crash(SERVER, Some(TICK));
                break;
            }
            self.outputs_until_crash = self.outputs_until_crash.map(|left| left - 1);
            self.perform(SERVER, output);
        }
        Ok(())
    }

    fn call_client(&mut self, node: u64, call: impl FnOnce(&mut dyn Client, &mut Host)) -> Checked {
        let client = self.nodes.clients.entry(node).or_default();
        let blocks = self.nodes.blocks.entry(node).or_default();
        let outputs = host::measure(blocks, |host| call(client.get_or_insert_with(self.start.0).as_mut(), host))?;
        outputs.into_iter().for_each(|output| self.perform(node, output));
        Ok(())
    }

    fn perform(&mut self, node: u64, output: Output) {
        match output {
            Output::Request(text) => self.send(node, SERVER, text),
            Output::Response(id, text) => self.send(SERVER, client(id), text),
            Output::Write(records) => {
                let mut changes = Vec::new();
                for (name, contents) in records {
                    changes.push(abridge(&format!("{name} = {}", contents.as_deref().unwrap_or("(deleted)"))));
                    self.observed.disk.remove(&name);
                    self.observed.disk.extend(contents.map(|contents| (name, contents)));
                }
                self.world.note("write", SERVER, 0, vec![("what", format!("writes {}", changes.join(", ")).into())]);
            }
            Output::Complete(result) => {
                let Some(id) = self.observed.pending.remove(&node) else {
                    let details = format!("client {} called `complete` without a pending command", node - FIRST_CLIENT);
                    return self.world.record(Broken::contract("C-RESULT", details).rule("rpc-14"));
                };
                let answer = answer(&self.observed.history.records()[id].operation, result);
                let outcome = Outcome::Ok(answer.map_err(|broken| self.world.record(broken)).unwrap_or(Answer::Done));
                self.world.note("complete", node, 0, vec![("outcome", outcome.to_string().into())]);
                self.observed.history.complete(id, outcome, self.world.now());
            }
        }
    }

    fn send(&mut self, from: u64, to: u64, text: String) {
        self.observed.sent.push((from, to, text.clone()));
        self.world.send(from, to, 0, vec![("what", abridge(&text).into())], Event::Message { from, to, text });
    }
}
