//! The rules that hold between any two actions. Those that hold in every group, whoever drives it, are in the crate [`raft_rules`]; these look closer at
//! one node and its owner, one small file each.
//!
//! | id | rule | from |
//! |---|---|---|
//! | R-VOTE-LOG | a vote goes only to a log that holds at least what the voter's does | Raft, section 5.4.1 |
//! | R-VOTE-QUORUM | a leader has the votes of a majority of each half of its configuration | Raft, sections 5.2 and 6 |
//! | R-LEASE | with check-quorum, who has just heard a leader is moved by nobody's request for votes | thesis, section 4.2.3 |
//! | R-TRUNCATE | a follower deletes entries only where an append contradicts them | Raft, section 5.3, figure 2 |
//! | R-PERSIST | what a node says is on its disk before it says it | Raft, figure 2, "before responding to RPCs" |
//! | R-CONF-APPLIED | the configuration in force is the one of the applied index, the same on all nodes | Raft, section 6 |
//! | R-CONF-OVERLAP | every quorum of a configuration meets every quorum of the next one | Raft, section 6; thesis, section 4.1 |
//! | R-CONF-CAMPAIGN | nobody campaigns without a vote, or over a committed change that it has not applied | thesis, section 4.1 |
//! | R-SNAP-ONE | while a snapshot is not on the disk, no second one and no append is taken in | Raft, section 7 |
//! | R-APPEND-ANSWER | every append that reaches a node is answered | Raft, figure 2, AppendEntries |
//! | R-DROP-TOLD | a proposal is in the log, or its proposer was told that it is not | Raft, section 8 |
//!
//! All of them are incremental: they look at the node that something happened to. What they remember is part of a state when all states
//! are searched, therefore each is [`Hash`] and [`Clone`].

mod append_answer;
mod apply_same;
mod conf_applied;
mod conf_campaign;
mod conf_overlap;
mod drop_told;
mod event;
mod everywhere;
mod lease;
mod persist;
mod read;
mod snap_one;
mod truncate;
mod vote_log;
mod vote_quorum;

pub use event::{Cause, Event, Step};
pub use raft_rules::Violation;

/// One rule.
trait Rule {
    /// Its id, as the table above lists it.
    const ID: &'static str;

    /// Looks at something that happened. The error says in words what is wrong.
    fn check(&mut self, event: &Event<'_>) -> Result<(), String>;
}

macro_rules! rules {
    ($($field:ident: $rule:ty),* $(,)?) => {
        /// All rules, with what they remember. Those that name a cause stand before those that name its consequence.
        #[derive(Clone, Debug, Default, Hash)]
        pub struct Rules {
            $($field: $rule,)*
        }

        impl Rules {
            /// The ids of all rules.
            pub const IDS: &'static [&'static str] = &[$(<$rule as Rule>::ID),*];

            /// Shows all rules something that happened.
            ///
            /// # Errors
            /// The first rule that it breaks.
            pub fn check(&mut self, event: &Event<'_>) -> Result<(), Violation> {
                $(if let Err(message) = self.$field.check(event) {
                    return Err(Violation { id: <$rule as Rule>::ID, message });
                })*
                Ok(())
            }
        }
    };
}

impl Rules {
    /// A read about which node `id` owes a word in this life.
    pub fn owed_read(&self, id: u64, life: u64) -> Option<u64> {
        self.read.owed(id, life).next()
    }
}

rules! {
    monotone: raft_rules::Monotone,
    order: raft_rules::IndexOrder,
    persist: persist::PersistFirst,
    snap_one: snap_one::OneSnapshot,
    conf_one: raft_rules::OneChange,
    conf_applied: conf_applied::ConfIsApplied,
    conf_overlap: conf_overlap::QuorumsOverlap,
    conf_campaign: conf_campaign::MayCampaign,
    transfer_quiet: raft_rules::QuietTransfer,
    transfer_bound: raft_rules::BoundTransfer,
    vote_log: vote_log::VoteNeedsLog,
    lease: lease::LeaseKept,
    vote: raft_rules::OneVote,
    vote_quorum: vote_quorum::VoteQuorum,
    election: raft_rules::ElectionSafety,
    append_only: raft_rules::LeaderAppendOnly,
    truncate: truncate::TruncateOnConflict,
    log_matching: raft_rules::LogMatching,
    commit_term: raft_rules::CommitOwnTerm,
    commit_quorum: raft_rules::CommitQuorum,
    completeness: raft_rules::LeaderCompleteness,
    apply_same: apply_same::ApplySame,
    append_answer: append_answer::AppendsAreAnswered,
    drop_told: drop_told::ProposersAreTold,
    read: read::ReadsAreFresh,
}
