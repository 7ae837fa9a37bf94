//! Drives a [`Feed`] over gRPC, with one stream to each store that all its regions share.
//!
//! A reader that stalls stops the streams, and the stores end its subscriptions. They resume with the reader, and
//! nothing is missed, because the feed holds a service safe point ([`FeedHold`]).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client_core::feed::{Changes, Feed};
use client_core::regions::Region;
use client_core::{Error, Result, Sender, Unreachable};
use kv_types::timestamp::timestamp;
use proto::cdcpb::changedata_client::ChangeDataClient;
use proto::cdcpb::{ChangeDataEvent, ChangeDataRequest, event};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::MissedTickBehavior;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};

use crate::cluster::Client;
use crate::feed_hold::FeedHold;
use crate::stores::Stores;

/// Batches of changes that wait for whoever takes them, and messages that wait to be looked at.
const BATCHES: usize = 4;
const MESSAGES: usize = 64;
/// A transaction that is open for so long may have lost its client.
const PATIENCE: Duration = Duration::from_secs(5);
/// The time for one update of the service safe point.
const HOLD_PATIENCE: Duration = Duration::from_secs(5);

/// The committed changes of a key range, in batches and in commit order.
///
/// Open one with [`Client::changes`] or [`Client::named_changes`]; dropping it ends the feed. It delivers each change
/// once, and waits out unreachable stores and schedulers without a timeout. Raw writes and range deletions do not
/// appear in it.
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
    batches: mpsc::Receiver<Result<Changes>>,
    /// The resolved timestamp of the batch that the reader was given last.
    delivered: u64,
    /// That of the last batch that the reader is done with.
    processed: watch::Sender<u64>,
    task: JoinHandle<()>,
}

impl ChangeFeed {
    /// Waits for the next batch, which has no changes if only the resolved timestamp has advanced.
    ///
    /// The call marks the previous batch as processed, so that GC may pass it. Cancelling it loses no batch.
    ///
    /// # Errors
    /// [`CallError::Refused`](Error::Refused), which ends the feed: GC has passed its checkpoint, access is denied, the
    /// range is empty, or the cluster was replaced or does not support feeds.
    pub async fn next(&mut self) -> Result<Changes> {
        let over = || Err(Error::Refused("the change feed has ended".to_owned()));
        self.processed.send_replace(self.delivered);
        let changes = self.batches.recv().await.unwrap_or_else(over)?;
        self.delivered = changes.resolved_ts;
        Ok(changes)
    }

    /// Ends the feed as dropping it does, and waits until an unnamed feed has released its service safe point.
    pub async fn close(self) {
        drop(self.batches);
        let _cancelled = self.task.await;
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
        FeedHold::new(self.maintenance(), Some(name), 0).exists().await
    }

    fn start_feed(
        &self,
        name: Option<&str>,
        range: &impl RangeBounds<Bytes>,
        since: u64,
        old_values: bool,
    ) -> ChangeFeed {
        let ((to, batches), (processed, progress)) = (mpsc::channel(BATCHES), watch::channel(since));
        let feed = Feed::in_keyspace(self.keyspace_id(), self.scheduler().cluster_id(), range, since, old_values);
        let driver = feed.map(|feed| Driver::new(self.sender().clone(), feed));
        let timeout = HOLD_PATIENCE + self.scheduler().connection.path().slack();
        let hold = FeedHold::new(self.tolerating_slow_disks().maintenance_with(timeout), name, since);
        let task = tokio::spawn(async move {
            let Some(driver) = driver else { return };
            let run = async {
                hold.take(|| to.is_closed()).await?;
                tokio::select! {
                    ended = driver.run(&to) => ended,
                    () = hold.follow(progress) => Ok(()),
                }
            };
            if let Err(error) = run.await {
                // Who has dropped the feed has no use for it.
                let _gone = to.send(Err(error)).await;
            }
            hold.end().await;
        });
        ChangeFeed { batches, delivered: since, processed, task }
    }
}

/// What the tasks around the feed have to say.
enum Arrival {
    Message(ChangeDataEvent),
    /// The stream to a store is gone.
    Closed {
        store: u64,
        cause: Unreachable,
    },
    /// The scheduler's time.
    Time(u64),
}

struct Driver {
    sender: Sender<Stores>,
    feed: Feed,
    /// What to ask each store for.
    streams: BTreeMap<u64, mpsc::UnboundedSender<ChangeDataRequest>>,
    to_self: mpsc::Sender<Arrival>,
    arrivals: mpsc::Receiver<Arrival>,
    /// Parts of the range whose region is looked for.
    placing: JoinSet<(Bytes, Result<Option<Arc<Region>>>)>,
    are_placed: BTreeSet<Bytes>,
    /// Parts that have to wait first.
    pauses: BTreeMap<Bytes, Duration>,
    /// At most one task, which resolves abandoned locks.
    resolving: JoinSet<()>,
}

impl Driver {
    fn new(sender: Sender<Stores>, feed: Feed) -> Self {
        let (to_self, arrivals) = mpsc::channel(MESSAGES);
        let (streams, placing, are_placed, pauses, resolving) = Default::default();
        Self { sender, feed, streams, to_self, arrivals, placing, are_placed, pauses, resolving }
    }

    /// Until nobody takes the changes any more.
    async fn run(mut self, to: &mpsc::Sender<Result<Changes>>) -> Result<()> {
        let mut rounds = tokio::time::interval(PATIENCE);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            self.place();
            if let Some(changes) = self.feed.next_changes()
                && to.send(Ok(changes)).await.is_err()
            {
                return Ok(());
            }
            tokio::select! {
                Some(Ok((start, region))) = self.placing.join_next() => self.subscribe(&start, region?),
                Some(arrival) = self.arrivals.recv() => self.take(arrival)?,
                Some(_) = self.resolving.join_next() => {}
                _ = rounds.tick() => self.ask_time(),
                () = to.closed() => return Ok(()),
            }
        }
    }

    /// Looks for the regions of all parts that wait.
    fn place(&mut self) {
        let waiting: Vec<Bytes> =
            self.feed.waiting().filter(|start| !self.are_placed.contains(*start)).cloned().collect();
        for start in waiting {
            let (sender, pause) = (self.sender.clone(), self.pauses.remove(&start));
            self.are_placed.insert(start.clone());
            self.placing.spawn(async move {
                if let Some(pause) = pause.filter(|pause| !pause.is_zero()) {
                    tokio::time::sleep(pause).await;
                }
                let region = sender.locate_part(&start).await;
                (start, region)
            });
        }
    }

    fn subscribe(&mut self, start: &Bytes, region: Option<Arc<Region>>) {
        self.are_placed.remove(start);
        let Some(region) = region else { return };
        let (store, request) = match self.sender.subscribe_part(&mut self.feed, start, region) {
            Ok(subscription) => subscription,
            Err(pause) => {
                self.pauses.insert(start.clone(), pause);
                return;
            }
        };
        let stream = self.streams.entry(store).or_insert_with(|| {
            let (requests, queue) = mpsc::unbounded_channel();
            tokio::spawn(carry(self.sender.cluster().clone(), store, queue, self.to_self.clone()));
            requests
        });
        // If the stream is gone, word of it is on its way, and ends this subscription as well.
        let _gone = stream.send(request);
    }

    fn take(&mut self, arrival: Arrival) -> Result<()> {
        match arrival {
            Arrival::Message(message) => {
                for lost in self.feed.take(message) {
                    self.pauses.insert(lost.start.clone(), self.sender.subscription_ended(lost)?);
                }
            }
            Arrival::Closed { store, cause } => {
                self.streams.remove(&store);
                self.pauses.extend(self.sender.stream_failed(&mut self.feed, store, &cause)?);
            }
            Arrival::Time(now) => self.resolve_old_locks(now),
        }
        Ok(())
    }

    fn resolve_old_locks(&mut self, now: u64) {
        if self.resolving.is_empty() {
            let locks = self.feed.locks_before(now.saturating_sub(timestamp(PATIENCE.as_millis() as u64, 0)));
            let sender = self.sender.clone();
            self.resolving.spawn(async move { sender.resolve_abandoned(locks, now).await });
        }
    }

    fn ask_time(&self) {
        let (sender, to) = (self.sender.clone(), self.to_self.clone());
        tokio::spawn(async move {
            if let Ok(now) = sender.timestamp(&mut sender.budget()).await {
                let _over = to.send(Arrival::Time(now)).await;
            }
        });
    }
}

/// Lives as long as the stream to a store.
async fn carry(
    cluster: Arc<Stores>,
    store: u64,
    requests: mpsc::UnboundedReceiver<ChangeDataRequest>,
    to: mpsc::Sender<Arrival>,
) {
    let ended = receive(&cluster, store, requests, &to).await;
    let cause = ended.err().unwrap_or_else(|| Unreachable::unsent("the store has closed the stream"));
    let _over = to.send(Arrival::Closed { store, cause }).await;
}

fn stream_error(status: Status) -> Unreachable {
    let is_final = matches!(status.code(), Code::Unimplemented | Code::PermissionDenied | Code::Unauthenticated);
    Unreachable { is_final, ..Unreachable::unsent(status.message()) }
}

async fn receive(
    cluster: &Stores,
    store: u64,
    requests: mpsc::UnboundedReceiver<ChangeDataRequest>,
    to: &mpsc::Sender<Arrival>,
) -> Result<(), Unreachable> {
    let channel = cluster.connect(store).await?;
    let mut client = ChangeDataClient::new(channel).max_decoding_message_size(usize::MAX);
    let mut request = Request::new(UnboundedReceiverStream::new(requests));
    request.metadata_mut().insert("features", MetadataValue::from_static("stream-multiplexing"));
    let mut messages = client.event_feed_v2(request).await.map_err(stream_error)?.into_inner();
    while let Some(message) = messages.message().await.map_err(stream_error)? {
        let is_foreign = is_from_another_cluster(&message);
        if to.send(Arrival::Message(message)).await.is_err() {
            break; // nobody wants to know any more
        }
        // That store keeps the stream open, but only a new stream can reach the wanted store at its new address.
        if is_foreign {
            return Err(Unreachable::unsent("a store of another cluster has taken the address"));
        }
    }
    Ok(())
}

fn is_from_another_cluster(message: &ChangeDataEvent) -> bool {
    let mut events = message.events.iter().map(|event| &event.event);
    events.any(|event| matches!(event, Some(event::Event::Error(error)) if error.cluster_id_mismatch.is_some()))
}
