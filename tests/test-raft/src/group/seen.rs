//! What a node showed after the last action: the rules compare it with what it shows now.

use std::fmt;

use proto::eraftpb::Entry;
use raft_core::membership::is_conf_change;
use raft_core::{MemStorage, Raft, Role};
use raft_rules::{LogChange, LogMirror, Transfer};

use super::{describe_vote, digest_of};

/// The marks of one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Marks {
    /// How often the node was started.
    pub life: u64,
    /// Current term.
    pub term: u64,
    /// Whom it voted for in this term, 0 if nobody.
    pub vote: u64,
    /// Role.
    pub role: Role,
    /// The leader it knows, 0 if none.
    pub leader: u64,
    /// The transfer of its leadership, if one runs.
    pub transfer: Option<Transfer>,
    /// Index of the snapshot that it has taken in and not on its disk yet, 0 if there is none.
    pub snapshot: u64,
    /// First index of its log.
    pub first: u64,
    /// Highest applied index.
    pub applied: u64,
    /// Highest committed index.
    pub commit: u64,
    /// Highest index on its disk.
    pub persisted: u64,
    /// Last index of its log.
    pub last: u64,
    /// Term of the last entry.
    pub last_term: u64,
}

impl Marks {
    /// The marks of `raft` in its life number `life`.
    pub fn of(life: u64, raft: &Raft<MemStorage>) -> Self {
        let last = raft.last_index();
        Marks {
            life,
            term: raft.term(),
            vote: raft.vote(),
            role: raft.role(),
            leader: raft.leader_id(),
            transfer: raft.transfer_target().map(|to| Transfer {
                to,
                elapsed: raft.transfer_elapsed() as u64,
                limit: raft.config().election_tick as u64,
            }),
            snapshot: raft.pending_snapshot().map_or(0, |(index, _)| index),
            first: raft.first_index(),
            applied: raft.applied(),
            commit: raft.committed(),
            persisted: raft.persisted(),
            last,
            last_term: raft.log_term(last).unwrap_or(0),
        }
    }

    /// True if the node led the same term in the same life at both moments.
    pub fn same_reign(&self, other: &Marks) -> bool {
        self.role == Role::Leader && other.role == Role::Leader && (self.life, self.term) == (other.life, other.term)
    }
}

impl fmt::Display for Marks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Marks { role, term, vote, first, last, last_term, commit, applied, persisted, .. } = self;
        let role = match role {
            Role::Follower => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        };
        write!(f, "{role} term={term} vote={} first={first} last={last}@{last_term} ", describe_vote(*vote))?;
        write!(f, "persisted={persisted} commit={commit} applied={applied}")
    }
}

/// Brings the mirror of the log of `raft` up to date. Entries before `suspect` are compared by their terms only: nothing but a message that
/// carries an entry with an index can change what stands there without changing the term.
pub(super) fn follow(log: &mut LogMirror, raft: &Raft<MemStorage>, suspect: u64) -> LogChange {
    let (first, last) = (raft.first_index(), raft.last_index());
    log.compact(first, raft.log_term(first - 1));
    let end = log.last().min(last);
    let differs = |index: &u64| *index >= suspect || raft.log_term(*index) != log.term(*index);
    let from = (first..=end).find(differs).unwrap_or(end + 1);
    let entries = if from <= last { raft.log_entries(from, last + 1, u64::MAX) } else { Ok(Vec::new()) };
    log.replace(from, entries.unwrap_or_default().iter().map(identify))
}

fn identify(entry: &Entry) -> raft_rules::Entry {
    let digest = digest_of(&(entry.index, entry.term, entry.entry_type, &entry.data, &entry.context));
    raft_rules::Entry { term: entry.term, digest: Some(digest), changes_members: is_conf_change(entry) }
}

/// Marks and log of one node.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// The marks.
    pub marks: Marks,
    /// The highest index that its log on disk had let go.
    pub truncated: u64,
    /// The log.
    pub log: LogMirror,
}
