//! [`Source`] and [`Target`] for a real cluster.

use std::time::Duration;

use bytes::Bytes;
use client::{CallError, Client, SafePointHold};
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use proto::RESTORE_MARKER_PREFIX as MARKER_PREFIX;
use proto::keyspacepb::{KeyspaceMeta, KeyspaceState};
use proto::pdpb::ErrorType;
use proto::pruning_record::PruningRecord;

use crate::cluster::{Hold, Source, Target};
use crate::error::{Error, Result};
use crate::model::{Dataset, Entry, KeyRange, Keyspace, Kind, State};

/// How long a killed backup holds back garbage collection, and so how long it can certainly be resumed.
const HOLD_TTL: Duration = Duration::from_secs(3600);
/// The suffix of the etcd keys in which SQL layers publish a GC safe point, which means nothing in another cluster.
const SAVED_SAFE_POINT: &[u8] = b"/tidb/store/gcworker/saved_safe_point";
const ETCD_PAGE_KEYS: usize = 256;
const ETCD_PARALLEL_PUTS: usize = 16;

/// A cluster that is reached through a [`Client`].
#[derive(Clone)]
pub struct LiveCluster {
    client: Client,
}

impl LiveCluster {
    /// The client's own keyspace is ignored.
    pub fn new(client: Client) -> Self {
        Self { client: client.in_keyspace_id(None) }
    }

    fn client_for(&self, dataset: Dataset) -> Client {
        self.client.in_keyspace_id(dataset.keyspace)
    }

    async fn etcd_entries(self, range: KeyRange) -> Result<Vec<Entry>> {
        let (_revision, pairs) = self.client.scheduler().etcd_snapshot().await?;
        let is_internal = |key: &[u8]| proto::is_reserved_etcd_key(key) || key.ends_with(SAVED_SAFE_POINT);
        Ok(pairs.into_iter().filter(|(key, _)| range.contains(key) && !is_internal(key)).map(permanent).collect())
    }
}

impl Source for LiveCluster {
    type Hold = SafePointHold;

    fn cluster_id(&self) -> u64 {
        self.client.scheduler().cluster_id()
    }

    async fn timestamp(&self) -> Result<u64> {
        Ok(self.client.transactions().snapshot().await?.ts())
    }

    async fn cluster_time(&self) -> Result<Duration> {
        Ok(self.client.cluster_time().await?)
    }

    async fn hold(&self, name: &str, timestamp: u64) -> Result<SafePointHold> {
        self.client.hold_safe_point(name, timestamp, HOLD_TTL).await.map_err(hold_error)
    }

    async fn hold_keyspace(&self, keyspace: &Keyspace, name: &str, timestamp: u64) -> Result<SafePointHold> {
        if keyspace.state != State::Enabled {
            return self.hold(name, timestamp).await;
        }
        let client = self.client.in_keyspace_id(Some(keyspace.id));
        client.hold_own_safe_point(name, timestamp, HOLD_TTL).await.map_err(hold_error)
    }

    async fn keyspaces(&self) -> Result<Vec<Keyspace>> {
        Ok(self.client.scheduler().keyspaces().await?.into_iter().map(keyspace_of).collect())
    }

    async fn keyspace(&self, name: &str) -> Result<Option<Keyspace>> {
        match self.client.scheduler().load_keyspace(name).await {
            Err(client::Error::Refused { kind: ErrorType::EntryNotFound, .. }) => Ok(None),
            loaded => Ok(Some(keyspace_of(loaded?))),
        }
    }

    async fn await_range_deletions(&self, keyspace: Option<u32>) -> Result<()> {
        Ok(self.client.in_keyspace_id(keyspace).await_range_deletions().await?)
    }

    async fn await_running_range_deletions(&self, keyspace: Option<u32>) -> Result<()> {
        Ok(self.client.in_keyspace_id(keyspace).await_running_range_deletions().await?)
    }

    async fn has_range_deletion_since(&self, keyspace: Option<u32>, timestamp: u64) -> Result<bool> {
        Ok(self.client.in_keyspace_id(keyspace).has_range_deletion_since(timestamp).await?)
    }

    async fn record_backup(&self, name: &str, unix_seconds: u64) -> Result<()> {
        let key = format!("{}{name}", proto::BACKUP_RECORD_PREFIX);
        Ok(self.client.scheduler().etcd_put(key.into(), unix_seconds.to_string().into()).await?)
    }

    async fn record_pruning(&self, record: &PruningRecord) -> Result<()> {
        let (scheduler, key) = (self.client.scheduler(), record.key());
        if let Some(value) = record.value() {
            return Ok(scheduler.etcd_put(key, value).await?);
        }
        // A job with another destination may have the same scope.
        let stored = scheduler.etcd_get(key.clone()).await?.and_then(|value| PruningRecord::parse(&key, &value));
        if stored.is_some_and(|stored| stored.destination == record.destination) {
            scheduler.etcd_delete(key).await?;
        }
        Ok(())
    }

    async fn unfinished_restores(&self) -> Result<Vec<String>> {
        let end = proto::RESTORE_RECEIPT_PREFIX;
        let descriptions = self.client.scheduler().etcd_values(MARKER_PREFIX.into(), end.into()).await?;
        Ok(descriptions.iter().map(|description| description.escape_ascii().to_string()).collect())
    }

    async fn boundaries(&self, dataset: Dataset) -> Result<Vec<Bytes>> {
        let (client, all) = (self.client_for(dataset), client::KeyRange::default());
        let ranges = match dataset.kind {
            Kind::Etcd => Vec::new(),
            Kind::Raw => client.raw().region_ranges(all).await?,
            Kind::Transactional => client.transactions().region_ranges(all).await?,
        };
        Ok(ranges.into_iter().map(|range| range.start).collect())
    }

    fn scan(&self, dataset: Dataset, range: KeyRange, timestamp: u64) -> BoxStream<'static, Result<Vec<Entry>>> {
        let client = self.client_for(dataset);
        match dataset.kind {
            Kind::Etcd => {
                let pages = |all: Vec<Entry>| stream::iter(all).chunks(ETCD_PAGE_KEYS).map(Ok::<_, Error>);
                stream::once(self.clone().etcd_entries(range)).map_ok(pages).try_flatten().boxed()
            }
            Kind::Raw => {
                let entry =
                    |raw: client::RawEntry| Entry { key: raw.key, value: raw.value, expires_at: raw.expires_at };
                let pages = client.raw().scan_pages(bounds(range));
                pages.map_ok(move |page| page.into_iter().map(entry).collect()).err_into().boxed()
            }
            Kind::Transactional => {
                let pages = client.transactions().snapshot_at(timestamp).scan_pages(bounds(range));
                pages.map_ok(|page| page.into_iter().map(permanent).collect()).err_into().boxed()
            }
        }
    }
}

impl Hold for SafePointHold {
    async fn confirm(&self) -> Result<()> {
        SafePointHold::confirm(self).await.map_err(hold_error)
    }

    async fn release(self) -> Result<()> {
        Ok(SafePointHold::release(self).await?)
    }
}

impl Target for LiveCluster {
    async fn any_key(&self, dataset: Dataset, range: KeyRange) -> Result<Option<Bytes>> {
        let client = self.client_for(dataset);
        Ok(match dataset.kind {
            Kind::Etcd => self.clone().etcd_entries(range).await?.first().map(|entry| entry.key.clone()),
            Kind::Raw => client.raw().first_key(bounds(range)).await?,
            Kind::Transactional => client.transactions().first_key(bounds(range)).await?,
        })
    }

    async fn write(&self, dataset: Dataset, entries: &[Entry], now: u64) -> Result<()> {
        let client = self.client_for(dataset);
        match dataset.kind {
            Kind::Etcd => {
                for group in entries.chunks(ETCD_PARALLEL_PUTS) {
                    let put = |entry: &Entry| client.scheduler().etcd_put(entry.key.clone(), entry.value.clone());
                    let puts: Vec<_> = group.iter().map(put).collect();
                    futures_util::future::try_join_all(puts).await?;
                }
            }
            Kind::Raw => {
                let put =
                    |entry: &Entry| (entry.key.clone(), entry.value.clone(), entry.expires_at.saturating_sub(now));
                let puts: Vec<_> = entries.iter().map(put).collect();
                client.raw().batch_put_with_ttl(puts).await?;
            }
            Kind::Transactional => {
                let puts: Vec<_> = entries.iter().map(|entry| (entry.key.clone(), Some(entry.value.clone()))).collect();
                client.transactions().load(puts).await?;
            }
        }
        Ok(())
    }

    async fn split(&self, dataset: Dataset, keys: &[Bytes]) -> Result<()> {
        let client = self.client_for(dataset);
        match dataset.kind {
            Kind::Etcd => 0,
            Kind::Raw => client.pre_split_raw(keys).await?,
            Kind::Transactional => client.pre_split_transactional(keys).await?,
        };
        Ok(())
    }

    async fn create_keyspace(&self, like: &Keyspace, id: Option<u32>) -> Result<u32> {
        Ok(self.client.scheduler().create_keyspace(&like.name, like.config.clone(), id).await?.id)
    }

    async fn set_keyspace_state(&self, id: u32, state: State) -> Result<()> {
        let state = match state {
            State::Enabled => KeyspaceState::Enabled,
            State::Disabled => KeyspaceState::Disabled,
            State::Archived => KeyspaceState::Archived,
            State::Tombstone => KeyspaceState::Tombstone,
        };
        Ok(self.client.scheduler().set_keyspace_state(id, state).await.map(drop)?)
    }

    async fn has_marker(&self, name: &str) -> Result<bool> {
        Ok(self.client.scheduler().etcd_get(marker_key(name)).await?.is_some())
    }

    async fn has_marker_with(&self, name: &str, description: &str) -> Result<bool> {
        Ok(self.client.scheduler().etcd_get(marker_key(name)).await?.is_some_and(|found| found == description))
    }

    async fn set_marker(&self, name: &str, description: Option<&str>) -> Result<()> {
        match description {
            Some(text) => self.client.scheduler().etcd_put(marker_key(name), text.to_owned().into()).await?,
            None => self.client.scheduler().etcd_delete(marker_key(name)).await?,
        }
        Ok(())
    }
}

impl From<CallError> for Error {
    fn from(error: CallError) -> Self {
        // All writes of a restore are idempotent, so one with an unknown result can be repeated.
        let is_retryable = error.is_retryable() || matches!(error, CallError::Undetermined(_));
        Self::Cluster { reason: error.to_string(), is_retryable }
    }
}

impl From<client::Error> for Error {
    fn from(error: client::Error) -> Self {
        let reason = format!("scheduler: {error}");
        // etcd reports a full quota with the same status as overload.
        Self::Cluster { is_retryable: error.is_retryable() && !reason.contains("database space exceeded"), reason }
    }
}

fn keyspace_of(meta: KeyspaceMeta) -> Keyspace {
    let state = match meta.state() {
        KeyspaceState::Enabled => State::Enabled,
        KeyspaceState::Disabled => State::Disabled,
        KeyspaceState::Archived => State::Archived,
        KeyspaceState::Tombstone => State::Tombstone,
    };
    Keyspace { id: meta.id, name: meta.name, state, config: meta.config }
}

fn hold_error(error: CallError) -> Error {
    match error {
        CallError::Refused(reason) => Error::HoldRefused(reason),
        other => other.into(),
    }
}

fn permanent((key, value): client::Pair) -> Entry {
    Entry { key, value, expires_at: 0 }
}

fn bounds(KeyRange { start, end }: KeyRange) -> client::KeyRange {
    client::KeyRange { start, end }
}

fn marker_key(name: &str) -> Bytes {
    format!("{MARKER_PREFIX}{name}").into()
}
