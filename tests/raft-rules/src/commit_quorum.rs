//! R-COMMIT-QUORUM: what a leader commits is on the disks of a majority of each half of its configuration (Raft, section 5.3; thesis,
//! section 10.2.1: the leader's own disk counts like any other).
//!
//! The disks are asked, not the nodes: what was acknowledged too early shows here at once, long before a crash makes it a lost write. Only an
//! entry of the leader's own term is committed by counting; those before it come along.

use crate::{Look, Node, Rule, Voters};

/// Remembers nothing.
#[derive(Clone, Debug, Default, Hash)]
pub struct CommitQuorum;

impl Rule for CommitQuorum {
    const ID: &'static str = "R-COMMIT-QUORUM";

    fn look(&mut self, look: &impl Look) -> Result<(), String> {
        let now = look.node().numbers();
        let moved = now.leads && now.commit > now.known_commit(&look.before());
        if !moved || look.node().term(now.commit) != Some(now.term) {
            return Ok(());
        }
        // One look may see a commit and another configuration, in either order.
        check_halves(look, &look.voters()).or_else(|error| match look.voters_before() {
            Some(before) => check_halves(look, &before),
            None => Err(error),
        })
    }
}

fn check_halves(look: &impl Look, voters: &Voters) -> Result<(), String> {
    let (node, now) = (look.node(), look.node().numbers());
    for half in voters.iter().filter(|half| !half.is_empty()) {
        let holds = |voter: &&u64| look.is_durable(**voter, now.commit, now.term);
        let holders: Vec<u64> = half.iter().filter(holds).copied().collect();
        if holders.len() <= half.len() / 2 {
            return Err(format!(
                "node {}, the leader of term {}, committed index {} before a majority had persisted it \
                 (voters: {half:?}, persisted on: {holders:?})",
                node.id(),
                now.term,
                now.commit
            ));
        }
    }
    Ok(())
}
