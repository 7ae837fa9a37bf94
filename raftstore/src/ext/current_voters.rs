//! Tracks which of a leader's voters are current, so that the scheduler knows which stores a region can do without.
//!
//! A voter is current if its log has all that was committed a few seconds ago. An entry count would not do: a busy
//! region commits thousands in a round trip, and a hundred large ones can take a minute. Learners are included, because
//! they may be about to vote.
//!
//! The leader also tracks whether a quorum responds. Its role does not show that in time: after slow syncs,
//! check-quorum waits for tens of seconds.
//!
//! Owner: the peer, which publishes the result for the health report. Invariant: a voter is listed only after it has
//! acknowledged those entries to this leader.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
};

use proto::{
    eraftpb::{Message, MessageType},
    metapb,
};
use raft_core::quorum::VoteResult;
use storage::Engine;

use crate::peer::Peer;

/// A current voter lags by at most one to two of these periods.
const PERIOD_TICKS: u64 = 30;

/// A peer's state.
#[derive(Default)]
pub(crate) struct CurrentVoters {
    /// The commit index at the start of the previous period and of this one; `None` unless it leads and is awake.
    committed: Option<[u64; 2]>,
    /// The members that have responded lately, and the ticks for which that still counts.
    responders: Vec<(u64, usize)>,
    /// A copy of what is published, so that a tick without a change takes no lock.
    published: Voters,
}

/// What a leader publishes.
#[derive(Clone, Debug, Default)]
pub(super) struct Voters {
    /// The stores of the current voters, including this one.
    pub(super) current: Vec<u64>,
    /// Whether no quorum has responded for two election timeouts.
    is_quorum_silent: bool,
}

/// The voters of each region that this store leads.
#[derive(Debug, Default)]
pub(crate) struct PublishedVoters(Mutex<BTreeMap<u64, Voters>>);

impl PublishedVoters {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Voters>> {
        self.0.lock().expect("invariant: the lock is not poisoned")
    }

    pub(super) fn is_quorum_silent(&self, region_id: u64) -> bool {
        self.lock().get(&region_id).is_some_and(|voters| voters.is_quorum_silent)
    }
}

impl<E: Engine> Peer<E> {
    /// Called at every tick.
    pub(in crate::ext) fn track_current_voters(&mut self) {
        if !self.is_leader() {
            return self.withdraw_current_voters();
        }
        if self.ext.current_voters.committed.is_none() {
            // After an election or hibernation, the members have had no time to respond. Their stores stand in.
            let living = self.region.peers.iter().filter(|it| self.context.living.contains(it.store_id));
            self.ext.current_voters.responders = living.map(|it| (it.id, self.patience())).collect();
        }
        let index = self.node.raft.committed();
        let committed = self.ext.current_voters.committed.get_or_insert([index; 2]);
        if self.ticks.now().is_multiple_of(PERIOD_TICKS) {
            *committed = [committed[1], index];
        }
        let required = committed[0];
        self.ext.current_voters.responders.retain_mut(|(_, ticks)| {
            *ticks -= 1;
            *ticks > 0
        });
        self.publish_voters_with(required);
    }

    /// Called for every message that Raft gets.
    pub(in crate::ext) fn track_response(&mut self, message: &Message) {
        if !matches!(message.msg_type(), MessageType::MsgHeartbeatResponse | MessageType::MsgAppendResponse) {
            return;
        }
        let patience = self.patience();
        self.ext.current_voters.responders.retain(|(id, _)| *id != message.from);
        self.ext.current_voters.responders.push((message.from, patience));
    }

    fn patience(&self) -> usize {
        2 * self.context.config.election_ticks
    }

    fn is_quorum_silent(&self) -> bool {
        let has_responded = |id| id == self.peer.id || self.ext.current_voters.responders.iter().any(|it| it.0 == id);
        self.node.raft.tracker().agreed(|id| Some(has_responded(id))) != VoteResult::Won
    }

    /// The ticks end with hibernation, so from then on a voter needs the whole log.
    pub(in crate::ext) fn finalize_current_voters(&mut self) {
        if self.ext.current_voters.committed.take().is_some() {
            self.publish_voters_with(self.node.raft.committed());
        }
    }

    pub(in crate::ext) fn withdraw_current_voters(&mut self) {
        if !std::mem::take(&mut self.ext.current_voters).published.current.is_empty() {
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
        let (published, is_quorum_silent) = (&self.ext.current_voters.published, self.is_quorum_silent());
        if is_quorum_silent != published.is_quorum_silent || !stores.clone().eq(published.current.iter().copied()) {
            let voters = Voters { current: stores.collect(), is_quorum_silent };
            self.context.meta.ext.current_voters.lock().insert(self.region.id, voters.clone());
            self.ext.current_voters.published = voters;
        }
    }
}
