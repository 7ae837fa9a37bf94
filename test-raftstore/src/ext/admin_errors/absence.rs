//! A store is given up: it goes down, and all its peers are moved away or removed, by people or by a scheduler that is in charge. Long after
//! that somebody starts it again, with the disks that it had. Meanwhile its regions were split, their logs compacted, and their members are others.

use proto::raft_serverpb::PeerState;
use scheduler::state::OperatorKind;

use crate::clock::VirtualTime;
use crate::ext::ExtEvent;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::store::SimStore;

/// Microseconds between two looks at what is left on the store.
const EVACUATION_INTERVAL: u64 = 200_000;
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
        if self.ext.admin_errors.absent.is_some() {
            return Ok(());
        }
        // The scheduler waits before it gives a store up.
        let patience = if self.settings.ext.auto_schedule { SCHEDULERS_PATIENCE } else { 0 };
        let until = self.heal_at + late + patience;
        self.ext.admin_errors.absent = Some(Absent { store, until });
        self.power_fails(store, until.as_micros() - self.clock.now().as_micros(), SimStore::crash);
        if !self.settings.ext.auto_schedule {
            self.push_in(EVACUATION_INTERVAL, ExtEvent::Evacuate);
        }
        Ok(())
    }

    /// Is this store not to be started yet?
    pub(crate) fn is_absent(&self, store: u64) -> bool {
        self.ext.admin_errors.absent.is_some_and(|absent| absent.store == store && self.clock.now() < absent.until)
    }

    /// What is left on the store that was given up is moved away.
    pub(crate) fn on_evacuate(&mut self) -> Result<(), Broken> {
        let Some(Absent { store, until }) = self.ext.admin_errors.absent else { return Ok(()) };
        if self.clock.now() >= until {
            return Ok(());
        }
        self.current = 0;
        self.push_in(EVACUATION_INTERVAL, ExtEvent::Evacuate);
        let now_ms = self.clock.now().as_micros() / 1000;
        for region in self.scheduler.regions() {
            let has_peer = |store: u64| region.peers.iter().any(|peer| peer.store_id == store);
            if !has_peer(store) || self.scheduler.is_leaving(region.id, store) {
                continue;
            }
            let free: Vec<u64> = self.stores.keys().copied().filter(|other| !has_peer(*other)).collect();
            let kind = match self.ext.admin_errors.rng.pick(&free) {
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
    pub(crate) fn note_return(&mut self, store: u64) {
        let Some(sim_store) = self.stores.get(&store) else { return };
        if self.ext.admin_errors.absent.take_if(|absent| absent.store == store).is_none() {
            return;
        }
        let regions = self.scheduler.regions();
        let states = sim_store.region_states();
        let peers = states.iter().filter(|state| state.state() != PeerState::Tombstone);
        for own in peers.filter_map(|state| state.region.as_ref()) {
            let known = regions.iter().find(|region| region.id == own.id);
            let wanted = known.is_some_and(|region| region.peers.iter().any(|peer| peer.store_id == store));
            self.ext.admin_errors.counters.brought_back += 1;
            self.ext.admin_errors.counters.unwanted += u64::from(!wanted);
        }
    }
}
