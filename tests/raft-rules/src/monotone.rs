//! R-MONO: term, commit, applied and first index of a node never go back while it runs, and its term never goes back behind what it has
//! said, also across crashes (Raft, figure 2).

use std::collections::BTreeMap;

use crate::{Look, Node, Rule, Said};

/// Remembers the highest term in which each node has spoken.
#[derive(Clone, Debug, Default, Hash)]
pub struct Monotone {
    spoken: BTreeMap<u64, u64>,
}

impl Rule for Monotone {
    const ID: &'static str = "R-MONO";

    fn look(&mut self, look: &impl Look) -> Result<(), String> {
        let (id, before, now) = (look.node().id(), look.before(), look.node().numbers());
        let spoken = self.spoken.get(&id).copied().unwrap_or(0);
        if now.term < spoken {
            return Err(format!(
                "node {id} is in term {}, but it has already sent a message in term {spoken}; a term never \
                 decreases, even across crashes",
                now.term
            ));
        }
        let numbers = [
            ("term", before.term, now.term),
            ("commit index", before.commit, now.commit),
            ("applied index", before.applied, now.applied),
            ("first index", before.first, now.first),
            ("truncated index", before.truncated, now.truncated),
        ];
        let back = numbers.iter().find(|(_, old, new)| before.life == now.life && new < old);
        back.map_or(Ok(()), |(name, old, new)| Err(format!("the {name} of node {id} decreased from {old} to {new}")))
    }

    fn hear(&mut self, said: &Said) -> Result<(), String> {
        let spoken = self.spoken.entry(said.by).or_default();
        *spoken = (*spoken).max(said.term);
        Ok(())
    }
}
