//! What happens now and then, in some seeds and not in others, so that both are seen. Each kind is drawn from a stream of its own.
//!
//! | kind | what happens |
//! |---|---|
//! | lending | a thread that brings a message lets the peer work at once (`pollers.rs`) |
//! | following | somebody wants to know what is written to a region (`feed_check.rs`) |
//! | stopping | a store is stopped in order, as for an upgrade |
//! | telling | a store's transport tells it that another store cannot be reached |
//! | replacing | while a peer stands for election against somebody who reads under a lease, other voters' processes are replaced in a moment |
//! | resting | after the faults nobody asks for anything for a while: what a replica has missed has to come by itself |
//!
//! S-HAND-OVER: a peer that says that it has handed over, because its store is about to stop, owes no client an answer, and leads only if nobody else can.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use raftstore::event::Interest;

use super::driver::{Broken, Simulation};
use super::event::Event;
use super::finish::Stage;
use super::options::Options;
use super::store::SimStore;
use crate::rng::SeededRng;
use crate::show::counted;
use crate::verdict::FailureKind;
use crate::view::{PeerKey, PeerRole, PeerView};

/// Which of them a seed sees.
pub struct Occasions {
    /// Whether pollers are lent.
    pub lending: bool,
    following: Option<SeededRng>,
    stopping: Option<SeededRng>,
    telling: Option<SeededRng>,
    replacing: Option<SeededRng>,
    /// Whether everybody rests when the faults are over.
    pub resting: bool,
}

impl Occasions {
    /// Those of a seed. A test that does everything itself sees none.
    pub fn draw(seed: u64, options: &Options) -> Self {
        let draw = |kind| Some(SeededRng::stream(seed, kind)).filter(|_| !options.scripted);
        let half = |kind| draw(kind).and_then(|mut rng| rng.chance(500).then_some(rng));
        Self {
            lending: half("lending").is_some(),
            following: half("following"),
            stopping: half("stopping"),
            telling: half("telling"),
            replacing: half("replacing"),
            resting: half("resting").is_some() && !options.transactions && !options.most_are_lost,
        }
    }
}

/// Regions of which a store was told that they are handed over.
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

/// Looks at a peer that says that it has handed over.
///
/// # Errors
/// What it has still to do.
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
    /// Something may happen to a region's peer on this store, or to the store.
    pub(super) fn on_occasion(&mut self, store: u64, region: u64) {
        let Some(sim_store) = self.stores.get(&store) else { return };
        let (incarnation, Some(running)) = (sim_store.incarnation, &sim_store.running) else { return };
        let router = running.parts.router.clone();
        if self.occasions.following.as_mut().is_some_and(|rng| rng.chance(700)) {
            // A region that is gone meanwhile cannot be followed.
            let _ = router.follow(region, Interest::Replaced);
        }
        let stops = self.occasions.stopping.as_mut();
        let patience = stops.and_then(|rng| rng.chance(150).then(|| rng.within(1_000..=1_000_000)));
        let Some(patience) = patience else { return };
        for region in router.region_ids() {
            let handed_over = running.handed_over.clone();
            router.hand_over(region, Box::new(move || handed_over.add(region)));
        }
        self.note("stopping", store, 0, Vec::new());
        self.push_in(patience, Event::Die { store, incarnation });
    }

    /// A peer stands for election. Who had promised somebody else to elect nobody must not have forgotten it after a restart.
    pub(super) fn on_candidate(&mut self, key: PeerKey) {
        let reads = |store: &SimStore| {
            store.running.as_ref().is_some_and(|running| running.parts.router.leases().term_of(key.region).is_some())
        };
        let others = self.stores.values().filter(|store| store.id != key.store);
        let (readers, voters): (Vec<&SimStore>, Vec<&SimStore>) = others.partition(|store| reads(store));
        let voters: Vec<(u64, u64)> = voters.iter().map(|store| (store.id, store.incarnation)).collect();
        let is_time = !readers.is_empty() && self.stage == Stage::Faults;
        if is_time && self.occasions.replacing.as_mut().is_some_and(|rng| rng.chance(700)) {
            for (store, incarnation) in voters {
                self.push_in(1, Event::Replace { store, incarnation });
            }
        }
    }

    /// A message to a store was lost, because there is no way to it: its sender may notice.
    pub(super) fn on_unreachable(&mut self, from: u64, to: u64) {
        let notices = self.occasions.telling.as_mut().is_some_and(|rng| rng.chance(50));
        let running = self.stores.get(&from).and_then(|store| store.running.as_ref()).filter(|_| notices);
        if let Some(running) = running {
            running.parts.router.unreachable(to);
        }
    }

    /// Looks at a peer that has worked, and may have said that it has handed over.
    pub(super) fn check_hand_over(&self, key: PeerKey) -> Result<(), Broken> {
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
