//! Restoring one key range, or checking whether an interrupted restore has finished it.

use std::sync::Arc;

use tokio::task::JoinSet;

use super::marker::Marker;
use crate::chain::Chain;
use crate::cluster::{Retries, Target};
use crate::error::{Error, Result};
use crate::join::{Join, Row};
use crate::merge::Merge;
use crate::model::{Contents, Dataset, Entry, KeyRange};
use crate::work::{MIB, MemoryBudget, RateLimiter, Work, joined};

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
    limiter: RateLimiter,
    /// For the pages that are being written: two for each job, which a single job may also use.
    writes: MemoryBudget,
}

impl<T: Target> Loader<T> {
    pub(super) fn new(target: &T, chain: &Arc<Chain>, work: &Work, marker: Marker) -> Self {
        let writes = MemoryBudget::new((work.jobs.get() as u64).saturating_mul(2 * MIB));
        let limiter = RateLimiter::new(work.rate_limit);
        Self { target: target.clone(), work: work.clone(), marker, chain: chain.clone(), limiter, writes }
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

    async fn write(&self, into: Dataset, mut page: Vec<Entry>) -> Result<Tally> {
        let (keys, mut retries) = (page.len(), Retries::default());
        while let Err(error) = self.try_write(into, &mut page).await {
            retries.allow(error)?;
        }
        let mut tally = Tally { contents: Contents::default(), expired: (keys - page.len()) as u64 };
        page.iter().for_each(|entry| tally.contents.count(into.kind, entry));
        Ok(tally)
    }

    /// Removes the expired entries from the page, and writes the others while this run holds the marker.
    async fn try_write(&self, into: Dataset, page: &mut Vec<Entry>) -> Result<()> {
        // The cluster's clock decides, since this machine's may be wrong.
        let expires = page.iter().any(|entry| entry.expires_at != 0);
        let now = if expires { self.target.unix_seconds().await? } else { 0 };
        page.retain(|entry| !entry.has_expired(now));
        if page.is_empty() || !self.marker.is_held(&self.target).await? {
            return Ok(());
        }
        self.target.write(into, page, now).await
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
