//! A store is given up: it goes down, and all its peers are moved away or removed, by people or by a scheduler that is in charge. Long after
//! that somebody starts it again, with the disks that it had. Meanwhile its regions were split, their logs compacted, and their members are others.

use proto::raft_serverpb::PeerState;
use scheduler::state::OperatorKind;

use super::super::driver::{Broken, Simulation};
use super::super::event::Event;
use super::super::store::SimStore;
use crate::clock::VirtualTime;

/// Microseconds between two looks at what is left on the store.
const EXODUS_INTERVAL: u64 = 200_000;
/// Microseconds in which a scheduler that is in charge has certainly replaced all that was on the store.
const SCHEDULERS_PATIENCE: u64 = 20_000_000;

/// A store that was given up.
#[derive(Clone, Copy, Debug)]
pub(super) struct Absent {
    pub(super) store: u64,
    until: VirtualTime,
}

impl Simulation {
    /// A store goes down for a long time. One at a time does.
    pub(super) fn give_up(&mut self, store: u64, late: u64) -> Result<(), Broken> {
        if self.consequences.absent.is_some() {
            return Ok(());
        }
        // The scheduler waits before it gives a store up.
        let patience = if self.options.self_running { SCHEDULERS_PATIENCE } else { 0 };
        let until = self.heal_at + late + patience;
        self.consequences.absent = Some(Absent { store, until });
        self.power_fails(store, until.as_micros() - self.clock.now().as_micros(), SimStore::crash);
        if !self.options.self_running {
            self.push_in(EXODUS_INTERVAL, Event::Exodus);
        }
        Ok(())
    }

    /// Is this store not to be started yet?
    pub(in crate::sim) fn is_given_up(&self, store: u64) -> bool {
        self.consequences.absent.is_some_and(|absent| absent.store == store && self.clock.now() < absent.until)
    }

    /// What is left on the store that was given up is moved away.
    pub(in crate::sim) fn on_exodus(&mut self) -> Result<(), Broken> {
        let Some(Absent { store, until }) = self.consequences.absent else { return Ok(()) };
        if self.clock.now() >= until {
            return Ok(());
        }
        self.current = 0;
        self.push_in(EXODUS_INTERVAL, Event::Exodus);
        let now_ms = self.clock.now().as_micros() / 1000;
        for region in self.scheduler.regions() {
            let has_peer = |store: u64| region.peers.iter().any(|peer| peer.store_id == store);
            if !has_peer(store) || self.scheduler.is_leaving(region.id, store) {
                continue;
            }
            let free: Vec<u64> = self.stores.keys().copied().filter(|other| !has_peer(*other)).collect();
            let kind = match self.consequences.rng.pick(&free) {
                Some(to) if region.peers.len() < 3 => OperatorKind::MovePeer { from: store, to: *to },
                _ => OperatorKind::RemovePeer { store_id: store },
            };
            let taken = self.scheduler.add_operator(region.id, kind, now_ms);
            self.note(
                "exodus",
                store,
                region.id,
                vec![("what", kind.to_string().into()), ("taken", u64::from(taken).into())],
            );
        }
        Ok(())
    }

    /// A store has started. If it had been given up: how much of what it has is still wanted?
    pub(in crate::sim) fn note_return(&mut self, store: u64) {
        let Some(sim_store) = self.stores.get(&store) else { return };
        if self.consequences.absent.take_if(|absent| absent.store == store).is_none() {
            return;
        }
        let regions = self.scheduler.regions();
        let states = sim_store.region_states();
        let peers = states.iter().filter(|state| state.state() != PeerState::Tombstone);
        for own in peers.filter_map(|state| state.region.as_ref()) {
            let known = regions.iter().find(|region| region.id == own.id);
            let wanted = known.is_some_and(|region| region.peers.iter().any(|peer| peer.store_id == store));
            self.consequences.counters.brought_back += 1;
            self.consequences.counters.unwanted += u64::from(!wanted);
        }
    }
}
