//! Watches. Each pulls the events after its last revision, so the state keeps nothing for a slow watcher.

use std::ops::Bound;

use bytes::Bytes;
use proto::etcdserverpb::event::EventType;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::{Event, WatchCreateRequest};

use super::history::{History, Keys, keys};

/// The size at which a batch of events ends. A revision is never divided.
const BATCH_BYTES: usize = 1 << 20;

/// A watch's keys, filters and position.
#[derive(Debug, Clone)]
pub struct Watch {
    keys: Keys,
    /// The first revision that it has not received.
    next: i64,
    /// It began before that revision was compacted, so it may read what memory has kept.
    is_running: bool,
    /// The revision whose events get no previous version.
    hides_previous_at: Option<i64>,
    puts: bool,
    deletions: bool,
    previous: bool,
}

/// The result of polling a watch.
#[derive(Debug, Clone, PartialEq)]
pub enum News {
    /// What has happened, in order; none if nothing has, or nothing that passes the filters. [`Watch::is_up_to`] says
    /// whether that is all.
    Events(Vec<Event>),
    /// Undelivered events were compacted. This is the oldest remaining revision.
    Compacted(i64),
}

impl Watch {
    /// A watch that starts at the requested revision, or after `now`.
    pub fn new(request: &WatchCreateRequest, now: i64) -> Self {
        let has = |filter: FilterType| request.filters.contains(&(filter as i32));
        // The smallest key there is.
        let first = if request.key.is_empty() { &Bytes::from_static(&[0]) } else { &request.key };
        Self {
            keys: keys(first, &request.range_end),
            next: if request.start_revision > 0 { request.start_revision } else { now + 1 },
            is_running: request.start_revision <= 0,
            hides_previous_at: None,
            puts: !has(FilterType::Noput),
            deletions: !has(FilterType::Nodelete),
            previous: request.prev_kv,
        }
    }

    /// Whether the key range is empty.
    pub fn is_empty(&self) -> bool {
        matches!(&self.keys, (Bound::Included(first), Bound::Excluded(end)) if first >= end)
    }

    /// Whether the watch has received all events up to this revision.
    pub fn is_up_to(&self, revision: i64) -> bool {
        self.next > revision
    }

    #[cfg(feature = "shell")]
    pub(crate) fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Skips the revisions before this one, which must have no unread event of its keys.
    #[cfg(feature = "shell")]
    pub(crate) fn skip_to(&mut self, revision: i64) {
        self.next = self.next.max(revision);
    }

    #[cfg(feature = "shell")]
    pub(crate) fn next_revision(&self) -> i64 {
        self.next
    }

    /// A watch that begins now, and is therefore entitled to every event that the history still has.
    pub(super) fn start(request: &WatchCreateRequest, history: &History, hides_previous_at: Option<i64>) -> Self {
        let watch = Self::new(request, history.committed());
        Self { is_running: watch.next >= history.compacted(), hides_previous_at, ..watch }
    }

    /// The next events up to a committed revision.
    pub(super) fn news(&mut self, history: &History, revision: i64) -> News {
        if self.is_up_to(revision) {
            return News::Events(Vec::new());
        }
        if self.next < if self.is_running { history.first() } else { history.compacted() } {
            return News::Compacted(history.compacted());
        }
        let mut events;
        (events, self.next) = history.events(&self.keys, self.next..revision + 1, BATCH_BYTES);
        events.retain(|event| if event.r#type() == EventType::Put { self.puts } else { self.deletions });
        let is_hidden = |event: &&mut Event| {
            !self.previous || event.kv.as_ref().is_some_and(|kv| Some(kv.mod_revision) == self.hides_previous_at)
        };
        events.iter_mut().filter(is_hidden).for_each(|event| event.prev_kv = None);
        News::Events(events)
    }
}
