//! R-COMMIT-TERM: a leader commits by counting only entries of its own term; older ones come along (Raft, section 5.4.2 and figure 8).
//!
//! Figure 8 needs a rare sequence of crashes before data is lost. The rule itself is broken at once.

use crate::{Look, Node, Rule};

/// Remembers nothing.
#[derive(Clone, Debug, Default, Hash)]
pub struct CommitOwnTerm;

impl Rule for CommitOwnTerm {
    const ID: &'static str = "R-COMMIT-TERM";

    fn look(&mut self, look: &impl Look) -> Result<(), String> {
        let (node, before, now) = (look.node(), look.before(), look.node().numbers());
        if !now.same_reign(&before) || now.commit <= before.commit {
            return Ok(());
        }
        match node.term(now.commit) {
            Some(term) if term != now.term => Err(format!(
                "node {}, the leader of term {}, advanced its commit index from {} to {}, an entry of term \
                 {term}; a leader counts replicas only for entries of its own term",
                node.id(),
                now.term,
                before.commit,
                now.commit
            )),
            _ => Ok(()),
        }
    }
}
