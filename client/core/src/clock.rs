//! The cluster time, which stores and schedulers use in place of their wall clocks.
//!
//! It starts at the member's wall clock and advances with its monotonic clock, so a jump of the wall clock does not
//! move it. Members report their wall clocks to the scheduler leader, and adopt the time on which most of them agree.
//!
//! Owner: one task of each process adopts; any thread reads, without a lock. Invariant: once a majority of all members
//! has confirmed the time, only such a majority steps it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use proto::healthpb::CompareClocksResponse;

/// Smaller differences from the agreed time may be network delay, and are not corrected.
const MIN_STEP_MS: u64 = 2_000;

/// A member's two clocks at one moment.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Reading {
    /// Milliseconds since any fixed moment.
    pub monotonic_ms: u64,
    /// Milliseconds since the Unix epoch.
    pub wall_ms: u64,
}

impl Reading {
    /// Both clocks, read at the same moment.
    pub fn new(monotonic_ms: u64, wall_ms: u64) -> Self {
        Self { monotonic_ms, wall_ms }
    }
}

/// One member's copy of the cluster time.
#[derive(Debug)]
pub struct ClusterClock {
    /// The cluster time minus the monotonic time, modulo 2^64.
    offset_ms: AtomicU64,
    /// The offset at the start.
    own_offset_ms: u64,
    is_confirmed: AtomicBool,
}

impl ClusterClock {
    /// An unconfirmed clock that starts at the wall clock's time.
    pub fn new(now: Reading) -> Self {
        let own_offset_ms = now.wall_ms.wrapping_sub(now.monotonic_ms);
        Self { offset_ms: own_offset_ms.into(), own_offset_ms, is_confirmed: false.into() }
    }

    /// Milliseconds since the Unix epoch at this monotonic time.
    pub fn time_ms(&self, monotonic_ms: u64) -> u64 {
        monotonic_ms.wrapping_add(self.offset_ms.load(SeqCst))
    }

    /// Whether a majority of all members has agreed on the time since this process started.
    pub fn is_confirmed(&self) -> bool {
        self.is_confirmed.load(SeqCst)
    }

    /// Applies the result of a vote that has just been counted. Returns the milliseconds by which the time has stepped.
    pub fn adopt(&self, vote: &CompareClocksResponse, now: Reading) -> Option<i64> {
        let wins_among = |voters: u32| vote.agreeing >= 2 && vote.agreeing > voters / 2;
        let time_ms = if wins_among(vote.members) {
            vote.time_ms
        } else if self.is_confirmed() {
            return None;
        } else if wins_among(vote.reporting) {
            // Several clocks are a better guess than the one that this process started with.
            vote.time_ms
        } else if vote.reporting == vote.members {
            // A sole member, or a tie that no further report can break.
            now.wall_ms
        } else if vote.agreeing >= 2 {
            // A tie between groups withdraws that guess: the first clocks to report may have been one machine's.
            now.monotonic_ms.wrapping_add(self.own_offset_ms)
        } else {
            return None;
        };
        let step_ms = time_ms.wrapping_sub(self.time_ms(now.monotonic_ms)) as i64;
        let must_step = step_ms.unsigned_abs() > MIN_STEP_MS;
        if must_step {
            self.offset_ms.store(time_ms.wrapping_sub(now.monotonic_ms), SeqCst);
        }
        self.is_confirmed.fetch_or(wins_among(vote.members), SeqCst);
        must_step.then_some(step_ms)
    }
}
