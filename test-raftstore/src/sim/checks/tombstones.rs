//! The invariants of removed peers.
//!
//! | Id | Invariant |
//! |---|---|
//! | S-TOMB | a destroyed peer leaves no log, apply state or data, and only a peer with a larger id replaces it |
//! | S-MEMBER | a live peer is in its region's list of peers |

use std::collections::BTreeMap;

use proto::metapb::Region;
use proto::raft_serverpb::{PeerState, RegionLocalState};
use raftstore::keys;
use raftstore::region::contains_key;
use storage::{Cf, Reader};

use crate::show::{Show, counted};
use crate::sim::disk::{SimDisk, pairs};
use crate::sim::driver::{Broken, Simulation};
use crate::sim::event::Event;
use crate::sim::finish::RunPhase;
use crate::sim::hooks;
use crate::sim::members::is_joint;
use crate::sim::store::SimStore;
use crate::sim::store::records::in_use;

/// The peers that were removed from each store.
#[derive(Debug, Default)]
pub struct Tombstones {
    /// The largest id of a removed peer, by store and region.
    removed: BTreeMap<(u64, u64), u64>,
    /// The last live peer, by store and region.
    working: BTreeMap<(u64, u64), u64>,
    /// The last joint configuration seen of each region, by conf_ver.
    joint: BTreeMap<u64, u64>,
}

impl Tombstones {
    /// Checks a store's records. Returns the numbers of new tombstones, re-added peers and joint configurations.
    ///
    /// # Errors
    /// A removed peer has returned, or a live peer is not a member.
    pub fn check(
        &mut self,
        store: u64,
        states: &[RegionLocalState],
    ) -> Result<(u64, u64, u64), (&'static str, String)> {
        let mut new = (0, 0, 0);
        for state in states {
            let Some(region) = &state.region else { continue };
            let place = (store, region.id);
            let removed_id = self.removed.get(&place).copied().unwrap_or_default();
            if state.state() == PeerState::Tombstone {
                let id = state.removed_records.first().map_or(0, |peer| peer.id);
                if id < removed_id {
                    return Err((
                        "S-TOMB",
                        format!(
                            "store {store}: the tombstone of peer {id} of {} replaced that of newer peer {removed_id}",
                            region.show()
                        ),
                    ));
                }
                new.0 += u64::from(id > removed_id);
                self.removed.insert(place, id);
                continue;
            }
            let Some(own) = region.peers.iter().find(|peer| peer.store_id == store) else {
                let (region, state) = (region.show(), state.state().as_str_name());
                return Err(("S-MEMBER", format!("store {store} has {region} in state {state}, but is not a member")));
            };
            if own.id <= removed_id {
                return Err((
                    "S-TOMB",
                    format!(
                        "store {store} has peer {} of {} after it removed peer {removed_id}",
                        own.id,
                        region.show()
                    ),
                ));
            }
            let before = self.working.insert(place, own.id);
            new.1 += u64::from(removed_id > 0 && before != Some(own.id));
            new.2 += u64::from(self.is_newly_joint(region));
        }
        Ok(new)
    }

    /// Whether this is a tombstone that was not seen before.
    fn is_new(&self, store: u64, state: &RegionLocalState) -> bool {
        let region = state.region.as_ref().map_or(0, |region| region.id);
        let id = state.removed_records.first().map_or(0, |peer| peer.id);
        state.state() == PeerState::Tombstone
            && self.removed.get(&(store, region)).is_none_or(|removed_id| id > *removed_id)
    }

    fn is_newly_joint(&mut self, region: &Region) -> bool {
        let conf_ver = region.region_epoch.unwrap_or_default().conf_ver;
        is_joint(region) && self.joint.insert(region.id, conf_ver).is_none_or(|before| before < conf_ver)
    }
}

/// Checks that nothing but its tombstone is left of a region whose peer is gone.
///
/// # Errors
/// What is left.
pub fn check_destroyed(raft: &SimDisk, kv: &SimDisk, region: u64) -> Result<(), String> {
    let log = raft.cursor(Cf::Default, Some(&keys::raft_log(region, 0)), Some(&keys::raft_log(region, u64::MAX)));
    let entries = log.map(|log| pairs(log).len()).unwrap_or_default();
    let apply = kv.get(Cf::Raft, &keys::apply_state(region)).ok().flatten();
    match entries == 0 && apply.is_none() {
        true => Ok(()),
        false => Err(format!(
            "the removed peer of region {region} has left {} and {} apply state",
            counted(entries, "log entry", "log entries"),
            if apply.is_some() { "its" } else { "no" }
        )),
    }
}

/// Checks that a range holds no data but that of these regions.
///
/// # Errors
/// A key that is left.
pub fn check_no_data(kv: &SimDisk, range: &Region, regions: &[&Region]) -> Result<(), String> {
    let upper = (!range.end_key.is_empty()).then_some(&range.end_key[..]);
    for cf in Cf::DATA {
        let Ok(cursor) = kv.cursor(cf, Some(&range.start_key), upper) else { continue };
        let left = pairs(cursor).into_iter().map(|(key, _)| key);
        let mut left = left.filter(|key| !regions.iter().any(|region| contains_key(region, key)));
        if let Some(key) = left.next() {
            return Err(format!(
                "key {} remains in CF {}, but belongs to no region of the store",
                key.show(),
                cf.name()
            ));
        }
    }
    Ok(())
}

impl Simulation {
    /// Checks the tombstones and members of a store that has written. Sometimes crashes a store just after it has
    /// written a tombstone, to interrupt the cleanup.
    pub(crate) fn check_members(&mut self, store: u64, states: &[RegionLocalState]) -> Result<(), Broken> {
        let Some(sim_store) = self.stores.get(&store) else { return Ok(()) };
        let incarnation = sim_store.incarnation;
        let broken = |(id, details)| Broken::safety(id, details);
        let added = states.iter().filter(|state| self.tombstones.is_new(store, state));
        for region in added.filter_map(|state| state.region.as_ref()).filter(|region| !region.peers.is_empty()) {
            let left = check_no_data(&sim_store.engines.kv, region, &in_use(states));
            left.map_err(|details| {
                broken(("S-TOMB", format!("store {store} removed its peer of {}: {details}", region.show())))
            })?;
        }
        // The stores that applied the removal may have been lost.
        if self.lost.is_empty() {
            let added = states.iter().filter(|state| self.tombstones.is_new(store, state));
            let mut added = added.filter(|it| !it.region.iter().any(|it| hooks::is_retired(self, it.id)));
            let ended = added.try_for_each(|state| self.region_records.check_end(state));
            ended.map_err(|details| broken(("S-END", format!("store {store}: {details}"))))?;
        }
        let (tombstones, returned, joint) = self.tombstones.check(store, states).map_err(broken)?;
        self.members.returned += returned;
        self.members.joint += joint;
        if tombstones > 0 && self.phase == RunPhase::Faults && self.crash_rng.chance(self.targeted_crash_permille) {
            self.members.ambushed += 1;
            let micros = self.crash_rng.within(0..=2_000);
            self.push_in(micros, Event::Die { store, incarnation });
        }
        Ok(())
    }

    /// At the end nothing is left of removed peers.
    pub(crate) fn check_destroyed_peers(&self) -> Result<(), Broken> {
        self.stores.values().try_for_each(|store| {
            let broken = |details: String| Broken::safety("S-TOMB", format!("store {}: {details}", store.id));
            tombstones(store)
                .into_iter()
                .try_for_each(|region| check_destroyed(&store.engines.raft, &store.engines.kv, region).map_err(broken))
        })
    }
}

fn tombstones(store: &SimStore) -> Vec<u64> {
    let states = store.region_states();
    let tombstones = states.iter().filter(|state| state.state() == PeerState::Tombstone);
    tombstones.filter_map(|state| state.region.as_ref()).map(|region| region.id).collect()
}
