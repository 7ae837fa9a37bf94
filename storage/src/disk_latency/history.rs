//! The waits of the last two minutes, which show how much of its time a disk stalls.
//!
//! Owner: the [`Detector`](super::Detector). Invariant: the recorded waits do not overlap.

use std::collections::VecDeque;

use super::{STUCK_TICKS, WINDOW_TICKS};

pub(super) const HORIZON_TICKS: u64 = 2_400;
/// Stalls have ended after twice their usual gap, but no sooner than the other members need to measure their disks.
const MIN_QUIET_TICKS: u64 = 6 * WINDOW_TICKS as u64;

#[derive(Clone, Copy, Debug)]
struct Wait {
    start: u64,
    ticks: u32,
}

impl Wait {
    fn end(self) -> u64 {
        self.start + u64::from(self.ticks)
    }
}

#[derive(Debug, Default)]
pub(super) struct History {
    now: u64,
    last_sample: u32,
    /// Oldest first. The last may still grow.
    waits: VecDeque<Wait>,
}

impl History {
    /// Advances by one tick, at which the disk has been waiting for `sample` ticks.
    pub(super) fn tick(&mut self, sample: u32) {
        self.now += 1;
        let has_grown = sample > std::mem::replace(&mut self.last_sample, sample);
        match self.waits.back_mut() {
            // Any write that happens to run at a tick yields a sample of 1.
            _ if sample <= 1 => {}
            Some(last) if has_grown && last.end() + 1 == self.now => last.ticks += 1,
            last => {
                let start = self.now.saturating_sub(sample.into()).max(last.map_or(0, |last| last.end()));
                self.waits.push_back(Wait { start, ticks: (self.now - start) as u32 });
            }
        }
        if self.waits.front().is_some_and(|wait| wait.end() + HORIZON_TICKS <= self.now) {
            self.waits.pop_front();
        }
    }

    /// The lengths of the waits of at least `min_ticks`, while such waits keep recurring. The longest is left out,
    /// because any disk stalls once.
    pub(super) fn recurring_stalls(&self, min_ticks: u32) -> Vec<u32> {
        let stalls = Vec::from_iter(self.waits.iter().filter(|wait| wait.ticks >= min_ticks));
        let [_, _, .., last] = stalls[..] else { return Vec::new() };
        let mut gaps = Vec::from_iter(stalls.windows(2).map(|pair| pair[1].start - pair[0].end()));
        gaps.sort_unstable();
        if self.now - last.end() > MIN_QUIET_TICKS.max(2 * gaps[(gaps.len() - 1) / 2]) {
            return Vec::new();
        }
        let mut lengths = Vec::from_iter(stalls.iter().map(|wait| wait.ticks));
        lengths.sort_unstable();
        lengths.pop();
        lengths
    }

    /// The length of the last completed wait that was not stuck, or 0 if the disk has been fast for a window since.
    pub(super) fn current_latency(&self) -> u32 {
        let mut next_start = self.now;
        let is_adjacent =
            |wait: &&Wait| wait.end() + u64::from(WINDOW_TICKS) >= std::mem::replace(&mut next_start, wait.start);
        let mut series = self.waits.iter().rev().take_while(is_adjacent);
        series.find(|wait| wait.end() < self.now && wait.ticks < STUCK_TICKS).map_or(0, |wait| wait.ticks)
    }

    /// The [`mean_wait`] of all waits.
    pub(super) fn mean_wait(&self) -> u32 {
        mean_wait(self.waits.iter().map(|wait| wait.ticks), self.now.clamp(1, HORIZON_TICKS))
    }
}

/// How long a write that arrives at a random time of a period waits for the running one, in hundredths of a tick: the
/// share of time that each wait takes, weighted by half its length. Unlike the share alone, it also ranks busy disks.
pub(super) fn mean_wait(lengths: impl Iterator<Item = u32>, period_ticks: u64) -> u32 {
    // Without the cap, one hang of all disks would hide every difference until it leaves the horizon.
    let sum: u32 = lengths.map(|ticks| ticks.min(STUCK_TICKS)).map(|ticks| ticks * (ticks - 1) / 2).sum();
    100 * sum / period_ticks as u32
}
