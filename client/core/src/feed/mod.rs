//! Change feeds: the committed changes of a key range, in commit order across all its regions.
//!
//! The range consists of *parts*. Each has a subscription at one region, or waits for one. When the region splits, its
//! leader moves or its store fails, the part subscribes again from its resolved timestamp.
//!
//! ```text
//! part ──► region of its first key ──► subscription ──► changes ──┐
//!  ▲      (the rest is a new part)          │                     ├──► in commit order, up to the
//!  └──────────────── error ◄────────────────┘    other parts ─────┘    least resolved timestamp
//! ```
//!
//! Invariants:
//!
//! - The parts cover the range without overlap, so no change is missed.
//! - A part has received all its changes up to its resolved timestamp. A new subscription may repeat later ones, which
//!   are deduplicated by commit timestamp and key.
//! - A change is delivered only once every part is resolved to its timestamp, so no earlier change can follow.
//! - Handling a message visits only the parts that it names.
//!
//! [`Feed`] does no I/O. Its driver, usually [`shared::SharedFeeds`], owns it and carries its messages.

mod buffer;
#[cfg(not(without_compat))]
mod compat;
mod matcher;
mod recovery;
pub mod shared;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;
use std::sync::Arc;

use bytes::Bytes;
use proto::cdcpb::change_data_request::{KvApi, Register, Request};
use proto::cdcpb::{self, ChangeDataEvent, ChangeDataRequest, Header, event};
use proto::errorpb;
use proto::kvrpcpb::ExtraOp;

use self::buffer::Buffer;
use self::matcher::{Matcher, Unmatched};
use crate::layout::Layout;
use crate::regions::Region;
use crate::scan::{Range, first_end};

/// A committed write or deletion of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The key, without a keyspace's prefix.
    pub key: Bytes,
    /// The new value; `None` if the key was deleted.
    pub value: Option<Bytes>,
    /// The previous value, if the feed requested old values. `None` also if that value was absent or empty.
    pub old_value: Option<Bytes>,
    /// The start timestamp of the transaction.
    pub start_ts: u64,
    /// The commit timestamp of the transaction.
    pub commit_ts: u64,
}

/// One batch of a change feed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The changes, ordered by commit timestamp and then by key. A transaction never spans two batches.
    pub changes: Vec<Change>,
    /// All changes up to this timestamp have now been delivered. It increases with each batch, and is the checkpoint
    /// from which to resume.
    pub resolved_ts: u64,
}

/// A subscription that has ended. Its part waits for a new one.
#[derive(Debug)]
pub struct Lost {
    /// The first key of the part.
    pub start: Bytes,
    /// The region of the subscription.
    pub region: Arc<Region>,
    /// The id of the store that served it.
    pub store: u64,
    /// The cause, as a region error.
    pub error: errorpb::Error,
    /// Whether a new subscription would fail too, so that the feed must end.
    pub is_final: bool,
}

#[derive(Debug)]
struct Subscription {
    request_id: u64,
    region: Arc<Region>,
    store: u64,
    matcher: Matcher,
}

#[derive(Debug)]
struct Part {
    end: Bytes,
    resolved: u64,
    subscription: Option<Subscription>,
}

/// The state of a change feed: its parts, their subscriptions, and the changes that are not yet resolved.
///
/// A part is identified by its first key, in the encoding of region boundaries.
#[derive(Debug)]
pub struct Feed {
    cluster_id: u64,
    layout: Layout,
    old_values: bool,
    /// By their first keys.
    parts: BTreeMap<Bytes, Part>,
    /// The parts without a subscription.
    waiting: BTreeSet<Bytes>,
    /// All parts, by resolved timestamp.
    by_resolved: BTreeSet<(u64, Bytes)>,
    /// The part of each subscription. Ids are never reused, so a late message cannot match a newer subscription.
    requests: BTreeMap<u64, Bytes>,
    last_request: u64,
    /// The changes that not every part is resolved to yet.
    buffer: Buffer,
    resolved: u64,
    /// The feed delivers the commits after this timestamp.
    since: u64,
}

impl Feed {
    /// Creates a feed of the commits after `since` between the boundaries `[start, end)`. An empty `end` is unbounded.
    pub fn new(cluster_id: u64, (start, end): (Bytes, Bytes), since: u64, old_values: bool) -> Self {
        let (parts, waiting, by_resolved, requests, buffer) = Default::default();
        let (layout, resolved) = (Layout::transactional(None), since);
        let mut feed = Self {
            cluster_id,
            layout,
            old_values,
            parts,
            waiting,
            by_resolved,
            requests,
            last_request: 0,
            buffer,
            resolved,
            since,
        };
        feed.add_part(start, Part { end, resolved, subscription: None });
        feed
    }

    fn add_part(&mut self, start: Bytes, part: Part) {
        self.waiting.insert(start.clone());
        self.by_resolved.insert((part.resolved, start.clone()));
        self.parts.insert(start, part);
    }

    /// Like [`new`](Self::new), for a range of user keys. Returns `None` if the range is empty.
    pub fn of_range(cluster_id: u64, range: &impl RangeBounds<Bytes>, since: u64, old_values: bool) -> Option<Self> {
        Self::in_keyspace(None, cluster_id, range, since, old_values)
    }

    /// Like [`of_range`](Self::of_range), in the keyspace with this id, or with `None` outside all keyspaces.
    pub fn in_keyspace(
        keyspace: Option<u32>,
        cluster_id: u64,
        range: &impl RangeBounds<Bytes>,
        since: u64,
        old_values: bool,
    ) -> Option<Self> {
        let layout = Layout::transactional(keyspace);
        let Range { start, end } = layout.places(&Range::of(range)?);
        Some(Self { layout, ..Self::new(cluster_id, (start, end), since, old_values) })
    }

    /// The first keys of the parts that have no subscription.
    pub fn waiting(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        self.waiting.iter()
    }

    /// The memory of the changes that are not yet delivered.
    pub fn buffered_bytes(&self) -> usize {
        self.buffer.bytes
    }

    /// Limits that memory, except for a single larger transaction, by discarding the newest changes. The driver must
    /// then call [`rewind`](Self::rewind) after each batch.
    pub fn set_buffer_limit(&mut self, bytes: usize) {
        self.buffer.limit = bytes;
    }

    /// If the next changes were discarded, ends all subscriptions and returns true. The driver must then close its
    /// streams, and subscribe the waiting parts.
    ///
    /// This doubles the limit, up to 2 GiB. Each pass transfers the whole remaining backlog, so with a fixed limit the
    /// cost would be quadratic, and writers could outrun the feed.
    pub fn rewind(&mut self) -> bool {
        if !self.must_rewind() {
            return false;
        }
        self.buffer.limit = self.buffer.limit.saturating_mul(2).min(2 << 30).max(self.buffer.limit);
        self.restart();
        true
    }

    fn must_rewind(&self) -> bool {
        self.buffer.horizon == Some(self.resolved)
    }

    /// Ends all subscriptions, and returns to the end of the last batch.
    fn restart(&mut self) {
        self.buffer.clear();
        (self.requests, self.by_resolved) = Default::default();
        for (start, part) in std::mem::take(&mut self.parts) {
            self.add_part(start, Part { end: part.end, resolved: self.resolved, subscription: None });
        }
    }

    /// Subscribes the part that begins at `start` to `region`, which contains that key. Returns a store id and the
    /// request to send there. The keys after the region become a new part.
    ///
    /// Returns `None` if the part is not waiting, or if the region must be looked up again: it has no peers, or
    /// predates the keyspace.
    pub fn subscribe(&mut self, start: &Bytes, region: Arc<Region>) -> Option<(u64, ChangeDataRequest)> {
        if self.layout.keyspace().is_some() && !self.layout.owns(region.meta()) {
            return None;
        }
        let part = self.parts.get_mut(start).filter(|part| part.subscription.is_none())?;
        let (store, since) = (region.leader()?.store_id, part.resolved);
        self.waiting.remove(start);
        self.last_request += 1;
        let request_id = self.last_request;
        let own_end = first_end(&part.end, region.end());
        let rest = Part { end: std::mem::replace(&mut part.end, own_end.clone()), resolved: since, subscription: None };
        let request = ChangeDataRequest {
            header: Some(Header { cluster_id: self.cluster_id, ticdc_version: "7.5.0".to_owned() }),
            region_id: region.id(),
            region_epoch: region.meta().region_epoch,
            checkpoint_ts: since,
            start_key: start.clone(),
            end_key: own_end.clone(),
            request_id,
            extra_op: if self.old_values { ExtraOp::ReadOldValue } else { ExtraOp::Noop } as i32,
            kv_api: if self.layout.keyspace().is_some() { KvApi::TxnKv } else { KvApi::TiDb } as i32,
            request: Some(Request::Register(Register {})),
            ..Default::default()
        };
        part.subscription = Some(Subscription { request_id, region, store, matcher: Matcher::default() });
        self.requests.insert(request_id, start.clone());
        if rest.end != own_end {
            self.add_part(own_end, rest);
        }
        Some((store, request))
    }

    /// Processes a store's message, and returns the subscriptions that it ends.
    pub fn take(&mut self, message: ChangeDataEvent) -> Vec<Lost> {
        let mut lost = Vec::new();
        for event in message.events {
            match event.event {
                Some(event::Event::Entries(mut entries)) => {
                    if let Err(outside) = self.strip_prefix(&mut entries.entries) {
                        let error = errorpb::Error { message: outside.to_string(), ..Default::default() };
                        lost.extend(self.end(event.request_id, error, true));
                    } else if self.rows(event.request_id, entries.entries) == Err(Unmatched) {
                        lost.extend(self.end(event.request_id, errorpb::Error::default(), false));
                    }
                }
                Some(event::Event::Error(error)) => {
                    let (error, is_final) = region_error(error);
                    lost.extend(self.end(event.request_id, error, is_final));
                }
                Some(event::Event::ResolvedTs(_)) | None => {}
            }
        }
        if let Some(resolved) = message.resolved_ts
            && let Some(start) = self.requests.get(&resolved.request_id)
            && let Some(part) = self.parts.get_mut(start)
        {
            self.by_resolved.remove(&(part.resolved, start.clone()));
            part.resolved = part.resolved.max(resolved.ts);
            self.by_resolved.insert((part.resolved, start.clone()));
        }
        lost
    }

    /// A row that marks the end of the initial scan has no key.
    fn strip_prefix(&self, rows: &mut [event::Row]) -> crate::Result<()> {
        let mut keys = rows.iter_mut().map(|row| &mut row.key).filter(|key| !key.is_empty());
        keys.try_for_each(|key| self.layout.user_key(key).map(|stripped| *key = stripped))
    }

    fn rows(&mut self, request_id: u64, rows: Vec<event::Row>) -> Result<(), Unmatched> {
        let part = self.requests.get(&request_id).and_then(|start| self.parts.get_mut(start));
        let Some(subscription) = part.and_then(|part| part.subscription.as_mut()) else { return Ok(()) };
        let mut changes = Vec::new();
        for row in rows {
            subscription.matcher.take(row, &mut changes)?;
        }
        // A transaction that committed before the feed's start may still have had locks, which are committed now.
        changes.retain(|change| change.commit_ts > self.since);
        for change in changes {
            assert!(
                change.commit_ts > self.resolved,
                "invariant: the change of key \"{}\" committed at {} arrived after resolved timestamp {}",
                change.key.escape_ascii(),
                change.commit_ts,
                self.resolved
            );
            self.buffer.insert(change);
        }
        Ok(())
    }

    fn end(&mut self, request_id: u64, error: errorpb::Error, is_final: bool) -> Option<Lost> {
        let start = self.requests.remove(&request_id)?;
        let subscription = self.parts.get_mut(&start).and_then(|part| part.subscription.take());
        let Subscription { region, store, .. } = subscription.expect("invariant: a request has a subscription");
        self.waiting.insert(start.clone());
        Some(Lost { start, region, store, error, is_final })
    }

    /// Ends and returns all subscriptions at a store whose connection has failed.
    pub fn store_lost(&mut self, store: u64) -> Vec<Lost> {
        let there = self.parts.values().filter_map(|part| part.subscription.as_ref());
        let there: Vec<u64> = there.filter(|its| its.store == store).map(|its| its.request_id).collect();
        there.into_iter().filter_map(|id| self.end(id, errorpb::Error::default(), false)).collect()
    }

    /// Removes and returns the next batch; `None` if the resolved timestamp has not advanced since the last one.
    pub fn next_changes(&mut self) -> Option<Changes> {
        let resolved_ts = self.by_resolved.first()?.0.min(self.buffer.horizon.unwrap_or(u64::MAX));
        if resolved_ts <= self.resolved {
            return None;
        }
        self.resolved = resolved_ts;
        Some(Changes { changes: self.buffer.take_until(resolved_ts), resolved_ts })
    }

    /// The locked keys of all transactions that began before `ts`, by start timestamp.
    pub fn locks_before(&self, ts: u64) -> BTreeMap<u64, Vec<Bytes>> {
        let mut locks: BTreeMap<u64, Vec<Bytes>> = BTreeMap::new();
        let subscriptions = self.parts.values().filter_map(|part| part.subscription.as_ref());
        for (start_ts, key) in subscriptions.flat_map(|subscription| subscription.matcher.locks_before(ts)) {
            locks.entry(*start_ts).or_default().push(key.clone());
        }
        locks
    }
}

/// Converts a feed's error to a region error, and returns whether it ends the whole feed.
fn region_error(error: cdcpb::Error) -> (errorpb::Error, bool) {
    let mut region = errorpb::Error::default();
    if let Some(compatibility) = error.compatibility {
        region.message = compatibility.required_version;
        return (region, true);
    }
    if let Some(mismatch) = error.cluster_id_mismatch {
        region.message = format!("the store is of cluster {}", mismatch.current);
        // The wanted store has left that address.
        region.store_not_match = Some(errorpb::StoreNotMatch::default());
        return (region, false);
    }
    region.message = "the subscription was ended".to_owned();
    region.not_leader = error.not_leader;
    region.region_not_found = error.region_not_found;
    region.epoch_not_match = error.epoch_not_match;
    region.server_is_busy = error.server_is_busy;
    if let Some(congested) = error.congested {
        let reason = format!("region {} is written faster than its changes are read", congested.region_id);
        region.server_is_busy = Some(errorpb::ServerIsBusy { reason, ..Default::default() });
    }
    (region, false)
}
