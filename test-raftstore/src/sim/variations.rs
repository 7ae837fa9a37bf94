//! Behaviours that each occur in half of the seeds. Each is drawn from a random stream of its own.
//!
//! | Variation | Behaviour |
//! |---|---|
//! | lending | the thread that delivers a message polls the peer at once (`store/pollers.rs`) |
//! | stopping | a store shuts down gracefully |
//! | telling | the transport reports unreachable stores |
//! | replacing | voters restart instantly while a candidate challenges a leaseholder |
//! | resting | clients pause after the faults, so replicas must catch up without new requests |
//!
//! S-HAND-OVER: a peer that is ready for shutdown has no pending request, and leads only if it is the sole voter.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use super::driver::{Broken, Simulation};
use super::event::Event;
use super::finish::RunPhase;
use super::hooks;
use super::settings::Settings;
use super::store::SimStore;
use crate::rng::SeededRng;
use crate::show::counted;
use crate::verdict::FailureKind;
use crate::view::{PeerKey, PeerRole, PeerView};

/// The variations of one seed.
pub struct Variations {
    /// Whether pollers are lent.
    pub lending: bool,
    stopping: Option<SeededRng>,
    telling: Option<SeededRng>,
    replacing: Option<SeededRng>,
    /// Whether the clients pause after the fault phase.
    pub resting: bool,
}

/// The random stream of the variation `kind`, if this seed has it.
pub(crate) fn in_half_of_the_seeds(seed: u64, settings: &Settings, kind: &str) -> Option<SeededRng> {
    let mut rng = SeededRng::stream(seed, kind);
    (!settings.scripted && rng.chance(500)).then_some(rng)
}

impl Variations {
    /// Draws them. A scripted run has none.
    pub fn draw(seed: u64, settings: &Settings) -> Self {
        let half = |kind| in_half_of_the_seeds(seed, settings, kind);
        Self {
            lending: half("lending").is_some(),
            stopping: half("stopping"),
            telling: half("telling"),
            replacing: half("replacing"),
            resting: half("resting").is_some(),
        }
    }
}

/// The regions whose peers have reported that they are ready for shutdown.
#[derive(Clone, Default)]
pub struct HandedOver(Arc<Mutex<BTreeSet<u64>>>);

impl HandedOver {
    fn add(&self, region: u64) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(region);
    }

    fn take(&self, region: u64) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(&region)
    }
}

/// Checks a peer that has reported that it is ready for shutdown.
///
/// # Errors
/// Its unfinished work.
fn check_handed_over(peer: &PeerView) -> Result<(), String> {
    let others = peer.voters.iter().flatten().any(|voter| *voter != peer.peer);
    match (peer.role, peer.clients) {
        (PeerRole::Leader, _) if others => {
            Err(format!("peer {} is still leader of the voters {:?}", peer.peer, peer.voters.concat()))
        }
        (PeerRole::Leader, _) | (_, 0) => Ok(()),
        (_, waiting) => {
            Err(format!("peer {} still has {}", peer.peer, counted(waiting, "pending request", "pending requests")))
        }
    }
}

impl Simulation {
    /// Sometimes shuts a store down gracefully, as an upgrade does.
    pub(crate) fn maybe_shut_down(&mut self, store: u64) {
        let Some(sim_store) = self.stores.get(&store) else { return };
        let (incarnation, Some(running)) = (sim_store.incarnation, &sim_store.running) else { return };
        let router = running.parts.router.clone();
        let stops = self.variations.stopping.as_mut();
        let patience = stops.and_then(|rng| rng.chance(150).then(|| rng.within(1_000..=1_000_000)));
        let Some(patience) = patience else { return };
        router.announce_shutdown();
        for region in router.region_ids() {
            let handed_over = running.handed_over.clone();
            router.hand_over(region, Box::new(move || handed_over.add(region)));
        }
        hooks::on_shutdown(self, store);
        self.note("stopping", store, 0, Vec::new());
        self.push_in(patience, Event::Die { store, incarnation });
    }

    /// Sometimes restarts the voters when a peer becomes a candidate. They must still honour the leader's lease.
    pub(crate) fn on_candidate(&mut self, key: PeerKey) {
        let reads = |store: &SimStore| {
            store.running.as_ref().is_some_and(|running| running.parts.router.leases().term_of(key.region).is_some())
        };
        let others = self.stores.values().filter(|store| store.id != key.store);
        let (readers, voters): (Vec<&SimStore>, Vec<&SimStore>) = others.partition(|store| reads(store));
        let voters: Vec<(u64, u64)> = voters.iter().map(|store| (store.id, store.incarnation)).collect();
        let is_time = !readers.is_empty() && self.phase == RunPhase::Faults;
        if is_time && self.variations.replacing.as_mut().is_some_and(|rng| rng.chance(700)) {
            for (store, incarnation) in voters {
                self.push_in(1, Event::Replace { store, incarnation });
            }
        }
    }

    /// Sometimes tells the sender of a dropped message that the other store is unreachable.
    pub(crate) fn on_unreachable(&mut self, from: u64, to: u64) {
        let notices = self.variations.telling.as_mut().is_some_and(|rng| rng.chance(50));
        let running = self.stores.get(&from).and_then(|store| store.running.as_ref()).filter(|_| notices);
        if let Some(running) = running {
            running.parts.router.unreachable(to);
        }
    }

    /// Checks S-HAND-OVER for a peer that was polled.
    pub(crate) fn check_hand_over(&self, key: PeerKey) -> Result<(), Broken> {
        let running = self.stores.get(&key.store).and_then(|store| store.running.as_ref());
        let Some(peer) = self.view.peers.get(&key) else { return Ok(()) };
        if !running.is_some_and(|running| running.handed_over.take(key.region)) {
            return Ok(());
        }
        check_handed_over(peer).map_err(|details| Broken {
            kind: FailureKind::Contract,
            id: "S-HAND-OVER",
            details: format!(
                "store {} region {} reported being ready for shutdown, but {details}",
                key.store, key.region
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_that_has_handed_over_has_nothing_left_to_do() {
        let peer = |role, clients, voters: &[u64]| PeerView {
            peer: 1,
            role,
            clients,
            voters: [voters.to_vec(), Vec::new()],
            ..PeerView::default()
        };
        assert_eq!(check_handed_over(&peer(PeerRole::Follower, 0, &[1, 2])), Ok(()));
        assert!(check_handed_over(&peer(PeerRole::Follower, 1, &[1, 2])).is_err());
        assert!(check_handed_over(&peer(PeerRole::Leader, 0, &[1, 2])).is_err());
        assert_eq!(check_handed_over(&peer(PeerRole::Leader, 3, &[1])), Ok(()), "nobody else can lead");
    }
}
