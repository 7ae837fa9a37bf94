//! Most stores are lost permanently, with their disks. The administrator declares them lost, and the rest recover.
//!
//! Data that only they had is gone, so the checkers start afresh. One invariant spans the loss, S-LEFT: a committed
//! entry stays committed if a surviving store has it on disk. If the survivors lose their logs too, one must have
//! applied it.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use proto::keyspace::of_region;
use proto::metapb::Region;
use proto::raft_serverpb::{PeerState, RaftApplyState};
use raftstore::keys;
use raftstore::region::peer_on_store;
use storage::Cf;

use crate::ext::ExtEvent;
use crate::ext::damage::File;
use crate::rng::SeededRng;
use crate::sim::checks::applied_state::AppliedStates;
use crate::sim::checks::quorum::QuorumCheck;
use crate::sim::checks::regions::RegionRecords;
use crate::sim::checks::tombstones::Tombstones;
use crate::sim::client::Client;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::event::Event;
use crate::sim::store::SimStore;
use crate::view::{DurableEntry, PeerKey, PeerView};

/// A store must be silent for half a minute before it can be declared lost.
const PATIENCE: u64 = 31_000_000;
/// The virtual microseconds over which stores are declared lost, and in which survivors may crash.
const TURMOIL: u64 = 15_000_000;

/// The index and term of each region's last committed entry that survives. Without a log, the term is 0.
pub(crate) type SurvivingEntries = BTreeMap<u64, (u64, u64)>;

impl Simulation {
    /// Removes most stores, unless that would leave a region without a complete replica.
    pub(crate) fn lose_most_stores(&mut self) -> Result<(), Broken> {
        let mut lost = self.draw_lost();
        if lost.is_empty() {
            return Ok(());
        }
        self.check_history()?;
        for damage in self.stores.values_mut().filter_map(|store| store.ext.damage.as_mut()) {
            damage.until = Some(self.clock.now());
        }
        let left = if self.settings.ext.combined && SeededRng::stream(self.seed, "lost logs").chance(400) {
            lost = lost.into_iter().take(1).collect();
            self.lose_all_logs(&lost)?
        } else {
            self.committed_and_left(&lost)
        };
        for id in &lost {
            self.power_fails(*id, 0, SimStore::crash);
            self.lost.extend(self.stores.remove_entry(id));
            let given_up_in = self.crash_rng.within(PATIENCE..=PATIENCE + TURMOIL);
            self.push_in(given_up_in, ExtEvent::GiveUp { store: *id });
        }
        self.members.lost += lost.len() as u64;
        self.note("lost for good", 0, 0, vec![("stores", format!("{:?}", Vec::from_iter(&lost)).into())]);
        for (id, incarnation) in self.stores.values().map(|store| (store.id, store.incarnation)).collect::<Vec<_>>() {
            let micros = self.crash_rng.within(0..=PATIENCE + 2 * TURMOIL);
            self.push_in(micros, Event::Die { store: id, incarnation });
        }
        self.forget_the_past();
        self.scheduler.run_by_itself(false);
        self.ext.surviving = Some(left);
        Ok(())
    }

    /// The survivors lose their logs, and the administrator accepts that. Returns the highest applied indexes.
    fn lose_all_logs(&mut self, lost: &BTreeSet<u64>) -> Result<SurvivingEntries, Broken> {
        let mut highest = SurvivingEntries::new();
        let regions = self.newest_regions();
        for id in Vec::from_iter(self.stores.keys().copied().filter(|id| !lost.contains(id))) {
            self.stores.entry(id).and_modify(|it| (it.ext.damage, it.ext.is_loss_accepted) = (None, true));
            self.stores.entry(id).and_modify(|it| it.ext.kept.clear());
            self.damage(id, &File::Log, None)?;
            let (store, states) = (&self.stores[&id], self.stores[&id].region_states());
            let whole = states.iter().filter(|state| state.state() == PeerState::Normal);
            for own in whole.filter_map(|state| state.region.as_ref()).filter(|own| is_member(&regions, own, id)) {
                let record = store.engines.kv.durable(Cf::Raft, &keys::apply_state(own.id)).unwrap_or_default();
                let applied = RaftApplyState::decode(record).expect("invariant: an apply state decodes").applied_index;
                let (index, _) = highest.entry(own.id).or_default();
                *index = applied.max(*index);
            }
        }
        Ok(highest)
    }

    /// A store forgets the administrator's consent when it stops.
    pub(crate) fn repeat_consent(&self, store: u64) {
        let store = self.stores.get(&store).filter(|store| store.ext.is_loss_accepted);
        store.into_iter().flat_map(|store| &store.running).for_each(|running| running.parts.router.accept_loss());
    }

    /// Draws at least half of the stores. The survivors have a complete replica of each region, and no stale peer,
    /// which would be destroyed whatever it holds.
    fn draw_lost(&mut self) -> BTreeSet<u64> {
        let regions = self.newest_regions();
        let all: Vec<u64> = self.stores.keys().copied().collect();
        for _ in 0..10 {
            // Recovery waits for a store with a corrupted replica, until that store is removed too.
            let is_corrupted =
                |store: &&SimStore| store.region_states().iter().any(|it| it.state() == PeerState::Unavailable);
            let mut lost: BTreeSet<u64> = self.stores.values().filter(is_corrupted).map(|store| store.id).collect();
            while 2 * lost.len() < all.len() {
                lost.extend(self.crash_rng.pick(&all));
            }
            let left: Vec<&SimStore> = self.stores.values().filter(|store| !lost.contains(&store.id)).collect();
            let is_known = |store: &SimStore| store.regions().iter().all(|own| is_member(&regions, own, store.id));
            let is_left = |region: &Region| left.iter().any(|store| self.has_whole(region, store));
            if left.iter().all(|store| is_known(store)) && regions.iter().all(is_left) {
                return lost;
            }
        }
        BTreeSet::new()
    }

    /// Whether a store has all keys of a region, and its log no committed conf change that it has yet to apply.
    fn has_whole(&self, region: &Region, store: &SimStore) -> bool {
        let version = |region: &Region| region.region_epoch.unwrap_or_default().version;
        let states = store.region_states();
        let whole = states.iter().filter(|state| matches!(state.state(), PeerState::Normal | PeerState::Merging));
        let own = whole.filter_map(|state| state.region.as_ref()).find(|own| own.id == region.id);
        let peer = self.view.peers.get(&PeerKey { store: store.id, region: region.id });
        let commit = self.view.region(region.id).map(|peer| peer.commit).max().unwrap_or_default();
        let is_at_rest =
            peer.is_some_and(|peer| peer.log.changes(peer.applied + 1, peer.last.min(commit)).next().is_none());
        // Flashbacks and merges that were rolled back change the version, but not the range.
        let has_same_keys = |own: &Region| match self.ext.transactions.env.is_combined {
            true => {
                (&own.start_key, &own.end_key, of_region(own))
                    == (&region.start_key, &region.end_key, of_region(region))
            }
            false => version(own) == version(region),
        };
        own.is_some_and(has_same_keys) && is_at_rest
    }

    fn committed_and_left(&self, lost: &BTreeSet<u64>) -> SurvivingEntries {
        let regions: BTreeSet<u64> = self.view.peers.keys().map(|key| key.region).collect();
        let left_of = |region: u64| {
            let knows_most = self.view.region(region).max_by_key(|peer| peer.commit)?;
            let stores = self.stores.values().filter(|store| !lost.contains(&store.id));
            let replica = |store: &SimStore| {
                let own = store.regions().into_iter().find(|own| own.id == region)?;
                peer_on_store(&own, store.id).map(|peer| peer.id)
            };
            let replicas: Vec<_> = stores.filter_map(|store| Some((store, replica(store)?))).collect();
            let is_left = |(index, term): &(u64, u64)| {
                let entry = |(store, peer): &(&SimStore, u64)| store.durable().entry(region, *peer, *index);
                replicas.iter().any(|replica| entry(replica) == DurableEntry::Term(*term))
            };
            let committed = (knows_most.log.first()..=knows_most.commit).rev();
            committed.filter_map(|index| Some((index, knows_most.log.term(index)?))).find(is_left)
        };
        regions.into_iter().filter_map(|region| Some((region, left_of(region)?))).collect()
    }

    /// Resets the clients and the checkers, which remember data that may be lost.
    fn forget_the_past(&mut self) {
        self.clients.clear();
        self.ext.transactions.tasks.abandon_clients();
        self.outstanding.clear();
        self.answers.take();
        self.invariants.forget_the_past();
        self.applied_states = AppliedStates::default();
        self.region_records = RegionRecords::default();
        self.region_history.forget_the_past();
        self.tombstones = Tombstones::default();
        self.ext.merges.forget_the_past();
        self.quorum = QuorumCheck::default();
        self.stores.values_mut().for_each(|store| store.checked = None);
    }

    /// The administrator declares a store lost, and retries until the scheduler accepts that.
    pub(crate) fn on_give_up(&mut self, store: u64) -> Result<(), Broken> {
        let taken = self.scheduler.give_up(store, self.clock.now().as_micros() / 1000);
        self.note("give up", store, 0, vec![("taken", u64::from(taken).into())]);
        if !taken {
            self.push_in(1_000_000, ExtEvent::GiveUp { store });
        }
        Ok(())
    }

    /// Runs the scheduler after a store heartbeat. Clients drop their region caches, which may name only lost stores.
    pub(crate) fn schedule_recovery(&mut self, store: u64, now_ms: u64) {
        self.clients.values_mut().for_each(Client::forget_regions);
        for (store, order) in self.scheduler.look_around(store, now_ms).1 {
            self.send_operator_step(store, order);
        }
    }

    /// Checks S-LEFT once the cluster has settled.
    pub(crate) fn check_surviving(&self) -> Result<(), Broken> {
        for (region, (index, term)) in
            self.ext.surviving.iter().flatten().filter(|(region, _)| !self.ext.merges.is_absorbed(**region))
        {
            let has = |peer: &PeerView| {
                peer.log.term(*index).filter(|_| *term != 0).map_or(peer.truncated >= *index, |own| own == *term)
            };
            let peers: Vec<&PeerView> = self.view.region(*region).collect();
            if peers.is_empty() || !peers.iter().all(|peer| has(peer)) {
                let details = format!(
                    "region {region}: committed entry {index} of term {term} was on a surviving store, but is lost"
                );
                return Err(Broken::safety("S-LEFT", details));
            }
        }
        Ok(())
    }
}

/// Does the newest state of a region have its peer on a store?
fn is_member(regions: &[Region], own: &Region, store: u64) -> bool {
    let id = |region: &Region| peer_on_store(region, store).map(|peer| peer.id);
    regions.iter().any(|region| region.id == own.id && id(region) == id(own))
}
