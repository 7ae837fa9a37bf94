//! R-CONF-ONE: a leader appends no change of membership before it has applied the one before it (Raft thesis, section 4.1).
//!
//! Each change of one voter keeps majorities overlapping with the configuration before it, not with the one before that. Only what the leader has
//! proposed itself counts: its predecessor may have applied the first of two changes already, and then both come to the successor unapplied.

use crate::{Look, Node, Rule};

/// Remembers nothing.
#[derive(Clone, Debug, Default, Hash)]
pub struct OneChange;

impl Rule for OneChange {
    const ID: &'static str = "R-CONF-ONE";

    fn look(&mut self, look: &impl Look) -> Result<(), String> {
        let (node, now) = (look.node(), look.node().numbers());
        let Some(from) = look.changed_from().filter(|_| now.leads) else { return Ok(()) };
        let is_change = |index: &u64| node.entry(*index).is_some_and(|entry| entry.changes_members);
        let Some(new) = (from..=now.last).rfind(is_change) else { return Ok(()) };
        match (now.applied + 1..new).find(is_change) {
            Some(pending) if node.term(new) == Some(now.term) => Err(format!(
                "node {}, the leader of term {}, appended a conf change at index {new} before it applied the \
                 one at index {pending}",
                node.id(),
                now.term
            )),
            _ => Ok(()),
        }
    }
}
