//! Somebody who follows everything that is committed, with the client of this project (`client_core::feed`), and notes what he is told.
//!
//! T-FEED: up to a resolved timestamp he is told exactly what was committed, once, and in the order of the commits.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client_core::feed::{Change, Changes, Feed};
use client_core::{Cluster, Error, Sender, Unreachable};
use proto::cdcpb::ChangeDataEvent;

use super::changes::Fetch;
use super::compose;
use super::desk::{Desk, Letter};
use super::own_client::{World, is_archived};
use crate::rng::SeededRng;
use crate::show::{Show, outcome};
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
    pub(super) desk: Rc<Desk>,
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
            let since = self.desk.fed().resolved;
            let mut connection = Connection::new(Feed::new(0, (Bytes::new(), Bytes::new()), since, false));
            // In the end he lives: who begins anew all the time never gets to the end of what was there before.
            while until.is_some() || !self.rng.chance(self.death_permille) {
                if until.is_none() && self.desk.is_closed() {
                    until = self.world.timestamp().await.ok();
                }
                if until.is_some_and(|until| self.desk.fed().resolved >= until) {
                    return;
                }
                let polled = connection.poll(&sender, &mut last_stream).await;
                self.desk.require("A-FINAL", polled.is_ok(), || format!("the feed has ended: {}", outcome(&polled)));
                while let Some(news) = connection.feed.next_changes() {
                    self.desk.fed().take(news);
                }
                connection.resolve_old_locks(&sender).await;
                self.world.sleep(Duration::from_micros(self.rng.within(1_000..=LONGEST_PAUSE))).await;
            }
        }
    }
}

/// A feed with its streams to the stores.
pub(crate) struct Connection {
    pub(crate) feed: Feed,
    streams: BTreeMap<u64, Fetch>,
}

impl Connection {
    pub(crate) fn new(feed: Feed) -> Self {
        Self { feed, streams: BTreeMap::new() }
    }

    /// Subscribes to the parts that wait, and fetches from every store once. An error ends the feed.
    /// New streams get the ids after `last_stream`.
    pub(crate) async fn poll(&mut self, sender: &Sender<World>, last_stream: &mut u64) -> Result<(), Error> {
        if self.feed.rewind() {
            self.streams.clear();
        }
        for start in self.feed.waiting().cloned().collect::<Vec<_>>() {
            let Some(region) = sender.locate_part(&start).await? else { continue };
            let Ok((store, request)) = sender.subscribe_part(&mut self.feed, &start, region) else { continue };
            let stream = self.streams.entry(store).or_insert_with(|| {
                *last_stream += 1;
                Fetch { stream: *last_stream, is_new: true, requests: Vec::new(), from: 0 }
            });
            stream.requests.push(request);
        }
        for store in self.streams.keys().copied().collect::<BTreeSet<u64>>() {
            self.fetch(store, sender).await?;
        }
        Ok(())
    }

    /// Takes a store's messages. Without a response its stream is gone.
    async fn fetch(&mut self, store: u64, sender: &Sender<World>) -> Result<(), Error> {
        let (Some(fetch), world) = (self.streams.get_mut(&store), sender.cluster()) else { return Ok(()) };
        let answer = world.post(store, Letter::for_changes(fetch.clone())).await;
        let messages =
            answer.and_then(|reply| reply.downcast::<Option<Vec<ChangeDataEvent>>>().ok()).and_then(|it| *it);
        let Some(messages) = messages else {
            self.streams.remove(&store);
            return sender.stream_failed(&mut self.feed, store, &Unreachable::unsent("no response")).map(drop);
        };
        (fetch.is_new, fetch.from) = (false, fetch.from + messages.len());
        let mut ended = messages.into_iter().flat_map(|message| self.feed.take(message));
        ended.try_for_each(|lost| sender.subscription_ended(lost).map(drop))
    }

    /// Resolves the locks of old transactions, whose clients may be gone.
    pub(crate) async fn resolve_old_locks(&self, sender: &Sender<World>) {
        let Ok(now) = sender.cluster().timestamp().await else { return };
        sender.resolve_abandoned(self.feed.locks_before(now.saturating_sub(compose(LONG_OPEN, 0))), now).await;
    }
}
