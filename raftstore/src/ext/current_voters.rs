//! Tracks which of a leader's voters are current, so that the scheduler knows which stores a region can do without.
//!
//! A voter is current if its log has all that was committed a few seconds ago. An entry count would not do: a busy
//! region commits thousands in a round trip, and a hundred large ones can take a minute. Learners are included, because
//! they may be about to vote.
//!
//! Owner: the peer, which publishes the result for the health report. Invariant: a voter is listed only after it has
//! acknowledged those entries to this leader.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
};

use proto::metapb;
use storage::Engine;

use crate::peer::Peer;

/// A current voter lags by at most one to two of these periods.
const PERIOD_TICKS: u64 = 30;

/// A peer's state.
#[derive(Default)]
pub(crate) struct CurrentVoters {
    /// The commit index at the start of the previous period and of this one; `None` unless it leads and is awake.
    committed: Option<[u64; 2]>,
    /// A copy of what is published, so that a tick without a change takes no lock.
    stores: Vec<u64>,
}

/// For each region that this store leads: the stores of its current voters, including this one.
#[derive(Debug, Default)]
pub(crate) struct PublishedVoters(Mutex<BTreeMap<u64, Vec<u64>>>);

impl PublishedVoters {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Vec<u64>>> {
        self.0.lock().expect("invariant: the lock is not poisoned")
    }
}

impl<E: Engine> Peer<E> {
    /// Called at every tick.
    pub(in crate::ext) fn track_current_voters(&mut self) {
        if !self.is_leader() {
            return self.withdraw_current_voters();
        }
        let index = self.node.raft.committed();
        let committed = self.ext.current_voters.committed.get_or_insert([index; 2]);
        if self.ticks.now().is_multiple_of(PERIOD_TICKS) {
            *committed = [committed[1], index];
        }
        let required = committed[0];
        self.publish_voters_with(required);
    }

    /// The ticks end with hibernation, so from then on a voter needs the whole log.
    pub(in crate::ext) fn finalize_current_voters(&mut self) {
        if self.ext.current_voters.committed.take().is_some() {
            self.publish_voters_with(self.node.raft.committed());
        }
    }

    pub(in crate::ext) fn withdraw_current_voters(&mut self) {
        if !std::mem::take(&mut self.ext.current_voters).stores.is_empty() {
            self.context.meta.ext.current_voters.lock().remove(&self.region.id);
        }
    }

    fn publish_voters_with(&mut self, index: u64) {
        // A follower behind the compacted log needs a snapshot, however recent that is.
        let (tracker, index) = (self.node.raft.tracker(), index.max(self.node.store().truncated().index));
        let is_current = |peer: &&metapb::Peer| {
            let has_entries = || tracker.get(peer.id).is_some_and(|progress| progress.matched >= index);
            peer.id == self.peer.id || has_entries()
        };
        let stores = self.region.peers.iter().filter(is_current).map(|peer| peer.store_id);
        if !stores.clone().eq(self.ext.current_voters.stores.iter().copied()) {
            self.ext.current_voters.stores = stores.collect();
            self.context.meta.ext.current_voters.lock().insert(self.region.id, self.ext.current_voters.stores.clone());
        }
    }
}
