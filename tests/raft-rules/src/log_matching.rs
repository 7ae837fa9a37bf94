//! R-LOG-MATCH: two logs with an entry of the same index and term are equal up to it (Raft, figure 3, log matching).
//!
//! Checked by induction: the first node seen with (index, term) fixes what stands there and the term in front of it. If every entry of
//! every log agrees with that, the logs are equal all the way down.
//!
//! One exception: a voter that is a quorum by itself tells nobody what it appends. What a crash takes from its memory was never there,
//! and it may lead again in the same term.

use std::collections::BTreeMap;

use crate::{Look, Node, Rule};

/// Remembers what stood at each (index, term), and the term in front of it.
#[derive(Clone, Debug, Default, Hash)]
pub struct LogMatching {
    seen: BTreeMap<(u64, u64), Seen>,
}

#[derive(Clone, Copy, Debug, Hash)]
struct Seen {
    digest: Option<u64>,
    previous_term: Option<u64>,
    node: u64,
    life: u64,
}

impl Rule for LogMatching {
    const ID: &'static str = "R-LOG-MATCH";

    fn look(&mut self, look: &impl Look) -> Result<(), String> {
        let Some(from) = look.changed_from() else { return Ok(()) };
        let now = look.node().numbers();
        (from.max(now.first)..=now.last).try_for_each(|index| self.check_entry(look, now.life, index))
    }
}

impl LogMatching {
    fn check_entry(&mut self, look: &impl Look, life: u64, index: u64) -> Result<(), String> {
        let node = look.node();
        let Some(entry) = node.entry(index) else { return Ok(()) };
        let (id, term) = (node.id(), entry.term);
        let now = Seen { digest: entry.digest, previous_term: node.term(index - 1), node: id, life };
        let first = self.seen.entry((index, term)).or_insert(now);
        if first.node == id && first.life < life && look.voters() == [vec![id], Vec::new()] {
            *first = now;
        }
        if matches!((first.digest, now.digest), (Some(left), Some(right)) if left != right) {
            return Err(format!(
                "node {} and node {id} both have an entry of term {term} at index {index}, but with different \
                 contents",
                first.node
            ));
        }
        first.digest = first.digest.or(now.digest);
        match (first.previous_term, now.previous_term) {
            (Some(left), Some(right)) if left != right => Err(format!(
                "node {} and node {id} both have an entry of term {term} at index {index}, but their preceding \
                 entries differ (terms {left} and {right})",
                first.node
            )),
            _ => {
                first.previous_term = first.previous_term.or(now.previous_term);
                Ok(())
            }
        }
    }
}
