//! Somebody who follows everything that is committed, with the client of this project (`client_core::feed`), and notes what he is told.
//!
//! T-FEED: up to a resolved timestamp he is told exactly what was committed, once, and in the order of the commits.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client_core::feed::shared::{FeedId, SharedFeeds, StreamId, Wakeup};
use client_core::feed::{Change, Changes, Feed};
use client_core::{Cluster, Sender, Unreachable};
use proto::cdcpb::ChangeDataEvent;

use super::changes::Fetch;
use super::compose;
use super::env::{ClientEnv, Letter};
use super::own_client::{World, is_archived};
use crate::rng::SeededRng;
use crate::show::Show;
use crate::snapshot_isolation::{Fate, History, Violation, broken};

/// How long he looks for a region before he does something else.
const PATIENCE: Duration = Duration::from_secs(1);
/// The longest time between two looks at the stores.
const LONGEST_PAUSE: u64 = 40_000;
/// Milliseconds after which he asks what has become of a transaction.
const LONG_OPEN: u64 = 300;

/// What the subscriber was told.
#[derive(Default)]
pub struct Fed {
    changes: Vec<Change>,
    resolved: u64,
    broken: Option<String>,
}

impl Fed {
    fn take(&mut self, Changes { changes, resolved_ts }: Changes) {
        let mut last = (self.resolved, None);
        for change in &changes {
            let place = (change.commit_ts, Some(change.key.clone()));
            if change.commit_ts <= self.resolved || change.commit_ts > resolved_ts || place <= last {
                let what = format!(
                    "the change of key {} at commit_ts {} is out of order or outside its batch, ({}, {resolved_ts}]",
                    change.key.show(),
                    change.commit_ts,
                    self.resolved
                );
                self.broken.get_or_insert(what);
            }
            last = place;
        }
        // The history does not model what flashbacks write.
        self.changes.extend(changes.into_iter().filter(|change| !is_archived(&change.key)));
        self.resolved = resolved_ts;
    }

    /// The timestamp up to which all changes were delivered.
    pub fn resolved_ts(&self) -> u64 {
        self.resolved
    }

    /// How many changes there were.
    pub fn count(&self) -> u64 {
        self.changes.len() as u64
    }

    /// T-FEED, when everybody knows how all transactions have ended.
    ///
    /// # Errors
    /// What was told and not committed, or committed and not told.
    pub fn check(&self, history: &History) -> Result<(), Violation> {
        if let Some(what) = &self.broken {
            return Err(broken("T-FEED", what.clone(), &[]));
        }
        let told = |change: &Change| ((change.commit_ts, change.start_ts, change.key.clone()), change.value.clone());
        let mut told: BTreeMap<_, _> = self.changes.iter().map(told).collect();
        for transaction in history.transactions() {
            let Some(Fate::Committed(ts)) = transaction.told.first() else { continue };
            for (key, value) in transaction.writes.iter().filter(|_| *ts <= self.resolved) {
                if told.remove(&(*ts, transaction.start_ts, key.clone())).as_ref() != Some(value) {
                    let key = key.escape_ascii();
                    let what = format!(
                        "the feed is resolved up to {}, but the write to key {key} is missing or wrong",
                        self.resolved
                    );
                    return Err(broken("T-FEED", what, &[transaction]));
                }
            }
        }
        match told.first_key_value() {
            Some(((commit_ts, start_ts, key), value)) => {
                let what = format!(
                    "the feed delivered {} = {} (start_ts {start_ts}, commit_ts {commit_ts}), \
                     which was never committed",
                    key.show(),
                    value.show()
                );
                Err(broken("T-FEED", what, &[]))
            }
            None => Ok(()),
        }
    }
}

/// See the module.
pub(super) struct Subscriber {
    pub(super) rng: SeededRng,
    pub(super) env: Rc<ClientEnv>,
    pub(super) world: Arc<World>,
    /// How often he forgets everything but what he was told for certain.
    pub(super) death_permille: u32,
}

impl Subscriber {
    /// Until there are no more transactions, and all of them were told.
    pub(super) async fn live(mut self) {
        let sender = Sender::new(self.world.clone(), PATIENCE);
        let (mut until, mut last_stream) = (None, 0);
        loop {
            let since = self.env.fed().resolved;
            let mut connection = Connection::new(&sender, usize::MAX);
            let id = connection.feeds.add(Feed::new(0, (Bytes::new(), Bytes::new()), since, false));
            // In the end he lives: who begins anew all the time never gets to the end of what was there before.
            while until.is_some() || !self.rng.chance(self.death_permille) {
                if until.is_none() && self.env.is_closed() {
                    until = self.world.timestamp().await.ok();
                }
                if until.is_some_and(|until| self.env.fed().resolved >= until) {
                    return;
                }
                connection.poll(&[id], &mut last_stream).await;
                while let Some(batch) = connection.feeds.next_changes(id).transpose() {
                    match batch {
                        Ok(batch) => self.env.fed().take(batch),
                        Err(error) => {
                            self.env.require("A-FINAL", false, || format!("the feed has ended: {error}"));
                            return;
                        }
                    }
                }
                connection.resolve_old_locks(&[id]).await;
                self.world.sleep(Duration::from_micros(self.rng.within(1_000..=LONGEST_PAUSE))).await;
            }
        }
    }
}

/// The feeds of one client, with their streams to the stores.
pub(crate) struct Connection {
    pub(crate) feeds: SharedFeeds<World>,
    sender: Sender<World>,
    streams: BTreeMap<StreamId, Fetch>,
}

impl Connection {
    pub(crate) fn new(sender: &Sender<World>, read_ahead: usize) -> Self {
        let feeds = SharedFeeds::new(sender.clone(), read_ahead).always_sharing();
        Self { feeds, sender: sender.clone(), streams: BTreeMap::new() }
    }

    /// Subscribes the waiting parts of these feeds, and fetches from every stream once. New streams get the ids after
    /// `last_stream`.
    pub(crate) async fn poll(&mut self, ids: &[FeedId], last_stream: &mut u64) {
        for id in ids {
            let mut lookups = Vec::from_iter(self.feeds.lookups(*id).cloned());
            // The pause between two polls stands in for their due times.
            lookups.sort_by_key(|lookup| lookup.start.clone());
            for lookup in lookups {
                let region = self.sender.locate_part(&lookup.start).await;
                self.feeds.located(*id, &lookup, region);
            }
        }
        for wakeup in self.feeds.take_wakeups() {
            match wakeup {
                Wakeup::Send(id) => {
                    let stream = self.streams.entry(id).or_insert_with(|| {
                        *last_stream += 1;
                        Fetch { stream: *last_stream, is_new: true, requests: Vec::new(), from: 0 }
                    });
                    stream.requests.extend(std::iter::from_fn(|| self.feeds.next_request(id)));
                }
                Wakeup::Close(id) => drop(self.streams.remove(&id)),
                _ => {}
            }
        }
        for (id, fetch) in &mut self.streams {
            let response = self.sender.cluster().post(id.store(), Letter::for_changes(fetch.clone())).await;
            match response.and_then(|reply| *reply.downcast::<Option<Vec<ChangeDataEvent>>>().ok()?) {
                Some(messages) => {
                    (fetch.is_new, fetch.from) = (false, fetch.from + messages.len());
                    messages.into_iter().for_each(|message| self.feeds.receive(message));
                }
                None => self.feeds.stream_failed(*id, &Unreachable::unsent("no response")),
            }
        }
    }

    /// Resolves the locks of old transactions, whose clients may be gone.
    pub(crate) async fn resolve_old_locks(&self, ids: &[FeedId]) {
        let Ok(now) = self.sender.cluster().timestamp().await else { return };
        for id in ids {
            let locks = self.feeds.locks_before(*id, now.saturating_sub(compose(LONG_OPEN, 0)));
            self.sender.resolve_abandoned(locks, now).await;
        }
    }
}
