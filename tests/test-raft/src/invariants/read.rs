//! R-READ, as the owners of the nodes tell it: `raft-rules` has the rule. Reads are numbered.

use super::{Event, Rule};

/// Remembers what [`raft_rules::ReadsAreFresh`] does.
#[derive(Clone, Debug, Default, Hash)]
pub struct ReadsAreFresh(raft_rules::ReadsAreFresh<u64>);

impl ReadsAreFresh {
    /// The numbers of the reads about which node `id` owes a word in this life.
    pub(super) fn owed(&self, id: u64, life: u64) -> impl Iterator<Item = u64> + '_ {
        self.0.owed(id, life).copied()
    }
}

impl Rule for ReadsAreFresh {
    const ID: &'static str = <raft_rules::ReadsAreFresh<u64> as raft_rules::Rule>::ID;

    fn check(&mut self, event: &Event<'_>) -> Result<(), String> {
        match *event {
            Event::Step(step) => raft_rules::Rule::look(&mut self.0, step),
            Event::ReadAsked { node, number, owed_in } => {
                self.0.asked(node, number, owed_in);
                Ok(())
            }
            Event::ReadAnswered { node, number, index } => self.0.answered(node, &number, index),
            Event::ReadDropped { node, number } => self.0.dropped(node, &number),
            _ => Ok(()),
        }
    }
}
