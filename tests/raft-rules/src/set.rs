//! The rules together: [`Rules`].

use std::fmt;

use crate::{
    BoundTransfer, CommitOwnTerm, CommitQuorum, CommitSame, ElectionSafety, IndexOrder, LeaderAppendOnly,
    LeaderCompleteness, LogMatching, Look, Monotone, OneChange, OneVote, QuietTransfer, Rule, Said,
};

/// A broken rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The rule's id.
    pub id: &'static str,
    /// What is wrong, with the beliefs of both sides.
    pub message: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.id, self.message)
    }
}

macro_rules! rules {
    ($($field:ident: $rule:ty),* $(,)?) => {
        /// All rules that need nothing but looks and words, with what they remember about one group. Those that name a cause stand before those that
        /// name its consequence.
        #[derive(Clone, Debug, Default, Hash)]
        pub struct Rules {
            $($field: $rule,)*
        }

        impl Rules {
            /// Lets all rules look at a node that something has happened to.
            ///
            /// # Errors
            /// The first rule that is broken.
            pub fn look(&mut self, look: &impl Look) -> Result<(), Violation> {
                $(self.$field.look(look).map_err(|message| Violation { id: <$rule>::ID, message })?;)*
                Ok(())
            }

            /// Lets all rules hear what a node tells others.
            ///
            /// # Errors
            /// The first rule that is broken.
            pub fn hear(&mut self, said: &Said) -> Result<(), Violation> {
                $(self.$field.hear(said).map_err(|message| Violation { id: <$rule>::ID, message })?;)*
                Ok(())
            }
        }
    };
}

rules! {
    vote: OneVote,
    election: ElectionSafety,
    monotone: Monotone,
    order: IndexOrder,
    append_only: LeaderAppendOnly,
    conf_one: OneChange,
    quiet_transfer: QuietTransfer,
    bound_transfer: BoundTransfer,
    log_matching: LogMatching,
    commit_term: CommitOwnTerm,
    commit_quorum: CommitQuorum,
    commit_same: CommitSame,
    completeness: LeaderCompleteness,
}
