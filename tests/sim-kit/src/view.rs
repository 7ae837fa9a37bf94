//! What every peer of the cluster believes: the plain numbers that invariants compare.
//!
//! The driver fills the view after each step, for the peers that the step changed, and hands the invariants those peers
//! alone. Logs are kept here as terms and digests, and brought up to date from the first entry that differs.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_rules::{LogMirror, Transfer, Voters};

// The names under which an earlier release had these types.
pub use raft_rules::{Entry as EntryId, Transfer as TransferView};

#[cfg(not(without_compat))]
#[doc(no_inline)]
pub use crate::compat::{LogView, Promise, SentMessage};

/// Where a peer is: one peer a store and region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerKey {
    /// The store.
    pub store: u64,
    /// The region.
    pub region: u64,
}

/// The part that a peer plays in its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PeerRole {
    /// Follows, or is a learner.
    #[default]
    Follower,
    /// Asks for votes (or for votes that bind nobody).
    Candidate,
    /// Leads.
    Leader,
}

/// What one peer believes.
#[derive(Clone, Debug, Default)]
pub struct PeerView {
    /// Where it is.
    pub key: PeerKey,
    /// Its id in the group.
    pub peer: u64,
    /// How often its store has been started; memory does not outlive an incarnation.
    pub incarnation: u64,
    /// Its role.
    pub role: PeerRole,
    /// Its term.
    pub term: u64,
    /// Whom it voted for in that term; 0 for nobody.
    pub vote: u64,
    /// Whom it believes to lead; 0 for nobody.
    pub leader: u64,
    /// The highest index that its log has let go.
    pub truncated: u64,
    /// The highest index whose effects its state machine holds.
    pub applied: u64,
    /// The highest index that it knows to be committed.
    pub commit: u64,
    /// The highest index of its log.
    pub last: u64,
    /// `conf_ver` and `version` of its region.
    pub epoch: (u64, u64),
    /// The first key of its region, and the one behind the last.
    pub range: (Bytes, Bytes),
    /// Its log.
    pub log: LogMirror,
    /// The lowest index at which the log is not what it was at the last look.
    pub log_changed_from: Option<u64>,
    /// The transfer of its leadership that runs.
    pub transfer: Option<Transfer>,
    /// Bytes and keys that its region does not exceed, if it claims to know.
    pub size_bound: Option<(u64, u64)>,
    /// Clients that wait for the outcome of a write or a command. Some proposals have none.
    pub clients: usize,
    /// How many ticks it has seen in this life.
    pub ticks: u64,
    /// The voters of the configuration in force, by peer id, in ascending order.
    pub voters: Voters,
    /// Those before, if the last look has found others.
    pub voters_before: Option<Voters>,
}

impl PeerView {
    /// Everything that rules compare, but for the log and the voters. The clock of a peer counts only while it hands over: that has an end.
    pub fn marks(&self) -> impl PartialEq + use<> {
        let place = (self.truncated, self.applied, self.commit, self.last);
        let clock = self.transfer.map(|transfer| (transfer, self.ticks));
        ((self.role, self.term, self.vote, self.leader), place, clock, self.size_bound)
    }
}

/// All running peers.
#[derive(Clone, Debug, Default)]
pub struct ClusterView {
    /// By store and region. Peers of a store that is down are absent.
    pub peers: BTreeMap<PeerKey, PeerView>,
    /// Those that were removed from running stores since somebody asked last.
    pub departed: Vec<PeerKey>,
    /// The store of each peer id of each region, whether it runs or not.
    pub stores: BTreeMap<(u64, u64), u64>,
}

impl ClusterView {
    /// The running peers of `region`.
    pub fn region(&self, region: u64) -> impl Iterator<Item = &PeerView> {
        self.peers.values().filter(move |peer| peer.key.region == region)
    }

    /// The store of a peer.
    pub fn store_of(&self, region: u64, peer: u64) -> Option<u64> {
        self.stores.get(&(region, peer)).copied()
    }
}

/// What a store's disk would still hold at an index of a region's log if the power failed now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DurableEntry {
    /// Nothing.
    Missing,
    /// It was let go; a snapshot or the applied state covers it.
    Compacted,
    /// An entry of this term.
    Term(u64),
    /// The peer has applied its own removal and is gone: it votes for nobody any more.
    Buried,
}

impl DurableEntry {
    /// Whether the peer's word for an entry of `term` at that index still counts.
    ///
    /// That of a voter that is gone does. It has acknowledged the entry, heard that its own removal in front of it is committed, and applied
    /// that before the leader did. Its log is cleared, but it will never vote for anybody, so it takes nothing from the safety that its
    /// acknowledgement gave: with or without it in the configuration, every majority of those who still vote meets the others that hold the entry.
    pub fn stands_for(self, term: u64) -> bool {
        match self {
            Self::Compacted | Self::Buried => true,
            Self::Term(found) => found == term,
            Self::Missing => false,
        }
    }
}

/// Looks at disks, also at those of stores that are down.
pub trait DiskProbe {
    /// What `peer` durably holds on `store` at `index` of the log of `region`.
    fn durable_entry(&self, store: u64, region: u64, peer: u64, index: u64) -> DurableEntry;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_of_a_peer_counts_while_it_hands_over() {
        let transfer = Some(Transfer { to: 2, elapsed: 1, limit: 10 });
        let at = |ticks, transfer| PeerView { ticks, transfer, ..PeerView::default() };
        assert!(at(1, None).marks() == at(2, None).marks());
        assert!(at(1, transfer).marks() != at(2, transfer).marks());
        assert!(at(1, None).marks() != PeerView { commit: 1, ..at(1, None) }.marks());
    }
}
