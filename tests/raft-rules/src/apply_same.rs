//! R-APPLY-SAME: if a state machine has applied an entry at an index, no other one ever applies a different entry there (Raft, figure 3,
//! state machine safety). Entries come in order, each once.
//!
//! [`CommitSame`] looks at logs: what is committed at an index is the same entry everywhere, and stays. [`ApplySame`] is told by the
//! state machines themselves, so it also sees what was lost or done twice on the way to them.

use std::collections::BTreeMap;

use crate::{Entry, Look, Node, Rule};

/// Remembers what was committed at each index, and who was the first to know.
#[derive(Clone, Debug, Default, Hash)]
pub struct CommitSame {
    committed: BTreeMap<u64, (Entry, u64)>,
}

impl Rule for CommitSame {
    const ID: &'static str = ApplySame::ID;

    fn look(&mut self, look: &impl Look) -> Result<(), String> {
        let (node, now) = (look.node(), look.node().numbers());
        let known = now.known_commit(&look.before());
        // What was committed must stay as it is, too.
        let from = look.changed_from().map_or(known, |changed| known.min(changed.saturating_sub(1)));
        for index in from.max(now.first.saturating_sub(1)) + 1..=now.commit {
            let Some(entry) = node.entry(index) else { continue };
            let (first, by) = *self.committed.entry(index).or_insert((entry, node.id()));
            if first.contradicts(&entry) {
                return Err(format!(
                    "different entries were committed at index {index}: node {by} committed one of term {1}, node \
                     {0} one of term {2}",
                    node.id(),
                    first.term,
                    entry.term
                ));
            }
        }
        Ok(())
    }
}

/// Remembers each index's term and the state behind it.
#[derive(Clone, Debug, Default, Hash)]
pub struct ApplySame {
    history: BTreeMap<u64, Applied>,
}

#[derive(Clone, Copy, Debug, Hash)]
struct Applied {
    term: u64,
    digest: u64,
    by: u64,
}

impl Rule for ApplySame {
    const ID: &'static str = "R-APPLY-SAME";
}

impl ApplySame {
    /// The state machine of `node`, which had applied everything up to `before`, applies the entry at `index`. `digest` stands for everything that
    /// it has applied then.
    ///
    /// # Errors
    /// What is wrong, in words.
    pub fn applied(&mut self, node: u64, before: u64, index: u64, term: u64, digest: u64) -> Result<(), String> {
        if index != before + 1 {
            return Err(format!(
                "node {node} applied index {index} directly after index {before}; entries are applied in \
                 order, once each"
            ));
        }
        self.restored(node, index, term, digest)
    }

    /// The state machine of `node` is replaced by one that has applied everything up to `index`.
    ///
    /// # Errors
    /// What is wrong, in words.
    pub fn restored(&mut self, node: u64, index: u64, term: u64, digest: u64) -> Result<(), String> {
        let first = *self.history.entry(index).or_insert(Applied { term, digest, by: node });
        if (first.term, first.digest) == (term, digest) {
            return Ok(());
        }
        Err(format!(
            "node {} and node {node} applied different entries up to index {index} (terms at that index: \
             {} and {term})",
            first.by, first.term
        ))
    }
}
