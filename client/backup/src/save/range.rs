//! Saving one key range. The job scans, while background tasks compress and upload its files.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::task::JoinSet;

use super::BackupOptions;
use super::attempt::Attempt;
use crate::chain::Chain;
use crate::cluster::{Source, retried};
use crate::error::{Error, Result};
use crate::format::data_file::Builder;
use crate::format::{self, Checkpoint, DataFile, names};
use crate::join::{Join, Row};
use crate::model::{Contents, Dataset, KeyRange, Kind};
use crate::work::{MemoryBudget, Work, blocking, joined};

/// A slow job writes a checkpoint this often, so that a kill loses little work.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(10);

/// What the jobs of one run share.
pub(super) struct Run<S> {
    pub(super) id: String,
    pub(super) attempt: String,
    pub(super) number: u32,
    pub(super) chain: Arc<Chain>,
    pub(super) work: Work,
    /// Whether the new files are verified before the manifest is written.
    pub(super) reads_back: bool,
    allows_range_deletions: bool,
    source: S,
    timestamp: u64,
    next_file: AtomicU64,
    limiter: client::RateLimiter,
    /// For the files that are being compressed or uploaded.
    uploads: MemoryBudget,
}

impl<S: Source> Run<S> {
    pub(super) fn new(source: &S, chain: &Arc<Chain>, attempt: &Attempt, options: &BackupOptions) -> Self {
        let work = &options.work;
        Self {
            id: names::new_id(),
            attempt: attempt.id.clone(),
            number: attempt.header.number,
            chain: chain.clone(),
            work: work.clone(),
            reads_back: options.is_scheduled,
            allows_range_deletions: options.allow_range_deletions,
            source: source.clone(),
            timestamp: attempt.header.timestamp,
            next_file: AtomicU64::new(1),
            limiter: work.rate_limiter(),
            uploads: MemoryBudget::new(work.sizes.file.saturating_mul(work.jobs.get().max(2) as u64)),
        }
    }

    pub(super) fn new_path(&self, extension: &str) -> String {
        names::of_run(self.number, &self.attempt, &self.id, self.next_file.fetch_add(1, Ordering::Relaxed), extension)
    }

    /// Stores the differences between the cluster and the chain in a range. The checkpoints cover the range.
    pub(super) async fn save(self: Arc<Self>, dataset: Dataset, range: KeyRange) -> Result<Vec<Checkpoint>> {
        let mut join = Join::new((&self.source, dataset), self.timestamp, (&self.chain, dataset), &range);
        let (mut part, mut checkpoints) = (Part::new(&self, dataset, range.start), Vec::new());
        while let Some(rows) = join.next().await? {
            // The etcd keys are saved in one part, so that all of them are from one revision.
            if let Some(row) = rows.first().filter(|_| dataset.kind != Kind::Etcd && part.is_due()) {
                let key = Bytes::copy_from_slice(&row.entry().key);
                self.check_snapshot(dataset).await?;
                checkpoints.push(part.finish(key.clone()).await?);
                part = Part::new(&self, dataset, key);
            }
            let before = part.contents.bytes();
            for row in rows {
                part.add(row).await?;
            }
            let scanned = part.contents.bytes() - before;
            self.work.observer.advance(0, scanned);
            self.limiter.take(scanned).await;
        }
        self.check_snapshot(dataset).await?;
        checkpoints.push(part.finish(range.end).await?);
        self.work.observer.advance(1, 0);
        Ok(checkpoints)
    }

    /// Fails if a range deletion may have torn the scans so far. It precedes every checkpoint. The whole keyspace
    /// counts, because a lock in this range may need a commit record in one that is already saved.
    async fn check_snapshot(&self, dataset: Dataset) -> Result<()> {
        let is_torn = dataset.kind == Kind::Transactional
            && !self.allows_range_deletions
            && retried(|| self.source.has_range_deletion_since(dataset.keyspace, self.timestamp)).await?;
        if is_torn { Err(Error::RangeDeleted) } else { Ok(()) }
    }
}

/// The keys of a range since its last checkpoint.
struct Part<'a, S> {
    run: &'a Run<S>,
    dataset: Dataset,
    start: Bytes,
    started: Instant,
    contents: Contents,
    builder: Builder,
    uploading: JoinSet<Result<DataFile>>,
    files: Vec<DataFile>,
}

impl<'a, S: Source> Part<'a, S> {
    fn new(run: &'a Run<S>, dataset: Dataset, start: Bytes) -> Self {
        let (started, builder) = (Instant::now(), Builder::new(run.work.sizes.file_of(run.number)));
        let (contents, uploading, files) = Default::default();
        Self { run, dataset, start, started, contents, builder, uploading, files }
    }

    fn is_due(&self) -> bool {
        let scanned = self.contents.bytes();
        scanned >= self.run.work.sizes.checkpoint || (scanned > 0 && self.started.elapsed() >= CHECKPOINT_INTERVAL)
    }

    async fn add(&mut self, row: Row) -> Result<()> {
        let entry = row.entry();
        let value = (!matches!(row, Row::OnlyInChain(_))).then_some(&entry.value[..]);
        if value.is_some() {
            self.contents.count(self.dataset.kind, entry);
        }
        if matches!(&row, Row::Both { cluster, chain } if cluster == chain) {
            return Ok(());
        }
        if !self.builder.has_room(&entry.key, value) {
            self.upload().await?;
        }
        self.builder.push(&entry.key, value, value.map_or(0, |_| entry.expires_at));
        // A large value should not wait in memory while the next page is fetched.
        if !self.builder.has_room(&[], None) {
            self.upload().await?;
        }
        Ok(())
    }

    /// Starts to compress and upload the collected records.
    async fn upload(&mut self) -> Result<()> {
        let (run, dataset) = (self.run, self.dataset);
        let builder = std::mem::replace(&mut self.builder, Builder::new(run.work.sizes.file_of(run.number)));
        let room = run.uploads.reserve(builder.size()).await;
        while let Some(uploaded) = self.uploading.try_join_next() {
            self.files.push(joined(uploaded)?);
        }
        let (path, destination) = (run.new_path("data"), run.chain.destination.clone());
        self.uploading.spawn(async move {
            let encrypting = destination.clone();
            let (file, stored) = blocking(move || builder.finish(path, dataset, encrypting.keys())).await;
            destination.put(&file.path, stored).await?;
            drop(room);
            Ok(file)
        });
        Ok(())
    }

    /// Waits for the part's files, and then records that the keys before `end` are saved.
    async fn finish(mut self, end: Bytes) -> Result<Checkpoint> {
        if self.builder.size() > 0 {
            self.upload().await?;
        }
        while let Some(uploaded) = self.uploading.join_next().await {
            self.files.push(joined(uploaded)?);
        }
        let Self { run, dataset, start, contents, files, .. } = self;
        let checkpoint = Checkpoint { dataset, range: KeyRange { start, end }, contents, files };
        // Scanning an empty range again is cheaper than a durable write.
        if contents != Contents::default() || !checkpoint.files.is_empty() {
            let destination = &run.chain.destination;
            destination.put(&run.new_path("done"), format::encode(&checkpoint, destination.keys())).await?;
        }
        Ok(checkpoint)
    }
}
