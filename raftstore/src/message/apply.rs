//! The tasks of the apply worker, and its reports to the peers.

use bytes::Bytes;
use proto::{
    eraftpb::Entry,
    metapb::{Peer, Region},
};

use crate::{
    command::{AdminCallback, WriteCallback},
    event::{Interest, RegionEvent},
    refusal::Refusal,
    snapshot::Ticket,
    split::Growth,
};

/// The callbacks that wait for an entry.
pub enum Waiting {
    /// No client waits on this store.
    Nobody,
    /// The clients whose writes were batched into the entry.
    Writes(Vec<WriteCallback>),
    /// The sender of an admin command.
    Admin(AdminCallback),
}

impl Waiting {
    /// How many clients wait.
    pub fn count(&self) -> usize {
        match self {
            Waiting::Nobody => 0,
            Waiting::Writes(callbacks) => callbacks.len(),
            Waiting::Admin(_) => 1,
        }
    }

    /// Calls every callback with this error.
    pub fn refuse(self, refusal: Refusal) {
        match self {
            Waiting::Nobody => {}
            Waiting::Writes(callbacks) => callbacks.into_iter().for_each(|callback| callback(Err(refusal.clone()))),
            Waiting::Admin(callback) => callback(Err(refusal)),
        }
    }
}

/// A proposed entry and its callbacks.
pub struct Proposal {
    /// Index of the entry.
    pub index: u64,
    /// The term of the entry. An entry of another term at this index is a different entry.
    pub term: u64,
    /// The callbacks.
    pub waiting: Waiting,
}

/// A task for the apply worker, which executes the tasks of a region in order.
pub enum ApplyWork {
    /// Apply entries.
    Entries(ApplyTask),
    /// Start generating a snapshot of the entries applied so far.
    Snapshot(SnapshotRequest),
    /// Discard the cached state of this region, because a snapshot has replaced its data.
    Reload(u64),
    /// Start emitting events for the writes to a region.
    Follow {
        /// The region.
        region_id: u64,
        /// How much detail the events have.
        interest: Interest,
    },
    /// Copy a region's data in these ranges to quarantine, without deleting it.
    SetAside {
        /// The region.
        region_id: u64,
        /// The ranges, in key order; an empty end is unbounded.
        ranges: Vec<(Bytes, Bytes)>,
    },
    /// Destroy a peer that has missed the entry that removed it.
    Destroy(DestroyTask),
}

impl ApplyWork {
    /// The region.
    pub fn region_id(&self) -> u64 {
        match self {
            ApplyWork::Entries(task) => task.region_id,
            ApplyWork::Snapshot(request) => request.region_id,
            ApplyWork::Reload(region_id)
            | ApplyWork::Follow { region_id, .. }
            | ApplyWork::SetAside { region_id, .. } => *region_id,
            ApplyWork::Destroy(task) => task.region.id,
        }
    }

    /// Panics if a client would get the outcome of a different entry (invariant S-CB-OWN).
    pub(crate) fn assert_own_entries(&self) {
        let ApplyWork::Entries(ApplyTask { region_id, entries, proposals, .. }) = self else { return };
        for Proposal { index, term, .. } in proposals {
            let Ok(place) = entries.binary_search_by_key(index, |entry| entry.index) else { continue };
            let committed = entries[place].term;
            assert!(
                committed == *term,
                "invariant S-CB-OWN: region {region_id}: the client that proposed entry {index} in term {term} would get the result of entry {index} of term {committed}"
            );
        }
    }
}

/// A request to generate a snapshot.
#[derive(Debug)]
pub struct SnapshotRequest {
    /// The region.
    pub region_id: u64,
    /// The handle through which the request can be cancelled.
    pub ticket: Ticket,
    /// The applied index as the peer knows it. The worker's may be higher.
    pub applied: u64,
    /// The term of that entry; 0 if the peer does not know it.
    pub term: u64,
}

/// A peer that is to be removed.
#[derive(Debug)]
pub struct DestroyTask {
    /// The region as the peer knows it; without members and range if the peer was never initialised.
    pub region: Region,
    /// The peer.
    pub peer: Peer,
}

/// Committed entries of one peer for the apply worker.
pub struct ApplyTask {
    /// The region.
    pub region_id: u64,
    /// The peer. The worker ignores the tasks of a removed peer.
    pub peer_id: u64,
    /// Committed entries, which continue those of the region's previous task without a gap.
    pub entries: Vec<Entry>,
    /// The proposals of some of these entries, ordered by index.
    pub proposals: Vec<Proposal>,
}

/// What the apply worker has done for one region in one round.
#[derive(Clone, Debug)]
pub(crate) struct ApplyReport {
    /// All entries up to this index are applied.
    pub index: u64,
    /// The region's events since the last report, in order. Their changes are already in the engine.
    pub events: Vec<RegionEvent>,
    /// What the entries since the last report did to the size of the region.
    pub growth: Growth,
}
