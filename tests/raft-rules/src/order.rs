//! R-ORDER: truncated ≤ applied ≤ commit ≤ last (Raft, figure 2 and section 7). While a snapshot is being written, what is truncated on
//! disk counts.

use crate::{Look, Node, Rule};

/// Remembers nothing.
#[derive(Clone, Debug, Default, Hash)]
pub struct IndexOrder;

impl Rule for IndexOrder {
    const ID: &'static str = "R-ORDER";

    fn look(&mut self, look: &impl Look) -> Result<(), String> {
        let now = look.node().numbers();
        if now.truncated <= now.applied && now.applied <= now.commit && now.commit <= now.last {
            return Ok(());
        }
        let id = look.node().id();
        Err(format!(
            "node {id} has truncated index {}, applied index {}, commit index {} and last index {}; each \
             must be at most the next",
            now.truncated, now.applied, now.commit, now.last
        ))
    }
}
