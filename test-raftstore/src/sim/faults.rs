//! Crashes, restarts and the other faults of the plan.

use std::collections::BTreeSet;

use storage::engine::mem::MemFault;

use super::disk::SimDisk;
use super::driver::{Broken, Simulation};
use super::event::Event;
use super::finish::RunPhase;
use super::hooks;
use super::members::MemberCounters;
use super::snapshot::SnapshotCounters;
use super::store::SimStore;
use super::store::stages::is_injected;
use super::store::timing::Timing;
use super::world::StoreAnswer;
use crate::faults::{Fault, Victim};
use crate::rng::SeededRng;
use crate::verdict::FailureKind;
use crate::view::PeerRole;

impl Simulation {
    pub(crate) fn on_fault(&mut self, fault: Fault) -> Result<(), Broken> {
        if self.phase != RunPhase::Faults {
            return Ok(());
        }
        self.current = 0;
        self.note("fault", 0, 0, vec![("what", fault.name().into()), ("how", fault.to_string().into())]);
        let all: Vec<u64> = self.stores.keys().copied().collect();
        match fault {
            Fault::Crash { victim, down } => {
                let store = self.find(victim);
                self.crash(BTreeSet::from([store]), down)?;
            }
            Fault::CrashAll { down } => self.crash(all.into_iter().collect(), down)?,
            Fault::Partition { side } => self.network.partition(&side, &all),
            Fault::Isolate { victim } => {
                let side = BTreeSet::from([self.find(victim)]);
                self.network.partition(&side, &all);
            }
            Fault::OneWay { victim, inbound } => {
                let store = self.find(victim);
                self.network.reconnect();
                for other in all.into_iter().filter(|other| *other != store) {
                    let (from, to) = if inbound { (other, store) } else { (store, other) };
                    self.network.cut(from, to);
                }
            }
            Fault::Apart { victim, other } => {
                let store = self.find(victim);
                let next = || all.iter().copied().find(|id| *id > store).or_else(|| all.first().copied());
                let other = if other == store { next().unwrap_or(other) } else { other };
                self.network.reconnect();
                self.network.cut(store, other);
                self.network.cut(other, store);
            }
            Fault::Reconnect => self.network.reconnect(),
            Fault::SetNetwork(quality) => self.network.set_quality(quality),
            Fault::SetDisk { store, sync_micros } => {
                if let Some(store) = self.stores.get_mut(&store) {
                    store.sync_micros = sync_micros;
                }
            }
            Fault::FailDisk { store, log, kind } => {
                if let Some(store) = self.stores.get(&store) {
                    let disk = if log { &store.engines.raft } else { &store.engines.kv };
                    disk.engine().faults().fail_next(kind, 1);
                }
            }
            Fault::Mistake(mistake) => hooks::on_admin_error(self, mistake)?,
        }
        Ok(())
    }

    /// The store that a fault hits: for the leader, that of the first region in the highest term.
    fn find(&self, victim: Victim) -> u64 {
        let leaders = self.view.peers.values().filter(|peer| peer.role == PeerRole::Leader);
        let leader = leaders.max_by_key(|peer| (std::cmp::Reverse(peer.key.region), peer.term));
        match (victim, leader) {
            (Victim::Store(store), _) => store,
            (Victim::Leader, Some(peer)) => peer.key.store,
            (Victim::Leader, None) => self.stores.keys().next().copied().unwrap_or_default(),
        }
    }

    /// Cuts the power of these stores at once, sometimes just after a write whose completion was not reported yet.
    pub(crate) fn crash(&mut self, victims: BTreeSet<u64>, down: u64) -> Result<(), Broken> {
        for id in victims {
            let [write_first, apply_first, work_first] =
                [300, 300, 300].map(|permille| self.crash_rng.chance(permille));
            let Some(store) = self.stores.get_mut(&id) else { continue };
            let Some(running) = &mut store.running else { continue };
            // Errors are ignored, because the store is about to crash. Half of these last writes fail midway.
            let mut break_off = |disk: &SimDisk| match self.crash_rng.below(4) {
                0 => disk.engine().faults().fail_next(MemFault::Io, 1),
                1 => disk.engine().faults().set_free_bytes(Some(self.crash_rng.below(3_000))),
                _ => {}
            };
            if let (true, Some(writer)) = (write_first && !running.failing, &mut running.parts.log_writer) {
                break_off(&store.engines.raft);
                break_off(&store.engines.kv);
                let _ = writer.round();
            }
            if write_first && !running.failing && running.parts.log_writer.is_none() {
                break_off(&store.engines.raft);
                (0..running.pollers.len())
                    .for_each(|poller| drop(running.pollers.with(poller, |poller| poller.finish_round())));
            }
            if apply_first && !running.failing {
                break_off(&store.engines.kv);
                running.parts.apply_workers.iter_mut().for_each(|worker| drop(worker.round()));
            }
            if work_first && !running.failing {
                break_off(&store.engines.raft);
                break_off(&store.engines.kv);
                let _ = running.work(0);
            }
            if write_first || apply_first || work_first {
                store.engines.raft.engine().faults().clear();
                store.engines.kv.engine().faults().clear();
            }
            self.power_fails(id, down, SimStore::crash);
        }
        Ok(())
    }

    /// Stops a store at once, for `down` microseconds. `lose` discards unsynced writes from its disks.
    pub(crate) fn power_fails(&mut self, id: u64, down: u64, lose: impl FnOnce(&mut SimStore, &mut SeededRng)) {
        let Some(store) = self.stores.get_mut(&id) else { return };
        if let Some(running) = &store.running {
            self.snapshots.add(&SnapshotCounters::of_store(running.parts.router.metrics()));
            self.members.add(&MemberCounters::of_store(running.parts.router.metrics()));
        }
        lose(store, &mut self.crash_rng);
        self.snapshots.interrupted += u64::from(store.is_restoring());
        let incarnation = store.incarnation;
        store.outbox.take();
        self.crashes += 1;
        self.view.peers.retain(|key, _| key.store != id);
        self.note("crash", id, 0, vec![("down", down.into())]);
        self.break_connections(id);
        self.push_in(down, Event::Restart { store: id, incarnation });
    }

    /// Fails the requests in flight at a crashed store, even those that its last step responded to.
    fn break_connections(&mut self, store: u64) {
        let (lost, others): (Vec<_>, Vec<_>) = self
            .answers
            .take()
            .into_iter()
            .partition(|(call, _)| self.outstanding.get(call).is_none_or(|(taker, _)| *taker == store));
        assert!(others.is_empty(), "answers of other stores are picked up after each step");
        drop(lost);
        let calls: Vec<_> =
            self.outstanding.iter().filter(|(_, (taker, _))| *taker == store).map(|(call, _)| *call).collect();
        for call in calls {
            self.outstanding.remove(&call);
            self.reply(call, store, StoreAnswer::Dropped);
        }
    }

    pub(crate) fn on_restart(&mut self, id: u64, incarnation: u64) -> Result<(), Broken> {
        let is_wanted =
            |store: &SimStore| store.incarnation == incarnation && store.running.is_none() && !store.is_kept_down;
        if hooks::is_absent(self, id) || !self.stores.get(&id).is_some_and(is_wanted) {
            return Ok(());
        }
        self.draw_file_error(id);
        let Some(store) = self.stores.get_mut(&id) else { return Ok(()) };
        store.timing = self.timings.draw(self.clock.now());
        let timing = store.timing;
        let started = store.start(&self.config, self.layout, &self.scheduler, &self.logger);
        let (incarnation, tick) = (store.incarnation, store.tick_interval());
        if hooks::interrupt_start(self, id) {
            return Ok(());
        }
        if let Err(error) = started {
            self.note("no start", id, 0, vec![("error", error.to_string().into())]);
            if is_injected(&error) || hooks::will_repair(self, id, &error) {
                // The process exits, and its supervisor restarts it.
                let down = self.crash_rng.within(50_000..=1_000_000);
                self.push_in(down, Event::Restart { store: id, incarnation });
                return Ok(());
            }
            let details = format!("store {id} failed to start after crash {} of the run: {error}", self.crashes);
            return Err(Broken { kind: FailureKind::Contract, id: "RESTART", details });
        }
        self.note("start", id, 0, vec![("incarnation", incarnation.into())]);
        if let Some(Timing { election_ticks, tick, .. }) = timing {
            self.note(
                "settings",
                id,
                0,
                vec![("election_ticks", (election_ticks as u64).into()), ("tick", tick.into())],
            );
        }
        self.scheduler.register(id, incarnation, self.clock.now().as_micros() / 1000);
        self.send_features(id);
        hooks::on_store_started(self, id);
        if !self.checks_only_clients() {
            self.check_applied_state(id)?;
            self.check_logs_on_disk(id)?;
            self.check_log_owners(id)?;
            self.check_loaded(id)?;
            self.check_ids(id)?;
            self.check_stray_data(id)?;
        }
        let first = self.rng.within(1..=tick);
        self.push_in(first, Event::Tick { store: id, incarnation });
        self.after_step(id, &[])
    }
}
