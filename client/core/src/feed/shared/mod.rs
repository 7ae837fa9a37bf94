//! Runs many [`Feed`]s over a bounded number of streams, and within common memory limits.
//!
//! A shared stream must always be read, so a slow consumer cannot use flow control. Its feed is *suspended* instead:
//! it cancels its subscriptions and keeps only its next batch. When the consumer takes that, it subscribes again.
//!
//! Owner: a driver, which makes the lookups and carries the messages. Invariants:
//!
//! - A request id belongs to one subscription of one feed, and is never reused. Messages for other ids are dropped.
//! - A subscription that the client ends is also ended at its store.
//! - A batch is never discarded, so a feed advances however often it is suspended.

mod member;
mod status;
mod streams;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::cdcpb::{ChangeDataEvent, ChangeDataRequest, event};

pub use self::member::Lookup;
use self::member::{Member, Phase, STARTING, Usage};
pub use self::status::{FeedErrors, FeedStatus, SlowRegion, UncoveredRange};
use self::streams::Streams;
pub use self::streams::{STREAMS_PER_STORE, StreamId};
use super::buffer::Buffer;
use super::{Changes, Feed};
use crate::error::{Error, Result, Unreachable};
use crate::regions::Region;
use crate::{Cluster, Sender};

/// After a stream fails, a part's pause grows by this for each other waiting part. It paces a large feed's retries.
const RETRY_SPACING: Duration = Duration::from_micros(200);

/// Identifies one of the [`SharedFeeds`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeedId(u64);

/// Work for the driver of [`SharedFeeds`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Wakeup {
    /// The feed has a batch, or has ended.
    Deliver(FeedId),
    /// The feed has new lookups, or has ended.
    Locate(FeedId),
    /// The stream has requests. The driver opens it if it is new.
    Send(StreamId),
    /// The stream is no longer used.
    Close(StreamId),
}

/// The change feeds of one client in one keyspace. After each call, the driver handles the
/// [wakeups](Self::take_wakeups).
pub struct SharedFeeds<C> {
    sender: Sender<C>,
    members: BTreeMap<FeedId, Member>,
    streams: Streams,
    last_feed: u64,
    last_request: u64,
    usage: Usage,
    read_ahead_limit: usize,
    /// The latest timestamp from the scheduler, and the time when it arrived.
    clock: Option<(u64, Duration)>,
    /// The locks that feeds have begun to resolve since then, by start timestamp and key.
    claimed_locks: BTreeSet<(u64, Bytes)>,
    wakeups: BTreeSet<Wakeup>,
}

impl<C: Cluster> SharedFeeds<C> {
    /// Feeds with an unread batch may together receive `read_ahead_limit` more bytes, before the largest is suspended.
    pub fn new(sender: Sender<C>, read_ahead_limit: usize) -> Self {
        let (members, streams, usage, clock, claimed_locks, wakeups) = Default::default();
        Self {
            sender,
            members,
            streams,
            last_feed: 0,
            last_request: 0,
            usage,
            read_ahead_limit,
            clock,
            claimed_locks,
            wakeups,
        }
    }

    /// Makes even two feeds share a stream, so that a test needs only a few.
    #[doc(hidden)]
    #[must_use]
    pub fn always_sharing(mut self) -> Self {
        self.streams.always_shares = true;
        self
    }

    /// Adds a new feed. While its buffer is the largest, the changes of the other feeds count towards its
    /// [limit](Feed::set_buffer_limit), but it can always use an equal share of that.
    pub fn add(&mut self, feed: Feed) -> FeedId {
        self.last_feed += 1;
        self.members.insert(FeedId(self.last_feed), Member::new(feed, self.sender.cluster().now()));
        FeedId(self.last_feed)
    }

    /// Removes a feed, and cancels its subscriptions.
    pub fn remove(&mut self, id: FeedId) {
        self.end(id, ended());
        self.members.remove(&id);
    }

    /// Ends a feed, unless it has ended. Its consumer gets `error` after the unread batch.
    pub fn end(&mut self, id: FeedId, error: Error) {
        if !self.has_ended(id) {
            self.stop(id, Phase::Ended(error));
            self.streams.release(id);
            self.wakeups.extend([Wakeup::Deliver(id), Wakeup::Locate(id)]);
        }
    }

    /// Whether the feed has ended or was removed.
    pub fn has_ended(&self, id: FeedId) -> bool {
        self.members.get(&id).is_none_or(|member| matches!(member.phase, Phase::Ended(_)))
    }

    fn stop(&mut self, id: FeedId, phase: Phase) {
        let Some(member) = self.members.get_mut(&id) else { return };
        self.wakeups.extend(member.feed.requests.keys().filter_map(|request| self.streams.cancel(*request)));
        member.stop(phase);
        member.account(&mut self.usage);
    }

    /// Removes and returns the driver's work, in the order in which to do it.
    pub fn take_wakeups(&mut self) -> BTreeSet<Wakeup> {
        std::mem::take(&mut self.wakeups)
    }

    /// The pending lookups of a feed, the earliest first.
    pub fn lookups(&self, id: FeedId) -> impl Iterator<Item = &Lookup> {
        self.members.get(&id).into_iter().flat_map(|member| &member.lookups)
    }

    /// Subscribes a part, given the result of [`Sender::locate_part`]. Ignores a lookup that is no longer pending.
    pub fn located(&mut self, id: FeedId, lookup: &Lookup, region: Result<Option<Arc<Region>>>) {
        let Some(member) = self.members.get_mut(&id) else { return };
        let Some(Lookup { start, .. }) = member.lookups.take(lookup) else { return };
        let (now, parts) = (self.sender.cluster().now(), member.feed.parts.len());
        let region = match region {
            Ok(Some(region)) => region,
            Ok(None) => {
                member.errors.lookup_failed += 1;
                return member.schedule(start, now, "the region lookup at the scheduler timed out");
            }
            Err(error) => return self.end(id, error),
        };
        member.feed.last_request = self.last_request;
        let (store, request) = match self.sender.subscribe_part(&mut member.feed, &start, region) {
            Ok(subscription) => subscription,
            Err(pause) => {
                member.errors.lookup_failed += 1;
                return member.schedule(start, now + pause, "the scheduler's region is outdated");
            }
        };
        self.last_request = request.request_id;
        member.attempts.entry(start).or_default().region_and_store = Some((request.region_id, store));
        if member.feed.parts.len() > parts {
            // The keys after the region have become a new part.
            member.schedule(request.end_key.clone(), now, STARTING);
        }
        self.wakeups.insert(self.streams.subscribe(id, member.pool(), store, request));
    }

    /// Removes and returns the next request to send on a stream.
    pub fn next_request(&mut self, stream: StreamId) -> Option<ChangeDataRequest> {
        self.streams.next_request(stream)
    }

    /// Distributes a store's message to the feeds that it concerns.
    pub fn receive(&mut self, ChangeDataEvent { events, resolved_ts }: ChangeDataEvent) {
        let mut limit = usize::MAX;
        for event in events {
            limit = limit.min(self.buffer_limit(event.request_id));
            self.dispatch(event.request_id, ChangeDataEvent { events: vec![event], resolved_ts: None });
        }
        if let Some(resolved) = &resolved_ts {
            self.dispatch(resolved.request_id, ChangeDataEvent { events: Vec::new(), resolved_ts });
        }
        // Once for each message, because these loops visit every feed.
        while self.usage.buffered > limit && self.shrink_largest_buffer() {}
        while self.usage.read_ahead > self.read_ahead_limit
            && let Some((id, _)) = self.members.iter().max_by_key(|(_, member)| member.usage.read_ahead)
        {
            self.stop(*id, Phase::Suspended);
        }
    }

    fn buffer_limit(&self, request_id: u64) -> usize {
        self.streams.route(request_id).map_or(usize::MAX, |route| self.members[&route.feed].feed.buffer.limit)
    }

    /// Handles one event, or the resolved timestamp, of one subscription.
    fn dispatch(&mut self, request_id: u64, message: ChangeDataEvent) {
        let Some(id) = self.streams.route(request_id).map(|route| route.feed) else { return };
        let member = self.members.get_mut(&id).expect("invariant: a removed feed has no subscriptions");
        match message.events.first().and_then(|event| event.event.as_ref()) {
            Some(event::Event::Error(_)) => _ = self.streams.forget(request_id),
            Some(event::Event::Entries(rows)) => member.on_rows(request_id, &rows.entries, self.sender.cluster().now()),
            Some(event::Event::ResolvedTs(_)) | None => {}
        }
        if let Some(lost) = member.feed.take(message).pop() {
            self.wakeups.extend(self.streams.cancel(request_id).into_iter().chain([Wakeup::Locate(id)]));
            let (start, failure) = (lost.start.clone(), member.errors.record(&lost));
            match self.sender.subscription_ended(lost) {
                Ok(pause) => member.schedule(start, self.sender.cluster().now() + pause, &failure),
                Err(error) => return self.end(id, error),
            }
        }
        self.advance(id);
    }

    /// Discards changes of the feed with the most, so that its backlog makes no other feed scan again. Returns whether
    /// that has freed memory.
    fn shrink_largest_buffer(&mut self) -> bool {
        let (feeds, total) = (self.members.len(), self.usage.buffered);
        let can_shrink = |buffer: &Buffer| buffer.bytes > buffer.limit / feeds && buffer.discardable_ts().is_some();
        let candidates = self.members.values_mut().filter(|member| can_shrink(&member.feed.buffer));
        let Some(largest) = candidates.max_by_key(|member| member.usage.buffered) else { return false };
        let (limit, others) = (largest.feed.buffer.limit, total - largest.usage.buffered);
        largest.feed.buffer.shrink_to(limit.saturating_sub(others).max(limit / feeds));
        largest.account(&mut self.usage);
        self.usage.buffered < total
    }

    /// Handles the failure of a stream. Its feeds subscribe again, or end if the cause is final.
    pub fn stream_failed(&mut self, stream: StreamId, cause: &Unreachable) {
        let (store, now) = (stream.store(), self.sender.cluster().now());
        let failure = format!("store {store} is unreachable: {cause}");
        self.wakeups.insert(Wakeup::Close(stream));
        for id in self.streams.close(stream) {
            let member = self.members.get_mut(&id).expect("invariant: a removed feed has no subscriptions");
            // The feed gives up the whole store, where it may use other streams too.
            for request in member.feed.requests.keys() {
                if self.streams.route(*request).is_some_and(|route| route.stream.store() == store) {
                    self.wakeups.extend(self.streams.cancel(*request));
                }
            }
            match self.sender.stream_failed(&mut member.feed, store, cause) {
                Ok(parts) => {
                    member.errors.store_unreachable += parts.len() as u64;
                    for (start, pause) in parts {
                        member.schedule(start, now + pause + RETRY_SPACING * member.lookups.len() as u32, &failure);
                    }
                }
                Err(error) => self.end(id, error),
            }
            self.wakeups.insert(Wakeup::Locate(id));
        }
    }

    /// Removes and returns a feed's next batch, if it has one, and resumes the feed if it is suspended.
    ///
    /// # Errors
    /// The error that has ended the feed.
    pub fn next_changes(&mut self, id: FeedId) -> Result<Option<Changes>> {
        let member = self.members.get_mut(&id).ok_or_else(ended)?;
        let batch = member.unread.take().map(|(batch, _)| batch);
        member.delivered = batch.as_ref().map_or(member.delivered, |batch| batch.resolved_ts);
        match &member.phase {
            Phase::Ended(error) if batch.is_none() => return Err(error.clone()),
            Phase::Ended(_) => {}
            Phase::Running => self.advance(id),
            Phase::Suspended => {
                member.restart(self.sender.cluster().now());
                self.wakeups.insert(Wakeup::Locate(id));
            }
        }
        Ok(batch)
    }

    /// Forms a running feed's next batch, and rewinds the feed if the changes after that were discarded.
    fn advance(&mut self, id: FeedId) {
        let (Some(member), now) = (self.members.get_mut(&id), self.sender.cluster().now()) else { return };
        if member.advance(now) {
            self.wakeups.insert(Wakeup::Deliver(id));
        }
        if member.feed.must_rewind() {
            self.wakeups.extend(member.feed.requests.keys().filter_map(|request| self.streams.cancel(*request)));
            member.feed.rewind();
            member.restart(now);
            self.wakeups.insert(Wakeup::Locate(id));
        }
        member.account(&mut self.usage);
    }

    /// [`Feed::locks_before`] for one feed.
    pub fn locks_before(&self, id: FeedId, ts: u64) -> BTreeMap<u64, Vec<Bytes>> {
        self.members.get(&id).map(|member| member.feed.locks_before(ts)).unwrap_or_default()
    }

    /// Like [`locks_before`](Self::locks_before), without the locks that another feed has claimed since the last
    /// [`set_time`](Self::set_time). So feeds on one range resolve a lock once.
    pub fn claim_locks_before(&mut self, id: FeedId, ts: u64) -> BTreeMap<u64, Vec<Bytes>> {
        let mut locks = self.locks_before(id, ts);
        locks.retain(|start_ts, keys| {
            keys.retain(|key| self.claimed_locks.insert((*start_ts, key.clone())));
            !keys.is_empty()
        });
        locks
    }
}

fn ended() -> Error {
    Error::Refused("the change feed has ended".to_owned())
}
