//! What the feeds of one client share: their state, their streams, the scheduler's time and the log of stalls.
//!
//! Each keyspace has its own hub, because a denied request fails its whole stream. So has each runtime, whose shutdown
//! ends the hub's tasks. Owner: the feeds. Invariant: the hub's tasks hold it weakly, so it ends with its last feed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use client_core::feed::Feed;
use client_core::feed::shared::{FeedId, SharedFeeds, StreamId, Wakeup};
use client_core::{Sender, Unreachable};
use slog::{Logger, info, warn};
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::hold::SharedHold;
use super::stream;
use crate::cluster::Client;
use crate::stores::Stores;

/// The bytes of changes that all feeds together receive while their batches wait for their consumers.
const READ_AHEAD: usize = 32 << 20;
/// The least time between the failure of a stream and the next connection to its store.
const RECONNECT_DELAY: Duration = Duration::from_millis(200);
const TIMESTAMP_INTERVAL: Duration = Duration::from_secs(5);
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// The hubs of a client and its clones, by keyspace.
#[derive(Default)]
pub(crate) struct Hubs(Mutex<BTreeMap<Option<u32>, Vec<Weak<Hub>>>>);

impl Hubs {
    /// The hub for the client's keyspace on the current runtime.
    pub(super) fn get(&self, client: &Client) -> Arc<Hub> {
        let (runtime, mut all) = (Handle::current(), self.0.lock().unwrap_or_else(PoisonError::into_inner));
        let hubs = all.entry(client.keyspace_id()).or_default();
        hubs.retain(|hub| hub.strong_count() > 0);
        let existing = hubs.iter().filter_map(Weak::upgrade).find(|hub| hub.runtime.id() == runtime.id());
        existing.unwrap_or_else(|| {
            let hub = Hub::start(client, runtime);
            hubs.push(Arc::downgrade(&hub));
            hub
        })
    }
}

/// Wakes the consumer and the task of one feed.
#[derive(Default)]
pub(super) struct Signals {
    pub(super) deliver: Notify,
    pub(super) locate: Notify,
    pub(super) ended: Notify,
}

pub(super) struct Hub {
    state: Mutex<State>,
    stores: Arc<Stores>,
    runtime: Handle,
    pub(super) hold: SharedHold,
    /// The latest timestamp from the scheduler.
    pub(super) time: watch::Sender<u64>,
}

struct State {
    feeds: SharedFeeds<Stores>,
    signals: BTreeMap<FeedId, Arc<Signals>>,
    /// Sending wakes a stream's task, and dropping ends it.
    streams: BTreeMap<StreamId, watch::Sender<()>>,
    /// By store.
    reconnect_at: BTreeMap<u64, Instant>,
    tasks: JoinSet<()>,
}

impl Hub {
    fn start(client: &Client, runtime: Handle) -> Arc<Self> {
        let (sender, (signals, streams, reconnect_at, tasks)) = (client.sender(), Default::default());
        let feeds = SharedFeeds::new(sender.clone(), READ_AHEAD);
        let hub = Arc::new(Self {
            state: Mutex::new(State { feeds, signals, streams, reconnect_at, tasks }),
            stores: sender.cluster().clone(),
            runtime,
            hold: SharedHold::start(client),
            time: watch::Sender::new(0),
        });
        hub.lock().tasks.spawn(keep_time(Arc::downgrade(&hub), sender.clone()));
        hub.lock().tasks.spawn(log_stalls(Arc::downgrade(&hub), client.scheduler().connection.logger().clone()));
        hub
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // A task that panics ends the feeds that it serves.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn add(&self, feed: Feed) -> (FeedId, Arc<Signals>) {
        let mut state = self.lock();
        let id = state.feeds.add(feed);
        (id, state.signals.entry(id).or_default().clone())
    }

    /// Calls the feeds, and wakes the tasks that have work afterwards.
    pub(super) fn with<T>(self: &Arc<Self>, call: impl FnOnce(&mut SharedFeeds<Stores>) -> T) -> T {
        let State { feeds, signals, streams, reconnect_at, .. } = &mut *self.lock();
        let result = call(feeds);
        for wakeup in feeds.take_wakeups() {
            match wakeup {
                Wakeup::Deliver(id) => signals.get(&id).into_iter().for_each(|feed| feed.deliver.notify_one()),
                Wakeup::Locate(id) if feeds.has_ended(id) => {
                    signals.remove(&id).into_iter().for_each(|feed| feed.ended.notify_one());
                }
                Wakeup::Locate(id) => signals.get(&id).into_iter().for_each(|feed| feed.locate.notify_one()),
                Wakeup::Send(id) => {
                    let open = || {
                        let ((wake, woken), start) = (watch::channel(()), reconnect_at.get(&id.store()).copied());
                        self.runtime.spawn(stream::run(Arc::downgrade(self), self.stores.clone(), id, start, woken));
                        wake
                    };
                    streams.entry(id).or_insert_with(open).send_replace(());
                }
                Wakeup::Close(id) => drop(streams.remove(&id)),
                _ => unreachable!("invariant: the client handles every wakeup of client-core"),
            }
        }
        result
    }

    pub(super) fn stream_failed(self: &Arc<Self>, id: StreamId, cause: &Unreachable) {
        self.lock().reconnect_at.insert(id.store(), Instant::now() + RECONNECT_DELAY);
        self.with(|feeds| feeds.stream_failed(id, cause));
    }
}

async fn keep_time(hub: Weak<Hub>, sender: Sender<Stores>) {
    loop {
        if let Ok(ts) = sender.timestamp(&mut sender.budget()).await
            && let Some(hub) = hub.upgrade()
        {
            hub.with(|feeds| feeds.set_time(ts));
            hub.time.send_replace(ts);
        }
        sleep(TIMESTAMP_INTERVAL).await;
    }
}

/// Logs only the longest stall, because one outage can stall every feed.
async fn log_stalls(hub: Weak<Hub>, logger: Logger) {
    let mut warned_at: Option<Instant> = None;
    loop {
        sleep(STALL_CHECK_INTERVAL).await;
        let Some(hub) = hub.upgrade() else { return };
        let stalled = hub.with(|feeds| Vec::from_iter(feeds.stalled()));
        if stalled.is_empty() && warned_at.take().is_some() {
            info!(logger, "no change feed is stalled any more");
        } else if warned_at.is_none_or(|time| time.elapsed() >= WARNING_INTERVAL)
            && let Some((time, id)) = stalled.iter().max()
            && let Some(status) = hub.with(|feeds| feeds.status(*id))
        {
            warn!(logger, "a change feed is stalled";
                "seconds" => time.as_secs(), "status" => %status, "stalled_feeds" => stalled.len());
            warned_at = Some(Instant::now());
        }
    }
}
