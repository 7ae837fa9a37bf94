//! Raft's safety invariants, implemented once for every harness that tests Raft groups.
//!
//! `docs/reference/invariants.md` defines each invariant under its id, with its source in the Raft paper or thesis.
//!
//! A harness exposes its group through two small traits: [`Node`] is the state of one node, and [`Look`] is a node that
//! has just handled an event, together with the rest of its group. A [`Rule`] checks one invariant against that, and
//! keeps only the history that it needs. It also sees the terms and votes that a node sends, which the node must never
//! retract, as [`Said`]. [`Rules`] combines the checks. The crate does not depend on raft-core, so it can check other
//! implementations as well.
//!
//! [`LogMirror`] shows a harness how a log has changed between two checks.
//!
//! A rule's history is part of the state during model checking, so every rule is [`Hash`] and [`Clone`].

#![deny(missing_docs)]

mod append_only;
mod apply_same;
mod commit_quorum;
mod commit_term;
mod completeness;
mod conf_one;
mod election;
mod log_matching;
mod mirror;
mod monotone;
mod order;
mod read;
mod set;
#[cfg(test)]
mod tests;
mod transfer;
mod vote;

use std::hash::Hash;

use eraftpb::{Message, MessageType};

pub use append_only::LeaderAppendOnly;
pub use apply_same::{ApplySame, CommitSame};
pub use commit_quorum::CommitQuorum;
pub use commit_term::CommitOwnTerm;
pub use completeness::LeaderCompleteness;
pub use conf_one::OneChange;
pub use election::ElectionSafety;
pub use log_matching::LogMatching;
pub use mirror::{LogChange, LogMirror};
pub use monotone::Monotone;
pub use order::IndexOrder;
pub use read::ReadsAreFresh;
pub use set::{Rules, Violation};
pub use transfer::{BoundTransfer, QuietTransfer};
pub use vote::OneVote;

/// One rule.
pub trait Rule: Clone + Default + Hash {
    /// Its id, as `docs/reference/invariants.md` lists it.
    const ID: &'static str;

    /// Looks at a node that something has happened to.
    ///
    /// # Errors
    /// What is wrong, in words.
    fn look(&mut self, _look: &impl Look) -> Result<(), String> {
        Ok(())
    }

    /// Hears what a node tells others.
    ///
    /// # Errors
    /// What is wrong, in words.
    fn hear(&mut self, _said: &Said) -> Result<(), String> {
        Ok(())
    }
}

/// The numbers that a node shows at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Numbers {
    /// How often it was started: memory does not outlive a life.
    pub life: u64,
    /// Its term.
    pub term: u64,
    /// Whether it leads.
    pub leads: bool,
    /// First index of its log. A snapshot that it has taken in counts at once.
    pub first: u64,
    /// The highest index that its log on disk has let go.
    pub truncated: u64,
    /// The highest index that its state machine has applied.
    pub applied: u64,
    /// The highest index that it knows to be committed.
    pub commit: u64,
    /// Last index of its log.
    pub last: u64,
    /// The transfer of its leadership that runs, if that is known.
    pub transfer: Option<Transfer>,
}

/// A leader hands over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Transfer {
    /// To whom.
    pub to: u64,
    /// Since how many ticks, by its own count.
    pub elapsed: u64,
    /// After how many of them it must give up: an election timeout.
    pub limit: u64,
}

impl Numbers {
    /// True if the node led the same term in the same life at both moments.
    pub fn same_reign(&self, other: &Numbers) -> bool {
        self.leads && other.leads && (self.life, self.term) == (other.life, other.term)
    }

    /// The commit index from which on this life has to be looked at, if it was looked at as `before`.
    fn known_commit(&self, before: &Numbers) -> u64 {
        if self.life == before.life { before.commit } else { 0 }
    }
}

/// What stands at an index of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    /// Its term.
    pub term: u64,
    /// A hash of its content; `None` where that could not be read.
    pub digest: Option<u64>,
    /// Whether it changes the membership. Unknown counts as no.
    pub changes_members: bool,
}

impl Entry {
    /// Whether the two cannot be the same entry.
    pub fn contradicts(&self, other: &Self) -> bool {
        let contents_differ = matches!((self.digest, other.digest), (Some(left), Some(right)) if left != right);
        self.term != other.term || contents_differ
    }
}

/// The voters of a configuration: those of now, and the outgoing ones of a joint configuration.
pub type Voters = [Vec<u64>; 2];

/// What one node believes.
pub trait Node {
    /// Its id in the group.
    fn id(&self) -> u64;
    /// Its numbers.
    fn numbers(&self) -> Numbers;
    /// What stands at `index` of its log.
    fn entry(&self, index: u64) -> Option<Entry>;
    /// The term at `index`, from one before the first entry on.
    fn term(&self, index: u64) -> Option<u64>;
}

/// A node that something has happened to, and the group around it.
pub trait Look {
    /// How nodes are kept.
    type Node: Node;
    /// The node.
    fn node(&self) -> &Self::Node;
    /// What it showed when it was looked at last; zeros if it never was.
    fn before(&self) -> Numbers;
    /// The lowest index at which its log is not what it was. Compaction is no difference.
    fn changed_from(&self) -> Option<u64>;
    /// The voters it goes by.
    fn voters(&self) -> Voters;
    /// The voters it went by before, if it has put others into force since it was looked at last.
    fn voters_before(&self) -> Option<Voters> {
        None
    }
    /// How many ticks of its clock have passed since it was looked at last.
    fn ticks(&self) -> u64;
    /// Whether the disk of `voter` would hold the entry at `index`, of this term, if the power failed now.
    fn is_durable(&self, voter: u64, index: u64, term: u64) -> bool;
    /// All nodes that run.
    fn running(&self) -> impl Iterator<Item = &Self::Node>;
}

/// What a node tells others, and may never take back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Said {
    /// The node.
    pub by: u64,
    /// The term that it has shown to have reached; 0 if it says nothing of that.
    pub term: u64,
    /// A vote: the term, and who gets it. Who asks for votes gives its own to itself.
    pub vote: Option<(u64, u64)>,
}

impl Said {
    /// What node `by` says with a message that it hands to the network. A request that it passes on names another sender.
    pub fn with(by: u64, message: &Message) -> Self {
        let vote = match message.msg_type() {
            // Questions before an election carry a term that nobody has entered.
            MessageType::MsgRequestPreVote | MessageType::MsgRequestPreVoteResponse => {
                return Said { by, term: 0, vote: None };
            }
            MessageType::MsgRequestVote => Some(by),
            MessageType::MsgRequestVoteResponse if !message.reject => Some(message.to),
            _ => None,
        };
        Said { by, term: message.term, vote: vote.map(|candidate| (message.term, candidate)) }
    }
}
