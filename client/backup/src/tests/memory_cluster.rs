//! A cluster in memory, with snapshots of transactional data, a safe point, and injected failures.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::MutexGuard;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};

use super::*;

/// The time of a new cluster, in Unix seconds.
pub(super) const START: u64 = 1_800_000_000;
const PAGE: usize = 3;

pub(super) type Data = BTreeMap<(Dataset, Bytes), Entry>;

#[derive(Default)]
pub(super) struct Inner {
    pub(super) data: Data,
    pub(super) keyspaces: Vec<Keyspace>,
    pub(super) boundaries: Vec<Bytes>,
    pub(super) holds: BTreeSet<String>,
    pub(super) markers: BTreeMap<String, String>,
    pub(super) now: u64,
    pub(super) safe_point: u64,
    pub(super) keys_scanned: u64,
    pub(super) keys_written: u64,
    /// After this many pages and writes, all further ones fail.
    pub(super) requests_left: Option<u64>,
    /// The removal of an existing marker takes effect, but fails.
    pub(super) loses_removal_responses: bool,
    /// Whether every third page or write times out.
    pub(super) is_flaky: bool,
    /// Whether garbage collection passes every timestamp during the next scan, as if a hold had expired.
    pub(super) collects_during_scan: bool,
    /// If set, the markers and this are lost when a keyspace next changes its state, at the end of a restore.
    pub(super) lost_with_markers: Option<fn(&mut Inner)>,
    /// If set, another run finishes the restore after the next write, and clients then leave this data.
    pub(super) taken_over: Option<Data>,
    pub(super) pruning_record: Bytes,
    /// The times of the last good backups, by the names of their records.
    pub(super) records: BTreeMap<String, u64>,
    /// The numbers of the pages before which a range deletion removes all versions of [`TXN`].
    pub(super) range_deletions: Vec<u64>,
    /// The most bytes that concurrent writes may have. Beyond it they time out.
    pub(super) quota: Option<u64>,
    /// The most bytes of one write.
    pub(super) max_request: Option<u64>,
    /// How many writes have exceeded either.
    pub(super) rejections: u64,
    in_flight: u64,
    pages: u64,
    /// The newest timestamp at the last range deletion.
    range_deleted_at: Option<u64>,
    requests: u64,
    snapshots: BTreeMap<u64, Data>,
}

impl Inner {
    /// The descriptions of the markers, without the receipts.
    pub(super) fn unfinished(&self) -> Vec<String> {
        self.markers.iter().filter(|(name, _)| !name.starts_with('~')).map(|(_, text)| text.clone()).collect()
    }

    /// Another run finishes the restore, and clients then leave `data`.
    pub(super) fn finish_restore(&mut self, data: Data) {
        let (name, description) = self.markers.pop_first().expect("a restore has started");
        self.markers.insert(format!("~finished/{name}"), description);
        self.data = data;
    }

    fn admit(&mut self) -> Result<()> {
        self.requests += 1;
        if self.requests_left == Some(0) {
            return Err(Error::Cluster { reason: "killed".to_owned(), is_retryable: false });
        }
        self.requests_left = self.requests_left.map(|left| left - 1);
        if self.is_flaky && self.requests.is_multiple_of(3) {
            return Err(Error::Cluster { reason: "timed out".to_owned(), is_retryable: true });
        }
        Ok(())
    }

    fn delete_range_if_due(&mut self) {
        if self.range_deletions.contains(&self.pages) {
            self.range_deleted_at = self.snapshots.keys().next_back().copied();
            for data in self.snapshots.values_mut().chain([&mut self.data]) {
                data.retain(|(dataset, _), _| *dataset != TXN);
            }
        }
        self.pages += 1;
    }

    fn page(&self, dataset: Dataset, range: &KeyRange, timestamp: u64) -> Vec<Entry> {
        let data = if dataset.kind == Kind::Transactional { &self.snapshots[&timestamp] } else { &self.data };
        let inside = data.iter().filter(|((of, key), _)| *of == dataset && range.contains(key));
        inside.map(|(_, entry)| entry.clone()).filter(|entry| !entry.has_expired(self.now)).take(PAGE).collect()
    }
}

#[derive(Clone)]
pub(super) struct MemoryCluster {
    id: u64,
    inner: Arc<Mutex<Inner>>,
}

impl MemoryCluster {
    pub(super) fn new(id: u64) -> Self {
        Self { id, inner: Arc::new(Mutex::new(Inner { now: START, ..Default::default() })) }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap()
    }

    pub(super) fn data(&self) -> Data {
        self.state().data.clone()
    }

    pub(super) fn put(&self, dataset: Dataset, key: impl Into<Bytes>, value: impl Into<Bytes>, expires_at: u64) {
        let entry = Entry { key: key.into(), value: value.into(), expires_at };
        self.state().data.insert((dataset, entry.key.clone()), entry);
    }

    pub(super) fn delete(&self, dataset: Dataset, key: impl Into<Bytes>) {
        self.state().data.remove(&(dataset, key.into()));
    }

    pub(super) fn add_keyspace(&self, id: u32, name: &str, state: State) {
        let config = [("owner".to_owned(), name.to_owned())].into();
        self.state().keyspaces.push(Keyspace { id, name: name.to_owned(), state, config });
    }

    #[track_caller]
    pub(super) fn assert_untouched(&self) {
        let state = self.state();
        assert_eq!((state.keys_written, state.keyspaces.len(), state.markers.len()), (0, 0, 0));
    }

    /// Lets concurrent writes overlap, and applies the limits on their size.
    async fn receive(&self, bytes: u64) -> Result<()> {
        self.state().in_flight += bytes;
        if self.state().quota.is_some() {
            tokio::task::yield_now().await;
        }
        let mut state = self.state();
        let is_too_large = state.max_request.is_some_and(|limit| bytes > limit);
        let is_overloaded = state.quota.is_some_and(|quota| state.in_flight > quota);
        state.in_flight -= bytes;
        if is_too_large || is_overloaded {
            state.rejections += 1;
            return Err(Error::Cluster { reason: "too much".to_owned(), is_retryable: !is_too_large });
        }
        Ok(())
    }

    fn check_safe_point(&self, timestamp: u64) -> Result<()> {
        if timestamp < self.state().safe_point { Err(Error::HoldRefused("too old".to_owned())) } else { Ok(()) }
    }
}

pub(super) struct MemoryHold {
    cluster: MemoryCluster,
    name: String,
    timestamp: u64,
}

impl Hold for MemoryHold {
    async fn confirm(&self) -> Result<()> {
        self.cluster.check_safe_point(self.timestamp)
    }

    async fn release(self) -> Result<()> {
        self.cluster.state().holds.remove(&self.name);
        Ok(())
    }
}

impl Source for MemoryCluster {
    type Hold = MemoryHold;

    fn cluster_id(&self) -> u64 {
        self.id
    }

    async fn timestamp(&self) -> Result<u64> {
        let mut state = self.state();
        // Timestamps never go back.
        let next = state.snapshots.keys().next_back().map_or(0, |last| last + 1);
        let (timestamp, data) = (next.max((state.now * 1000) << 18), state.data.clone());
        state.snapshots.insert(timestamp, data);
        Ok(timestamp)
    }

    async fn cluster_time(&self) -> Result<std::time::Duration> {
        Ok(std::time::Duration::from_secs(self.state().now))
    }

    async fn record_pruning(&self, record: &proto::pruning_record::PruningRecord) -> Result<()> {
        self.state().pruning_record = record.value().unwrap_or_default();
        Ok(())
    }

    async fn hold(&self, name: &str, timestamp: u64) -> Result<MemoryHold> {
        self.check_safe_point(timestamp)?;
        self.state().holds.insert(name.to_owned());
        Ok(MemoryHold { cluster: self.clone(), name: name.to_owned(), timestamp })
    }

    async fn keyspaces(&self) -> Result<Vec<Keyspace>> {
        Ok(self.state().keyspaces.clone())
    }

    async fn unfinished_restores(&self) -> Result<Vec<String>> {
        Ok(self.state().unfinished())
    }

    async fn has_range_deletion_since(&self, keyspace: Option<u32>, timestamp: u64) -> Result<bool> {
        Ok(keyspace == TXN.keyspace && self.state().range_deleted_at >= Some(timestamp))
    }

    async fn record_backup(&self, name: &str, unix_seconds: u64) -> Result<()> {
        self.state().records.insert(name.to_owned(), unix_seconds);
        Ok(())
    }

    async fn boundaries(&self, _: Dataset) -> Result<Vec<Bytes>> {
        Ok(self.state().boundaries.clone())
    }

    fn scan(&self, dataset: Dataset, range: KeyRange, timestamp: u64) -> BoxStream<'static, Result<Vec<Entry>>> {
        let pages = stream::try_unfold((self.clone(), range), move |(cluster, range)| async move {
            let page = {
                let mut state = cluster.state();
                state.admit()?;
                state.delete_range_if_due();
                if state.collects_during_scan {
                    state.safe_point = u64::MAX;
                }
                let page = state.page(dataset, &range, timestamp);
                state.keys_scanned += page.len() as u64;
                page
            };
            let Some(last) = page.last() else { return Ok(None) };
            let start = [&last.key[..], b"\0"].concat().into();
            Ok(Some((page, (cluster, KeyRange { start, ..range }))))
        });
        pages.boxed()
    }
}

impl Target for MemoryCluster {
    async fn any_key(&self, dataset: Dataset, range: KeyRange) -> Result<Option<Bytes>> {
        let timestamp = self.timestamp().await?;
        Ok(self.state().page(dataset, &range, timestamp).first().map(|entry| entry.key.clone()))
    }

    async fn write(&self, dataset: Dataset, entries: &[Entry], now: u64) -> Result<()> {
        self.receive(entries.iter().map(Entry::size).sum()).await?;
        let mut state = self.state();
        state.admit()?;
        assert!(dataset.keyspace.is_none_or(|id| state.keyspaces.iter().any(|keyspace| keyspace.id == id)));
        for entry in entries {
            assert!(entry.expires_at == 0 || (now == state.now && entry.expires_at > now));
            state.data.insert((dataset, entry.key.clone()), entry.clone());
            state.keys_written += 1;
        }
        if let Some(data) = state.taken_over.take() {
            state.finish_restore(data);
        }
        Ok(())
    }

    async fn split(&self, _: Dataset, keys: &[Bytes]) -> Result<()> {
        self.state().boundaries.extend_from_slice(keys);
        Ok(())
    }

    async fn create_keyspace(&self, like: &Keyspace, id: Option<u32>) -> Result<u32> {
        let mut state = self.state();
        state.admit()?;
        let id = id.unwrap_or_else(|| state.keyspaces.iter().map(|keyspace| keyspace.id).max().unwrap_or(0) + 1);
        assert!(state.keyspaces.iter().all(|other| other.id != id && other.name != like.name));
        state.keyspaces.push(Keyspace { id, state: State::Enabled, ..like.clone() });
        Ok(id)
    }

    async fn set_keyspace_state(&self, id: u32, next: State) -> Result<()> {
        let mut state = self.state();
        state.admit()?;
        let keyspace = state.keyspaces.iter_mut().find(|keyspace| keyspace.id == id).unwrap();
        assert_eq!(keyspace.state as u8 + 1, next as u8);
        keyspace.state = next;
        if let Some(lose) = state.lost_with_markers.take() {
            state.markers.clear();
            lose(&mut state);
        }
        Ok(())
    }

    async fn has_marker(&self, name: &str) -> Result<bool> {
        Ok(self.state().markers.contains_key(name))
    }

    async fn has_marker_with(&self, name: &str, description: &str) -> Result<bool> {
        Ok(self.state().markers.get(name).is_some_and(|found| found == description))
    }

    async fn set_marker(&self, name: &str, description: Option<&str>) -> Result<()> {
        let mut state = self.state();
        if let Some(text) = description {
            state.markers.insert(name.to_owned(), text.to_owned());
        } else if state.markers.remove(name).is_some() && state.loses_removal_responses {
            return Err(Error::Cluster { reason: "no response".to_owned(), is_retryable: true });
        }
        Ok(())
    }
}
