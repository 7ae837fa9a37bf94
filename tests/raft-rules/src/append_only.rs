//! R-APPEND-ONLY: a leader never overwrites or deletes entries of its log, it only appends (Raft, figure 3).

use crate::{Look, Node, Rule};

/// Remembers nothing.
#[derive(Clone, Debug, Default, Hash)]
pub struct LeaderAppendOnly;

impl Rule for LeaderAppendOnly {
    const ID: &'static str = "R-APPEND-ONLY";

    fn look(&mut self, look: &impl Look) -> Result<(), String> {
        let (before, now) = (look.before(), look.node().numbers());
        match look.changed_from() {
            Some(from) if now.same_reign(&before) && from <= before.last => Err(format!(
                "node {}, the leader of term {}, overwrote or deleted its log from index {from} (last index \
                 before: {}); a leader only appends",
                look.node().id(),
                now.term,
                before.last
            )),
            _ => Ok(()),
        }
    }
}
