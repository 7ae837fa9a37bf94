//! An operator who writes keys that nobody else uses, flashes them back, and destroys those that it has retired. It
//! often dies after a commit or within a flashback, which leaves locks and closed regions.
//!
//! | invariant | |
//! |---|---|
//! | M-FLASHBACK | after a flashback its range is as at the version, other keys are unchanged, and the past can still be read |
//! | M-DESTROY | destroyed keys are gone, and no others |
//!
//! A region that stays closed breaks T-PROGRESS.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;
use client_core::{Error, Maintenance};
use futures_util::TryStreamExt;
use proto::kvrpcpb::LockInfo;

use super::super::port::Port;
use super::Process;
use super::program::{begin, commit};
use crate::show::{Show, interval, outcome};
use crate::snapshot_isolation::Fate;

const PREFIX: &str = "tworkload_s";
/// The number of keys in use.
const LIVE_KEYS: u64 = 4;

/// Whether a transactional key belongs to this operator.
pub(in crate::ext::transactions) fn is_archived(key: &[u8]) -> bool {
    key.starts_with(PREFIX.as_bytes())
}

pub(super) fn key(number: u64) -> Bytes {
    format!("{PREFIX}{number:04}").into()
}

type Contents = BTreeMap<Bytes, Bytes>;

struct Archive {
    process: Process,
    port: Port,
    /// The numbers of the keys in use. Lower ones are retired.
    live: Range<u64>,
    /// For each retired key that is not destroyed yet, a timestamp after its last write.
    retired: BTreeMap<u64, u64>,
    /// The contents from each commit timestamp on, without the destroyed keys.
    versions: BTreeMap<u64, Contents>,
}

/// Works until the run ends.
pub(in crate::ext::transactions) async fn keep_archive(process: Process, port: Port) {
    let versions = BTreeMap::from([(0, Contents::new())]);
    let mut archive = Archive { process, port, live: 0..LIVE_KEYS, retired: BTreeMap::new(), versions };
    while !archive.process.env.is_closed() {
        match archive.process.rng.below(10) {
            0..6 => archive.write().await,
            6..8 => archive.flashback().await,
            _ => archive.retire_and_destroy().await,
        }
        archive.process.pause(60_000).await;
    }
}

impl Archive {
    fn at(&self, ts: u64) -> Contents {
        self.versions.range(..=ts).next_back().map(|(_, contents)| contents.clone()).unwrap_or_default()
    }

    async fn write(&mut self) {
        let Ok(mut txn) = begin(&mut self.process).await else { return };
        let (start_ts, mut contents) = (txn.start_ts(), self.at(u64::MAX));
        for key in self.live.clone().map(key) {
            let value = Bytes::from(format!("{start_ts:-<80}"));
            match self.process.rng.below(4) {
                0 => {}
                1 if txn.delete(key.clone()).await.is_ok() => _ = contents.remove(&key),
                _ if txn.put(key.clone(), value.clone()).await.is_ok() => _ = contents.insert(key, value),
                _ => {}
            }
        }
        let primary_lock = txn.primary().unwrap_or_default();
        let commit_ts = match commit(&self.process, txn).await {
            Err(Error::Undetermined(_)) => {
                let lock = LockInfo { primary_lock, lock_version: start_ts, ..Default::default() };
                self.port.ask_primary(&lock, 0, u64::MAX, true).await.expect("the operator's port does not die");
                match self.process.env.history().of(start_ts).told.first() {
                    Some(Fate::Committed(commit_ts)) => Some(*commit_ts),
                    _ => None,
                }
            }
            committed => committed.ok(),
        };
        self.versions.extend(commit_ts.map(|commit_ts| (commit_ts, contents)));
        if self.process.rng.chance(300) {
            self.process.restart();
        }
    }

    async fn flashback(&mut self) {
        let recent: Vec<u64> = self.versions.keys().rev().take(4).copied().filter(|ts| *ts > 0).collect();
        let Some(version) = self.process.rng.pick(&recent).copied() else { return };
        let first = self.process.rng.within(self.live.start..=self.live.end - 1);
        let range = key(first)..=key(self.process.rng.within(first..=self.live.end - 1));
        // An async commit may be one ahead of the scheduler, and a flashback refuses the future.
        let (_, before_ts) = (self.now().await, self.now().await);
        let before = self.at(u64::MAX);
        let mut after = before.clone();
        after.retain(|key, _| !range.contains(key));
        after.extend(self.at(version).into_iter().filter(|(key, _)| range.contains(key)));
        let (result, attempts) = self.complete_flashback(&range, version).await;
        let (ts, found) = self.read_now().await;
        let is_right = match &result {
            Ok(_) => found == after,
            // GC has passed the version, perhaps after an attempt whose response was lost.
            Err(_) => found == before || (attempts > 1 && found == after),
        };
        require!(
            self.process.env,
            "M-FLASHBACK",
            is_right,
            "a flashback of {} to timestamp {version} returned {}\nbefore: {}\nfound: {}\nexpected: {}",
            interval(&range),
            outcome(&result),
            before.show(),
            found.show(),
            after.show()
        );
        self.versions.insert(ts, found);
        if let Ok(found) = self.read_at(before_ts).await {
            require!(
                self.process.env,
                "M-FLASHBACK",
                found == before,
                "a flashback changed the data at the earlier timestamp {before_ts} from {} to {}",
                before.show(),
                found.show()
            );
        }
    }

    /// Repeats a flashback until it succeeds or is refused. Returns the last result, and the number of attempts.
    async fn complete_flashback(&mut self, range: &RangeInclusive<Bytes>, version: u64) -> (Result<u64, Error>, u32) {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let maintenance = Maintenance::new(self.process.sender.clone());
            let death = self.process.draw_deadline(300, 40_000);
            let result = death.cuts_short(maintenance.flashback(range.clone(), version)).await;
            result.iter().for_each(|result| self.process.count("flashback", result));
            match result {
                Some(Ok(commit_ts)) => return (Ok(commit_ts), attempts),
                Some(Err(Error::Refused(reason))) => {
                    require!(self.process.env, "M-FLASHBACK", reason.contains("safe point"), "rejected: {reason}");
                    return (Err(Error::Refused(reason)), attempts);
                }
                _ => self.process.restart(),
            }
        }
    }

    async fn retire_and_destroy(&mut self) {
        let now = self.now().await;
        self.retired.insert(self.live.start, now);
        self.live = self.live.start + 1..self.live.end + 1;
        let safe_point = self.process.env.gc.safe_point();
        let Some((&last, _)) = self.retired.iter().rfind(|(_, retired_at)| **retired_at < safe_point) else { return };
        let range = key(0)..=key(last);
        loop {
            let destroyed = Maintenance::new(self.process.sender.clone()).destroy_range(range.clone()).await;
            self.process.count("destroy_range", &destroyed);
            if destroyed.is_ok() {
                break;
            }
            self.process.restart();
        }
        self.retired.retain(|number, _| *number > last);
        self.versions.values_mut().for_each(|contents| contents.retain(|key, _| !range.contains(key)));
        let (_, found) = self.read_now().await;
        require!(
            self.process.env,
            "M-DESTROY",
            found == self.at(u64::MAX),
            "deleting the range {} left {}, expected {}",
            interval(&range),
            found.show(),
            self.at(u64::MAX).show()
        );
    }

    async fn now(&self) -> u64 {
        self.process.sender.cluster().sure_timestamp().await
    }

    async fn read_now(&mut self) -> (u64, Contents) {
        loop {
            let ts = self.now().await;
            match self.read_at(ts).await {
                Ok(found) => return (ts, found),
                Err(_) => self.process.restart(),
            }
        }
    }

    async fn read_at(&self, ts: u64) -> Result<Contents, Error> {
        self.process.transactions().snapshot_at(ts).scan(key(0)..key(self.live.end)).try_collect().await
    }
}
