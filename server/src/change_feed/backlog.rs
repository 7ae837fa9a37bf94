//! The unsent messages of one stream. Its outlet and its response stream share it under a lock.
//!
//! Invariants:
//!
//! - A subscription has at most two unsent resolved timestamps: one in the queue, and its latest.
//! - A resolved timestamp joins the back of the queue, so it never overtakes the changes below it. It precedes its
//!   subscription's error, so it cannot be mistaken for that of a successor with the same ids.

use std::collections::{BTreeMap, VecDeque};

use proto::cdcpb::{ChangeDataEvent, Event, ResolvedTs, event};
use tokio::time::Instant;

/// Events are joined into messages of about this size.
const MESSAGE_BYTES: usize = 512 << 10;
/// The memory of a queued event without its rows, including spare capacity and the allocator's overhead.
pub(super) const EVENT_BYTES: usize = size_of::<Event>() + 256;

enum Item {
    Event { event: Box<Event>, bytes: usize, _quota: Box<dyn Send> },
    Resolved(ResolvedTs),
}

#[derive(Default)]
pub(super) struct Backlog {
    queue: VecDeque<Item>,
    /// The items of `queue` that must be sent before `latest` joins it.
    until_resolved: usize,
    /// The resolved timestamps that are not yet in `queue`, by request and region.
    latest: BTreeMap<(u64, u64), u64>,
    /// The memory of the events in `queue`.
    pub(super) bytes: usize,
    /// Since when the next message has waited for the client.
    pub(super) unread_since: Option<Instant>,
}

impl Backlog {
    /// Queues an event. `quota` is dropped when it is sent.
    pub(super) fn push(&mut self, event: Event, bytes: usize, quota: impl Send + 'static) {
        if matches!(event.event, Some(event::Event::Error(_))) {
            let last = self.latest.remove_entry(&(event.request_id, event.region_id));
            self.queue_resolved(last);
        }
        self.queue.push_back(Item::Event { event: Box::new(event), bytes, _quota: Box::new(quota) });
        self.bytes += bytes;
        self.unread_since.get_or_insert_with(Instant::now);
    }

    pub(super) fn resolve(&mut self, ResolvedTs { regions, ts, request_id }: ResolvedTs) {
        self.latest.extend(regions.into_iter().map(|region_id| ((request_id, region_id), ts)));
        self.unread_since.get_or_insert_with(Instant::now);
    }

    fn queue_resolved(&mut self, resolved: impl IntoIterator<Item = ((u64, u64), u64)>) {
        let mut batches: BTreeMap<_, Vec<u64>> = BTreeMap::new();
        for ((request_id, region_id), ts) in resolved {
            batches.entry((request_id, ts)).or_default().push(region_id);
        }
        for ((request_id, ts), regions) in batches {
            self.queue.push_back(Item::Resolved(ResolvedTs { regions, ts, request_id }));
        }
    }

    /// Removes the next message.
    pub(super) fn pop(&mut self) -> Option<ChangeDataEvent> {
        // Waiting for an empty queue instead would starve a client that never quite catches up.
        if self.until_resolved == 0 && !self.latest.is_empty() {
            let latest = std::mem::take(&mut self.latest);
            self.queue_resolved(latest);
            self.until_resolved = self.queue.len();
        }
        let (mut message, before) = (ChangeDataEvent::default(), self.bytes);
        loop {
            self.until_resolved = self.until_resolved.saturating_sub(1);
            match self.queue.pop_front()? {
                Item::Event { event, bytes, .. } => {
                    self.bytes -= bytes;
                    message.events.push(*event);
                }
                // Clients expect it in a message of its own.
                Item::Resolved(resolved) => {
                    message.resolved_ts = Some(resolved);
                    break;
                }
            }
            if before - self.bytes >= MESSAGE_BYTES || !matches!(self.queue.front(), Some(Item::Event { .. })) {
                break;
            }
        }
        self.unread_since = (self.queue.len() + self.latest.len() > 0).then(Instant::now);
        Some(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(request_id: u64, ts: u64) -> ResolvedTs {
        ResolvedTs { regions: vec![1, 2], ts, request_id }
    }

    #[test]
    fn a_stalled_client_gets_only_the_latest_resolved_timestamps() {
        let mut backlog = Backlog::default();
        for ts in 1..=1000 {
            (1..=3).for_each(|request_id| backlog.resolve(resolved(request_id, ts)));
        }
        let sent: Vec<_> = std::iter::from_fn(|| backlog.pop()?.resolved_ts).collect();
        assert_eq!(sent, [1, 2, 3].map(|request_id| resolved(request_id, 1000)));
        assert_eq!(backlog.unread_since, None);
    }

    #[test]
    fn a_slow_client_is_resolved_but_never_past_unsent_changes() {
        let (mut backlog, mut received, mut resolved_ts) = (Backlog::default(), 0, 0);
        for ts in 1..=1000 {
            backlog.push(Event { index: ts, ..Default::default() }, MESSAGE_BYTES, ());
            backlog.resolve(resolved(1, ts));
            let message = backlog.pop().unwrap();
            received = message.events.last().map_or(received, |event| event.index);
            resolved_ts = message.resolved_ts.map_or(resolved_ts, |resolved| resolved.ts);
            let queued = backlog.queue.iter().filter(|item| matches!(item, Item::Resolved(_))).count();
            assert!(resolved_ts <= received && queued <= 1);
        }
        assert!(resolved_ts > 800, "{resolved_ts}");
    }

    #[test]
    fn subscriptions_that_keep_ending_do_not_starve_the_others() {
        let (mut backlog, error) = (Backlog::default(), Some(event::Event::Error(Default::default())));
        let sent = (1..100).filter_map(|ts| {
            (1..=2).for_each(|request_id| backlog.resolve(resolved(request_id, ts)));
            backlog.push(Event { request_id: 2, region_id: 2, index: 0, event: error.clone() }, 0, ());
            backlog.pop()?.resolved_ts.filter(|resolved| resolved.request_id == 1)
        });
        assert!(sent.count() >= 3);
    }

    #[test]
    fn a_resolved_timestamp_precedes_the_end_of_its_subscription() {
        let (mut backlog, event) = (Backlog::default(), Some(event::Event::Error(Default::default())));
        backlog.resolve(resolved(7, 10));
        backlog.push(Event { request_id: 7, region_id: 2, index: 0, event }, 0, ());
        let sent = std::iter::from_fn(|| backlog.pop()).map(|message| Some(message.resolved_ts?.regions));
        assert_eq!(Vec::from_iter(sent), [Some(vec![2]), None, Some(vec![1])]);
    }
}
