//! How a store keeps a range deletion in its keyspace's record: before the deletion, during it, and after it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kv_types::timestamp::timestamp;
use proto::{range_deletion_key, range_deletion_value};
use slog::warn;
use tokio::sync::{Mutex, oneshot};
use tokio::time::{Instant, timeout};
use tonic::Code;

use super::record::{Deletion, Record};
use super::{WINDOW_MS, entries_key};
use crate::cluster::Client;
use crate::{Error, KeyRange, Result};

const RENEWAL_INTERVAL: Duration = Duration::from_millis(WINDOW_MS / 4);
/// How long a store competes with others for a record. A renewal must still arrive within the window.
const MAX_CONTENTION: Duration = Duration::from_millis(WINDOW_MS / 2);

/// A store's side of [`Client::has_range_deletion_since`].
pub struct RangeDeletionAnnouncer {
    client: Client,
    queues: Mutex<BTreeMap<Option<u32>, Arc<Queue>>>,
}

/// Batches the updates of one record. Each running deletion has at most one here.
#[derive(Default)]
struct Queue {
    pending: Mutex<Vec<Update>>,
    writer: Mutex<()>,
}

struct Update {
    deletion: Deletion,
    is_applied: bool,
    written: oneshot::Sender<Result<()>>,
}

impl RangeDeletionAnnouncer {
    /// The client's own keyspace is ignored.
    pub fn new(client: Client) -> Self {
        Self { client, queues: Mutex::default() }
    }

    /// Runs `deletion` while it is announced for the whole keyspace. The caller must not cancel the call.
    ///
    /// # Errors
    /// The scheduler has not recorded the announcement. `deletion` has then not started.
    pub async fn run<T>(&self, keyspace: Option<u32>, deletion: impl Future<Output = T>) -> Result<T> {
        self.run_in(keyspace, KeyRange::default(), 0, deletion, |_| false).await
    }

    /// Like [`run`](Self::run), for a deletion that removes only versions from `oldest_ts` on in `range`, whose keys
    /// have the keyspace's prefix. If its result `is_applied`, the announcement ends at once instead of expiring.
    ///
    /// # Errors
    /// Those of [`run`](Self::run).
    pub async fn run_in<T>(
        &self,
        keyspace: Option<u32>,
        range: KeyRange,
        oldest_ts: u64,
        deletion: impl Future<Output = T>,
        is_applied: fn(&T) -> bool,
    ) -> Result<T> {
        let announced = Deletion::new(rand::random_range(1..=u64::MAX), &range, oldest_ts);
        self.announce(keyspace, &announced, false).await?;
        let (running, mut ended) = oneshot::channel::<()>();
        let deletion = async {
            let _running = running;
            deletion.await
        };
        let renewals = async {
            while timeout(RENEWAL_INTERVAL, &mut ended).await.is_err() {
                self.renew(keyspace, &announced, false).await;
            }
        };
        let (result, ()) = tokio::join!(deletion, renewals);
        let is_applied = is_applied(&result);
        self.renew(keyspace, &announced, is_applied).await;
        Ok(result)
    }

    async fn renew(&self, keyspace: Option<u32>, deletion: &Deletion, is_applied: bool) {
        if let Err(error) = self.announce(keyspace, deletion, is_applied).await {
            let logger = self.client.scheduler().connection.logger();
            warn!(logger, "cannot announce a range deletion to backups and exports"; "error" => %error);
        }
    }

    async fn announce(&self, keyspace: Option<u32>, deletion: &Deletion, is_applied: bool) -> Result<()> {
        let queue = self.queues.lock().await.entry(keyspace).or_default().clone();
        loop {
            let (written, mut outcome) = oneshot::channel();
            queue.pending.lock().await.push(Update { deletion: deletion.clone(), is_applied, written });
            let _writer = tokio::select! {
                biased;
                outcome = &mut outcome => match outcome {
                    Ok(result) => return result,
                    Err(_writer_cancelled) => continue,
                },
                writer = queue.writer.lock() => writer,
            };
            let batch = std::mem::take(&mut *queue.pending.lock().await);
            if !batch.is_empty() {
                let result = self.write(keyspace, &batch).await;
                for update in batch {
                    let _cancelled = update.written.send(result.clone());
                }
            }
            if let Ok(result) = outcome.await {
                return result;
            }
        }
    }

    async fn write(&self, keyspace: Option<u32>, batch: &[Update]) -> Result<()> {
        let (scheduler, mut first_conflict) = (self.client.scheduler(), None::<Instant>);
        while first_conflict.is_none_or(|since| since.elapsed() < MAX_CONTENTION) {
            let (mut summary, mut entries) = tokio::try_join!(
                scheduler.etcd_version(range_deletion_key(keyspace)),
                scheduler.etcd_version(entries_key(keyspace)),
            )?;
            let (now, window_end) = self.window().await?;
            let mut record = Record::decode(&summary.value, entries.value);
            for update in batch {
                record.put(update.deletion.clone(), now, if update.is_applied { now } else { window_end });
            }
            (summary.value, entries.value) = record.encode();
            match scheduler.etcd_put_if_unchanged(vec![summary, entries]).await {
                Ok(true) => return Ok(()),
                Ok(false) => first_conflict = first_conflict.or(Some(Instant::now())),
                Err(Error::Status { code: Code::OutOfRange, .. }) => break,
                Err(error) => return Err(error),
            }
        }
        warn!(scheduler.connection.logger(), "a range deletion counts for all backups and exports of its keyspace";
            "cause" => "the scheduler's record of ranges is full or contended", "keyspace" => keyspace);
        // An unmarked summary covers the whole keyspace, cannot conflict, and needs no space for entries.
        let (_, window_end) = self.window().await?;
        scheduler.etcd_raise(range_deletion_key(keyspace), range_deletion_value(window_end)).await
    }

    /// A new timestamp, and the end of the window that starts with it.
    async fn window(&self) -> Result<(u64, u64)> {
        let now = self.client.scheduler().tso(1).await?;
        let physical = now.physical as u64;
        Ok((timestamp(physical, now.logical as u64), timestamp(physical + WINDOW_MS, 0)))
    }
}
