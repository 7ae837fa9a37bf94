//! Restoring one key range, or checking whether an interrupted restore has finished it.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::marker::Marker;
use super::window::Window;
use crate::chain::Chain;
use crate::cluster::{Retries, Target};
use crate::error::{Error, Result};
use crate::join::{Join, Row};
use crate::merge::Merge;
use crate::model::{Contents, Dataset, Entry, KeyRange};
use crate::work::{MIB, MemoryBudget, Work, joined};

/// A write that takes longer has probably met an overloaded store, and succeeded only through the client's retries.
const SLOW_WRITE: Duration = Duration::from_secs(5);
/// How much of a key an error quotes.
const QUOTED_KEY_BYTES: usize = 100;

/// A range of about one region. Its dataset has the keyspace id of the backup.
pub(super) struct Unit {
    pub(super) dataset: Dataset,
    pub(super) range: KeyRange,
}

/// What became of a backup's keys.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) contents: Contents,
    pub(super) expired: u64,
}

impl std::ops::AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.contents += other.contents;
        self.expired += other.expired;
    }
}

/// What the jobs of a restore share.
pub(super) struct Loader<T> {
    pub(super) target: T,
    pub(super) work: Work,
    pub(super) marker: Marker,
    chain: Arc<Chain>,
    limiter: client::RateLimiter,
    /// For the pages that are being written: two for each job, which a single job may also use.
    writes: MemoryBudget,
    window: Window,
}

impl<T: Target> Loader<T> {
    pub(super) fn new(target: &T, chain: &Arc<Chain>, work: &Work, marker: Marker) -> Self {
        let bytes = (work.jobs.get() as u64).saturating_mul(2 * MIB);
        let (writes, window, limiter) = (MemoryBudget::new(bytes), Window::new(bytes), work.rate_limiter());
        Self { target: target.clone(), work: work.clone(), marker, chain: chain.clone(), limiter, writes, window }
    }

    pub(super) fn jobs(&self) -> usize {
        self.work.merging_jobs(self.chain.length())
    }

    /// Writes the unit's keys to `into`.
    pub(super) async fn load(self: Arc<Self>, unit: Unit, into: Dataset) -> Result<Tally> {
        let mut merge = Merge::new(&self.chain, unit.dataset, &unit.range);
        let (mut writing, mut tally) = (JoinSet::new(), Tally::default());
        while let Some(page) = merge.next().await? {
            let bytes: u64 = page.iter().map(Entry::size).sum();
            self.limiter.take(bytes).await;
            // A small page counts as a full one, because it keeps its files in memory.
            let room = self.writes.reserve((bytes / MIB).max(1) * MIB).await;
            while let Some(written) = writing.try_join_next() {
                tally += joined(written)?;
            }
            let loader = self.clone();
            writing.spawn(async move {
                let written = loader.write(into, page).await;
                drop(room);
                written.inspect(|_| loader.work.observer.advance(0, bytes))
            });
        }
        while let Some(written) = writing.join_next().await {
            tally += joined(written)?;
        }
        self.work.observer.advance(1, 0);
        Ok(tally)
    }

    /// Writes a page in batches that the target can take.
    async fn write(&self, into: Dataset, page: Vec<Entry>) -> Result<Tally> {
        let (mut rest, mut tally, mut retries) = (&page[..], Tally::default(), Retries::default());
        while !rest.is_empty() {
            let batch = self.window.admit(rest).await;
            let (started, (entries, later)) = (Instant::now(), rest.split_at(batch.len));
            match self.try_write(into, entries).await {
                Ok(written) => {
                    if started.elapsed() < SLOW_WRITE {
                        batch.succeeded()
                    } else {
                        batch.overloaded()
                    }
                    tally += written;
                    (rest, retries) = (later, Retries::default());
                }
                Err(Error::Cluster { reason, is_retryable: false }) => match entries {
                    [entry] => return Err(rejection(entry, &reason)),
                    _ => batch.rejected(),
                },
                Err(error) => {
                    batch.overloaded();
                    retries.allow(error)?;
                }
            }
        }
        Ok(tally)
    }

    /// Writes the entries that have not expired, while this run holds the marker.
    async fn try_write(&self, into: Dataset, entries: &[Entry]) -> Result<Tally> {
        // The cluster's clock decides, since this machine's may be wrong.
        let expires = entries.iter().any(|entry| entry.expires_at != 0);
        let now = if expires { self.target.unix_seconds().await? } else { 0 };
        let live: Vec<Entry> = entries.iter().filter(|entry| !entry.has_expired(now)).cloned().collect();
        if !live.is_empty() && self.marker.is_held(&self.target).await? {
            self.target.write(into, &live, now).await?;
        }
        let mut tally = Tally { contents: Contents::default(), expired: (entries.len() - live.len()) as u64 };
        live.iter().for_each(|entry| tally.contents.count(into.kind, entry));
        Ok(tally)
    }

    /// Compares the unit with the target's dataset `with`, which `description` names. Returns `None` if keys are missing.
    ///
    /// # Errors
    /// [`Error::Refused`] if the target has a key or value that is not the backup's.
    pub(super) async fn compare(&self, unit: &Unit, with: Dataset, description: &str) -> Result<Option<Tally>> {
        let timestamp = self.target.timestamp().await?;
        let now = self.target.unix_seconds().await?;
        let mut join = Join::new((&self.target, with), timestamp, (&self.chain, unit.dataset), &unit.range);
        let (mut tally, mut is_complete) = (Tally::default(), true);
        while let Some(rows) = join.next().await? {
            let before = tally.contents.bytes();
            for row in rows {
                match row {
                    // Expiry times are not compared: they are restored as TTLs, and so shift slightly.
                    Row::Both { cluster, chain } if cluster.value == chain.value => {
                        tally.contents.count(with.kind, &chain)
                    }
                    Row::OnlyInChain(entry) if entry.has_expired(now) => tally.expired += 1,
                    Row::OnlyInChain(_) => is_complete = false,
                    Row::OnlyInCluster(foreign) | Row::Both { cluster: foreign, .. } => {
                        return Err(Error::Refused(format!(
                            "the target is not empty: {description} include \"{}\", which was written after this restore \
                             was interrupted. Nothing more was written. Delete such keys, or restore into a new cluster",
                            foreign.key.escape_ascii()
                        )));
                    }
                }
            }
            let scanned = tally.contents.bytes() - before;
            self.work.observer.advance(0, scanned);
            self.limiter.take(scanned).await;
        }
        Ok(is_complete.then_some(tally))
    }
}

/// The error for an entry that the target rejects even on its own.
fn rejection(Entry { key, value, .. }: &Entry, cause: &str) -> Error {
    let reason = format!(
        "the target rejects the key \"{}\" ({} bytes, with a value of {}): {cause}",
        key[..key.len().min(QUOTED_KEY_BYTES)].escape_ascii(),
        key.len(),
        value.len()
    );
    Error::Cluster { reason, is_retryable: false }
}
