//! Assigns subscriptions to streams, and queues their requests. Owner: [`SharedFeeds`](super::SharedFeeds).
//!
//! Invariants: a store has at most [`STREAMS_PER_STORE`] streams. A subscription has at most one queued request, so a
//! store that reads nothing cannot make a queue grow beyond the subscriptions.

use std::collections::{BTreeMap, BTreeSet};

use proto::cdcpb::ChangeDataRequest;
use proto::cdcpb::change_data_request::{Deregister, Request};

use super::{FeedId, Wakeup};

/// A store resolves streams with at most this many subscriptions ahead of larger ones, up to 1,000 subscriptions.
pub(super) const SMALL: usize = 100;
/// The most streams to one store: ten for small feeds, and one for large feeds and all further subscriptions.
pub const STREAMS_PER_STORE: usize = 11;

/// Identifies a stream. Ids are never reused, so the late failure of a stream cannot end its successor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId {
    store: u64,
    slot: usize,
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
    open: BTreeMap<(u64, usize), Stream>,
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

    pub(super) fn subscribe(&mut self, feed: FeedId, is_small: bool, store: u64, request: ChangeDataRequest) -> Wakeup {
        let (ChangeDataRequest { request_id, region_id, .. }, last) = (&request, STREAMS_PER_STORE - 1);
        let fits = |slot| self.open.get(&(store, slot)).is_none_or(|stream| stream.subscriptions.len() < SMALL);
        let slot = (0..last).find(|slot| is_small && fits(*slot)).unwrap_or(last);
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
