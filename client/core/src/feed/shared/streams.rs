//! Assigns subscriptions to streams, and queues their requests. Owner: [`SharedFeeds`](super::SharedFeeds).
//!
//! A store schedules scans and resolved timestamps, and divides its quotas, by stream. So a feed has a stream to itself
//! while one is free, and heavy feeds have a pool of their own.
//!
//! Invariants: a store has at most [`STREAMS_PER_STORE`] streams. A subscription has at most one queued request, so a
//! store that reads nothing cannot make a queue grow beyond the subscriptions.

use std::collections::{BTreeMap, BTreeSet};

use proto::cdcpb::ChangeDataRequest;
use proto::cdcpb::change_data_request::{Deregister, Request};

use super::{FeedId, Wakeup};

/// Stores prefer streams with up to 100 subscriptions, so one pool holds more than 1,000 feeds at full speed.
const STREAMS_PER_POOL: usize = 12;
/// The most streams to one store.
pub const STREAMS_PER_STORE: usize = 2 * STREAMS_PER_POOL;

/// Which feeds may share a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Pool {
    Light,
    /// Feeds that have many regions, or have had to request changes again.
    Heavy,
}

/// One of a pool's streams to each store.
type Slot = (Pool, usize);

/// Identifies a stream. Ids are never reused, so the late failure of a stream cannot end its successor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId {
    store: u64,
    slot: Slot,
    first_request: u64,
}

impl StreamId {
    /// The id of the store that the stream connects to.
    pub fn store(self) -> u64 {
        self.store
    }
}

#[derive(Debug)]
struct Stream {
    id: StreamId,
    subscriptions: BTreeSet<u64>,
    /// By request id.
    unsent: BTreeMap<u64, ChangeDataRequest>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Route {
    pub(super) feed: FeedId,
    pub(super) stream: StreamId,
    region_id: u64,
}

#[derive(Debug, Default)]
pub(super) struct Streams {
    /// By store and slot.
    open: BTreeMap<(u64, Slot), Stream>,
    /// A feed that has become heavy keeps its light slot, where its first subscriptions may remain.
    slots: BTreeMap<(FeedId, Pool), Slot>,
    feeds_in_slot: BTreeMap<Slot, usize>,
    pub(super) always_shares: bool,
    /// By request id.
    routes: BTreeMap<u64, Route>,
}

impl Streams {
    fn get(&mut self, id: StreamId) -> Option<&mut Stream> {
        self.open.get_mut(&(id.store, id.slot)).filter(|stream| stream.id == id)
    }

    pub(super) fn route(&self, request_id: u64) -> Option<Route> {
        self.routes.get(&request_id).copied()
    }

    /// The feed's slot in `pool`: its previous one, or else the one with the fewest feeds.
    fn assign(&mut self, feed: FeedId, pool: Pool) -> Slot {
        if let Some(slot) = self.slots.get(&(feed, pool)) {
            return *slot;
        }
        let slots = (0..if self.always_shares { 1 } else { STREAMS_PER_POOL }).map(|number| (pool, number));
        let slot = slots.min_by_key(|slot| self.feeds_in_slot.get(slot).unwrap_or(&0));
        let slot = slot.expect("invariant: a pool has a slot");
        *self.feeds_in_slot.entry(slot).or_default() += 1;
        self.slots.insert((feed, pool), slot);
        slot
    }

    /// Frees the feed's slots for others.
    pub(super) fn release(&mut self, feed: FeedId) {
        for slot in [Pool::Light, Pool::Heavy].into_iter().filter_map(|pool| self.slots.remove(&(feed, pool))) {
            self.feeds_in_slot.entry(slot).and_modify(|count| *count -= 1);
        }
    }

    pub(super) fn subscribe(&mut self, feed: FeedId, pool: Pool, store: u64, request: ChangeDataRequest) -> Wakeup {
        let (ChangeDataRequest { request_id, region_id, .. }, slot) = (&request, self.assign(feed, pool));
        let stream = self.open.entry((store, slot)).or_insert_with(|| Stream {
            id: StreamId { store, slot, first_request: *request_id },
            subscriptions: BTreeSet::new(),
            unsent: BTreeMap::new(),
        });
        self.routes.insert(*request_id, Route { feed, stream: stream.id, region_id: *region_id });
        stream.subscriptions.insert(*request_id);
        stream.unsent.insert(*request_id, request);
        Wakeup::Send(stream.id)
    }

    pub(super) fn next_request(&mut self, id: StreamId) -> Option<ChangeDataRequest> {
        Some(self.get(id)?.unsent.pop_first()?.1)
    }

    /// Removes a subscription that its store has ended. The stream stays open for the next attempt.
    pub(super) fn forget(&mut self, request_id: u64) -> Option<Route> {
        let route = self.routes.remove(&request_id)?;
        self.get(route.stream)?.subscriptions.remove(&request_id);
        Some(route)
    }

    /// Ends a subscription at its store too.
    pub(super) fn cancel(&mut self, request_id: u64) -> Option<Wakeup> {
        let Route { stream: id, region_id, .. } = self.forget(request_id)?;
        let stream = self.get(id)?;
        if stream.subscriptions.is_empty() {
            self.close(id);
            return Some(Wakeup::Close(id));
        }
        if stream.unsent.remove(&request_id).is_none() {
            let request = Some(Request::Deregister(Deregister {}));
            stream
                .unsent
                .insert(request_id, ChangeDataRequest { region_id, request_id, request, ..Default::default() });
        }
        Some(Wakeup::Send(id))
    }

    /// Removes a stream, and returns the feeds that had subscriptions on it.
    pub(super) fn close(&mut self, id: StreamId) -> BTreeSet<FeedId> {
        let Some(stream) = self.get(id) else { return BTreeSet::new() };
        let subscriptions = std::mem::take(&mut stream.subscriptions);
        self.open.remove(&(id.store, id.slot));
        subscriptions.iter().filter_map(|request_id| Some(self.routes.remove(request_id)?.feed)).collect()
    }
}
