//! The feed workload: a change feed must deliver exactly the bank's commits, once each and in commit order.
//!
//! The feed also reveals the outcomes of undetermined commits, which the snapshot isolation check then verifies.

use std::collections::BTreeMap;

use bytes::Bytes;
use sim_kit::snapshot_isolation::{Fate, History};

use crate::bank::commit_ts;
use crate::load::{Error, Load, MAX_GAP_BEHIND_LOCKS, Worker};

/// A change feed over the bank's accounts, opened before the first transfer.
pub trait Feed: Send + 'static {
    /// Waits for the next batch. The feed must outlast faults, so an error fails the run.
    fn next(&mut self) -> impl Future<Output = Result<Batch, Error>> + Send;
}

/// The changes up to a resolved timestamp.
pub struct Batch {
    resolved_ts: u64,
    changes: Vec<Change>,
}

struct Change {
    start_ts: u64,
    commit_ts: u64,
    key: Bytes,
    value: Option<Bytes>,
}

impl Batch {
    /// An empty batch.
    pub fn new(resolved_ts: u64) -> Self {
        Self { resolved_ts, changes: Vec::new() }
    }

    /// Appends a change. A deletion has no value.
    pub fn push(&mut self, start_ts: u64, commit_ts: u64, key: Bytes, value: Option<Bytes>) {
        self.changes.push(Change { start_ts, commit_ts, key, value });
    }
}

/// What the feed has delivered.
#[derive(Default)]
pub(crate) struct Delivered {
    resolved_ts: u64,
    /// Each transaction's writes, by its start and commit timestamps.
    commits: BTreeMap<(u64, u64), BTreeMap<Bytes, Option<Bytes>>>,
}

impl Delivered {
    pub(crate) fn has_reached(&self, ts: u64) -> bool {
        self.resolved_ts >= ts
    }

    /// Adds a batch, and returns whether the resolved timestamp has advanced.
    fn add(&mut self, batch: Batch) -> Result<bool, String> {
        let (previous, resolved_ts) = (self.resolved_ts, batch.resolved_ts);
        if resolved_ts < previous {
            return Err(format!("the resolved timestamp fell from {previous} to {resolved_ts}"));
        }
        let mut earliest = previous + 1;
        for Change { start_ts, commit_ts, key, value } in batch.changes {
            if !(earliest..=resolved_ts).contains(&commit_ts) {
                return Err(format!("a commit at {commit_ts} is out of order: expected {earliest} to {resolved_ts}"));
            }
            if self.commits.entry((start_ts, commit_ts)).or_default().insert(key, value).is_some() {
                return Err(format!("a change of transaction {start_ts} arrived twice"));
            }
            earliest = commit_ts;
        }
        self.resolved_ts = resolved_ts;
        Ok(resolved_ts > previous)
    }

    /// Compares the feed with a history that ends at `last_ts`, and settles its undetermined commits.
    pub(crate) fn check(&self, history: &mut History, last_ts: u64) -> Result<String, String> {
        if !self.has_reached(last_ts) {
            return Err(format!("it stopped at {}, before the last transaction at {last_ts}", self.resolved_ts));
        }
        let undetermined = history.transactions().filter(|txn| txn.told.is_empty()).map(|txn| txn.start_ts);
        for start_ts in Vec::from_iter(undetermined) {
            // No read could have seen a commit that comes later still.
            let delivered = self.commits.range((start_ts, 0)..=(start_ts, u64::MAX)).next();
            history.tell(start_ts, delivered.map_or(Fate::RolledBack, |((_, ts), _)| Fate::Committed(*ts)));
        }
        let committed: BTreeMap<_, _> =
            history.transactions().filter_map(|txn| Some(((txn.start_ts, commit_ts(txn)?), &txn.writes))).collect();
        for id @ (start_ts, commit_ts) in committed.keys().chain(self.commits.keys()) {
            let (written, delivered) = (committed.get(id).copied(), self.commits.get(id));
            if written != delivered {
                return Err(format!(
                    "transaction {start_ts} committed {written:?} at {commit_ts}, but the feed has {delivered:?}"
                ));
            }
        }
        Ok(format!("all {} commits arrived once and in order", committed.len()))
    }
}

impl Load {
    /// Starts the feed workload. A load has at most one.
    pub fn start_feed(&mut self, mut feed: impl Feed) {
        assert!(self.shared.lock().feed.replace(Delivered::default()).is_none(), "a feed is already running");
        let worker = self.series("feed", "feed".to_owned(), Some(MAX_GAP_BEHIND_LOCKS));
        self.feed.spawn(async move {
            let violation = |error: &String| worker.violation("feed delivery", error);
            while worker.measure(async { advance(&mut feed, &worker).await.inspect_err(violation) }).await.is_some() {}
        });
    }
}

async fn advance(feed: &mut impl Feed, worker: &Worker) -> Result<(), String> {
    loop {
        let batch = feed.next().await.map_err(|error| format!("the feed ended: {error}"))?;
        if worker.shared.lock().feed.get_or_insert_default().add(batch)? {
            return Ok(());
        }
    }
}
