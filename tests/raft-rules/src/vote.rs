//! R-VOTE: a node votes for at most one candidate a term, also across crashes (Raft, section 5.2; figure 2, persistent state).
//!
//! What counts is what it has said. A vote that a crash takes before anybody heard of it was never given; one that left before it was durable
//! shows as a second vote in the same term.

use std::collections::BTreeMap;

use crate::{Rule, Said};

/// Remembers each node's vote in each term.
#[derive(Clone, Debug, Default, Hash)]
pub struct OneVote {
    votes: BTreeMap<(u64, u64), u64>,
}

impl Rule for OneVote {
    const ID: &'static str = "R-VOTE";

    fn hear(&mut self, said: &Said) -> Result<(), String> {
        let Some((term, candidate)) = said.vote else { return Ok(()) };
        let first = *self.votes.entry((said.by, term)).or_insert(candidate);
        if first == candidate {
            return Ok(());
        }
        Err(format!("node {} voted for both node {first} and node {candidate} in term {term}", said.by))
    }
}
