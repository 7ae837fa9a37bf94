//! Clients' calls: on their way to a store, in it, and back.

use proto::metapb::Region;
use raftstore::WriteCommand;

use super::{Current, Reply, covers, read, read_from, write_request, written};
use crate::cluster::driver::header;
use crate::history::{Answer, OperationId, Outcome};
use crate::rng::SeededRng;
use crate::sim::checks::acknowledgement::PriorValue;
use crate::sim::checks::reads::check_read;
use crate::sim::checks::retries::{check_refusals, means_no_leader};
use crate::sim::driver::{Broken, Simulation};
use crate::sim::event::Event;
use crate::sim::external::External;
use crate::sim::finish::RunPhase;
use crate::sim::hooks;
use crate::sim::hunt;
use crate::sim::settings::{InjectedBug, NOMINAL_TICK};
use crate::sim::world::{CallId, Node, StoreAnswer};
use crate::verdict::FailureKind;
use crate::view::PeerRole;

/// How long a client waits for an operation, with all its attempts.
const OPERATION_TIMEOUT: u64 = 1_000_000;

impl Simulation {
    /// A client starts its next operation.
    pub(crate) fn on_client_next(&mut self, id: u64) -> Result<(), Broken> {
        let drawing = self.phase.clients_draw();
        let Some(client) = self.clients.get_mut(&id) else { return Ok(()) };
        let idle = self.settings.scripted && self.settings.hunt.is_none() && client.work.is_none();
        if client.current.is_some() || idle || (client.script.is_none() && !drawing) {
            return Ok(());
        }
        if self.settings.hunt.is_some() && client.script.is_none() {
            // An operation stays the same when shrinking removes those before it.
            client.rng = SeededRng::stream(self.seed, &format!("operation {id}.{}", client.drawn));
        }
        let operation = client.next_operation(&self.workload, &self.scheduler, &self.history);
        let Some(operation) = operation else { return Ok(()) };
        let operation = if self.settings.hunt.is_some() { hunt::shorten(operation) } else { operation };
        if client.script.is_none() {
            client.drawn += 1;
            if !self.gate.admits(External::Operation { client: id, number: client.drawn }) {
                self.pause_client(id);
                return Ok(());
            }
        }
        let number = self.history.invoke(id, operation.clone(), self.clock.now());
        let text = operation.to_string();
        client.current = Some(Current { id: number, operation, call: 0, region: 0, refusals: 0, in_doubt: false });
        self.current = 0;
        let fields = vec![("client", id.into()), ("operation", (number as u64).into()), ("what", text.into())];
        self.note("invoke", 0, 0, fields);
        let timeout = self.settings.hunt.map_or(OPERATION_TIMEOUT, |_| hunt::TIMEOUTS[id as usize % 2]);
        self.push_in(timeout, Event::Deadline { client: id, operation: number });
        self.on_client_call(id, number)
    }

    /// A client makes an attempt.
    pub(crate) fn on_client_call(&mut self, id: u64, operation: OperationId) -> Result<(), Broken> {
        let Some(client) = self.clients.get_mut(&id) else { return Ok(()) };
        let Some(current) = client.current.clone().filter(|current| current.id == operation) else { return Ok(()) };
        let Some(region) = client.region_of_operation(&current.operation, &self.scheduler) else {
            self.retry(id, operation, "no region known");
            return Ok(());
        };
        if !covers(&region, &current.operation) {
            // The region was split: no snapshot holds all that was to be read.
            self.complete(id, operation, Outcome::Failed);
            return Ok(());
        }
        let leader = client.choose_store(&region);
        client.calls += 1;
        let call = CallId { client: id, call: client.calls };
        if let Some(current) = &mut client.current {
            current.call = call.call;
            current.region = region.id;
            // From here on until an answer says otherwise.
            current.in_doubt = true;
        }
        let replica = if current.operation.is_read_only() { self.draw_replica(&region) } else { None };
        let store = replica.unwrap_or(leader);
        self.note("call", store, region.id, vec![("client", id.into()), ("call", call.call.into())]);
        if !self.client_loses() && !hooks::is_cut(self, Node::Clients, Node::Store(store)) {
            let delay = self.rng.within(50..=1_000);
            self.push_in(delay, Event::Arrive { call, store, region: Box::new(region) });
        }
        Ok(())
    }

    fn client_loses(&mut self) -> bool {
        self.phase == RunPhase::Faults && self.rng.chance(self.client_loss_permille)
    }

    /// A call reaches its store.
    pub(crate) fn on_arrive(&mut self, call: CallId, store: u64, region: &Region) -> Result<(), Broken> {
        let Some(current) = self.clients.get(&call.client).and_then(|client| client.current.clone()) else {
            return Ok(());
        };
        if current.call != call.call {
            return Ok(());
        }
        let Some(sim_store) = self.stores.get(&store) else { return Ok(()) };
        let (incarnation, data) = (sim_store.incarnation, sim_store.engines.kv.clone());
        let Some(running) = &sim_store.running else {
            return self.send_reply(
                call,
                store,
                Reply::Retry { cause: "connection refused", leader: None, regions: Vec::new() },
            );
        };
        let router = running.parts.router.clone();
        let header = header(region, store);
        self.note("arrive", store, region.id, vec![("client", call.client.into()), ("call", call.call.into())]);
        self.outstanding.insert(call, (store, incarnation));
        match write_request(&current.operation) {
            Some(write) => {
                // In a test of its own, clients may write the same value twice.
                let prior = PriorValue::new(&write, &data).filter(|_| !self.settings.scripted);
                let callback = self.answers.on_write(call, prior);
                router.write(WriteCommand { header, write, callback });
                if self.settings.injected_bug == Some(InjectedBug::AcknowledgeEarly)
                    && !matches!(current.operation, crate::history::Operation::CompareAndSwap { .. })
                {
                    self.send_reply(call, store, Reply::Done(Answer::Done))?;
                }
            }
            None if self.settings.injected_bug == Some(InjectedBug::ReadLocally) => {
                self.outstanding.remove(&call);
                let answer = read_from(&current.operation, data.engine());
                self.send_reply(call, store, Reply::Done(answer))?;
            }
            None => self.begin_read(call, store, header),
        }
        self.after_step(store, &[])
    }

    /// Sends the answers that stores gave during a step back to their clients.
    pub(crate) fn pick_up_answers(&mut self) -> Result<(), Broken> {
        for (call, answer) in self.answers.take() {
            let Some((store, incarnation)) = self.outstanding.remove(&call) else { continue };
            let running = self.stores.get(&store).filter(|sim_store| sim_store.incarnation == incarnation);
            let running = running.and_then(|sim_store| sim_store.running.as_ref());
            let alive = running.is_some_and(|running| !running.failing);
            if matches!(answer, StoreAnswer::Dropped) && alive && !self.checks_only_clients() {
                let details = format!("store {store} dropped the callback of {} without calling it", call.describe());
                return Err(Broken { kind: FailureKind::Contract, id: "S-CB-ONCE", details });
            }
            if let StoreAnswer::Untrue(details) = answer {
                let details = format!("store {store}: {details}");
                return Err(Broken::safety("S-ANSWER", details));
            }
            if let StoreAnswer::Read(Ok(read)) = &answer
                && !self.checks_only_clients()
            {
                check_read(read).map_err(|details| {
                    let details = format!("store {store}: {details}");
                    Broken::safety("S-READ-REGION", details)
                })?;
            }
            self.reply(call, store, answer);
        }
        Ok(())
    }

    /// Turns a store's answer into a reply and sends it.
    pub(crate) fn reply(&mut self, call: CallId, store: u64, answer: StoreAnswer) {
        let current = self.clients.get(&call.client).and_then(|client| client.current.as_ref());
        let Some(current) = current.filter(|current| current.call == call.call) else { return };
        let reply = match answer {
            StoreAnswer::Written(result) => written(result),
            StoreAnswer::Read(Ok(view)) if hooks::meets_corruption(self, store, &current.operation, &view) => {
                Reply::Retry { cause: "corrupted replica", leader: None, regions: Vec::new() }
            }
            StoreAnswer::Read(result) => read(&current.operation, result),
            StoreAnswer::Admin | StoreAnswer::Untrue(_) => return,
            StoreAnswer::Dropped => Reply::InDoubt { cause: "connection broken" },
        };
        // Sending a reply changes nothing that could fail.
        let _ = self.send_reply(call, store, reply);
    }

    fn send_reply(&mut self, call: CallId, store: u64, reply: Reply) -> Result<(), Broken> {
        if !self.client_loses() && !hooks::is_cut(self, Node::Store(store), Node::Clients) {
            let delay = self.rng.within(50..=1_000);
            self.push_in(delay, Event::Reply { call, store, reply });
        }
        Ok(())
    }

    /// A reply reaches its client.
    pub(crate) fn on_reply(&mut self, call: CallId, store: u64, reply: Reply) -> Result<(), Broken> {
        let Some(client) = self.clients.get_mut(&call.client) else { return Ok(()) };
        let Some(current) = client.current.as_mut().filter(|current| current.call == call.call) else { return Ok(()) };
        let operation = current.id;
        let region = current.region;
        let is_led = self.view.region(region).any(|peer| peer.role == PeerRole::Leader);
        let read_only = current.operation.is_read_only();
        // Any replica can have answered a read.
        if !(read_only && matches!(reply, Reply::Done(_))) {
            client.learn(region, store, &reply);
        }
        match reply {
            Reply::Done(answer) => self.complete(call.client, operation, Outcome::Ok(answer)),
            Reply::Retry { cause, leader, regions } => {
                let counts = is_led && !means_no_leader(cause, leader, &regions);
                if let Some(current) = &mut client.current {
                    current.in_doubt = false;
                    current.refusals += u32::from(counts);
                    // Answers to this call come too late from now on.
                    current.call = 0;
                }
                if self.phase == RunPhase::Reading {
                    check_refusals(client).map_err(|details| Broken {
                        kind: FailureKind::Stuck,
                        id: "L-CLIENT",
                        details,
                    })?;
                }
                self.retry(call.client, operation, cause);
            }
            Reply::InDoubt { cause } if read_only => self.retry(call.client, operation, cause),
            Reply::InDoubt { cause } => {
                *client.causes.entry(cause).or_default() += 1;
                self.complete(call.client, operation, Outcome::Unknown);
            }
        }
        Ok(())
    }

    fn retry(&mut self, id: u64, operation: OperationId, cause: &'static str) {
        let Some(client) = self.clients.get_mut(&id) else { return };
        *client.causes.entry(cause).or_default() += 1;
        let backoff = client.rng.within(1_000..=60_000);
        self.note("retry", 0, 0, vec![("client", id.into()), ("why", cause.into())]);
        self.push_in(backoff, Event::ClientCall { client: id, operation });
    }

    /// A client has waited long enough.
    pub(crate) fn on_deadline(&mut self, id: u64, operation: OperationId) -> Result<(), Broken> {
        let Some(client) = self.clients.get_mut(&id) else { return Ok(()) };
        let Some(current) = client.current.as_ref().filter(|current| current.id == operation) else { return Ok(()) };
        *client.causes.entry("timed out").or_default() += 1;
        let region = current.region;
        let outcome = if current.in_doubt { Outcome::Unknown } else { Outcome::Failed };
        client.learn(region, 0, &Reply::InDoubt { cause: "timed out" });
        self.complete(id, operation, outcome);
        Ok(())
    }

    fn complete(&mut self, id: u64, operation: OperationId, outcome: Outcome) {
        let now = self.clock.now();
        let text = outcome.to_string();
        let Some(client) = self.clients.get_mut(&id) else { return };
        if let Some(current) = client.current.take() {
            if let Some(work) = &mut client.work {
                work.completed(&current.operation, &outcome);
            }
            if let Outcome::Ok(answer) = &outcome {
                client.remember(&current.operation, answer);
                if let Some(script) = &mut client.script {
                    script.pop_front();
                }
            }
        }
        self.history.complete(operation, outcome, now);
        let fields = vec![("client", id.into()), ("operation", (operation as u64).into()), ("outcome", text.into())];
        self.note("complete", 0, 0, fields);
        self.pause_client(id);
    }

    /// A client goes on to its next operation after a while.
    fn pause_client(&mut self, id: u64) {
        let Some(client) = self.clients.get_mut(&id) else { return };
        let pause = client.draw_pause(NOMINAL_TICK);
        let now = self.clock.now().as_micros();
        let pause = if self.rest.contains(&(now + pause)) { self.rest.end - now + pause } else { pause };
        self.push_in(pause, Event::ClientNext { client: id });
    }
}
