//! Configuration of one Raft node.
//!
//! The node's owner passes it to [`crate::RawNode::new`], and `RawNode` has setters for the few values that may change
//! later. Times are counted in ticks, whose length the owner chooses.

use crate::{Error, Result};

/// Settings of one Raft node. `Config { id, ..Config::default() }` is a production configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// This node's id in the group. Never 0, which means "no node".
    pub id: u64,
    /// Ticks without a leader before an election; the actual timeout is random in `[election_tick, 2 * election_tick)`.
    pub election_tick: usize,
    /// Ticks between two heartbeats of a leader. Smaller than `election_tick`.
    pub heartbeat_tick: usize,
    /// The state machine's applied index. Entries up to it are not returned for applying again.
    pub applied: u64,
    /// The most bytes of entries in one AppendEntries. 0 means one entry per message.
    pub max_size_per_msg: u64,
    /// The most AppendEntries requests in flight to one follower. At least 1.
    pub max_inflight_msgs: usize,
    /// The most bytes of entries in flight to one follower. 0 means no limit.
    pub max_inflight_bytes: u64,
    /// How many bytes of entries a leader may have proposed but not committed; proposals past it are dropped with an
    /// error. 0 means no limit.
    pub max_uncommitted_size: u64,
    /// The most bytes of committed entries in one `Ready`. The first entry is returned whatever its size.
    pub max_committed_size_per_ready: u64,
    /// How many committed entries may be applied before they are durable on this node. Above 0, the state machine can
    /// be ahead of its log after a crash. [`crate::RawNode::new`] rejects that, so the owner must replace such a log
    /// with an empty one that starts after the applied index.
    pub apply_unpersisted_limit: u64,
    /// A voter rejects a candidate of lower priority, unless the candidate's log is more up to date.
    pub priority: i64,
    /// Whether a new commit index waits for the next entries or heartbeat. This saves one message per follower and
    /// commit, and followers apply a little later. A conf change and a new leader's first commit are still sent at
    /// once.
    pub skip_commit_broadcast: bool,
    /// Whether a leader sends a commit index only after it has applied that entry. No follower then exposes data before
    /// the leader does, which is needed to combine follower reads with lease reads.
    pub tell_only_applied: bool,
    /// Whether a pre-vote precedes each election, so that a partitioned node does not depose a healthy leader.
    pub pre_vote: bool,
    /// Whether a leader without a quorum steps down, and followers of an active leader ignore vote requests.
    pub check_quorum: bool,
    /// Whether this node may have followed a leader shortly before it started. With `check_quorum`, it then grants no
    /// vote for one election timeout. Only lease reads need this.
    pub may_have_followed: bool,
    /// Seed of the node's random numbers (election timeouts). The same seed and the same inputs give the same node.
    pub seed: u64,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            id: 0,
            election_tick: 10,
            heartbeat_tick: 2,
            applied: 0,
            max_size_per_msg: 1 << 20,
            max_inflight_msgs: 256,
            max_inflight_bytes: 64 << 20,
            max_uncommitted_size: 64 << 20,
            max_committed_size_per_ready: 8 << 20,
            apply_unpersisted_limit: 0,
            priority: 0,
            skip_commit_broadcast: false,
            tell_only_applied: false,
            pre_vote: false,
            check_quorum: false,
            may_have_followed: false,
            seed: 0,
        }
    }
}

impl Config {
    /// The configuration of the lab's tests: every feature beyond the basic algorithm is switched off and no limit is
    /// ever reached.
    pub fn lab() -> Self {
        Config {
            election_tick: 10,
            heartbeat_tick: 1,
            max_size_per_msg: u64::MAX,
            max_inflight_bytes: 0,
            max_uncommitted_size: 0,
            max_committed_size_per_ready: u64::MAX,
            pre_vote: false,
            check_quorum: false,
            ..Config::default()
        }
    }

    /// Checks the settings. The error names the invalid one.
    pub fn validate(&self) -> Result<()> {
        let reject = |reason: &str| Err(Error::ConfigInvalid(reason.to_owned()));
        if self.id == 0 {
            return reject("id must not be 0");
        }
        if self.heartbeat_tick == 0 {
            return reject("heartbeat_tick must be at least 1");
        }
        if self.election_tick <= self.heartbeat_tick {
            return reject("election_tick must be larger than heartbeat_tick");
        }
        if self.max_inflight_msgs == 0 {
            return reject("max_inflight_msgs must be at least 1");
        }
        Ok(())
    }
}
