//! How work is run: parallel jobs, the rate limit, sizes, and progress reports.

use std::num::{NonZeroU64, NonZeroUsize};
use std::sync::Arc;
use std::time::Duration;

use client::RateLimiter;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::{JoinError, JoinSet};

use crate::error::Result;

pub(crate) const MIB: u64 = 1 << 20;

/// Receives progress reports, from several threads.
pub trait Observer: Send + Sync {
    /// Something that the user should read.
    fn note(&self, _text: &str) {}

    /// A phase starts. `bytes` is its expected size, if that is known.
    fn phase(&self, _name: &str, _steps: u64, _bytes: Option<u64>) {}

    /// The phase has finished further steps and bytes.
    fn advance(&self, _steps: u64, _bytes: u64) {}
}

struct Silent;

impl Observer for Silent {}

/// The settings that all operations share.
#[derive(Clone)]
#[non_exhaustive]
pub struct Work {
    /// How many ranges or files are processed at once.
    pub jobs: NonZeroUsize,
    /// The limit on the bytes of keys and values that are read from or written to the cluster in a second.
    pub rate_limit: Option<NonZeroU64>,
    /// Where progress is reported.
    pub observer: Arc<dyn Observer>,
    pub(crate) sizes: Sizes,
}

impl Default for Work {
    fn default() -> Self {
        let sizes = Sizes { file: 4 * MIB, checkpoint: 64 * MIB, region: 64 * MIB };
        Self { jobs: const { NonZeroUsize::new(4).unwrap() }, rate_limit: None, observer: Arc::new(Silent), sizes }
    }
}

/// Sizes in uncompressed bytes. Tests shrink them.
#[derive(Clone, Copy)]
pub(crate) struct Sizes {
    /// A data file of a full backup.
    pub(crate) file: u64,
    /// What a job scans between two checkpoints.
    pub(crate) checkpoint: u64,
    /// A region that a restore creates.
    pub(crate) region: u64,
}

impl Sizes {
    /// A reader holds one file of every backup in the chain, so later backups get smaller files.
    pub(crate) fn file_of(&self, number: u32) -> u64 {
        self.file / u64::from(number.clamp(1, 32))
    }
}

impl Work {
    /// A limiter for all jobs of one run.
    pub(crate) fn rate_limiter(&self) -> RateLimiter {
        RateLimiter::new(self.rate_limit, Duration::from_millis(250))
    }

    /// The number of jobs that may merge a chain at once: fewer if one job needs more than four full-size files.
    pub(crate) fn merging_jobs(&self, backups: u32) -> usize {
        let needed: u64 = (1..=backups).map(|number| self.sizes.file_of(number)).sum();
        let allowed = (self.jobs.get() as u64).saturating_mul(4 * self.sizes.file) / needed.max(1);
        (allowed as usize).clamp(1, self.jobs.get())
    }
}

/// Runs `job` for every item, at most `jobs` at once, and returns the results in the order of the items. The first
/// error cancels the other jobs.
pub(crate) async fn parallel<I, T, F>(jobs: usize, items: Vec<I>, job: impl Fn(I) -> F) -> Result<Vec<T>>
where
    T: Send + 'static,
    F: Future<Output = Result<T>> + Send + 'static,
{
    let (mut waiting, mut running, mut results) = (items.into_iter().enumerate(), JoinSet::new(), Vec::new());
    loop {
        for (index, item) in waiting.by_ref().take(jobs - running.len()) {
            let future = job(item);
            running.spawn(async move { future.await.map(|result| (index, result)) });
        }
        let Some(finished) = running.join_next().await else { break };
        results.push(joined(finished)?);
    }
    results.sort_unstable_by_key(|(index, _)| *index);
    Ok(results.into_iter().map(|(_, result)| result).collect())
}

/// Runs CPU-bound or blocking work off the async threads.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    joined(tokio::task::spawn_blocking(work).await)
}

/// The result of a task. Its panic continues in the caller.
pub(crate) fn joined<T>(result: Result<T, JoinError>) -> T {
    match result.map_err(JoinError::try_into_panic) {
        Ok(value) => value,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down. This ends the calling task too, and prints nothing.
        Err(Err(cancelled)) => std::panic::resume_unwind(Box::new(cancelled)),
    }
}

/// Bounds the bytes that background tasks hold.
pub(crate) struct MemoryBudget {
    available: Arc<Semaphore>,
    total: u32,
}

impl MemoryBudget {
    pub(crate) fn new(bytes: u64) -> Self {
        let total = bytes.min(256 * MIB) as u32;
        Self { available: Arc::new(Semaphore::new(total as usize)), total }
    }

    /// Waits for room. A request that exceeds the budget gets all of it.
    pub(crate) async fn reserve(&self, bytes: u64) -> OwnedSemaphorePermit {
        let permits = bytes.min(self.total.into()) as u32;
        self.available.clone().acquire_many_owned(permits).await.expect("invariant: the semaphore is never closed")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_rate_limit_adds_up_requests_and_saves_little_idle_time() {
        let limiter = Work { rate_limit: NonZeroU64::new(1000), ..Work::default() }.rate_limiter();
        let start = tokio::time::Instant::now();
        tokio::join!(limiter.take(500), limiter.take(1500));
        assert_eq!(start.elapsed(), Duration::from_secs(2));
        tokio::time::advance(Duration::from_secs(58)).await;
        limiter.take(1000).await;
        assert_eq!(start.elapsed(), Duration::from_millis(60_750));
    }

    #[test]
    fn a_long_chain_is_merged_by_fewer_jobs() {
        assert_eq!([0, 1, 30, 100, 1000].map(|backups| Work::default().merging_jobs(backups)), [4, 4, 4, 2, 1]);
    }
}
