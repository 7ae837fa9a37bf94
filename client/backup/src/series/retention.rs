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
const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;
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
    /// Likewise for years.
    pub yearly: u32,
    /// Likewise for hours.
    pub hourly: u32,
    /// Keeps the last backup of each hour, if it is less than this much older than the newest.
    pub within_hourly: Duration,
    /// Likewise for days.
    pub within_daily: Duration,
    /// Likewise for weeks.
    pub within_weekly: Duration,
    /// Likewise for months.
    pub within_monthly: Duration,
    /// Likewise for years.
    pub within_yearly: Duration,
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

/// The two rules for one kind of period, such as days.
struct PeriodRules {
    reason: &'static str,
    /// The number of the period that contains a Unix time.
    period: fn(u64) -> u64,
    count: u32,
    within: Duration,
}

impl Retention {
    /// Chains have seven backups, or `keep` if that is less.
    pub fn keeping(keep: NonZeroU32) -> Self {
        let chain_length = keep.min(DEFAULT_CHAIN_LENGTH);
        Self {
            keep,
            chain_length,
            within: Duration::ZERO,
            daily: 0,
            weekly: 0,
            monthly: 0,
            yearly: 0,
            hourly: 0,
            within_hourly: Duration::ZERO,
            within_daily: Duration::ZERO,
            within_weekly: Duration::ZERO,
            within_monthly: Duration::ZERO,
            within_yearly: Duration::ZERO,
            accept_shrink: false,
        }
    }

    pub(super) fn uses_dates(&self) -> bool {
        !self.within.is_zero() || self.period_rules().iter().any(|rules| rules.count > 0 || !rules.within.is_zero())
    }

    fn period_rules(&self) -> [PeriodRules; 5] {
        let rules = |reason, count, within, period: fn(u64) -> u64| PeriodRules { reason, period, count, within };
        [
            rules("hourly", self.hourly, self.within_hourly, |seconds| seconds / HOUR),
            rules("daily", self.daily, self.within_daily, |seconds| seconds / DAY),
            // 1970 began on a Thursday.
            rules("weekly", self.weekly, self.within_weekly, |seconds| (seconds / DAY + 3) / 7),
            rules("monthly", self.monthly, self.within_monthly, month),
            rules("yearly", self.yearly, self.within_yearly, |seconds| month(seconds) / 12),
        ]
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
            keep(recent(&past, now, self.within), "within");
            for PeriodRules { reason, period, count, within } in self.period_rules() {
                keep(&last_of_periods(&past, count, period), reason);
                if let Some(first) = recent(&past, now, within).first() {
                    let mut chosen = last_of_periods(&past, u32::MAX, period);
                    chosen.retain(|backup| backup.timestamp >= first.timestamp);
                    keep(&chosen, reason);
                }
            }
            keep(&future, "dated in the future");
        }
        named
    }
}

/// The first backup that is less than `within` older than `now`, and all that were taken after it.
fn recent(past: &[Dated], now: u64, within: Duration) -> &[Dated] {
    let first = past.iter().position(|backup| Duration::from_secs(now - backup.seconds) < within);
    &past[first.unwrap_or(past.len())..]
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

#[cfg(test)]
mod tests {
    use super::*;

    const RESTIC: &str = include_str!("../../fixtures/restic-policies.txt");

    fn with_flag(rules: Retention, flag: &str) -> Retention {
        let (name, value) = flag.strip_prefix("--keep-").unwrap().split_once('=').unwrap();
        let count = if value == "unlimited" { u32::MAX } else { value.trim_end_matches('h').parse().unwrap() };
        let hours = Duration::from_secs(HOUR) * count;
        match name {
            "last" => Retention { keep: count.try_into().unwrap(), ..rules },
            "hourly" => Retention { hourly: count, ..rules },
            "daily" => Retention { daily: count, ..rules },
            "weekly" => Retention { weekly: count, ..rules },
            "monthly" => Retention { monthly: count, ..rules },
            "yearly" => Retention { yearly: count, ..rules },
            "within" => Retention { within: hours, ..rules },
            "within-hourly" => Retention { within_hourly: hours, ..rules },
            "within-daily" => Retention { within_daily: hours, ..rules },
            "within-weekly" => Retention { within_weekly: hours, ..rules },
            "within-monthly" => Retention { within_monthly: hours, ..rules },
            "within-yearly" => Retention { within_yearly: hours, ..rules },
            _ => panic!("unknown flag {flag}"),
        }
    }

    fn dated(times: impl IntoIterator<Item = u64>) -> Vec<Dated> {
        (0..).zip(times).map(|(timestamp, seconds)| Dated { timestamp, seconds }).collect()
    }

    fn marks(backups: &[Dated], flags: &str) -> String {
        let named = flags.split(' ').fold(Retention::default(), with_flag).name(backups, &[]);
        backups.iter().map(|backup| if named.contains_key(&backup.timestamp) { 'x' } else { '.' }).collect()
    }

    #[test]
    fn every_rule_names_what_restic_keeps() {
        let (times, policies): (Vec<_>, Vec<_>) =
            RESTIC.lines().filter(|line| !line.starts_with('#')).partition(|line| line.ends_with('Z'));
        let backups = dated(times.iter().map(|time| DateTime::parse_from_rfc3339(time).unwrap().timestamp() as u64));
        assert!(!policies.is_empty());
        for (expected, flags) in policies.iter().map(|line| line.split_once(' ').unwrap()) {
            assert_eq!(marks(&backups, flags), expected, "{flags}");
        }
    }

    #[test]
    fn a_misdated_backup_stays_and_displaces_none_within_a_duration() {
        let backups = dated([90, 98, 1, 500, 99, 99, 100].map(|day| day * DAY));
        assert_eq!(marks(&backups, "--keep-within-daily=72h"), ".xxx.xx");
    }
}
