//! R-ELECT: at most one leader can be elected in a term (Raft, figure 3, election safety).

use std::collections::BTreeMap;

use crate::{Look, Node, Rule};

/// Remembers who led each term.
#[derive(Clone, Debug, Default, Hash)]
pub struct ElectionSafety {
    leaders: BTreeMap<u64, u64>,
}

impl Rule for ElectionSafety {
    const ID: &'static str = "R-ELECT";

    fn look(&mut self, look: &impl Look) -> Result<(), String> {
        let (id, now) = (look.node().id(), look.node().numbers());
        if !now.leads {
            return Ok(());
        }
        let first = *self.leaders.entry(now.term).or_insert(id);
        if first == id {
            return Ok(());
        }
        Err(format!(
            "node {first} and node {id} both became leader in term {}; a term has at most one leader",
            now.term
        ))
    }
}
