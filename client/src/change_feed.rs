//! Drives a [`Feed`] over gRPC, with one stream to each store that all its regions share.
//!
//! A reader that falls [`READ_AHEAD`] behind stops the streams, and the stores may end its subscriptions. They resume
//! with the reader, and nothing is missed, because the feed holds a service safe point ([`FeedHold`]).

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
use tokio::time::{Instant, MissedTickBehavior};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};

use crate::cluster::Client;
use crate::feed_hold::FeedHold;
use crate::stores::Stores;

/// The memory for changes that are not yet resolved. It doubles with each pass over a larger backlog.
const BUFFER_BYTES: usize = 128 << 20;
/// The bytes of changes that are received while a batch waits for the reader.
const READ_AHEAD: usize = 1 << 20;
/// Received messages that wait for the driver.
const MESSAGES: usize = 16;
/// Requests that wait to be sent to one store.
const REQUESTS: usize = 1024;
/// The delay of a new stream while more than [`REQUESTS`] parts wait. It paces the retries if the store is down.
const CONNECT_DELAY: Duration = Duration::from_millis(200);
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
        let ((to, batches), (processed, progress)) = (mpsc::channel(1), watch::channel(since));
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
    streams: BTreeMap<u64, mpsc::Sender<ChangeDataRequest>>,
    to_self: mpsc::Sender<Arrival>,
    arrivals: mpsc::Receiver<Arrival>,
    /// At most one task, which locates a part. A lookup also caches the next regions, so parallel ones would repeat it.
    placing: JoinSet<(Bytes, Result<Option<Arc<Region>>>)>,
    /// The other parts without a subscription, by the time of their next attempt.
    due: BTreeSet<(Instant, Bytes)>,
    /// At most one task, which resolves abandoned locks.
    resolving: JoinSet<()>,
}

impl Driver {
    fn new(sender: Sender<Stores>, feed: Feed) -> Self {
        let due = feed.waiting().map(|start| (Instant::now(), start.clone())).collect();
        let (to_self, arrivals) = mpsc::channel(MESSAGES);
        let (streams, placing, resolving) = Default::default();
        Self { sender, feed, streams, to_self, arrivals, placing, due, resolving }
    }

    /// Until nobody takes the changes any more.
    async fn run(mut self, to: &mpsc::Sender<Result<Changes>>) -> Result<()> {
        let mut rounds = tokio::time::interval(PATIENCE);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        self.feed.set_buffer_limit(BUFFER_BYTES);
        let mut unresolved_bytes = 0;
        loop {
            let is_unread = to.capacity() == 0;
            if !is_unread && let Some(changes) = self.feed.next_changes() {
                let _dropped = to.try_send(Ok(changes));
                unresolved_bytes = self.feed.buffered_bytes();
                continue;
            }
            if self.feed.rewind() {
                self = Self::new(self.sender, self.feed);
            }
            let receives = !is_unread || self.feed.buffered_bytes() < unresolved_bytes + READ_AHEAD;
            let full_stream = self.streams.values().find(|stream| stream.capacity() == 0).cloned();
            let next_attempt = if full_stream.is_none() { self.place() } else { None };
            tokio::select! {
                Some(Ok((start, region))) = self.placing.join_next() => self.subscribe(start, region?),
                Some(arrival) = self.arrivals.recv(), if receives => self.take(arrival)?,
                Some(_) = self.resolving.join_next() => {}
                _ = rounds.tick(), if receives => self.ask_time(),
                Some(_) = async { full_stream?.reserve_owned().await.ok() } => {}
                () = tokio::time::sleep_until(next_attempt.unwrap_or_else(Instant::now)), if next_attempt.is_some() => {}
                Ok(_) = to.reserve(), if is_unread => {}
                () = to.closed() => return Ok(()),
            }
        }
    }

    /// Starts the next lookup unless one is running. If it is not yet due, returns its time instead.
    fn place(&mut self) -> Option<Instant> {
        let (time, _) = self.due.first().filter(|_| self.placing.is_empty())?;
        if *time > Instant::now() {
            return Some(*time);
        }
        let (sender, (_, start)) = (self.sender.clone(), self.due.pop_first()?);
        self.placing.spawn(async move {
            let region = sender.locate_part(&start).await;
            (start, region)
        });
        None
    }

    fn schedule(&mut self, start: Bytes, pause: Duration) {
        self.due.insert((Instant::now() + pause, start));
    }

    fn subscribe(&mut self, start: Bytes, region: Option<Arc<Region>>) {
        let Some(region) = region else { return self.schedule(start, Duration::ZERO) };
        let waiting = self.feed.waiting().len();
        let (store, request) = match self.sender.subscribe_part(&mut self.feed, &start, region) {
            Ok(subscription) => subscription,
            Err(pause) => return self.schedule(start, pause),
        };
        if self.feed.waiting().len() == waiting {
            // The keys after the region have become a new part.
            self.schedule(request.end_key.clone(), Duration::ZERO);
        }
        let stream = self.streams.entry(store).or_insert_with(|| {
            let (requests, queue) = mpsc::channel(REQUESTS);
            let stream = carry(self.sender.cluster().clone(), store, queue, self.to_self.clone());
            tokio::spawn(async move {
                if waiting > REQUESTS {
                    tokio::time::sleep(CONNECT_DELAY).await;
                }
                stream.await;
            });
            requests
        });
        // No lookup starts while a stream is full. If it is closed, `Arrival::Closed` ends this subscription too.
        let _closed = stream.try_send(request);
    }

    fn take(&mut self, arrival: Arrival) -> Result<()> {
        match arrival {
            Arrival::Message(message) => {
                for lost in self.feed.take(message) {
                    self.schedule(lost.start.clone(), self.sender.subscription_ended(lost)?);
                }
            }
            Arrival::Closed { store, cause } => {
                self.streams.remove(&store);
                for (start, pause) in self.sender.stream_failed(&mut self.feed, store, &cause)? {
                    self.schedule(start, pause);
                }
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
    requests: mpsc::Receiver<ChangeDataRequest>,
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
    requests: mpsc::Receiver<ChangeDataRequest>,
    to: &mpsc::Sender<Arrival>,
) -> Result<(), Unreachable> {
    let channel = cluster.connect(store).await?;
    let mut client = ChangeDataClient::new(channel).max_decoding_message_size(usize::MAX);
    let mut request = Request::new(ReceiverStream::new(requests));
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
