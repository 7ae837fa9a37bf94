//! The invariants that are checked after every action. Those that apply to any Raft group are in the crate
//! [`raft_rules`]. The ones here, one per file, inspect a node and its application more closely.
//! `docs/reference/invariants.md` defines them all, with their sources.
//!
//! Every check is incremental: it inspects only the node that handled the event. Its history is part of the state
//! during model checking, so each is [`Hash`] and [`Clone`].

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
    /// Its id, as `docs/reference/invariants.md` lists it.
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
            /// A bug hunt checks only what its clients see.
            pub(crate) are_off: bool,
        }

        impl Rules {
            /// The ids of all rules.
            pub const IDS: &'static [&'static str] = &[$(<$rule as Rule>::ID),*];

            /// Shows all rules something that happened.
            ///
            /// # Errors
            /// The first rule that it breaks.
            pub fn check(&mut self, event: &Event<'_>) -> Result<(), Violation> {
                if self.are_off {
                    return Ok(());
                }
                $(if let Err(message) = self.$field.check(event) {
                    return Err(Violation { id: <$rule as Rule>::ID, message });
                })*
                Ok(())
            }
        }
    };
}

impl Rules {
    /// From now on, no rule calls an exercise of project 2AC.
    pub(crate) fn avoid_raw_node(&mut self) {
        self.append_answer.is_before_raw_node = true;
    }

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
