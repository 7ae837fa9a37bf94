//! What the apply stage is given, and what it reports.

use bytes::Bytes;
use proto::{
    eraftpb::Entry,
    metapb::{Peer, Region},
};

use crate::{
    command::{AdminCallback, WriteCallback},
    event::{Event, Interest},
    refusal::Refusal,
    snapshot::Ticket,
    split::Growth,
};

/// Who waits for an entry.
pub enum Waiting {
    /// Nobody: the peer proposed it for itself.
    Nobody,
    /// The clients whose writes were joined into it.
    Writes(Vec<WriteCallback>),
    /// Whoever gave the admin command.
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

    /// Tells everybody that nothing came of it, or that nobody knows.
    pub fn refuse(self, refusal: Refusal) {
        match self {
            Waiting::Nobody => {}
            Waiting::Writes(callbacks) => callbacks.into_iter().for_each(|callback| callback(Err(refusal.clone()))),
            Waiting::Admin(callback) => callback(Err(refusal)),
        }
    }
}

/// A proposed entry and who waits for it.
pub struct Proposal {
    /// Index of the entry.
    pub index: u64,
    /// Term in which it was proposed. An entry of another term at this index is somebody else's.
    pub term: u64,
    /// Who waits.
    pub waiting: Waiting,
}

/// What an apply worker does, for each region in the order in which it is given.
pub enum ApplyWork {
    /// Apply entries.
    Entries(ApplyTask),
    /// Begin a snapshot of what is applied by then.
    Snapshot(SnapshotRequest),
    /// Forget what is known of this region: its data has been replaced.
    Reload(u64),
    /// Tell of the data that is written to a region from now on.
    Follow {
        /// The region.
        region_id: u64,
        /// How much of it.
        interest: Interest,
    },
    /// Set aside what a region has in these ranges, which stays there.
    SetAside {
        /// The region.
        region_id: u64,
        /// The ranges, in key order; an empty end is unbounded.
        ranges: Vec<(Bytes, Bytes)>,
    },
    /// Remove a peer: it has missed the entry that does so.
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

    /// Panics if a client would be answered with the outcome of somebody else's entry (invariant S-CB-OWN).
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

/// A snapshot that is to be made.
#[derive(Debug)]
pub struct SnapshotRequest {
    /// The region.
    pub region_id: u64,
    /// Whether it is still wanted.
    pub ticket: Ticket,
    /// What the peer knows to be applied.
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
    /// The peer. Its successor on the store ignores the tasks of a peer that is gone.
    pub peer_id: u64,
    /// Committed entries that follow without a gap on those of the region's last task.
    pub entries: Vec<Entry>,
    /// Clients that wait for some of them, ordered by index.
    pub proposals: Vec<Proposal>,
}

/// What the apply worker has done for one region in one round.
#[derive(Clone, Debug)]
pub struct Applied {
    /// All entries up to this index are applied.
    pub index: u64,
    /// What happened to the region since the last report, in order. It is written to the engine by now.
    pub events: Vec<Event>,
    /// What the entries since the last report did to the size of the region.
    pub growth: Growth,
}
