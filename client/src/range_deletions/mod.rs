//! Lets a long snapshot read, such as a backup or an export, detect a transactional range deletion.
//!
//! `KvDeleteRange` removes all versions, so no safe point protects a snapshot from it. Stores therefore announce it
//! (`announcer.rs`) in their keyspace's record at the scheduler (`record.rs`), which a reader checks after its reads.
//!
//! Invariant: from before a deletion removes a version, the record covers the version's key, and all timestamps from
//! the version's own until the deletion takes effect. If the store crashes in between, the region's next leader applies
//! or discards the deletion before it serves a read. A scheduler recovery loses the records, and so makes them cover
//! everything up to its own time.

mod announcer;
mod record;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client_core::Result;
use client_core::budget::Reason;
use kv_types::timestamp::timestamp;
use proto::keyspace::Mode;
use proto::{RANGE_DELETION_PREFIX, range_deletion_key};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tonic::Code;

pub use self::announcer::RangeDeletionAnnouncer;
use self::record::{Record, Verdict};
use crate::KeyRange;
use crate::cluster::Client;

/// How far ahead a store announces a deletion that has not ended.
const WINDOW_MS: u64 = 4000;
/// The pause after which a deletion that proceeds region by region is assumed to have ended.
const PAUSE_MS: u64 = 250;
/// How long a reader waits, in case deletions never stop.
const MAX_WAIT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The etcd key of a record's entries. The scheduler knows it too, for its quota and for limited certificates.
fn entries_key(keyspace: Option<u32>) -> Bytes {
    let summary = range_deletion_key(keyspace);
    let (prefix, scope) = summary.split_at(RANGE_DELETION_PREFIX.len());
    [prefix, b"ranges/", scope].concat().into()
}

impl Client {
    /// Waits, for at most 20 s, until stores have deleted no range in this client's keyspace for a few seconds. Call it
    /// before you take the timestamp for [`has_range_deletion_since`](Self::has_range_deletion_since).
    ///
    /// # Errors
    /// [`CallError::TimedOut`](crate::CallError::TimedOut) or [`Refused`](crate::CallError::Refused), from the scheduler.
    pub async fn await_range_deletions(&self) -> Result<()> {
        self.await_end(Record::summary).await
    }

    /// Like [`await_range_deletions`](Self::await_range_deletions), but ignores deletions outside `range`.
    ///
    /// # Errors
    /// Those of [`await_range_deletions`](Self::await_range_deletions).
    pub async fn await_range_deletions_in(&self, range: KeyRange) -> Result<()> {
        let range = self.on_the_wire(range);
        self.await_end(|record| record.quiet_from(&range, timestamp(WINDOW_MS, 0))).await
    }

    /// Like [`await_range_deletions`](Self::await_range_deletions), but does not wait to see whether more follow. It
    /// suits a reader that starts again if they do.
    ///
    /// # Errors
    /// Those of [`await_range_deletions`](Self::await_range_deletions).
    pub async fn await_running_range_deletions(&self) -> Result<()> {
        self.await_end(|record| record.quiet_from(&KeyRange::default(), timestamp(PAUSE_MS, 0))).await
    }

    /// Whether a range deletion in this client's keyspace may have removed versions of the snapshot at `ts`. If not,
    /// all reads at `ts` that have finished were complete. Stores of commit aacd2bc2 and earlier announce no deletions.
    ///
    /// # Errors
    /// Those of [`await_range_deletions`](Self::await_range_deletions).
    pub async fn has_range_deletion_since(&self, ts: u64) -> Result<bool> {
        self.has_range_deletion_in(KeyRange::default(), ts).await
    }

    /// Like [`has_range_deletion_since`](Self::has_range_deletion_since), for the reads in `range`. The cluster keeps
    /// only its last 32 deletions exactly, one for each region, so an unrelated earlier one may count; a
    /// [watch](Self::watch_range_deletions) avoids that.
    ///
    /// # Errors
    /// Those of [`await_range_deletions`](Self::await_range_deletions).
    pub async fn has_range_deletion_in(&self, range: KeyRange, ts: u64) -> Result<bool> {
        Ok(Verdict::new(self.on_the_wire(range), ts).update(&self.deletion_record().await?))
    }

    /// Follows the range deletions while `range` is read at `ts`, in a task of the current Tokio runtime.
    pub fn watch_range_deletions(&self, range: KeyRange, ts: u64) -> RangeDeletionWatch {
        let verdict = Arc::new(Mutex::new(Verdict::new(self.on_the_wire(range), ts)));
        let (client, shared) = (self.clone(), verdict.clone());
        let task = tokio::spawn(async move {
            loop {
                // A failed poll costs only precision.
                if let Ok(record) = client.deletion_record().await {
                    shared.lock().await.update(&record);
                }
                sleep(POLL_INTERVAL).await;
            }
        });
        RangeDeletionWatch { client: self.clone(), verdict, task }
    }

    /// An unbounded end stays so, because a record concerns only one keyspace.
    fn on_the_wire(&self, range: KeyRange) -> KeyRange {
        let Some(id) = self.keyspace_id() else { return range };
        let prefixed = |key: &[u8]| Bytes::from([&Mode::Txn.prefix(id), key].concat());
        let end = if range.end.is_empty() { range.end } else { prefixed(&range.end) };
        KeyRange { start: prefixed(&range.start), end }
    }

    async fn await_end(&self, end_of: impl Fn(&Record) -> u64) -> Result<()> {
        let deadline = Instant::now() + MAX_WAIT;
        while Instant::now() < deadline {
            let until = end_of(&self.deletion_record().await?);
            if until == 0 || until < self.transactions().snapshot().await?.ts() {
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn deletion_record(&self) -> Result<Record> {
        // In this order, so that the entries include all that the summary says they do.
        let Some(summary) = self.reserved_value(range_deletion_key(self.keyspace_id())).await? else {
            return Ok(Record::default());
        };
        let entries = self.reserved_value(entries_key(self.keyspace_id())).await?;
        Ok(Record::decode(&summary, entries.unwrap_or_default()))
    }

    async fn reserved_value(&self, key: Bytes) -> Result<Option<Bytes>> {
        let (sender, mut budget) = (self.sender(), self.sender().budget());
        loop {
            match budget.at_scheduler(&**sender.cluster(), self.scheduler().etcd_get(key.clone())).await? {
                Ok(value) => return Ok(value),
                // An earlier release denies a limited certificate the keys that its own stores do not write.
                Err(crate::Error::Status { code: Code::PermissionDenied, .. }) => return Ok(None),
                Err(error) if error.is_retryable() => {
                    budget.wait(&**sender.cluster(), Reason::Scheduler, &error.to_string()).await?;
                }
                Err(error) => return Err(client_core::Error::Refused(error.to_string())),
            }
        }
    }
}

/// Judges each range deletion before the cluster merges it with others. See [`Client::watch_range_deletions`].
pub struct RangeDeletionWatch {
    client: Client,
    verdict: Arc<Mutex<Verdict>>,
    task: JoinHandle<()>,
}

impl RangeDeletionWatch {
    /// Whether a deletion may have removed versions of the snapshot in the range. One elsewhere does not count, even if
    /// it removes the commit record that a lock in the range needs: that write is then lost to every reader.
    ///
    /// # Errors
    /// Those of [`Client::await_range_deletions`].
    pub async fn is_torn(&self) -> Result<bool> {
        let record = self.client.deletion_record().await?;
        Ok(self.verdict.lock().await.update(&record))
    }
}

impl Drop for RangeDeletionWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}
