//! Tells the driver of a request where the request spends its time, without a clock.
//!
//! Owner: the thread that polls the request. Code that returns `Pending` names the [`Stage`] in which the request now
//! waits, and the driver measures the time until its next poll. Code that knows durations reports them instead.
//!
//! Invariant: a report never affects the request. A driver calls [`reset`] before each poll and [`collect`] after it, so
//! reports without a driver are discarded.

use std::cell::{Cell, RefCell};
use std::ops::{Index, IndexMut};
use std::time::Duration;

/// A part of a request's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stage {
    /// It waits behind other requests of its connection, or for a thread.
    Queue,
    /// It waits for other commands on its keys.
    Latch,
    /// It waits for another transaction's lock.
    Lock,
    /// It waits for its turn on a contended key.
    Conflict,
    /// It waits until a quorum has confirmed the leader.
    ReadIndex,
    /// Its write waits to be proposed.
    Proposal,
    /// Its log entry waits for the leader's disk.
    Sync,
    /// Its log entry is on the leader's disk, and waits for a quorum.
    Replication,
    /// Its log entry is committed, and waits until it is applied and its request continues.
    Apply,
}

impl Stage {
    /// All stages, in the order in which a request passes them.
    pub const ALL: &[Self] = &[
        Self::Queue,
        Self::Latch,
        Self::Lock,
        Self::Conflict,
        Self::ReadIndex,
        Self::Proposal,
        Self::Sync,
        Self::Replication,
        Self::Apply,
    ];

    /// Its name in logs and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Queue => "queue",
            Self::Latch => "latch",
            Self::Lock => "lock",
            Self::Conflict => "conflict",
            Self::ReadIndex => "read_index",
            Self::Proposal => "proposal",
            Self::Sync => "sync",
            Self::Replication => "replication",
            Self::Apply => "apply",
        }
    }
}

/// The time that a request has spent in each stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StageTimes([Duration; Stage::ALL.len()]);

impl StageTimes {
    /// The stages that the request has passed, with their times.
    pub fn passed(&self) -> impl Iterator<Item = (Stage, Duration)> {
        Stage::ALL.iter().map(|stage| (*stage, self[*stage])).filter(|(_, time)| !time.is_zero())
    }

    fn add(&mut self, other: &Self) {
        other.passed().for_each(|(stage, time)| self[stage] += time);
    }
}

impl Index<Stage> for StageTimes {
    type Output = Duration;

    fn index(&self, stage: Stage) -> &Duration {
        &self.0[stage as usize]
    }
}

impl IndexMut<Stage> for StageTimes {
    fn index_mut(&mut self, stage: Stage) -> &mut Duration {
        &mut self.0[stage as usize]
    }
}

thread_local! {
    static WAITING_IN: Cell<Option<Stage>> = const { Cell::new(None) };
    static REPORTED: RefCell<Option<StageTimes>> = const { RefCell::new(None) };
}

/// Discards this thread's reports, before it polls a request.
pub fn reset() {
    WAITING_IN.set(None);
    REPORTED.with_borrow_mut(|reported| *reported = None);
}

/// Adds the times that were reported since [`reset`] to `times`. Returns the stage in which the request waits, if it has
/// named one.
pub fn collect(times: &mut StageTimes) -> Option<Stage> {
    REPORTED.with_borrow(|reported| reported.iter().for_each(|reported| times.add(reported)));
    WAITING_IN.get()
}

/// Reports that the current request waits in `stage` until its next poll.
pub fn waits_in(stage: Stage) {
    WAITING_IN.set(Some(stage));
}

/// Reports time that the current request has spent.
pub fn report(times: &StageTimes) {
    REPORTED.with_borrow_mut(|reported| reported.get_or_insert_default().add(times));
}

/// Awaits `wait`, and reports its time as `stage`.
pub async fn during<T>(stage: Stage, wait: impl Future<Output = T>) -> T {
    let mut wait = std::pin::pin!(wait);
    std::future::poll_fn(|context| {
        let polled = wait.as_mut().poll(context);
        if polled.is_pending() {
            waits_in(stage);
        }
        polled
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn only(stage: Stage, millis: u64) -> StageTimes {
        let mut times = StageTimes::default();
        times[stage] = Duration::from_millis(millis);
        times
    }

    #[test]
    fn the_list_of_stages_has_the_order_of_their_discriminants() {
        assert!(Stage::ALL.iter().enumerate().all(|(position, stage)| *stage as usize == position));
    }

    #[test]
    fn reports_add_up_and_reach_only_the_request_that_is_polled() {
        report(&only(Stage::Apply, 100));
        waits_in(Stage::Lock);
        let mut times = only(Stage::Sync, 1);
        reset();
        report(&only(Stage::Sync, 2));
        report(&only(Stage::Sync, 4));
        assert_eq!(collect(&mut times), None);
        reset();
        waits_in(Stage::Latch);
        assert_eq!(collect(&mut times), Some(Stage::Latch));
        assert_eq!(times, only(Stage::Sync, 7));
    }
}
