//! The way of a command: from a client to a store, through the stages of raftstore, and back.

use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;

use futures_channel::oneshot;

use super::changes::ChangeService;
use super::env::{Effect, Letter, Reply, Service};
use super::tasks::{Owner, TaskId};
use crate::ext::ExtEvent;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;
use storage::ext::lock_wait::LockWaits;
use storage::ext::stages::{self, Stage};
use storage::raw::Limits;
use storage::txn::TxnStore;

/// How long a client waits for an answer before it sends the command again, in microseconds.
const PATIENCE: u64 = 200_000;
/// The longest time between a task's being woken and its turn.
const LONGEST_TURN: u64 = 100;
/// The longest time for which a process stands still.
const LONGEST_STANDSTILL: u64 = 1_500_000;

/// What can happen to transactions.
pub enum TransactionEvent {
    /// A task goes on.
    Turn(TaskId),
    /// A command reaches a store.
    Arrive {
        /// The call.
        call: u64,
        /// The store.
        store: u64,
        /// The command.
        letter: Letter,
    },
    /// An answer reaches its client.
    Reply {
        /// The call.
        call: u64,
        /// The answer.
        reply: Reply,
    },
    /// A client waits no longer.
    GiveUp {
        /// The call.
        call: u64,
    },
    /// Somebody asks the scheduler for a timestamp.
    Timestamp(oneshot::Sender<u64>),
    /// It reaches who has asked.
    Timestamped(u64, oneshot::Sender<u64>),
    /// A client has waited long enough.
    Paused(oneshot::Sender<()>),
}

impl Simulation {
    fn push_transaction(&mut self, micros: u64, event: TransactionEvent) {
        self.push_in(micros, ExtEvent::Transaction(event));
    }

    /// Tasks that can go on since the last event get their turns.
    pub(crate) fn schedule_tasks(&mut self) {
        for task in self.ext.transactions.tasks.take_woken() {
            self.ext.transactions.deadlines.on_wake_up(task);
            let wait = self.draw_wait(0..=LONGEST_TURN);
            self.push_transaction(wait, TransactionEvent::Turn(task));
        }
    }

    pub(crate) fn on_transaction(&mut self, event: TransactionEvent) -> Result<(), Broken> {
        match event {
            TransactionEvent::Turn(task) => return self.on_turn(task),
            TransactionEvent::Arrive { call, store, letter } => self.on_command(call, store, letter),
            TransactionEvent::Reply { call, reply } => {
                if let Some(client) = self.ext.transactions.calls.remove(&call) {
                    self.note("txn answer", 0, 0, vec![("call", call.into())]);
                    let _gone = client.send(reply);
                }
            }
            TransactionEvent::GiveUp { call } => drop(self.ext.transactions.calls.remove(&call)),
            TransactionEvent::Timestamp(client) => {
                let now_ms = self.clock.now().as_micros() / 1000;
                let ts = self.ext.transactions.next_timestamp(now_ms, self.has_delays());
                let delay = self.ext.transactions.rng.within(20..=1_000);
                self.push_transaction(delay, TransactionEvent::Timestamped(ts, client));
            }
            TransactionEvent::Timestamped(ts, client) => drop(client.send(ts)),
            TransactionEvent::Paused(client) => drop(client.send(())),
        }
        Ok(())
    }

    fn has_delays(&self) -> bool {
        self.phase == RunPhase::Faults && self.ext.transactions.has_delays
    }

    /// How long something takes. While there are faults a process may stand still, or the scheduler be away, for longer than anybody leads.
    fn draw_wait(&mut self, usual: RangeInclusive<u64>) -> u64 {
        let (has_delays, rng) = (self.has_delays(), &mut self.ext.transactions.rng);
        let stands_still = has_delays && rng.chance(3);
        rng.within(if stands_still { 0..=LONGEST_STANDSTILL } else { usual })
    }

    fn on_turn(&mut self, task: TaskId) -> Result<(), Broken> {
        let Some(owner) = self.ext.transactions.tasks.owner(task) else { return Ok(()) };
        let store = match owner {
            Owner::Client(_) => None,
            Owner::Store { store, incarnation } if self.running(store, incarnation).is_some() => Some(store),
            Owner::Store { .. } => {
                self.ext.transactions.tasks.abandon(task);
                return Ok(());
            }
        };
        // In production a store learns a safe point well before any store deletes below it.
        if let Some((_, service)) = store.and_then(|store| self.ext.transactions.services.get(&store))
            && !self.ext.transactions.env.is_combined
        {
            self.ext.transactions.env.gc.tell(service.commands.safe_point());
        }
        self.ext.transactions.env.history().forget_before(self.ext.transactions.env.gc.safe_point());
        self.ext.transactions.env.has_delays.set(self.has_delays());
        stages::reset();
        self.ext.transactions.tasks.poll(task);
        let stage = stages::collect(&mut Default::default());
        if let Some(store) = store {
            self.note_wait(store, task, stage);
        }
        if stage == Some(Stage::Conflict) {
            self.ext.transactions.env.count_call("hot key", "waited");
        }
        if let Some((id, details)) = self.ext.transactions.env.violation.take() {
            return Err(Broken::safety(id, details));
        }
        for effect in self.ext.transactions.env.take() {
            self.carry_out(effect);
        }
        store.map_or(Ok(()), |store| self.after_step(store, &[]))
    }

    fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Send { client, store, letter, reply } => {
                self.ext.transactions.last_call += 1;
                let call = self.ext.transactions.last_call;
                self.ext.transactions.calls.insert(call, reply);
                let fields = vec![("client", client.into()), ("call", call.into()), ("what", letter.name.into())];
                self.note("txn call", store, letter.region, fields);
                let arrivals = self.draw_arrivals();
                letter.is_duplicated.set(arrivals.len() > 1);
                for delay in arrivals {
                    let letter = letter.clone();
                    self.push_transaction(delay, TransactionEvent::Arrive { call, store, letter });
                }
                // A request that is cut off in the store's queue would never learn who holds the lock.
                self.push_transaction(PATIENCE.max(2 * letter.lock_wait), TransactionEvent::GiveUp { call });
            }
            Effect::Answer { call, reply } => {
                if let Some(delay) = self.draw_arrivals().pop() {
                    self.push_transaction(delay, TransactionEvent::Reply { call, reply });
                }
            }
            Effect::Timestamp(client) => {
                let delay = self.draw_wait(20..=1_000);
                self.push_transaction(delay, TransactionEvent::Timestamp(client));
            }
            Effect::Pause(micros, client) => self.push_transaction(micros, TransactionEvent::Paused(client)),
            Effect::Spawn(client, work) => self.ext.transactions.tasks.spawn(Owner::Client(client), work),
            Effect::Log(line) => self.note("program", 0, 0, vec![("what", line.into())]),
        }
    }

    /// When a message arrives: once as a rule; while there are faults also twice, or much later, or never.
    fn draw_arrivals(&mut self) -> Vec<u64> {
        let (has_delays, rng) = (self.has_delays(), &mut self.ext.transactions.rng);
        if self.phase != RunPhase::Faults {
            return vec![rng.within(50..=1_000)];
        }
        let copies = if rng.chance(self.client_loss_permille) { 0 } else { 1 + usize::from(rng.chance(40)) };
        let delay = |rng: &mut crate::rng::SeededRng| {
            if has_delays && rng.chance(30) { rng.within(1_000..=1_000_000) } else { rng.within(50..=1_000) }
        };
        (0..copies).map(|_| delay(rng)).collect()
    }

    /// The services of a store's present life; `None` while it is down.
    pub(crate) fn service_of(&mut self, store: u64) -> Option<Service> {
        let (sim_store, transactions) = (self.stores.get(&store)?, &mut self.ext.transactions);
        let (incarnation, router) = (sim_store.incarnation, &sim_store.running.as_ref()?.parts.router);
        if let Some((_, service)) = transactions.services.get(&store).filter(|(life, _)| *life == incarnation) {
            return Some(service.clone());
        }
        let outside = Arc::new(transactions.env.stores.clone());
        let commands = TxnStore::new(raftstore::RaftStorage::new(router.clone()), Limits::default());
        let commands = commands.with_timestamps(outside.clone()).with_waiting(outside, LockWaits::default());
        if transactions.env.is_combined {
            commands.safe_point().suspect(u64::MAX); // Until its GC job has started.
        }
        let changes = Rc::new(ChangeService::new(router.clone(), sim_store.engines.kv.clone()));
        let service = Service { commands, changes };
        transactions.services.insert(store, (incarnation, service.clone()));
        Some(service)
    }

    /// A command reaches its store, which works on it from now on.
    fn on_command(&mut self, call: u64, store: u64, letter: Letter) {
        let Some(incarnation) = self.stores.get(&store).map(|store| store.incarnation) else { return };
        let Some(service) = self.service_of(store) else {
            // The connection is refused.
            self.ext.transactions.calls.remove(&call);
            return;
        };
        self.note("txn arrive", store, letter.region, vec![("call", call.into()), ("what", letter.name.into())]);
        let transactions = &mut self.ext.transactions;
        // What a thread does once a second in production.
        if transactions.rng.chance(50) {
            let service = service.clone();
            transactions.tasks.spawn(Owner::Store { store, incarnation }, async move {
                // Without timestamps nothing is resolved.
                let _ = service.commands.resolve().await;
            });
        }
        let env = transactions.env.clone();
        transactions.deadlines.on_arrival(transactions.tasks.next_id(), call, &letter);
        transactions.tasks.spawn(Owner::Store { store, incarnation }, async move {
            let reply = letter.open(service).await;
            env.request(Effect::Answer { call, reply });
        });
    }
}
