//! Runs with merges: an administrator who merges neighbours, crashes in the middle of merges, and their invariants.
//!
//! | id | rule |
//! |---|---|
//! | S-MERGE | a merge is committed or rolled back, never both: no store has a later state of an absorbed region |
//! | L-MERGE | after healing, no region stays frozen, and no peer of an absorbed region remains |
//!
//! `region_history.rs` checks what each command makes of a region.

use std::collections::{BTreeMap, BTreeSet};

use proto::merge::{boundary_obstacle, obstacle};
use proto::metapb::{PeerRole, Region};
use proto::raft_cmdpb::AdminRequest;
use proto::raft_serverpb::{PeerState, RegionLocalState};
use raftstore::ext::merge;
use raftstore::region::peer_on_store;
use scheduler::state::OperatorKind;

use crate::rng::SeededRng;
use crate::show::Show;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::event::Event;
use crate::sim::finish::RunPhase;

/// What the merges of a run came to.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct MergeCounters {
    /// Merges that were prepared.
    pub prepared: u64,
    /// Merges that were committed.
    pub committed: u64,
    /// Sources that a store absorbed with a snapshot of the target.
    pub by_snapshot: u64,
    /// Sources that a store destroyed with their data, because its target had skipped the merge.
    pub left_behind: u64,
}

/// What was seen of merges.
pub(crate) struct Merges {
    rng: SeededRng,
    /// The version at which each absorbed region was frozen.
    absorbed: BTreeMap<u64, u64>,
    /// The highest version of each region.
    versions: BTreeMap<u64, u64>,
    /// The region and index of each `PrepareMerge`.
    prepared: BTreeSet<(u64, u64)>,
    /// The store and region of each frozen replica.
    frozen: BTreeSet<(u64, u64)>,
    counters: MergeCounters,
}

impl Merges {
    pub(crate) fn new(seed: u64) -> Self {
        let (absorbed, versions, prepared, frozen, counters) = Default::default();
        Self { rng: SeededRng::stream(seed, "merges"), absorbed, versions, prepared, frozen, counters }
    }

    pub(crate) fn is_absorbed(&self, region_id: u64) -> bool {
        self.absorbed.contains_key(&region_id)
    }

    /// A merge that only lost stores had committed is undone.
    pub(crate) fn forget_the_past(&mut self) {
        self.absorbed.clear();
        self.versions.clear();
    }

    /// Checks a store's records. Returns whether one of its replicas has just frozen.
    fn check(&mut self, store: u64, states: &[RegionLocalState]) -> Result<bool, String> {
        let mut has_frozen = false;
        for state in states {
            let Some(region) = state.region.as_ref().filter(|region| !region.peers.is_empty()) else { continue };
            let version = region.region_epoch.unwrap_or_default().version;
            let newest = *self.versions.entry(region.id).and_modify(|it| *it = version.max(*it)).or_insert(version);
            if merge::is_absorbed(state) {
                self.absorbed.insert(region.id, version);
            }
            if self.absorbed.get(&region.id).is_some_and(|frozen_at| *frozen_at < newest) {
                return Err(format!("store {store} has {}, whose merge was committed and rolled back", region.show()));
            }
            if let (PeerState::Merging, Some(merge)) = (state.state(), &state.merge_state) {
                self.prepared.insert((region.id, merge.commit));
                has_frozen |= self.frozen.insert((store, region.id));
            } else if self.frozen.remove(&(store, region.id)) && self.is_absorbed(region.id) {
                self.count_end(state, states);
            }
        }
        Ok(has_frozen)
    }

    fn count_end(&mut self, source: &RegionLocalState, states: &[RegionLocalState]) {
        match source.merge_state.as_ref().and_then(|merge| merge.target.as_ref()) {
            Some(target) => {
                let record = crate::sim::store::records::of_region(states, target.id);
                self.counters.by_snapshot += u64::from(record.is_some_and(|it| it.state() == PeerState::Applying));
            }
            None => self.counters.left_behind += 1,
        }
    }
}

impl Simulation {
    /// What the merges have come to so far.
    pub fn merge_counters(&self) -> MergeCounters {
        let (prepared, committed) = (self.ext.merges.prepared.len() as u64, self.ext.merges.absorbed.len() as u64);
        MergeCounters { prepared, committed, ..self.ext.merges.counters }
    }

    /// The administrator's next merge and its source; `None` leaves the choice to `sim/admin.rs`.
    pub(crate) fn draw_merge(&mut self) -> Option<(Region, AdminRequest)> {
        if !self.settings.ext.merges || self.ext.merges.rng.chance(400) {
            return None;
        }
        let regions = self.scheduler.regions();
        let pairs = regions.windows(2).flat_map(|pair| [(&pair[0], &pair[1]), (&pair[1], &pair[0])]);
        let (aligned, others): (Vec<_>, Vec<_>) =
            pairs.partition(|(source, target)| obstacle(source, target).is_none());
        let choice = if aligned.is_empty() || self.ext.merges.rng.chance(100) { &others } else { &aligned };
        let &(source, target) = self.ext.merges.rng.pick(choice)?;
        if let Some(kind) = next_alignment(source, target).filter(|_| self.settings.conf_changes) {
            self.scheduler.add_operator(source.id, kind, self.clock.now().as_micros() / 1000);
        }
        Some((source.clone(), merge::prepare(target.clone())))
    }

    /// Checks S-MERGE on a store's records. A store that has just frozen a replica may crash, and so miss the commit.
    pub(crate) fn check_merges(&mut self, store: u64, states: &[RegionLocalState]) -> Result<(), Broken> {
        let checked = self.ext.merges.check(store, states);
        let has_frozen = checked.map_err(|details| Broken::safety("S-MERGE", details))?;
        if has_frozen && self.phase == RunPhase::Faults && self.ext.merges.rng.chance(self.targeted_crash_permille) {
            let (incarnation, micros) = (self.stores[&store].incarnation, self.ext.merges.rng.within(0..=15_000));
            self.push_in(micros, Event::Die { store, incarnation });
        }
        Ok(())
    }

    /// Why the merges are not over, if they are not.
    pub(crate) fn unfinished_merge(&self) -> Option<(&'static str, String)> {
        let mut frozen = self.ext.merges.frozen.iter().filter(|(store, _)| self.stores.contains_key(store));
        let frozen = frozen.next().map(|(store, region)| format!("region {region} is still frozen on store {store}"));
        let orphan = self.stores.values().find_map(|store| {
            let router = &store.running.as_ref()?.parts.router;
            let region = self.ext.merges.absorbed.keys().find(|region| router.has_peer(**region))?;
            Some(format!("store {} still has a peer of absorbed region {region}", store.id))
        });
        frozen.or(orphan).map(|reason| ("L-MERGE", reason))
    }
}

/// An operator that brings the source's replicas closer to the target's.
fn next_alignment(source: &Region, target: &Region) -> Option<OperatorKind> {
    let role_on = |region, store_id| peer_on_store(region, store_id).map(|peer| peer.role());
    let missing = target.peers.iter().find(|peer| role_on(source, peer.store_id) != Some(peer.role()));
    let surplus = source.peers.iter().find(|peer| role_on(target, peer.store_id).is_none());
    let add =
        missing.map(|it| OperatorKind::AddPeer { store_id: it.store_id, learner: it.role() == PeerRole::Learner });
    let remove = surplus.map(|peer| OperatorKind::RemovePeer { store_id: peer.store_id });
    add.or(remove).filter(|_| boundary_obstacle(source, target).is_none())
}
