//! The changes that compaction has removed from the history, kept for watches that were running at that time.
//!
//! A watch reads its events some time after they are written, so a compaction can overtake a watch that keeps up. etcd
//! cancels only a watch that lags. The backlog belongs to [`Etcd`](super::Etcd), is in memory only, and is bounded: it
//! has the newest changes as events, and of older ones only the key, which is enough for a watch of other keys.
//!
//! Invariant: every change from revision `first` up to the compacted revision is in `keys` or in `events`, in order.

use std::collections::VecDeque;
use std::ops::RangeBounds;

use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::Event;

use super::history::Keys;

/// Memory for events, and as much again for keys.
pub(super) const MAX_BYTES: usize = 8 << 20;

pub(super) struct Backlog {
    first: i64,
    /// The revision and key of each older change.
    keys: VecDeque<(i64, Bytes)>,
    key_bytes: usize,
    events: VecDeque<Event>,
    event_bytes: usize,
}

impl Backlog {
    /// An empty backlog for a history that is compacted at this revision.
    pub(super) fn new(compacted: i64) -> Self {
        Self { first: compacted, keys: VecDeque::new(), key_bytes: 0, events: VecDeque::new(), event_bytes: 0 }
    }

    /// Saves the events before `revision`, which the history is about to lose. They start at the last compaction.
    pub(super) fn save(&mut self, events: Vec<Event>, revision: i64) {
        for event in events.into_iter().take_while(|event| revision_of(event) < revision) {
            self.event_bytes += event_bytes(&event);
            self.events.push_back(event);
        }
        while self.event_bytes > MAX_BYTES
            && let Some(event) = self.events.pop_front()
        {
            self.event_bytes -= event_bytes(&event);
            // A copy, so that the key holds on to no larger buffer.
            let key = Bytes::copy_from_slice(key_of(&event));
            self.key_bytes += key_bytes(&key);
            self.keys.push_back((revision_of(&event), key));
        }
        while self.key_bytes > MAX_BYTES
            && let Some((revision, key)) = self.keys.pop_front()
        {
            self.key_bytes -= key_bytes(&key);
            self.first = revision + 1;
        }
    }

    /// The events of `keys` from revision `from` on, in whole revisions of about `most` bytes, and the revision to go
    /// on from if there are more. `None` if any of these events may be lost.
    pub(super) fn events(&self, keys: &Keys, from: i64, most: usize) -> Option<(Vec<Event>, Option<i64>)> {
        let mut lost = self.keys.iter().rev().take_while(|(revision, _)| *revision >= from);
        if from < self.first || lost.any(|(_, key)| keys.contains(key)) {
            return None;
        }
        let (mut events, mut bytes) = (Vec::new(), 0);
        let unread = self.events.range(self.events.partition_point(|event| revision_of(event) < from)..);
        for event in unread.filter(|event| keys.contains(key_of(event))) {
            if bytes >= most && events.last().map(revision_of) != Some(revision_of(event)) {
                return Some((events, Some(revision_of(event))));
            }
            bytes += event_bytes(event);
            events.push(event.clone());
        }
        Some((events, None))
    }
}

pub(super) fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

fn key_of(event: &Event) -> &Bytes {
    &event.kv.as_ref().expect("invariant: the history's events have a key").key
}

fn event_bytes(event: &Event) -> usize {
    size_of::<Event>() + event.encoded_len()
}

fn key_bytes(key: &Bytes) -> usize {
    size_of::<(i64, Bytes)>() + key.len()
}
