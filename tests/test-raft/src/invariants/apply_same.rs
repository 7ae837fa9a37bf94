//! R-APPLY-SAME, as the state machines tell it: `raft-rules` has the rule.

use super::{Event, Rule};

/// Remembers what [`raft_rules::ApplySame`] does.
#[derive(Clone, Debug, Default, Hash)]
pub struct ApplySame(raft_rules::ApplySame);

impl Rule for ApplySame {
    const ID: &'static str = <raft_rules::ApplySame as raft_rules::Rule>::ID;

    fn check(&mut self, event: &Event<'_>) -> Result<(), String> {
        match *event {
            Event::Applied { node, before, index, term, digest } => self.0.applied(node, before, index, term, digest),
            Event::Restored { node, machine } if machine.applied > 0 => {
                self.0.restored(node, machine.applied, machine.term, machine.digest)
            }
            _ => Ok(()),
        }
    }
}
