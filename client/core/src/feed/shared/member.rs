//! One of the feeds that share streams: its retries, its unread batch and its progress.
//!
//! Owner: [`SharedFeeds`](super::SharedFeeds). Invariant: while the feed is running, each part without a subscription
//! has exactly one pending lookup. Otherwise it has no subscriptions, lookups or buffered changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use proto::cdcpb::event::{LogType, Row};

use super::status::FeedErrors;
use super::streams::Pool;
use crate::error::Error;
use crate::feed::{Changes, Feed};

pub(super) const STARTING: &str = "no store has responded yet";
/// A store runs this many scans of one stream at a time, so a feed with more parts would make others wait.
const MAX_LIGHT_PARTS: usize = 4;

/// A part of a feed whose region the driver must locate.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Lookup {
    /// The earliest time for it, on the clock of [`Cluster::now`](crate::Cluster::now).
    pub due: Duration,
    /// The first key of the part.
    pub start: Bytes,
}

#[derive(Debug)]
pub(super) enum Phase {
    Running,
    /// Until the consumer takes the unread batch.
    Suspended,
    Ended(Error),
}

/// The latest attempt to subscribe a part.
#[derive(Debug, Default)]
pub(super) struct Attempt {
    pub(super) region_and_store: Option<(u64, u64)>,
    /// Why no store serves the part. Only rows clear it, so it lasts through retries.
    pub(super) failure: Option<String>,
    /// Whether an initial scan has finished. It lasts through retries too, so endless ones count as a stall.
    is_scanned: bool,
}

/// Bytes of buffered changes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    pub(super) buffered: usize,
    /// Those of them that arrived while a batch was unread.
    pub(super) read_ahead: usize,
}

#[derive(Debug)]
pub(super) struct Member {
    pub(super) feed: Feed,
    pub(super) phase: Phase,
    pub(super) lookups: BTreeSet<Lookup>,
    /// By the first key of the part.
    pub(super) attempts: BTreeMap<Bytes, Attempt>,
    /// The next batch, and the bytes that stayed in the buffer when it was formed.
    pub(super) unread: Option<(Changes, usize)>,
    /// The resolved timestamp of the last batch that the consumer has taken.
    pub(super) delivered: u64,
    /// The least resolved timestamp of the parts, and the time when it or its part's scan last advanced.
    received: u64,
    pub(super) advanced_at: Duration,
    pub(super) usage: Usage,
    pub(super) errors: FeedErrors,
    has_restarted: bool,
}

impl Member {
    pub(super) fn new(feed: Feed, now: Duration) -> Self {
        let (lookups, attempts, unread, usage, errors) = Default::default();
        let (phase, delivered, received) = (Phase::Running, feed.resolved, feed.resolved);
        let mut member = Self {
            feed,
            phase,
            lookups,
            attempts,
            unread,
            delivered,
            received,
            advanced_at: now,
            usage,
            errors,
            has_restarted: false,
        };
        member.start(now);
        member
    }

    pub(super) fn schedule(&mut self, start: Bytes, due: Duration, failure: &str) {
        self.attempts.entry(start.clone()).or_default().failure = Some(failure.to_owned());
        self.lookups.insert(Lookup { due, start });
    }

    pub(super) fn pool(&self) -> Pool {
        if self.has_restarted || self.feed.parts.len() > MAX_LIGHT_PARTS { Pool::Heavy } else { Pool::Light }
    }

    /// Records that a store serves a subscription.
    pub(super) fn on_rows(&mut self, request_id: u64, rows: &[Row], now: Duration) {
        let Some(start) = self.feed.requests.get(&request_id) else { return };
        let Some(attempt) = self.attempts.get_mut(start) else { return };
        attempt.failure = None;
        if !attempt.is_scanned {
            attempt.is_scanned = rows.iter().any(|row| row.r#type() == LogType::Initialized);
            if self.feed.parts[start].resolved <= self.received {
                self.advanced_at = now;
            }
        }
    }

    /// Starts again after changes were discarded.
    pub(super) fn restart(&mut self, now: Duration) {
        self.has_restarted = true;
        self.attempts.values_mut().for_each(|attempt| attempt.is_scanned = false);
        self.start(now);
    }

    /// Schedules all parts of a feed that has no subscriptions.
    fn start(&mut self, now: Duration) {
        (self.phase, self.lookups, self.advanced_at) = (Phase::Running, BTreeSet::new(), now);
        for start in self.feed.waiting.clone() {
            self.schedule(start, now, STARTING);
        }
    }

    /// Discards everything after the unread batch.
    pub(super) fn stop(&mut self, phase: Phase) {
        self.feed.restart();
        (self.phase, self.lookups) = (phase, BTreeSet::new());
    }

    /// Forms the next batch, unless one is unread. Returns whether it did.
    pub(super) fn advance(&mut self, now: Duration) -> bool {
        let received = self.feed.by_resolved.first().map_or(self.received, |(ts, _)| *ts);
        if std::mem::replace(&mut self.received, received) != received {
            self.advanced_at = now;
        }
        if self.unread.is_some() {
            return false;
        }
        self.unread = self.feed.next_changes().map(|batch| (batch, self.feed.buffered_bytes()));
        self.unread.is_some()
    }

    /// Updates the feed's usage, and its share of `total`.
    pub(super) fn account(&mut self, total: &mut Usage) {
        let buffered = self.feed.buffered_bytes();
        let read_ahead = self.unread.as_ref().map_or(0, |(_, before)| buffered.saturating_sub(*before));
        total.buffered = total.buffered - self.usage.buffered + buffered;
        total.read_ahead = total.read_ahead - self.usage.read_ahead + read_ahead;
        self.usage = Usage { buffered, read_ahead };
    }
}
