//! Change feeds over gRPC: the consumer's interface, and the driver of [`client_core::feed::shared`].
//!
//! | File | Responsibility |
//! |---|---|
//! | `hub.rs` | The state that a client's feeds share |
//! | `stream.rs` | One stream to a store |
//! | `task.rs` | The requests of one feed |
//! | `hold.rs` | Service safe points, so that a feed can always subscribe again |

mod hold;
mod hub;
mod stream;
mod task;

use std::ops::RangeBounds;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use client_core::feed::shared::{FeedId, FeedStatus};
use client_core::feed::{Changes, Feed};
use client_core::{Error, Result};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

pub use self::hold::FEED_SERVICE_PREFIX;
use self::hold::{NamedHold, Progress, service_name};
pub(crate) use self::hub::Hubs;
use self::hub::{Hub, Signals};
use self::task::Task;
use crate::cluster::Client;

/// The memory for changes that are not yet resolved. It doubles with each pass over a larger backlog.
const BUFFER_BYTES: usize = 128 << 20;
const TASK_STOPPED: &str = "the change feed has ended: its runtime has shut down, or its task has panicked";

/// The committed changes of a key range, in batches and in commit order.
///
/// Open one with [`Client::changes`] or [`Client::named_changes`]; dropping it ends the feed. It delivers each change
/// once, and waits out unreachable stores and schedulers without a timeout. Raw writes and range deletions do not
/// appear in it. [`status`](Self::status) tells what it waits for.
///
/// The feeds of a client and its clones share their streams, and a slow consumer delays no other feed.
///
/// ```no_run
/// # async fn example(client: client::Client) -> Result<(), client::CallError> {
/// use bytes::Bytes;
///
/// let now = client.transactions().snapshot().await?.ts();
/// let mut feed = client.changes(Bytes::from("user/")..Bytes::from("user0"), now, false);
/// loop {
///     let batch = feed.next().await?;
///     for change in batch.changes {
///         println!("{:?} is now {:?}", change.key, change.value);
///     }
///     println!("complete up to {}", batch.resolved_ts);
/// }
/// # }
/// ```
pub struct ChangeFeed {
    hub: Arc<Hub>,
    id: FeedId,
    signals: Arc<Signals>,
    /// The resolved timestamp of the batch that the reader was given last.
    delivered: u64,
    processed: watch::Sender<Progress>,
    /// `None` if the range is empty.
    task: Option<JoinHandle<()>>,
}

// No code of the application runs under the hub's lock.
impl UnwindSafe for ChangeFeed {}
impl RefUnwindSafe for ChangeFeed {}

impl ChangeFeed {
    /// Waits for the next batch, which has no changes if only the resolved timestamp has advanced.
    ///
    /// The call marks the previous batch as processed, so that GC may pass it. Cancelling it loses no batch.
    ///
    /// # Errors
    /// [`CallError::Refused`](Error::Refused), which ends the feed: GC has passed its checkpoint, access is denied, the
    /// range is empty, or the cluster was replaced or does not support feeds.
    pub async fn next(&mut self) -> Result<Changes> {
        if self.processed.borrow().0 != self.delivered {
            self.processed.send_replace((self.delivered, Instant::now()));
        }
        tokio::task::coop::consume_budget().await;
        loop {
            if let Some(changes) = self.hub.with(|feeds| feeds.next_changes(self.id))? {
                self.delivered = changes.resolved_ts;
                return Ok(changes);
            }
            self.signals.deliver.notified().await;
        }
    }

    /// The feed's lag, slowest region and uncovered ranges. It sends no request, so it also works in an outage.
    pub fn status(&self) -> FeedStatus {
        self.hub.with(|feeds| feeds.status(self.id)).expect("invariant: only dropping a feed removes it")
    }

    /// A handle that reads the [`status`](Self::status) from another task, or while [`next`](Self::next) is pending.
    pub fn monitor(&self) -> FeedMonitor {
        FeedMonitor { hub: Arc::downgrade(&self.hub), id: self.id }
    }

    /// Ends the feed as dropping it does, and waits until an unnamed feed no longer holds GC back.
    pub async fn close(mut self) {
        let task = self.task.take();
        drop(self);
        if let Some(task) = task {
            let _cancelled = task.await;
        }
    }
}

impl Drop for ChangeFeed {
    fn drop(&mut self) {
        self.hub.with(|feeds| feeds.remove(self.id));
    }
}

/// Reads the status of a [`ChangeFeed`], without keeping it open. Get one from [`ChangeFeed::monitor`].
///
/// ```no_run
/// # fn example(feed: &client::ChangeFeed) {
/// let monitor = feed.monitor();
/// tokio::spawn(async move {
///     while let Some(status) = monitor.status() {
///         if status.stalled_for.is_some() {
///             eprintln!("the cache is stale: {status}");
///         }
///         tokio::time::sleep(std::time::Duration::from_secs(10)).await;
///     }
/// });
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct FeedMonitor {
    hub: Weak<Hub>,
    id: FeedId,
}

impl FeedMonitor {
    /// Like [`ChangeFeed::status`]; `None` once the feed is dropped.
    pub fn status(&self) -> Option<FeedStatus> {
        self.hub.upgrade()?.with(|feeds| feeds.status(self.id))
    }
}

impl Client {
    /// Opens a feed of the changes in `range` that are committed after the timestamp `since`. With `old_values`, each
    /// change includes the previous value. Must be called on a tokio runtime.
    ///
    /// While the feed runs, GC keeps the changes that its reader has not processed, for up to 24 hours.
    pub fn changes(&self, range: impl RangeBounds<Bytes>, since: u64, old_values: bool) -> ChangeFeed {
        self.start_feed(None, &range, since, old_values)
    }

    /// Like [`changes`](Self::changes), for a reader that resumes after a restart.
    ///
    /// Save each batch's [`resolved_ts`](Changes::resolved_ts) atomically with its effects, and resume with that as
    /// `since`. GC keeps the unprocessed changes, and the minute before them, for 24 hours after the reader's last
    /// progress. Use each name for one reader at a time.
    pub fn named_changes(
        &self,
        name: &str,
        range: impl RangeBounds<Bytes>,
        since: u64,
        old_values: bool,
    ) -> ChangeFeed {
        self.start_feed(Some(name), &range, since, old_values)
    }

    /// Whether GC keeps changes for a feed with this name in the client's keyspace. Each keyspace has its own names.
    ///
    /// # Errors
    /// [`CallError::TimedOut`](Error::TimedOut), [`CallError::Refused`](Error::Refused).
    pub async fn has_named_changes(&self, name: &str) -> Result<bool> {
        let service = service_name(name);
        Ok(self.maintenance().gc_state().await?.gc_barriers.iter().any(|barrier| barrier.barrier_id == service))
    }

    fn start_feed(
        &self,
        name: Option<&str>,
        range: &impl RangeBounds<Bytes>,
        since: u64,
        old_values: bool,
    ) -> ChangeFeed {
        let (hub, cluster_id) = (self.sender().cluster().feeds.get(self), self.scheduler().cluster_id());
        let (processed, progress) = watch::channel((since, Instant::now()));
        let Some(mut feed) = Feed::in_keyspace(self.keyspace_id(), cluster_id, range, since, old_values) else {
            let (id, signals) = hub.add(Feed::new(cluster_id, Default::default(), since, old_values));
            hub.with(|feeds| feeds.end(id, Error::Refused("the change feed has ended: its range is empty".to_owned())));
            return ChangeFeed { hub, id, signals, delivered: since, processed, task: None };
        };
        feed.set_buffer_limit(BUFFER_BYTES);
        let (id, signals) = hub.add(feed);
        let task = Task { hub: hub.clone(), id, signals: signals.clone(), sender: self.sender().clone() };
        let task = tokio::spawn(task.run(name.map(|name| NamedHold::new(self, name, since)), progress));
        ChangeFeed { hub, id, signals, delivered: since, processed, task: Some(task) }
    }
}
