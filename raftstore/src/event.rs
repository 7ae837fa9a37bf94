//! The changes of a region, as one ordered stream of events.
//!
//! The apply worker emits events in log order. The region's peer adds events about its leadership, and passes each
//! event to every component that keeps state about the region. `peer/events.rs` lists these components.
//!
//! ```text
//! apply worker ─→ ApplyReport with events ────→ peer ─→ raft-core, the region map, the peer's state, the scheduler
//!                                       leadership ┘ └→ subscribers
//! ```
//!
//! While a peer exists, its stream guarantees the following (invariant S-STREAM):
//!
//! - The index never decreases.
//! - Each change starts from the region that the previous change produced.
//! - [`EventKind::BecameLeader`] and [`EventKind::SteppedDown`] alternate, with increasing terms. A leader's proposals
//!   follow its `BecameLeader`. They may also follow its `SteppedDown`, because committed entries are applied under any
//!   leader.
//!
//! Writes produce events only in regions that have a subscription ([`Router::follow`](crate::Router::follow)).

use std::sync::{Arc, RwLock};

use bytes::Bytes;
use proto::{eraftpb::ConfChangeV2, metapb::Region, raft_serverpb::RaftTruncatedState};
use storage::{Cf, Modify};

use crate::{ext::ExtensionCause, snapshot::SnapshotId};

#[cfg(not(without_compat))]
#[allow(deprecated)]
#[doc(no_inline)]
pub use crate::compat::{Cause, Change, Event, Subscriber, What};

/// Something that happened to a region.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct RegionEvent {
    /// The region.
    pub region_id: u64,
    /// Index of the entry that caused the event. For leadership events, the peer's applied index.
    pub index: u64,
    /// Term of that entry. For leadership events, the peer's term after the event.
    pub term: u64,
    /// What happened.
    pub kind: EventKind,
}

impl RegionEvent {
    /// An event at a position of the region's log.
    pub fn new(region_id: u64, index: u64, term: u64, kind: EventKind) -> Self {
        Self { region_id, index, term, kind }
    }
}

/// The kinds of [`RegionEvent`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum EventKind {
    /// An entry has written data.
    Written(Vec<DataChange>),
    /// Writes produce events from now on. A snapshot ends the subscription without a separate event.
    Followed {
        /// How much detail the events have.
        interest: Interest,
        /// The events cover the entries after this index.
        after: u64,
    },
    /// The region has another range, other members, or other data.
    Changed(RegionChange),
    /// The log begins after this entry.
    LogCompacted(RaftTruncatedState),
    /// The peer was destroyed with its data. This is the last event. Its index and term are zero if the peer missed the
    /// entry that removed it.
    Removed,
    /// This peer has become the leader.
    BecameLeader,
    /// This peer is no longer the leader.
    SteppedDown,
    /// This peer has begun a leader transfer. An aborted transfer has no event.
    TransferStarted {
        /// Id of the peer that is to become the leader.
        to: u64,
    },
}

/// A change of a region's metadata or of all its data.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct RegionChange {
    /// Why.
    pub cause: ChangeCause,
    /// The region before the change. It has no peers if this peer was uninitialised.
    pub before: Arc<Region>,
    /// The region from now on.
    pub after: Arc<Region>,
}

impl RegionChange {
    /// A change from `before` to `after`.
    pub fn new(cause: ChangeCause, before: Arc<Region>, after: Arc<Region>) -> Self {
        Self { cause, before, after }
    }

    /// The regions that now hold the keys, if the change invalidates what was known about the old range.
    pub fn successors(&self) -> Option<&[Arc<Region>]> {
        match &self.cause {
            ChangeCause::Split(split) => Some(&split.parts),
            ChangeCause::ConfChange(_) | ChangeCause::Snapshot(_) => None,
            ChangeCause::Extension(cause) => cause.invalidates_range().then_some(std::slice::from_ref(&self.after)),
        }
    }

    /// The cause in a few words, for logs.
    pub fn name(&self) -> &'static str {
        match &self.cause {
            ChangeCause::Split(_) => "split",
            ChangeCause::ConfChange(_) => "members",
            ChangeCause::Snapshot(_) => "snapshot",
            ChangeCause::Extension(cause) => cause.name(&self.after),
        }
    }
}

/// The cause of a [`RegionChange`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum ChangeCause {
    /// A split into two or more regions.
    Split(Split),
    /// A conf change after which this peer is still a member, in the form that Raft needs.
    ConfChange(ConfChangeV2),
    /// A snapshot has replaced its data, or a split has initialised an existing peer.
    Snapshot(SnapshotId),
    /// An extension's admin command.
    Extension(ExtensionCause),
}

/// What a region was split into.
#[derive(Clone, Debug, PartialEq)]
pub struct Split {
    /// The parts in key order; one of them has the id of the region.
    pub parts: Vec<Arc<Region>>,
    /// Ids of the parts of which this store already has newer state.
    pub skipped: Vec<u64>,
}

impl Split {
    /// The parts that are not skipped, including the one with the parent's id.
    pub fn taken(&self) -> impl Iterator<Item = &Arc<Region>> + Clone {
        self.parts.iter().filter(|part| !self.skipped.contains(&part.id))
    }
}

/// What a subscriber needs to know about a region's writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Interest {
    /// Nothing.
    #[default]
    Nothing,
    /// What is written.
    Writes,
    /// What is written, and the values that it replaced.
    Replaced,
}

/// A change of the data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataChange {
    /// The change.
    pub op: Modify,
    /// The key's previous value, if a subscriber requested it. Always `None` for a range deletion.
    pub replaced: Option<Bytes>,
}

impl DataChange {
    /// What the change has left at a key; `None` if it did not touch the key.
    pub fn value_at(&self, cf: Cf, key: &[u8]) -> Option<Option<&Bytes>> {
        match &self.op {
            op if op.cf() != cf => None,
            Modify::Put { key: own, value, .. } => (own == key).then_some(Some(value)),
            Modify::Delete { key: own, .. } => (own == key).then_some(None),
            Modify::DeleteRange { start, end, .. } => {
                (&start[..] <= key && (end.is_empty() || key < &end[..])).then_some(None)
            }
        }
    }
}

/// A component outside the peers that receives the events of a store's regions.
pub trait EventSubscriber: Send + Sync {
    /// Handles the next event of a region. It runs on the peer's thread, and must not block.
    fn on_event(&self, event: &RegionEvent);
}

/// The subscribers of a store.
#[derive(Default)]
pub struct Subscribers(RwLock<Vec<Arc<dyn EventSubscriber>>>);

impl Subscribers {
    /// Adds a subscriber, which receives all later events.
    pub fn subscribe(&self, subscriber: Arc<dyn EventSubscriber>) {
        self.0.write().expect("invariant: the lock is not poisoned").push(subscriber);
    }

    /// Gives an event to all of them.
    pub(crate) fn notify(&self, event: &RegionEvent) {
        let subscribers = self.0.read().expect("invariant: the lock is not poisoned");
        subscribers.iter().for_each(|subscriber| subscriber.on_event(event));
    }
}
