//! R-XFER-QUIET: a leader that hands over appends nothing meanwhile, or its successor's log would never be complete.
//! R-XFER-BOUND: a transfer is over after one election timeout, however it went (Raft thesis, section 3.10).
//!
//! Between two looks one transfer may end and another one to the same node begin. It is still the same one only if its count of ticks has
//! moved along with the node's clock.

use crate::{Look, Node, Rule, Transfer};

/// The transfer that runs, if at the last look there was one to the same node, and how many ticks it counts if it is that one.
fn since_last_look(look: &impl Look) -> Option<(Transfer, u64)> {
    let (before, now) = (look.before(), look.node().numbers());
    let (old, new) = before.transfer.zip(now.transfer)?;
    (now.same_reign(&before) && old.to == new.to).then(|| (new, old.elapsed + look.ticks()))
}

/// Remembers nothing.
#[derive(Clone, Debug, Default, Hash)]
pub struct QuietTransfer;

impl Rule for QuietTransfer {
    const ID: &'static str = "R-XFER-QUIET";

    fn look(&mut self, look: &impl Look) -> Result<(), String> {
        match (since_last_look(look), look.changed_from()) {
            (Some((transfer, expected)), Some(from)) if transfer.elapsed == expected => Err(format!(
                "node {}, the leader of term {}, appended at index {from} during its leadership transfer to \
                 node {}",
                look.node().id(),
                look.node().numbers().term,
                transfer.to
            )),
            _ => Ok(()),
        }
    }
}

/// Remembers nothing.
#[derive(Clone, Debug, Default, Hash)]
pub struct BoundTransfer;

impl Rule for BoundTransfer {
    const ID: &'static str = "R-XFER-BOUND";

    fn look(&mut self, look: &impl Look) -> Result<(), String> {
        let (id, now) = (look.node().id(), look.node().numbers());
        let Some(Transfer { to, elapsed, limit }) = now.transfer else { return Ok(()) };
        if elapsed >= limit {
            return Err(format!(
                "node {id}, the leader of term {}, did not abort its leadership transfer to node {to} in time \
                 (ticks elapsed: {elapsed}, election timeout: {limit})",
                now.term
            ));
        }
        // A transfer ends before its time when the target loses its vote; then another one may have begun.
        match since_last_look(look).filter(|_| look.voters_before().is_none()) {
            Some((_, expected)) if elapsed != expected && expected < limit => Err(format!(
                "node {id}, the leader of term {}, miscounted the duration of its leadership transfer to node \
                 {to} (ticks counted: {elapsed}, ticks elapsed: {expected})",
                now.term
            )),
            _ => Ok(()),
        }
    }
}
