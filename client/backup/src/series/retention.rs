//! Which backups a retention policy names. It reads no files and no clock.
//!
//! Invariant: timestamps order the backups, and their dates may be wrong. Where the two disagree, or the dates jump,
//! the policy names the backups of every reading.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::Duration;

use chrono::{DateTime, Datelike};

/// One full backup a week, if a job runs daily.
const DEFAULT_CHAIN_LENGTH: NonZeroU32 = NonZeroU32::new(7).unwrap();
const DAY: u64 = 24 * 3600;
/// A longer pause between two backups may be a fast clock. One missed night is shorter.
const LONGEST_PAUSE: u64 = 5 * DAY / 2;
/// How long the operator has to correct that clock.
const GRACE: u64 = 6 * DAY;

/// Which scheduled backups are full, and which are kept. A backup stays if any rule names it.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Retention {
    /// How many of the newest backups stay restorable. A chain is deleted whole, so more may remain.
    pub keep: NonZeroU32,
    /// The most backups in a chain, including its full one.
    pub chain_length: NonZeroU32,
    /// Keeps the backups that are less than this much older than the newest.
    pub within: Duration,
    /// Keeps the last backup of each of this many days that have one, in UTC.
    pub daily: u32,
    /// Likewise for weeks, from Monday to Sunday.
    pub weekly: u32,
    /// Likewise for months.
    pub monthly: u32,
    /// The operator agrees that the data has shrunk, so the chains from before that need no longer stay.
    pub accept_shrink: bool,
}

impl Default for Retention {
    /// Keeps only the newest backup. Chains have seven backups.
    fn default() -> Self {
        Self { chain_length: DEFAULT_CHAIN_LENGTH, ..Self::keeping(NonZeroU32::MIN) }
    }
}

/// A backup, as a policy sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dated {
    pub(super) timestamp: u64,
    /// The cluster time of the snapshot, in Unix seconds.
    pub(super) seconds: u64,
}

/// The timestamps of the backups that stay, each with the first reason.
pub(super) type Named = BTreeMap<u64, &'static str>;

impl Retention {
    /// Chains have seven backups, or `keep` if that is less.
    pub fn keeping(keep: NonZeroU32) -> Self {
        let chain_length = keep.min(DEFAULT_CHAIN_LENGTH);
        Self { keep, chain_length, within: Duration::ZERO, daily: 0, weekly: 0, monthly: 0, accept_shrink: false }
    }

    pub(super) fn uses_dates(&self) -> bool {
        !self.within.is_zero() || [self.daily, self.weekly, self.monthly] != [0; 3]
    }

    /// `backups` ascend by timestamp. `neighbours` are the pairs between which no backup has been deleted.
    pub(super) fn name(&self, backups: &[Dated], neighbours: &[(Dated, Dated)]) -> Named {
        let mut named = self.name_by_rules(backups);
        let Some(now) = backups.last().map(|newest| newest.seconds).filter(|_| self.uses_dates()) else { return named };
        for (before, after) in neighbours {
            let is_recent = now.checked_sub(after.seconds).is_some_and(|age| age < GRACE);
            if is_recent && after.seconds.saturating_sub(before.seconds) > LONGEST_PAUSE {
                let earlier = &backups[..backups.partition_point(|backup| backup.timestamp < after.timestamp)];
                // The pair stays too, so that the next run finds the pause.
                for timestamp in self.name_by_rules(earlier).into_keys().chain([before.timestamp, after.timestamp]) {
                    named.entry(timestamp).or_insert("the job has paused, or the clock has jumped");
                }
            }
        }
        named
    }

    fn name_by_rules(&self, backups: &[Dated]) -> Named {
        let mut named = Named::new();
        let Some(now) = backups.last().map(|newest| newest.seconds) else { return named };
        let mut keep = |chosen: &[Dated], reason| {
            for backup in chosen {
                named.entry(backup.timestamp).or_insert(reason);
            }
        };
        keep(&backups[backups.len().saturating_sub(self.keep.get() as usize)..], "newest");
        if self.uses_dates() {
            let (past, future): (Vec<Dated>, Vec<Dated>) = backups.iter().partition(|backup| backup.seconds <= now);
            let first_within = past.iter().position(|backup| Duration::from_secs(now - backup.seconds) < self.within);
            keep(&past[first_within.unwrap_or(past.len())..], "within");
            keep(&last_of_periods(&past, self.daily, |seconds| seconds / DAY), "daily");
            // 1970 began on a Thursday.
            keep(&last_of_periods(&past, self.weekly, |seconds| (seconds / DAY + 3) / 7), "weekly");
            keep(&last_of_periods(&past, self.monthly, month), "monthly");
            keep(&future, "dated in the future");
        }
        named
    }
}

/// The last backup of each of the newest `count` periods. While there are fewer periods, also the oldest backup.
fn last_of_periods(backups: &[Dated], count: u32, period: fn(u64) -> u64) -> Vec<Dated> {
    let periods: BTreeSet<u64> = backups.iter().map(|backup| period(backup.seconds)).collect();
    let newest: BTreeSet<u64> = periods.into_iter().rev().take(count as usize).collect();
    let mut chosen = Vec::from_iter(backups.first().copied().filter(|_| newest.len() < count as usize));
    let continues =
        |one: &Dated, next: &Dated| one.seconds <= next.seconds && period(one.seconds) == period(next.seconds);
    for (rank, run) in backups.chunk_by(continues).rev().enumerate() {
        // The two conditions differ only after a clock has gone back.
        if rank < count as usize || newest.contains(&period(run[0].seconds)) {
            chosen.extend(run.last());
        }
    }
    chosen
}

fn month(seconds: u64) -> u64 {
    let date = i64::try_from(seconds).ok().and_then(|seconds| DateTime::from_timestamp(seconds, 0));
    date.map_or(u64::MAX, |date| u64::from(date.year_ce().1 * 12 + date.month0()))
}
