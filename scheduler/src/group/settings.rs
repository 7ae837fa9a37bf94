//! The timing and log limits of the schedulers' Raft group, chosen for a failover within two seconds.

use raft_core::Config;

/// The shortest interval between ticks. Missed ticks are never made up for, which the lease relies on.
pub const TICK_MS: u64 = 50;
/// The election timeout. After a message from its leader, a member grants no vote for this many ticks, and campaigns
/// after one to two times as many.
pub const ELECTION_TICKS: usize = 12;
/// The leader lease. It is shorter than the election timeout, because a follower's first tick may come at once, and
/// clocks drift.
pub const LEASE_MS: u64 = (ELECTION_TICKS as u64 - 3) * TICK_MS;

/// The lease if clock rates may be off by `drift` percent. It is [`LEASE_MS`] up to 10, and 0 at 100.
#[cfg(any(feature = "shell", test))]
pub(crate) fn lease_ms(drift: u64) -> u64 {
    LEASE_MS.min((ELECTION_TICKS as u64 - 1) * TICK_MS * (100 - drift) / (100 + drift))
}

/// The applied entries that stay in the log, so that a briefly absent member needs no snapshot.
pub(super) const KEPT_ENTRIES: u64 = 4096;
/// Above this size, the older half of the log is compacted, however few entries it has.
pub(super) const MAX_LOG_BYTES: u64 = 64 << 20;
/// Up to this size, the log keeps the entries that a follower still needs.
pub(super) const MAX_NEEDED_LOG_BYTES: u64 = 1 << 30;

pub(super) fn config(id: u64, applied: u64, seed: u64) -> Config {
    Config {
        id,
        applied,
        seed,
        election_tick: ELECTION_TICKS,
        heartbeat_tick: 2,
        // A member that catches up gets this much at once, and its heartbeats wait behind it.
        max_inflight_bytes: 4 << 20,
        pre_vote: true,
        check_quorum: true,
        may_have_followed: true,
        ..Config::default()
    }
}
