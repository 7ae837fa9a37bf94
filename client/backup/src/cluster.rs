//! What backup and restore need from a cluster, and the retries that carry them through an outage.

use std::time::Duration;

use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::stream::BoxStream;
use proto::pruning_record::PruningRecord;
use tokio::time::Instant;

use crate::chain::unix_time;
use crate::error::{Error, Result};
use crate::model::{Dataset, Entry, KeyRange, Keyspace, State};

/// How often a request is tried. Each try already waits and backs off for as long as the client's timeout.
const TRIES: u32 = 5;
/// A scan begins no further try this long after its first failure, so that an outage is reported in time.
const SCAN_PATIENCE: Duration = Duration::from_secs(50);

/// A cluster that can be read.
pub trait Source: Clone + Send + Sync + 'static {
    /// See [`hold`](Self::hold).
    type Hold: Hold;

    /// The cluster's id.
    fn cluster_id(&self) -> u64;

    /// A new timestamp.
    fn timestamp(&self) -> impl Future<Output = Result<u64>> + Send;

    /// The time since 1970. The default takes it from a timestamp, which stays ahead after a clock error.
    fn cluster_time(&self) -> impl Future<Output = Result<Duration>> + Send {
        async { Ok(unix_time(self.timestamp().await?)) }
    }

    /// Keeps garbage collection from passing `timestamp`, or fails with [`Error::HoldRefused`]. It takes over an earlier
    /// hold with the same name.
    fn hold(&self, name: &str, timestamp: u64) -> impl Future<Output = Result<Self::Hold>> + Send;

    /// Like [`hold`](Self::hold), but it need only cover one keyspace.
    fn hold_keyspace(
        &self,
        _keyspace: &Keyspace,
        name: &str,
        timestamp: u64,
    ) -> impl Future<Output = Result<Self::Hold>> + Send {
        self.hold(name, timestamp)
    }

    /// All keyspaces, in any state.
    fn keyspaces(&self) -> impl Future<Output = Result<Vec<Keyspace>>> + Send;

    /// The keyspace with this name, in any state.
    fn keyspace(&self, name: &str) -> impl Future<Output = Result<Option<Keyspace>>> + Send {
        async move { Ok(self.keyspaces().await?.into_iter().find(|keyspace| keyspace.name == name)) }
    }

    /// Waits briefly for the transactional range deletions in a keyspace, or outside all keyspaces, to end.
    fn await_range_deletions(&self, _keyspace: Option<u32>) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }

    /// Like [`await_range_deletions`](Self::await_range_deletions), but does not wait to see whether more follow.
    fn await_running_range_deletions(&self, keyspace: Option<u32>) -> impl Future<Output = Result<()>> + Send {
        self.await_range_deletions(keyspace)
    }

    /// Whether a range deletion, which no hold prevents, may have removed versions since `timestamp`.
    fn has_range_deletion_since(
        &self,
        _keyspace: Option<u32>,
        _timestamp: u64,
    ) -> impl Future<Output = Result<bool>> + Send {
        async { Ok(false) }
    }

    /// Records the time of a good backup's snapshot, for monitoring. [`proto::BACKUP_RECORD_PREFIX`] explains `name`.
    fn record_backup(&self, _name: &str, _unix_seconds: u64) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }

    /// Raises or clears the health problems of a scheduled job's pruning.
    fn record_pruning(&self, _record: &PruningRecord) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }

    /// The keys at which the dataset's regions start, in ascending order.
    fn boundaries(&self, dataset: Dataset) -> impl Future<Output = Result<Vec<Bytes>>> + Send;

    /// The entries of a range in key order, in pages of bounded size. `timestamp` applies to transactional data.
    fn scan(&self, dataset: Dataset, range: KeyRange, timestamp: u64) -> BoxStream<'static, Result<Vec<Entry>>>;

    /// The descriptions of the restores into this cluster that are running or were interrupted.
    fn unfinished_restores(&self) -> impl Future<Output = Result<Vec<String>>> + Send {
        async { Ok(Vec::new()) }
    }
}

/// A service safe point. It is renewed while this value exists, and expires some time after it is dropped.
pub trait Hold: Send + Sync {
    /// Fails with [`Error::HoldRefused`] if garbage collection has passed the timestamp after all.
    fn confirm(&self) -> impl Future<Output = Result<()>> + Send;

    /// Removes the safe point.
    fn release(self) -> impl Future<Output = Result<()>> + Send;
}

/// A cluster that can be restored into. Every write must be idempotent.
pub trait Target: Source {
    /// Any key of the range; `None` if the range is empty.
    fn any_key(&self, dataset: Dataset, range: KeyRange) -> impl Future<Output = Result<Option<Bytes>>> + Send;

    /// The time by which raw keys expire, in Unix seconds. The default is the cluster time.
    fn unix_seconds(&self) -> impl Future<Output = Result<u64>> + Send {
        async { Ok(self.cluster_time().await?.as_secs()) }
    }

    /// Writes entries, none of which has expired at `now` (Unix seconds).
    fn write(&self, dataset: Dataset, entries: &[Entry], now: u64) -> impl Future<Output = Result<()>> + Send;

    /// Splits the dataset's regions near these keys, and spreads them over the stores.
    fn split(&self, dataset: Dataset, keys: &[Bytes]) -> impl Future<Output = Result<()>> + Send;

    /// Creates an enabled keyspace with the name and config of `like`, and returns its id. Without `id`, the cluster
    /// chooses one.
    fn create_keyspace(&self, like: &Keyspace, id: Option<u32>) -> impl Future<Output = Result<u32>> + Send;

    /// Moves a keyspace to the next state.
    fn set_keyspace_state(&self, id: u32, state: State) -> impl Future<Output = Result<()>> + Send;

    /// Whether the marker of an unfinished restore exists. Markers are not part of any dataset.
    fn has_marker(&self, name: &str) -> impl Future<Output = Result<bool>> + Send;

    /// Whether a marker exists and has this description. The default cannot tell concurrent restores apart.
    fn has_marker_with(&self, name: &str, _description: &str) -> impl Future<Output = Result<bool>> + Send {
        self.has_marker(name)
    }

    /// Sets a marker with a description for people, or removes it.
    fn set_marker(&self, name: &str, description: Option<&str>) -> impl Future<Output = Result<()>> + Send;
}

/// Counts the consecutive failures of one request.
#[derive(Default)]
pub(crate) struct Retries(u32);

impl Retries {
    /// Returns the error unless the request should be tried again.
    pub(crate) fn allow(&mut self, error: Error) -> Result<()> {
        self.0 += 1;
        if self.0 < TRIES && matches!(error, Error::Cluster { is_retryable: true, .. }) { Ok(()) } else { Err(error) }
    }
}

/// Repeats a request while [`Retries`] allows.
pub(crate) async fn retried<T, F: Future<Output = Result<T>>>(request: impl Fn() -> F) -> Result<T> {
    let mut retries = Retries::default();
    loop {
        match request().await {
            Ok(response) => return Ok(response),
            Err(error) => retries.allow(error)?,
        }
    }
}

/// A scan that continues after its last key when a page fails.
pub(crate) struct Scan<S> {
    source: S,
    dataset: Dataset,
    rest: KeyRange,
    timestamp: u64,
    pages: BoxStream<'static, Result<Vec<Entry>>>,
}

impl<S: Source> Scan<S> {
    pub(crate) fn new(source: &S, dataset: Dataset, range: &KeyRange, timestamp: u64) -> Self {
        let pages = source.scan(dataset, range.clone(), timestamp);
        Self { source: source.clone(), dataset, rest: range.clone(), timestamp, pages }
    }

    /// The next page, which is never empty.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Entry>>> {
        let (mut retries, mut failed_at) = (Retries::default(), None);
        loop {
            match self.pages.try_next().await {
                Ok(None) => return Ok(None),
                Ok(Some(page)) => {
                    let Some(last) = page.last() else { continue };
                    self.rest.start = [&last.key[..], b"\0"].concat().into();
                    return Ok(Some(page));
                }
                Err(error) => {
                    if failed_at.get_or_insert_with(Instant::now).elapsed() >= SCAN_PATIENCE {
                        return Err(error);
                    }
                    retries.allow(error)?;
                    self.pages = self.source.scan(self.dataset, self.rest.clone(), self.timestamp);
                }
            }
        }
    }
}
