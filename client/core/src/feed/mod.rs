//! Everything that is committed in a range of keys, in the order of the commits, wherever its regions are.
//!
//! The range consists of *parts*. Each is subscribed to at one region, or waits for that. When a region was split, has moved, or its store is gone, the part waits again, and
//! goes on from where it was resolved.
//!
//! ```text
//! part ──► region that has its first key ──► subscription ──► changes ──┐
//!   ▲       (the rest becomes a part)              │                    ├──► in order of the commit, up to the
//!   └────────────── its end, and why ◄─────────────┘   other parts ─────┘    smallest resolved timestamp
//! ```
//!
//! Invariants:
//!
//! - The parts cover the range, and no key is in two of them. So no change is missing.
//! - A part is resolved up to where all of its changes are here. After a new subscription some come again; a change has its place by key and commit timestamp, so it is there once.
//! - What was given out is resolved everywhere. So nothing comes later that would belong before it.
//!
//! This file has no socket and no clock. The crate `client` drives it, and a test can do the same.

mod matcher;
mod recovery;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::sync::Arc;

use bytes::Bytes;
use proto::cdcpb::change_data_request::{KvApi, Register, Request};
use proto::cdcpb::{self, ChangeDataEvent, ChangeDataRequest, Header, event};
use proto::errorpb;
use proto::kvrpcpb::ExtraOp;

use self::matcher::{Matcher, Unmatched};
use crate::layout::Layout;
use crate::regions::Region;
use crate::scan::{Range, first_end};

/// A key that was written, or removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The key.
    pub key: Bytes,
    /// What it has now; `None` if it was removed.
    pub value: Option<Bytes>,
    /// What it had before, if that was asked for. An empty value does not show.
    pub old_value: Option<Bytes>,
    /// When the transaction began.
    pub start_ts: u64,
    /// When it was committed.
    pub commit_ts: u64,
}

/// What has happened in a range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// In the order of the commits. A transaction is always whole.
    pub changes: Vec<Change>,
    /// These are all changes up to here. It only grows.
    pub resolved_ts: u64,
}

/// The end of a subscription. Its part waits for another one.
#[derive(Debug)]
pub struct Lost {
    /// The first key of the part.
    pub start: Bytes,
    /// The region it was.
    pub region: Arc<Region>,
    /// Whom it was asked of.
    pub store: u64,
    /// Why.
    pub error: errorpb::Error,
    /// No other subscription would do better.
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

/// See the module. Keys are encoded like the bounds of regions.
#[derive(Debug)]
pub struct Feed {
    cluster_id: u64,
    layout: Layout,
    old_values: bool,
    /// By their first keys.
    parts: BTreeMap<Bytes, Part>,
    /// The parts of the subscriptions. No two subscriptions ever have the same id, so nothing that comes late is taken for something else.
    requests: BTreeMap<u64, Bytes>,
    last_request: u64,
    /// What has come and is not resolved everywhere.
    changes: BTreeMap<(u64, Bytes), Change>,
    resolved: u64,
    /// The feed delivers the commits after this timestamp.
    since: u64,
}

impl Feed {
    /// A feed of the keys from `start` to before `end` (all if that is empty), of what was committed later than `since`.
    pub fn new(cluster_id: u64, (start, end): (Bytes, Bytes), since: u64, old_values: bool) -> Self {
        let parts = BTreeMap::from([(start, Part { end, resolved: since, subscription: None })]);
        let ((requests, changes), layout) = (Default::default(), Layout::transactional(None));
        Self { cluster_id, layout, old_values, parts, requests, last_request: 0, changes, resolved: since, since }
    }

    /// The same for a range of users' keys. `None` if there can be no keys in it.
    pub fn of_range(cluster_id: u64, range: &impl RangeBounds<Bytes>, since: u64, old_values: bool) -> Option<Self> {
        Self::in_keyspace(None, cluster_id, range, since, old_values)
    }

    /// The same in the keyspace with this id, or with `None` outside all keyspaces. Changes have no prefix.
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

    /// The first keys of the parts that wait.
    pub fn waiting(&self) -> impl Iterator<Item = &Bytes> {
        self.parts.iter().filter(|(_, part)| part.subscription.is_none()).map(|(start, _)| start)
    }

    /// Subscribes to the part that begins at `start` in its region, which has that key. Returns the store and what to ask it for. What is behind the region waits.
    /// `None` if the part does not wait, or the region must be looked up again: it has no peers, or predates the keyspace.
    pub fn subscribe(&mut self, start: &Bytes, region: Arc<Region>) -> Option<(u64, ChangeDataRequest)> {
        if self.layout.keyspace().is_some() && !self.layout.owns(region.meta()) {
            return None;
        }
        let part = self.parts.get_mut(start).filter(|part| part.subscription.is_none())?;
        let (store, since) = (region.leader()?.store_id, part.resolved);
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
            self.parts.insert(own_end, rest);
        }
        Some((store, request))
    }

    /// Takes in what a store has sent. Returns the subscriptions that have ended.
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
            && let Some(part) = self.requests.get(&resolved.request_id).and_then(|start| self.parts.get_mut(start))
        {
            part.resolved = part.resolved.max(resolved.ts);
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
            self.changes.insert((change.commit_ts, change.key.clone()), change);
        }
        Ok(())
    }

    fn end(&mut self, request_id: u64, error: errorpb::Error, is_final: bool) -> Option<Lost> {
        let start = self.requests.remove(&request_id)?;
        let subscription = self.parts.get_mut(&start).and_then(|part| part.subscription.take());
        let Subscription { region, store, .. } = subscription.expect("invariant: a request has a subscription");
        Some(Lost { start, region, store, error, is_final })
    }

    /// The connection to a store is gone, and with it all subscriptions there.
    pub fn store_lost(&mut self, store: u64) -> Vec<Lost> {
        let there = self.parts.values().filter_map(|part| part.subscription.as_ref());
        let there: Vec<u64> = there.filter(|its| its.store == store).map(|its| its.request_id).collect();
        there.into_iter().filter_map(|id| self.end(id, errorpb::Error::default(), false)).collect()
    }

    /// What is resolved everywhere since the last call; `None` if nothing is.
    pub fn next_changes(&mut self) -> Option<Changes> {
        let resolved_ts = self.parts.values().map(|part| part.resolved).min()?;
        if resolved_ts <= self.resolved {
            return None;
        }
        self.resolved = resolved_ts;
        let rest = self.changes.split_off(&(resolved_ts + 1, Bytes::new()));
        let changes = std::mem::replace(&mut self.changes, rest).into_values().collect();
        Some(Changes { changes, resolved_ts })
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

    /// A key of the oldest transaction that is not decided, if it began before `ts`. Its client may be gone; then somebody has to clean up behind it, or nothing gets resolved.
    pub fn held_up_by(&self, ts: u64) -> Option<Bytes> {
        let subscriptions = self.parts.values().filter_map(|part| part.subscription.as_ref());
        let oldest = subscriptions.filter_map(|subscription| subscription.matcher.oldest()).min()?;
        (oldest.0 < ts).then(|| oldest.1.clone())
    }
}

/// The same error in the words of other requests, and whether it ends the whole feed.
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
