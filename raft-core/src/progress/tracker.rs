//! The group's members, their replication progress and their votes.

use std::collections::BTreeMap;

use eraftpb::ConfState;

use super::{Inflights, Progress};
use crate::Config;
use crate::membership::Configuration;
use crate::quorum::{Joint, Majority, VoteResult};

/// The active configuration, one [`Progress`] per member, and the votes of the current election.
#[derive(Clone, Debug, Hash)]
pub struct Tracker {
    configuration: Configuration,
    /// The nodes whose acknowledgements and votes count: the configuration's voters, or all remaining members if a
    /// majority of the voters is lost.
    voters: Joint,
    /// Whether decisions need all of `voters` rather than a majority.
    needs_all: bool,
    /// Members that are permanently lost, see [`crate::lost_majority`].
    lost: Vec<u64>,
    /// Sorted by id. Every message looks up a member, and for so few a linear search is faster than a tree or a binary
    /// search.
    members: Vec<(u64, Progress)>,
    votes: BTreeMap<u64, bool>,
    empty_window: Inflights,
}

impl Tracker {
    /// The members of `state`; their logs will be probed at `next`.
    pub fn new(config: &Config, state: &ConfState, next: u64) -> Self {
        let mut tracker = Tracker {
            configuration: Configuration::default(),
            voters: Joint::default(),
            needs_all: false,
            lost: Vec::new(),
            members: Vec::new(),
            votes: BTreeMap::new(),
            empty_window: Inflights::new(config.max_inflight_msgs, config.max_inflight_bytes),
        };
        tracker.restore(state, next);
        tracker
    }

    /// Replaces the configuration with `state`, and resets all progress to probing at `next`.
    pub fn restore(&mut self, state: &ConfState, next: u64) {
        self.set_configuration(Configuration::from_conf_state(state));
        let ids = self.configuration.members().into_iter();
        self.members = ids.map(|id| (id, self.new_progress(next))).collect();
        self.votes.clear();
    }

    /// The active configuration.
    pub fn configuration(&self) -> &Configuration {
        &self.configuration
    }

    /// Activates another configuration. The caller adds and removes the progress of the affected members.
    pub fn set_configuration(&mut self, configuration: Configuration) {
        self.configuration = configuration;
        self.count_voters();
    }

    /// Members that are not counted.
    pub(crate) fn lost(&self) -> &[u64] {
        &self.lost
    }

    /// True if a majority of the voters is lost, so that all remaining members must agree, including learners.
    pub fn needs_all(&self) -> bool {
        self.needs_all
    }

    /// Excludes these members from all quorums, whatever the configuration says.
    pub(crate) fn set_lost(&mut self, lost: &[u64]) {
        self.lost = lost.to_vec();
        self.count_voters();
    }

    fn count_voters(&mut self) {
        let (voters, lost) = (&self.configuration.voters, &self.lost);
        let left = Majority::new(self.configuration.members().into_iter().filter(|id| !lost.contains(id)));
        let is_lost = voters.vote_result(|id| Some(!lost.contains(&id))) == VoteResult::Lost;
        self.needs_all = is_lost && !left.voters().is_empty();
        self.voters = match self.needs_all {
            true => Joint { incoming: left, outgoing: Majority::default() },
            false => voters.clone(),
        };
    }

    /// The configuration in the form in which it is stored and sent.
    pub fn conf_state(&self) -> ConfState {
        self.configuration.conf_state()
    }

    /// The progress of a member whose log is unknown, to be probed at `next`.
    pub fn new_progress(&self, next: u64) -> Progress {
        Progress::new(next, self.empty_window.clone())
    }

    /// Sets a member's progress, replacing any that it had.
    pub fn insert(&mut self, id: u64, progress: Progress) {
        match self.members.binary_search_by_key(&id, |(member, _)| *member) {
            Ok(at) => self.members[at].1 = progress,
            Err(at) => self.members.insert(at, (id, progress)),
        }
    }

    /// Removes a member's progress and its vote.
    pub fn remove(&mut self, id: u64) {
        self.members.retain(|(member, _)| *member != id);
        self.votes.remove(&id);
    }

    /// Resets every member's progress to probing at `next`, and clears the votes.
    pub fn reset(&mut self, next: u64) {
        for (_, progress) in &mut self.members {
            *progress = Progress::new(next, self.empty_window.clone());
        }
        self.votes.clear();
    }

    /// The voters that count.
    pub fn voters(&self) -> &Joint {
        &self.voters
    }

    /// A member's progress; `None` for a non-member.
    #[inline]
    pub fn get(&self, id: u64) -> Option<&Progress> {
        self.members.iter().find(|(member, _)| *member == id).map(|(_, progress)| progress)
    }

    /// A member's progress, for updating; `None` for a non-member.
    #[inline]
    pub fn get_mut(&mut self, id: u64) -> Option<&mut Progress> {
        self.members.iter_mut().find(|(member, _)| *member == id).map(|(_, progress)| progress)
    }

    /// All members, voters and learners, in ascending order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &Progress)> {
        self.members.iter().map(|(id, progress)| (*id, progress))
    }

    /// The smallest member id above `id`. Iterating this way holds no borrow, so the caller may change members in
    /// between.
    pub fn next_after(&self, id: u64) -> Option<u64> {
        self.members.iter().map(|(member, _)| *member).find(|member| *member > id)
    }

    /// The highest index that is durable on a quorum.
    pub fn committed_index(&self) -> u64 {
        self.acknowledged(|id| self.get(id).map(|p| p.matched))
    }

    /// The latest ReadIndex round that a quorum has confirmed.
    pub fn confirmed_read_round(&self) -> u64 {
        self.acknowledged(|id| self.get(id).map(|p| p.read_round))
    }

    /// The highest value that a quorum has acknowledged.
    fn acknowledged(&self, acked: impl Fn(u64) -> Option<u64>) -> u64 {
        match self.needs_all {
            false => self.voters.committed_index(acked),
            true => self.voters.ids().map(|id| acked(id).unwrap_or_default()).min().unwrap_or_default(),
        }
    }

    /// True if a quorum, including `own`, has responded since the last call.
    pub fn take_quorum_active(&mut self, own: u64) -> bool {
        let result = self.agreed(|id| Some(id == own || self.get(id).is_some_and(|p| p.recent_active)));
        for (id, progress) in &mut self.members {
            progress.recent_active = *id == own;
        }
        result == VoteResult::Won
    }

    /// Records a node's vote, unless it has voted before, and returns the state of the election.
    pub fn record_vote(&mut self, id: u64, granted: bool) -> VoteResult {
        self.votes.entry(id).or_insert(granted);
        self.vote_result()
    }

    /// The state of the election.
    pub fn vote_result(&self) -> VoteResult {
        self.agreed(|id| self.votes.get(&id).copied())
    }

    /// Whether a quorum agrees. After a majority loss, that takes all survivors.
    pub fn agreed(&self, vote: impl Fn(u64) -> Option<bool>) -> VoteResult {
        match self.needs_all {
            false => self.voters.vote_result(vote),
            true => self.voters.unanimous_result(vote),
        }
    }
}
