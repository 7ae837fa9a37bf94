//! What happens to a region, as one ordered stream.
//!
//! The apply stage owns a region. What it applies comes out of it as events, in the order of the log; the region's peer takes them in, and joins
//! to them what becomes of its leadership. From there every event goes to everybody on the store who holds something of the region, and
//! nobody learns of a change in another way (`peer/events.rs` lists them).
//!
//! ```text
//! apply stage ─→ Applied { index, events } ─→ peer ─→ raft-core, the store's map, the peer's own parts, reports to the scheduler
//!                                     leadership ┘ └→ subscribers
//! ```
//!
//! What the order promises to each taker, as long as the peer lives (invariant S-STREAM):
//!
//! - The index never goes back.
//! - A change begins with the region that the change before it has left.
//! - [`What::Leads`] and [`What::Deposed`] take turns, and their terms grow. What a leader has proposed comes after its `Leads`. It may come after
//!   its `Deposed`, too: what is committed is applied, whoever leads.
//!
//! Data is told only of regions that somebody follows ([`Router::follow`](crate::Router::follow)); no other region pays for that.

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
    /// Index of the entry that did it. For leadership: of the last entry that the peer knows to be applied.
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
    /// Data is told like this from now on. A snapshot ends it without a word of its own: who wants to go on asks again.
    Followed {
        /// How much.
        interest: Interest,
        /// Of the entries after this index.
        after: u64,
    },
    /// The region has another range, other members, or other data.
    Changed(Change),
    /// The log begins after this entry.
    LogCompacted(RaftTruncatedState),
    /// The peer was removed, and its data with it. Nothing comes after this. Index and term are zero if the peer has missed the entry that did it.
    Removed,
    /// This peer leads from now on.
    Leads,
    /// This peer has led.
    Deposed,
    /// This peer leads, and has told another one to lead. If nothing comes of that, there is no further event.
    HandsOver {
        /// The other peer.
        to: u64,
    },
}

/// How a region became another one.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// Why.
    pub cause: Cause,
    /// The region before. Without members if this store knew nothing of it.
    pub before: Arc<Region>,
    /// The region from now on.
    pub after: Arc<Region>,
}

/// Why a region became another one.
#[derive(Clone, Debug, PartialEq)]
pub enum Cause {
    /// It was split.
    Split(Split),
    /// Its members changed, and this peer is one of them. What raft has to be told.
    Members(ConfChangeV2),
    /// A snapshot has replaced all of its data. Or the peer was here before its region, and a split has made that.
    Snapshot(SnapshotId),
    /// It was closed for a flashback, or opened again.
    Flashback,
}

impl Cause {
    /// In a word, for logs.
    pub fn name(&self) -> &'static str {
        match self {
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
    /// Ids of those parts whose region this store has in another way, and newer.
    pub skipped: Vec<u64>,
}

impl Split {
    /// The parts that this store has from now on because of the split, the old region's own included.
    pub fn taken(&self) -> impl Iterator<Item = &Arc<Region>> + Clone {
        self.parts.iter().filter(|part| !self.skipped.contains(&part.id))
    }
}

/// What somebody wants to know of the data that is written to a region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Interest {
    /// Nothing.
    #[default]
    Nothing,
    /// What is written.
    Writes,
    /// That, and what it has replaced.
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

/// Somebody outside of the peers who keeps up with the regions of a store.
pub trait Subscriber: Send + Sync {
    /// Takes the next event of a region. It comes on the thread that works for the peer, which must not wait for anything here.
    fn take(&self, event: &Event);
}

/// The subscribers of a store.
#[derive(Default)]
pub struct Subscribers(RwLock<Vec<Arc<dyn Subscriber>>>);

impl Subscribers {
    /// Adds one. It hears of what happens from now on.
    pub fn add(&self, subscriber: Arc<dyn Subscriber>) {
        self.0.write().expect("invariant: the lock is not poisoned").push(subscriber);
    }

    /// Gives an event to all of them.
    pub(crate) fn tell(&self, event: &Event) {
        let subscribers = self.0.read().expect("invariant: the lock is not poisoned");
        subscribers.iter().for_each(|subscriber| subscriber.take(event));
    }
}
