//! The steps of a store: tick, poll, persist, apply, delivery; and what the driver does after each.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use proto::eraftpb::MessageType;
use proto::raft_serverpb::RaftMessage;
use raftstore::store::check_sender;

use super::pollers::Lent;
use super::threads::Stage;
use super::{CLUSTER_ID, Polled, Running, Stores, ident};
use crate::sim::driver::{Broken, Simulation};
use crate::sim::event::Event;
use crate::sim::hooks;
use crate::trace::Field;
use crate::verdict::FailureKind;
use crate::view::{DiskProbe, DurableEntry, PeerKey, PeerRole};

/// The disks of all stores, including lost ones, whose acknowledgements may still be in flight.
struct Disks<'a>([&'a Stores; 2]);

impl DiskProbe for Disks<'_> {
    fn durable_entry(&self, store: u64, region: u64, peer: u64, index: u64) -> DurableEntry {
        let store = self.0.iter().find_map(|stores| stores.get(&store));
        store.map_or(DurableEntry::Missing, |store| store.acknowledged_entry(region, peer, index))
    }
}

impl Simulation {
    /// The stages of a store, if it is running in that incarnation.
    pub(crate) fn running(&mut self, store: u64, incarnation: u64) -> Option<&mut Running> {
        let store = self.stores.get_mut(&store)?;
        if store.incarnation == incarnation { store.running.as_mut() } else { None }
    }

    /// Records a trace event, which becomes the cause of those that follow.
    pub(crate) fn note(&mut self, kind: &'static str, store: u64, region: u64, fields: Vec<(&'static str, Field)>) {
        self.current = self.trace.record(self.current, kind, store, region, fields);
    }

    pub(crate) fn on_tick(&mut self, store: u64, incarnation: u64) -> Result<(), Broken> {
        let Some(running) = self.running(store, incarnation) else { return Ok(()) };
        running.parts.router.tick();
        self.current = 0;
        self.note("tick", store, 0, Vec::new());
        let interval = self.stores[&store].tick_interval();
        self.push_in(interval, Event::Tick { store, incarnation });
        hooks::check_tick(self, store)?;
        self.after_step(store, &[])
    }

    pub(crate) fn on_poll(&mut self, store: u64, incarnation: u64, poller: usize) -> Result<(), Broken> {
        if self.running(store, incarnation).is_none() {
            return Ok(());
        }
        let polled = match self.stores.get_mut(&store) {
            Some(sim_store) => sim_store.poll(poller, &mut self.view),
            None => return Ok(()),
        };
        let changed = match polled {
            Ok(Some(polled)) => {
                self.note("poll", store, polled.key.region, vec![("poller", (poller as u64).into())]);
                self.check_polled(polled)?
            }
            Ok(None) => None,
            Err(error) => return self.on_fatal(store, Stage::Raft, error),
        };
        self.after_step(store, changed.as_slice())?;
        if self.layout.log_writer {
            return self.on_end_poll(store, incarnation, poller);
        }
        // Without a log writer, the poller waits for the disk while the other threads continue.
        let sync = self.stores.get(&store).map_or(0, |store| store.sync_micros);
        let busy = self.rng.within(sync / 2..=sync * 3 / 2);
        self.push_in(busy, Event::EndPoll { store, incarnation, poller });
        Ok(())
    }

    /// Checks a polled peer. Returns its key if it has changed, so that Raft's invariants must be checked too.
    fn check_polled(&mut self, Polled { key, observed, checked }: Polled) -> Result<Option<PeerKey>, Broken> {
        let checked = if self.checks_only_clients() { Ok(()) } else { checked };
        checked.and_then(|()| self.check_size(key)).map_err(|(id, details)| {
            let details = format!("store {} region {}: {details}", key.store, key.region);
            Broken::safety(id, details)
        })?;
        self.note_role(key, observed.leadership_before);
        self.view.departed.drain(..).for_each(|departed| self.trace.depart(departed));
        if let Some(peer) = self.view.peers.get(&key).filter(|_| observed.changed) {
            self.trace.believe(peer);
        }
        self.check_leases(key.region)?;
        self.check_quorum(key, observed.quorum_latency)?;
        self.check_hand_over(key)?;
        Ok(observed.changed.then_some(key))
    }

    /// Checks and releases the peers that were polled in the middle of this step. Returns those that have changed, or
    /// the error of a poller.
    fn end_lending(&mut self, store: u64) -> Result<Result<Vec<PeerKey>, raftstore::Error>, Broken> {
        let mut changed = Vec::new();
        let Some(sim_store) = self.stores.get(&store) else { return Ok(Ok(changed)) };
        let Some(running) = &sim_store.running else { return Ok(Ok(changed)) };
        let Lent { pollers, failed, broken } = running.pollers.take_lent();
        if let Some(details) = broken {
            let details = format!("store {store}: {details}");
            return Err(Broken::safety("R-OWN-DISK", details));
        }
        let polled: Vec<Polled> = pollers.iter().flat_map(|poller| sim_store.look(*poller, &mut self.view)).collect();
        let finished =
            pollers.iter().try_for_each(|poller| running.pollers.with(*poller, |poller| poller.finish_round()));
        for polled in polled {
            self.trace.record(self.current, "lent poll", store, polled.key.region, Vec::new());
            changed.extend(self.check_polled(polled)?);
        }
        Ok(failed.map_or(finished, Err).map(|()| changed))
    }

    /// A poller writes its batch, unless there is a log writer, and releases its peers.
    pub(crate) fn on_end_poll(&mut self, store: u64, incarnation: u64, poller: usize) -> Result<(), Broken> {
        let inline = !self.layout.log_writer;
        let Some(running) = self.running(store, incarnation) else { return Ok(()) };
        match running.pollers.with(poller, |poller| poller.finish_round()) {
            Ok(()) => {
                running.threads.polling[poller] = false;
                if inline {
                    self.note("end of poll", store, 0, vec![("poller", (poller as u64).into())]);
                    self.check_regions(store)?;
                }
                self.after_step(store, &[])
            }
            Err(error) => self.on_fatal(store, Stage::Raft, error),
        }
    }

    /// Records a change of a peer's role or term.
    fn note_role(&mut self, key: PeerKey, before: Option<(PeerRole, u64)>) {
        let Some(peer) = self.view.peers.get(&key) else { return };
        let (role, term) = (peer.role, peer.term);
        if before == Some((role, term)) {
            return;
        }
        let name = match role {
            PeerRole::Follower => "follower",
            PeerRole::Candidate => "candidate",
            PeerRole::Leader => "leader",
        };
        let fields = vec![("peer", peer.peer.into()), ("role", name.into()), ("term", term.into())];
        self.trace.record(self.current, "role", key.store, key.region, fields);
        if role == PeerRole::Candidate {
            self.on_candidate(key);
        }
    }

    pub(crate) fn on_persist(&mut self, store: u64, incarnation: u64) -> Result<(), Broken> {
        let Some(running) = self.running(store, incarnation) else { return Ok(()) };
        running.threads.persisting = false;
        let Some(writer) = &mut running.parts.log_writer else { return Ok(()) };
        match writer.round() {
            Ok(tasks) => {
                self.note("persist", store, 0, vec![("tasks", (tasks as u64).into())]);
                self.check_regions(store)?;
                self.after_step(store, &[])
            }
            Err(error) => self.on_fatal(store, Stage::LogWriter, error),
        }
    }

    pub(crate) fn on_apply(&mut self, store: u64, incarnation: u64, worker: usize) -> Result<(), Broken> {
        let Some(running) = self.running(store, incarnation) else { return Ok(()) };
        running.threads.applying[worker] = false;
        match running.parts.apply_workers[worker].round() {
            Ok(tasks) => {
                self.note("apply", store, 0, vec![("tasks", (tasks as u64).into())]);
                self.check_applied_state(store)?;
                self.after_step(store, &[])
            }
            Err(error) => self.on_fatal(store, Stage::Apply, error),
        }
    }

    pub(crate) fn on_work(&mut self, store: u64, incarnation: u64, worker: usize) -> Result<(), Broken> {
        let Some(running) = self.running(store, incarnation) else { return Ok(()) };
        match running.work(worker) {
            Ok(tasks) => {
                self.background_tasks += tasks as u64;
                self.check_restored(store)?;
                self.note("work", store, 0, vec![("tasks", (tasks as u64).into())]);
                self.check_logs_on_disk(store)?;
                self.check_applied_state(store)?;
                self.after_step(store, &[])
            }
            Err(error) => self.on_fatal(store, Stage::Worker, error),
        }
    }

    pub(crate) fn on_deliver(&mut self, from: u64, to: u64, message: RaftMessage) -> Result<(), Broken> {
        let region = message.region_id;
        if self.network.is_cut(from, to) {
            self.network.count_cut_under_way();
            self.note("drop", to, region, vec![("from", from.into()), ("why", "cut".into())]);
            return Ok(());
        }
        if check_sender(&ident(CLUSTER_ID, to), Some(&ident(CLUSTER_ID, from))).is_err() {
            self.note("drop", to, region, vec![("from", from.into()), ("why", "refused".into())]);
            return Ok(());
        }
        let is_append = message.message.as_ref().is_some_and(|inner| inner.msg_type() == MessageType::MsgAppend);
        if is_append && self.stores.get(&to).is_some_and(|store| store.drops_appends) {
            self.note("drop", to, region, vec![("from", from.into()), ("why", "loss".into())]);
            return Ok(());
        }
        let Some(running) = self.stores.get_mut(&to).and_then(|store| store.running.as_mut()) else {
            self.note("drop", to, region, vec![("from", from.into()), ("why", "down".into())]);
            return Ok(());
        };
        let from_peer = message.from_peer.map_or(0, |peer| peer.id);
        if let Some(peer) = self.view.peers.get(&PeerKey { store: to, region }) {
            self.quorum.note(peer, from_peer);
        }
        running.parts.router.raft_message(message);
        self.note("deliver", to, region, vec![("from", from.into())]);
        self.after_step(to, &[])
    }

    /// Completes a step of `store`: checks the changed peers, sends messages and responses, and schedules the stages
    /// that have work.
    pub(crate) fn after_step(&mut self, store: u64, changed: &[PeerKey]) -> Result<(), Broken> {
        let lent = match self.end_lending(store)? {
            Ok(lent) => lent,
            Err(error) => return self.on_fatal(store, Stage::Raft, error),
        };
        self.note_stages(store);
        if !self.checks_only_clients() {
            self.invariants.check(&self.view, &[changed, &lent].concat(), &Disks([&self.stores, &self.lost]))?;
        }
        let outbox = self.stores.get(&store).map(|store| store.outbox.clone()).unwrap_or_default();
        if let Some(details) = outbox.broken().filter(|_| !self.checks_only_clients()) {
            return Err(Broken::safety("R-PROMISE", details));
        }
        let messages = outbox.take();
        for message in messages {
            self.send(store, message)?;
        }
        self.send_mail(store);
        self.pick_up_answers()?;
        self.schedule_threads(store);
        Ok(())
    }

    /// Handles the error of a stage. After an injected disk fault, that stage stops, and the others run until the
    /// process exits a little later. Any other error is a bug.
    fn on_fatal(&mut self, store: u64, stage: Stage, error: raftstore::Error) -> Result<(), Broken> {
        self.note("fatal", store, 0, vec![("stage", stage.name().into()), ("error", error.to_string().into())]);
        let struck = hooks::has_lost_power(self, store);
        if !is_injected(&error) && !struck && !hooks::will_repair(self, store, &error) {
            let details = format!("store {store}: the {} stage failed: {error}", stage.name());
            return Err(Broken { kind: FailureKind::Contract, id: "STORE-ERROR", details });
        }
        let Some(sim_store) = self.stores.get_mut(&store) else { return Ok(()) };
        let incarnation = sim_store.incarnation;
        if let Some(running) = &mut sim_store.running {
            running.failing = true;
            running.threads.stop(stage);
        }
        if struck {
            return self.after_step(store, &[]); // the store goes down at the end of this event
        }
        let until_stopped = self.crash_rng.within(1..=50_000);
        self.push_in(until_stopped, Event::Die { store, incarnation });
        self.after_step(store, &[])
    }

    /// Crashes a store, and restarts it after `down` microseconds.
    pub(crate) fn on_die(&mut self, store: u64, incarnation: u64, down: RangeInclusive<u64>) -> Result<(), Broken> {
        if self.running(store, incarnation).is_none() {
            return Ok(());
        }
        let down = self.crash_rng.within(down);
        self.crash(BTreeSet::from([store]), down)
    }
}

/// Whether an error comes from a fault of the plan.
pub(crate) fn is_injected(error: &raftstore::Error) -> bool {
    use storage::Error::{DiskFull, Io};
    matches!(error, raftstore::Error::Engine(Io { .. } | DiskFull { .. }) | raftstore::Error::SnapshotIo(_))
}
