//! The disk states of all stores that this one hears, and what they mean for a region's quorum.
//!
//! Owner: shared; the store machine records the states of other stores. While no disk is short of space, a write takes
//! no lock here.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
};

use proto::metapb::{Peer, Region};
use storage::{Error, Result};

use super::{DiskMonitor, DiskState, LocalDisk};
use crate::membership::conf_state;

/// What a store knows of its own disk and of the others'.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    pub(crate) local: Arc<LocalDisk>,
    pub(crate) monitor: DiskMonitor,
    /// By store id. A store that is not heard has no entry.
    others: Mutex<BTreeMap<u64, DiskState>>,
    is_other_short: AtomicBool,
    /// By region: the followers that do not respond to the leader here, although their stores may be heard.
    silent: Mutex<BTreeMap<u64, Vec<u64>>>,
}

impl Disks {
    /// Records another store's state, or with `None` that it is no longer heard.
    pub(crate) fn record(&self, store_id: u64, state: Option<DiskState>) {
        let mut others = self.others();
        match state {
            Some(state) => others.insert(store_id, state),
            None => others.remove(&store_id),
        };
        self.is_other_short.store(others.values().any(|state| *state != DiskState::Normal), Ordering::Relaxed);
    }

    /// Records the followers that cannot help a region's quorum.
    pub(crate) fn set_silent(&self, region_id: u64, peer_ids: Vec<u64>) {
        match peer_ids.is_empty() {
            true => self.silent().remove(&region_id),
            false => self.silent().insert(region_id, peer_ids),
        };
    }

    /// Whether any known disk is short of space.
    pub(crate) fn is_any_short(&self) -> bool {
        self.is_other_short.load(Ordering::Relaxed) || self.local.state() != DiskState::Normal
    }

    /// Whether this store or another store of the region is full.
    pub(crate) fn has_full_replica(&self, region: &Region) -> bool {
        self.local.state() == DiskState::Full || !self.stores_at(region, DiskState::Full).is_empty()
    }

    /// Whether the leader on this store cannot commit without a full follower. A silent follower is no help.
    pub(crate) fn needs_full_follower(&self, region: &Region, leader: &Peer) -> bool {
        self.needs_full_except(region, leader, |_| false)
    }

    /// Like [`Disks::needs_full_follower`], but the exempt peers, by id, count even if they are full.
    pub(crate) fn needs_full_except(&self, region: &Region, leader: &Peer, is_exempt: impl Fn(u64) -> bool) -> bool {
        if self.stores_at(region, DiskState::Full).is_empty() {
            return false;
        }
        let silent = self.silent().get(&region.id).cloned().unwrap_or_default();
        let counts =
            |peer: &Peer| self.state_of(peer).is_some_and(|state| state != DiskState::Full || is_exempt(peer.id));
        !is_quorum(region, |peer| peer.id == leader.id || (counts(peer) && !silent.contains(&peer.id)))
    }

    /// Checks that the leader on this store, and a quorum, have space for a write.
    pub(crate) fn check_write(&self, region: &Region, leader: &Peer, adds_data: bool) -> Result<()> {
        self.local.check_write(adds_data)?;
        let (state, problem) = if self.needs_full_follower(region, leader) {
            (DiskState::Full, "full; free disk space there, and start any store that is down")
        } else if adds_data && !is_quorum(region, |peer| self.state_of(peer) < Some(DiskState::AlmostFull)) {
            (DiskState::AlmostFull, "almost full; delete data or free disk space")
        } else {
            return Ok(());
        };
        let (id, stores) = (region.id, self.stores_at(region, state));
        let message = format!("region {id} has no quorum without stores {stores:?}, whose disks are {problem}");
        Err(Error::DiskFull { message })
    }

    /// The region's other stores that are in `state` or a worse one.
    fn stores_at(&self, region: &Region, state: DiskState) -> Vec<u64> {
        region.peers.iter().filter(|peer| self.state_of(peer) >= Some(state)).map(|peer| peer.store_id).collect()
    }

    /// The state of another store, if it is heard.
    pub(crate) fn state_of(&self, peer: &Peer) -> Option<DiskState> {
        self.others().get(&peer.store_id).copied()
    }

    fn silent(&self) -> MutexGuard<'_, BTreeMap<u64, Vec<u64>>> {
        self.silent.lock().expect("invariant: the lock is not poisoned")
    }

    fn others(&self) -> MutexGuard<'_, BTreeMap<u64, DiskState>> {
        self.others.lock().expect("invariant: the lock is not poisoned")
    }
}

/// Whether the selected peers are a majority of the voters, in both halves of a joint configuration.
fn is_quorum(region: &Region, is_selected: impl Fn(&Peer) -> bool) -> bool {
    let configuration = conf_state(region);
    [configuration.voters, configuration.voters_outgoing].iter().all(|voters| {
        let selected = region.peers.iter().filter(|peer| voters.contains(&peer.id) && is_selected(peer));
        voters.is_empty() || 2 * selected.count() > voters.len()
    })
}

#[cfg(test)]
mod tests {
    use proto::metapb::PeerRole::{self, DemotingVoter, IncomingVoter, Learner, Voter};

    use super::*;

    #[test]
    fn both_halves_of_a_joint_configuration_need_space_and_learners_do_not() {
        let peer = |(id, role): (u64, PeerRole)| Peer { id, store_id: id, role: role as i32, ..Default::default() };
        let peers = (1..).zip([Voter, Voter, DemotingVoter, IncomingVoter, Learner]).map(peer).collect();
        let region = Region { peers, ..Default::default() };
        for state in [DiskState::AlmostFull, DiskState::Full] {
            let admits = |short: [u64; 2]| {
                let disks = Disks::default();
                (2..=5).for_each(|id| disks.record(id, Some(DiskState::Normal)));
                short.into_iter().for_each(|id| disks.record(id, Some(state)));
                disks.check_write(&region, &region.peers[0], true).is_ok()
            };
            assert_eq!([[2, 3], [2, 4], [2, 5], [3, 4]].map(admits), [false, false, true, true]);
        }
    }
}
