//! A seeded year of nights, with failures, retries, wrong clocks and an operator's mistakes.
//!
//! The model knows the true time of every backup, and derives from the whole history which ones must restore. Faults
//! end before the year does, and pruning must then have caught up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chrono::{DateTime, Datelike, NaiveDate};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64;

use super::job::{DAY, Job};
use super::memory_cluster::{Data, START};
use super::*;
use crate::format::names;

const NIGHTS: u64 = 365;
/// Enough for every rule and every wrong date to pass.
const CALM_NIGHTS: u64 = 100;

/// A backup that a run has reported.
struct Saved {
    chain: u32,
    number: u32,
    true_time: u64,
    is_misdated: bool,
    data: Data,
}

struct Year {
    job: Job,
    rng: Pcg64,
    now: u64,
    /// The error of the cluster's clock in days, and the night on which it is corrected.
    wrong_clock: (i64, u64),
    history: Vec<Saved>,
    /// The backups from before a wipe that the operator has not accepted.
    before_wipes: Vec<usize>,
    /// The chains that the operator or the disk has harmed.
    harmed: BTreeSet<u32>,
    /// Foreign and protected chains, with their files.
    untouchable: BTreeMap<u32, BTreeMap<String, Bytes>>,
}

fn date(seconds: u64) -> NaiveDate {
    DateTime::from_timestamp(seconds as i64, 0).unwrap().date_naive()
}

impl Year {
    fn new(seed: u64) -> Self {
        let mut rng = Pcg64::seed_from_u64(seed);
        let mut job = Job::new(rng.random_range(1..4), rng.random_range(1..8));
        (job.source, job.work) = (MemoryCluster::new(1), Work::default());
        job.retention.within = Duration::from_secs(rng.random_range(0..9) * DAY);
        [job.retention.daily, job.retention.weekly, job.retention.monthly] =
            [1..8, 0..5, 0..4].map(|counts| rng.random_range(counts));
        let (wrong_clock, history, before_wipes, harmed, untouchable) = Default::default();
        Self { job, rng, now: START, wrong_clock, history, before_wipes, harmed, untouchable }
    }

    fn fill(&self) {
        (0..12).for_each(|index| self.job.source.put(TXN, index.to_string(), self.now.to_string(), 0));
    }

    async fn disturb(&mut self, night: u64) {
        let mut chains = self.job.chains();
        let newest = self.history.last().map_or(0, |saved| saved.chain);
        let unused = (1..newest).rfind(|number| !chains.contains(number));
        chains.retain(|number| !self.untouchable.contains_key(number));
        let Some(&chain) = chains.choose(&mut self.rng) else { return };
        match (self.rng.random_range(0..50), unused) {
            (0 | 1, _) if night > self.wrong_clock.1 => {
                let days = *[-4000, -30, -9, 9, 30].choose(&mut self.rng).unwrap();
                self.wrong_clock = (days, night + self.rng.random_range(1..6));
            }
            (2, _) => self.job.source.state().data.clear(),
            (3..=6, _) => self.fill(),
            (7, _) => {
                self.job.files.state().protected.insert(names::chain(chain));
                self.untouchable.insert(chain, self.job.files_of(chain));
            }
            (8, Some(unused)) => {
                let mut other = Job { source: MemoryCluster::new(5), ..Job::new(1, 1) };
                other.run(1).await;
                self.job.replace_chain(unused, &other.files_of(1));
                self.untouchable.insert(unused, other.files_of(1));
            }
            (9, Some(unused)) => self.job.replace_chain(unused, &self.job.files_of(chain)),
            (harm @ (10 | 11), _) => {
                let mut files = self.job.files_of(chain);
                files.retain(|path, _| harm == 10 && !(path.starts_with("/000001") && path.ends_with(".data")));
                self.job.replace_chain(chain, &files);
                self.harmed.insert(chain);
            }
            (12 | 13, _) => self.tidy(),
            _ => {}
        }
    }

    /// The operator follows the warnings.
    fn tidy(&mut self) {
        for chain in std::mem::take(&mut self.untouchable).into_keys() {
            let was_protected = self.job.files.state().protected.remove(&names::chain(chain));
            if !was_protected {
                self.job.replace_chain(chain, &BTreeMap::new());
            }
        }
        self.job.retention.accept_shrink = true;
    }

    /// Returns whether the run has succeeded.
    async fn run(&mut self, night: u64) -> bool {
        let error = if night < self.wrong_clock.1 { self.wrong_clock.0 } else { 0 };
        self.job.source.state().now = self.now.saturating_add_signed(error * DAY as i64);
        let Ok(Scheduled { backup, pruned }) = self.job.again().await else { return false };
        let chain = names::chain_number_of(backup.location.trim_start_matches("dest/")).unwrap();
        let data = self.job.source.data();
        if self.history.last().is_some_and(|last| last.data.len() > data.len()) {
            self.before_wipes.push(self.history.len() - 1);
        }
        self.history.push(Saved { chain, number: backup.number, true_time: self.now, is_misdated: error != 0, data });
        if self.job.retention.accept_shrink {
            self.before_wipes.clear();
            self.job.retention.accept_shrink = pruned.is_err();
        }
        // An operator who deletes either side of a collapse has agreed to it.
        self.before_wipes.retain(|at| self.history[*at..][..2].iter().all(|saved| !self.harmed.contains(&saved.chain)));
        let problems = self.job.problems();
        assert!(self.before_wipes.is_empty() || problems.contains("shrunk"));
        assert!(pruned.is_ok() || problems.contains("failed"));
        pruned.is_ok()
    }

    /// The backups that the operator expects.
    fn required(&self) -> Vec<&Saved> {
        let Retention { keep, within, daily, weekly, monthly, .. } = self.job.retention;
        let newest_first = || self.history.iter().rev();
        let mut required: Vec<_> = newest_first().take(keep.get() as usize).collect();
        required.extend(self.before_wipes.iter().map(|index| &self.history[*index]));
        let day: fn(NaiveDate) -> i32 = |date| date.num_days_from_ce();
        let week = |date: NaiveDate| date.week(chrono::Weekday::Mon).first_day().num_days_from_ce() / 7;
        let month = |date: NaiveDate| date.year() * 12 + date.month() as i32;
        // Only the daily rule needs no right dates.
        for (count, period, needs_date) in [(daily, day, false), (weekly, week, true), (monthly, month, true)] {
            for ago in 0..count as i32 {
                let last = newest_first().find(|saved| period(date(saved.true_time)) == period(date(self.now)) - ago);
                required.extend(last.filter(|saved| !(needs_date && saved.is_misdated)));
            }
        }
        let recent = newest_first().take_while(|saved| self.now - saved.true_time < within.as_secs());
        required.extend(recent.filter(|saved| !saved.is_misdated));
        required.retain(|saved| !self.harmed.contains(&saved.chain));
        required
    }

    async fn check(&self, restores: bool, context: &str) {
        for Saved { chain, number, true_time, data, .. } in self.required() {
            let chain = self.job.destination.join(&names::chain(*chain));
            let exists = chain.get(&names::manifest(*number)).await.unwrap().is_some();
            assert!(exists, "{context}: backup {number} in {chain}, of night {}, is gone", (true_time - START) / DAY);
            if restores {
                let (target, options) =
                    (MemoryCluster::new(2), RestoreOptions { backup: Some(*number), ..everything() });
                restore(&target, &chain, &options).await.expect(context);
                assert_eq!(&target.data(), data, "{context}");
            }
        }
        for (chain, files) in &self.untouchable {
            assert_eq!(&self.job.files_of(*chain), files, "{context}");
        }
    }
}

async fn simulate(seed: u64) {
    let mut year = Year::new(seed);
    let (rules, mut paused_until) = (year.job.retention, 0);
    year.fill();
    for night in 1..=NIGHTS {
        let is_calm = night > NIGHTS - CALM_NIGHTS;
        if night == NIGHTS - CALM_NIGHTS {
            year.tidy();
        } else if !is_calm {
            year.disturb(night).await;
            if year.rng.random_bool(0.01) {
                paused_until = night + year.rng.random_range(1..12);
            }
        }
        if night < paused_until {
            continue;
        }
        for retry in 0..4 {
            year.now = START + night * DAY + retry * 600;
            let mut fails_after =
                |most| (!is_calm && year.rng.random_bool(0.15)).then(|| year.rng.random_range(0..most));
            year.job.files.state().writes_left = fails_after(16);
            year.job.source.state().requests_left = fails_after(16);
            let has_succeeded = year.run(night).await;
            year.check(night % 20 == 5, &format!("seed {seed}, night {night}, {rules:?}")).await;
            if has_succeeded {
                break;
            }
        }
    }
    let needed = BTreeSet::from_iter(year.required().iter().map(|saved| saved.chain));
    assert_eq!(year.job.chains(), Vec::from_iter(needed), "seed {seed}, {rules:?}");
    assert_eq!(year.job.problems(), "", "seed {seed}");
}

#[tokio::test]
#[ignore = "slow: make test-all PARTS=ci"]
async fn one_year_keeps_what_the_operator_meant() {
    // In this seed, a slow clock dates a backup into a month that has ended.
    simulate(4).await;
}

#[tokio::test]
#[ignore = "slow: make test-all PARTS=s3"]
async fn many_years_keep_what_the_operator_meant() {
    let mut failed = Vec::new();
    for seed in 0..40 {
        failed.extend(tokio::spawn(simulate(seed)).await.err().map(|_| seed));
    }
    assert_eq!(failed, [0; 0]);
}
