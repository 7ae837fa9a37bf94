//! The changes of a region, as one ordered stream of events.
//!
//! The apply worker emits events in log order. The region's peer adds events about its leadership, and passes each
//! event to every component that keeps state about the region. `peer/events.rs` lists these components.
//!
//! ```text
//! apply worker ─→ Applied { index, events } ─→ peer ─→ raft-core, the region map, the peer's state, the scheduler
//!                                       leadership ┘ └→ subscribers
//! ```
//!
//! While a peer exists, its stream guarantees the following (invariant S-STREAM):
//!
//! - The index never decreases.
//! - Each change starts from the region that the previous change produced.
//! - [`What::Leads`] and [`What::Deposed`] alternate, with increasing terms. A leader's proposals follow its `Leads`.
//!   They may also follow its `Deposed`, because committed entries are applied under any leader.
//!
//! Writes produce events only in regions that have a subscription ([`Router::follow`](crate::Router::follow)).

use std::sync::{Arc, RwLock};

use bytes::Bytes;
use proto::{eraftpb::ConfChangeV2, metapb::Region, raft_serverpb::RaftTruncatedState};
use storage::{Cf, Modify};

use crate::snapshot::SnapshotId;

/// Something that happened to a region.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    /// The region.
    pub region_id: u64,
    /// Index of the entry that caused the event. For leadership events, the peer's applied index.
    pub index: u64,
    /// Term of that entry. For leadership: the term that begins with it.
    pub term: u64,
    /// What happened.
    pub what: What,
}

/// See [`Event`].
#[derive(Clone, Debug, PartialEq)]
pub enum What {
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
    Changed(Change),
    /// The log begins after this entry.
    LogCompacted(RaftTruncatedState),
    /// The peer was destroyed with its data. This is the last event. Its index and term are zero if the peer missed the
    /// entry that removed it.
    Removed,
    /// This peer has become the leader.
    Leads,
    /// This peer is no longer the leader.
    Deposed,
    /// This peer has begun a leader transfer. An aborted transfer has no event.
    HandsOver {
        /// The other peer.
        to: u64,
    },
}

/// A change of a region's metadata or of all its data.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// Why.
    pub cause: Cause,
    /// The region before the change. It has no peers if this peer was uninitialised.
    pub before: Arc<Region>,
    /// The region from now on.
    pub after: Arc<Region>,
}

impl Change {
    /// Whether it is a `PrepareMerge`, the only command that raises both parts of the epoch.
    pub fn freezes(&self) -> bool {
        let conf_ver = |region: &Region| region.region_epoch.unwrap_or_default().conf_ver;
        matches!(self.cause, Cause::Split(_)) && conf_ver(&self.after) > conf_ver(&self.before)
    }

    /// Whether it is a `CommitMerge`, the only command that adds keys to a region.
    pub fn absorbs(&self) -> bool {
        let (before, after) = (&self.before, &self.after);
        let ends_later = !before.end_key.is_empty() && (after.end_key.is_empty() || after.end_key > before.end_key);
        matches!(self.cause, Cause::Split(_)) && (after.start_key < before.start_key || ends_later)
    }

    /// In a few words, for logs.
    pub fn name(&self) -> &'static str {
        let is_marked = proto::keyspace::of_region(&self.before) != proto::keyspace::of_region(&self.after);
        match &self.cause {
            _ if self.freezes() => "prepare merge",
            _ if self.absorbs() => "merge",
            Cause::Split(split) if split.parts.len() == 1 && !is_marked => "cancelled merge or assignment",
            cause => cause.name(),
        }
    }
}

/// The cause of a [`Change`].
#[derive(Clone, Debug, PartialEq)]
pub enum Cause {
    /// It was split. An [assignment](crate::assignment) to a keyspace is a split into one part, and so is each step
    /// of a [merge](crate::merge): see [`Change::freezes`] and [`Change::absorbs`].
    Split(Split),
    /// A conf change after which this peer is still a member, in the form that Raft needs.
    Members(ConfChangeV2),
    /// A snapshot has replaced its data, or a split has initialised an existing peer.
    Snapshot(SnapshotId),
    /// A flashback started or ended.
    Flashback,
}

impl Cause {
    /// In a word, for logs.
    pub fn name(&self) -> &'static str {
        match self {
            Cause::Split(split) if split.parts.len() == 1 => "assignment",
            Cause::Split(_) => "split",
            Cause::Members(_) => "members",
            Cause::Snapshot(_) => "snapshot",
            Cause::Flashback => "flashback",
        }
    }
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
    /// What the key had before, if that was asked for. Not known of the removal of a range.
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
pub trait Subscriber: Send + Sync {
    /// Handles the next event of a region. It runs on the peer's thread, and must not block.
    fn take(&self, event: &Event);
}

/// The subscribers of a store.
#[derive(Default)]
pub struct Subscribers(RwLock<Vec<Arc<dyn Subscriber>>>);

impl Subscribers {
    /// Adds a subscriber, which receives all later events.
    pub fn add(&self, subscriber: Arc<dyn Subscriber>) {
        self.0.write().expect("invariant: the lock is not poisoned").push(subscriber);
    }

    /// Gives an event to all of them.
    pub(crate) fn tell(&self, event: &Event) {
        let subscribers = self.0.read().expect("invariant: the lock is not poisoned");
        subscribers.iter().for_each(|subscriber| subscriber.take(event));
    }
}
