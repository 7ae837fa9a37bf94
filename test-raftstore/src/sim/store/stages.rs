//! The steps of a store: tick, poll, persist, apply, delivery; and what the driver does after each.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use proto::eraftpb::MessageType;
use proto::raft_serverpb::{PeerState, RaftMessage};
use raftstore::Engines;
use raftstore::store::check_sender;

use super::driver::{Broken, Simulation};
use super::event::Event;
use super::meta_check::check_restoring;
use super::mistakes::{CLUSTER_ID, ident};
use super::pollers::Lent;
use super::records::{Records, in_use, of_region};
use super::size_check::check_bound;
use super::store::{Polled, Running, Stores};
use super::threads::Failed;
use crate::trace::Field;
use crate::verdict::FailureKind;
use crate::view::{DiskProbe, DurableEntry, PeerKey, PeerRole};

/// Looks at the disks of all stores, running or not, or lost: their word may still be under way.
struct Disks<'a>([&'a Stores; 2]);

impl DiskProbe for Disks<'_> {
    fn durable_entry(&self, store: u64, region: u64, peer: u64, index: u64) -> DurableEntry {
        let store = self.0.iter().find_map(|stores| stores.get(&store));
        store.map_or(DurableEntry::Missing, |store| store.acknowledged_entry(region, peer, index))
    }
}

impl Simulation {
    /// The stages of a store, if it is still in that life.
    pub(super) fn running(&mut self, store: u64, incarnation: u64) -> Option<&mut Running> {
        let store = self.stores.get_mut(&store)?;
        if store.incarnation == incarnation { store.running.as_mut() } else { None }
    }

    /// Notes that the event being handled is this one.
    pub(super) fn note(&mut self, kind: &'static str, store: u64, region: u64, fields: Vec<(&'static str, Field)>) {
        self.current = self.trace.record(self.current, kind, store, region, fields);
    }

    pub(super) fn on_tick(&mut self, store: u64, incarnation: u64) -> Result<(), Broken> {
        let Some(running) = self.running(store, incarnation) else { return Ok(()) };
        running.parts.router.tick();
        self.current = 0;
        self.note("tick", store, 0, Vec::new());
        let interval = self.stores[&store].tick_interval();
        self.push_in(interval, Event::Tick { store, incarnation });
        self.after_step(store, &[])
    }

    pub(super) fn on_poll(&mut self, store: u64, incarnation: u64, poller: usize) -> Result<(), Broken> {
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
            Err(error) => return self.on_fatal(store, Failed::Raft, error),
        };
        self.after_step(store, changed.as_slice())?;
        if self.layout.log_writer {
            return self.on_end_poll(store, incarnation, poller);
        }
        // It writes for itself, and others go on meanwhile.
        let sync = self.stores.get(&store).map_or(0, |store| store.sync_micros);
        let busy = self.rng.within(sync / 2..=sync * 3 / 2);
        self.push_in(busy, Event::EndPoll { store, incarnation, poller });
        Ok(())
    }

    /// Checks a peer that has worked. Returns where it is if the invariants have to look at it.
    fn check_polled(&mut self, Polled { key, observed, checked }: Polled) -> Result<Option<PeerKey>, Broken> {
        checked.and_then(|()| self.check_size(key)).map_err(|(id, details)| {
            let details = format!("store {} region {}: {details}", key.store, key.region);
            Broken { kind: FailureKind::Safety, id, details }
        })?;
        self.note_role(key, observed.leadership_before);
        self.view.departed.drain(..).for_each(|departed| self.trace.depart(departed));
        if let Some(peer) = self.view.peers.get(&key).filter(|_| observed.changed) {
            self.trace.believe(peer);
        }
        self.check_leases(key.region)?;
        self.check_quorum(key)?;
        self.check_hand_over(key)?;
        Ok(observed.changed.then_some(key))
    }

    /// Looks at the peers that have worked in the middle of this step, and lets go of them. Returns those that the invariants have to look at, or why a
    /// poller has failed.
    fn end_lending(&mut self, store: u64) -> Result<Result<Vec<PeerKey>, raftstore::Error>, Broken> {
        let mut changed = Vec::new();
        let Some(sim_store) = self.stores.get(&store) else { return Ok(Ok(changed)) };
        let Some(running) = &sim_store.running else { return Ok(Ok(changed)) };
        let Lent { pollers, failed, broken } = running.pollers.take_lent();
        if let Some(details) = broken {
            let details = format!("store {store}: {details}");
            return Err(Broken { kind: FailureKind::Safety, id: "R-OWN-DISK", details });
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

    /// A poller writes, if it does that for itself, and lets go of its peers.
    pub(super) fn on_end_poll(&mut self, store: u64, incarnation: u64, poller: usize) -> Result<(), Broken> {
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
            Err(error) => self.on_fatal(store, Failed::Raft, error),
        }
    }

    /// Notes what a peer is, if it was not so before.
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

    pub(super) fn on_persist(&mut self, store: u64, incarnation: u64) -> Result<(), Broken> {
        let Some(running) = self.running(store, incarnation) else { return Ok(()) };
        running.threads.persisting = false;
        let Some(writer) = &mut running.parts.log_writer else { return Ok(()) };
        match writer.round() {
            Ok(tasks) => {
                self.note("persist", store, 0, vec![("tasks", (tasks as u64).into())]);
                self.check_regions(store)?;
                self.after_step(store, &[])
            }
            Err(error) => self.on_fatal(store, Failed::LogWriter, error),
        }
    }

    pub(super) fn on_apply(&mut self, store: u64, incarnation: u64, worker: usize) -> Result<(), Broken> {
        let Some(running) = self.running(store, incarnation) else { return Ok(()) };
        running.threads.applying[worker] = false;
        match running.parts.apply_workers[worker].round() {
            Ok(tasks) => {
                self.note("apply", store, 0, vec![("tasks", (tasks as u64).into())]);
                self.check_applied_state(store)?;
                self.after_step(store, &[])
            }
            Err(error) => self.on_fatal(store, Failed::Apply, error),
        }
    }

    pub(super) fn on_work(&mut self, store: u64, incarnation: u64, worker: usize) -> Result<(), Broken> {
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
            Err(error) => self.on_fatal(store, Failed::Worker, error),
        }
    }

    /// Looks for holes in the logs of a store.
    pub(super) fn check_logs_on_disk(&mut self, store: u64) -> Result<(), Broken> {
        let Some(sim_store) = self.stores.get(&store) else { return Ok(()) };
        let states = sim_store.region_states();
        let hole = in_use(&states).into_iter().find_map(|region| sim_store.check_log_on_disk(region.id).err());
        hole.map_or(Ok(()), |details| Err(Broken { kind: FailureKind::Safety, id: "WRITE-ORDER", details }))
    }

    /// Checks the records of a store's regions, unless they are those that were checked last. Returns them.
    fn check_regions(&mut self, store: u64) -> Result<Records, Broken> {
        let Some(sim_store) = self.stores.get_mut(&store) else { return Ok(Records::default()) };
        let states = sim_store.region_states();
        let last = sim_store.checked.replace(states.clone());
        if last.is_some_and(|last| Arc::ptr_eq(&last, &states)) {
            return Ok(states);
        }
        let broken = |id, details| Broken { kind: FailureKind::Safety, id, details };
        check_restoring(store, &states).map_err(|details| broken("S-SNAP-RANGE", details))?;
        // A neighbour may take over the range of a replica that was given up.
        let mut intact = in_use(&states);
        intact.retain(|it| of_region(&states, it.id).is_some_and(|state| state.state() != PeerState::Unavailable));
        let checked = self.region_records.check(store, &intact);
        checked.map_err(|(id, details)| broken(id, details))?;
        self.region_records.check_boundaries(store, &in_use(&states)).map_err(|(id, details)| broken(id, details))?;
        self.check_merges(store, &states)?;
        self.check_members(store, &states)?;
        Ok(states)
    }

    /// Checks the regions of a store, and compares its data with that of others at the same applied index.
    pub(super) fn check_applied_state(&mut self, store: u64) -> Result<(), Broken> {
        let states = self.check_regions(store)?;
        let Some(sim_store) = self.stores.get(&store) else { return Ok(()) };
        let broken = |id, details| Broken { kind: FailureKind::Safety, id, details };
        let Engines { kv, raft } = &sim_store.engines;
        // While a snapshot is being restored there is neither the old data nor the new.
        let whole = states.iter().filter(|state| matches!(state.state(), PeerState::Normal | PeerState::Merging));
        for region in whole.filter_map(|state| state.region.as_ref()) {
            let checked = self.applied_states.check(store, region, kv);
            let Some(applied) = checked.map_err(|details| broken("R-APPLY-SAME", details))? else { continue };
            if let Some(running) = &sim_store.running {
                running.feeds.read(region, applied, kv);
            }
            let checked = self.region_history.check(region, applied, raft, kv);
            checked.map_err(|(id, details)| broken(id, format!("store {store}: {details}")))?;
        }
        Ok(())
    }

    /// S-SIZE: a region is no larger than its peer believes it to be at the most.
    fn check_size(&self, key: PeerKey) -> Result<(), (&'static str, String)> {
        // The keys of an absorbed region change without it.
        let peer = self.view.peers.get(&key).filter(|_| !self.merges.is_absorbed(key.region));
        let Some(peer) = peer else { return Ok(()) };
        let (Some(bound), Some(size)) = (peer.size_bound, self.applied_states.size(key.region, peer.applied)) else {
            return Ok(());
        };
        check_bound(bound, size).map_err(|details| ("S-SIZE", format!("at applied index {}: {details}", peer.applied)))
    }

    pub(super) fn on_deliver(&mut self, from: u64, to: u64, message: RaftMessage) -> Result<(), Broken> {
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
            self.heard.note(peer, from_peer);
        }
        running.parts.router.raft_message(message);
        self.note("deliver", to, region, vec![("from", from.into())]);
        self.after_step(to, &[])
    }

    /// Everything that follows from a step of `store`: messages leave, answers leave, stages with work are scheduled, and the
    /// invariants are checked on the peers that have changed.
    pub(super) fn after_step(&mut self, store: u64, changed: &[PeerKey]) -> Result<(), Broken> {
        let lent = match self.end_lending(store)? {
            Ok(lent) => lent,
            Err(error) => return self.on_fatal(store, Failed::Raft, error),
        };
        self.invariants.check(&self.view, &[changed, &lent].concat(), &Disks([&self.stores, &self.lost]))?;
        let outbox = self.stores.get(&store).map(|store| store.outbox.clone()).unwrap_or_default();
        if let Some(details) = outbox.broken() {
            return Err(Broken { kind: FailureKind::Safety, id: "R-PROMISE", details });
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

    /// A stage has failed. With an injected disk fault that is the end of the process: that stage does nothing more, the others
    /// go on until the store stops a little later. Without one it is a bug.
    fn on_fatal(&mut self, store: u64, stage: Failed, error: raftstore::Error) -> Result<(), Broken> {
        self.note("fatal", store, 0, vec![("stage", stage.name().into()), ("error", error.to_string().into())]);
        let struck = self.is_struck(store);
        if !is_injected(&error) && !struck {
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

    /// The process ends, and there is another one after `down` microseconds.
    pub(super) fn on_die(&mut self, store: u64, incarnation: u64, down: RangeInclusive<u64>) -> Result<(), Broken> {
        if self.running(store, incarnation).is_none() {
            return Ok(());
        }
        let down = self.crash_rng.within(down);
        self.crash(BTreeSet::from([store]), down)
    }
}

/// Whether an error comes from a fault of the plan.
pub(super) fn is_injected(error: &raftstore::Error) -> bool {
    use storage::Error::{DiskFull, Io};
    matches!(error, raftstore::Error::Engine(Io { .. } | DiskFull { .. }) | raftstore::Error::SnapshotIo(_))
}
