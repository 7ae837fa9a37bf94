//! Four honest nodes, as a fifth one may hear them.
//!
//! n2 and n3 vote, n4 and n5 stand for election and lead. They are a history that could have been: each term has one leader at the most, and whatever was committed is in the logs of all later ones.
//! What they say follows from it, and may be said at any time after: messages come late, twice, or in another order.

use std::collections::{BTreeMap, BTreeSet};

use proto::eraftpb::{Entry, Message, MessageType};

use super::Stage;
use crate::group::Rng;

/// The node that hears them.
pub(super) const LISTENER: u64 = 1;

/// The neighbours.
pub(super) struct Neighbours {
    rng: Rng,
    stage: Stage,
    reigns: BTreeMap<u64, Reign>,
}

/// What came of a term.
#[derive(Clone, Default)]
struct Reign {
    leader: u64,
    /// The terms of the entries that the leader had at its end, from index 1 on.
    log: Vec<u64>,
    committed: u64,
}

impl Neighbours {
    pub fn new(stage: Stage, seed: u64) -> Self {
        Neighbours { rng: Rng::new(seed), stage, reigns: BTreeMap::new() }
    }

    /// Something that one of them may say now to a node which is in `term`, and has stood for election in `campaigns`.
    pub fn say(&mut self, term: u64, campaigns: &BTreeSet<u64>) -> Message {
        let newest = self.reigns.keys().next_back().copied().unwrap_or(0).max(term);
        let term = (newest + self.rng.below(2)).saturating_sub(self.rng.below(3)).max(1);
        match self.rng.below(4) {
            0 => self.ask_for_vote(term),
            1 if !campaigns.is_empty() => {
                let which = self.rng.below(campaigns.len() as u64) as usize;
                let term = campaigns.iter().nth(which).copied().unwrap_or(term);
                let reject = self.reign(term, self.stage == Stage::Elections).leader != LISTENER;
                Message { reject, ..self.message(MessageType::MsgRequestVoteResponse, &[2, 3], term) }
            }
            _ => self.lead(term),
        }
    }

    fn ask_for_vote(&mut self, term: u64) -> Message {
        let log = self.reigns.range(..term).next_back().map(|(_, reign)| reign.log.clone()).unwrap_or_default();
        let (index, log_term) = (log.len() as u64, log.last().copied().unwrap_or(0));
        Message { index, log_term, ..self.message(MessageType::MsgRequestVote, &[4, 5], term) }
    }

    /// A heartbeat or an append of the term's leader. If that is the listener, the others can only have lost against it.
    fn lead(&mut self, term: u64) -> Message {
        let Reign { leader, log, committed } = self.reign(term, false);
        if leader == LISTENER {
            return self.ask_for_vote(term);
        }
        if self.stage == Stage::Elections || self.rng.chance(300) {
            return self.message(MessageType::MsgHeartbeat, &[leader], term);
        }
        let index = self.rng.below(log.len() as u64 + 1);
        let count = self.rng.below(4) as usize;
        let log_term = index.checked_sub(1).map_or(0, |before| log[before as usize]);
        let terms = log.iter().skip(index as usize).take(count);
        let entries = (index + 1..).zip(terms).map(|(index, term)| Entry { index, term: *term, ..Entry::default() });
        let (entries, commit) = (entries.collect(), self.rng.below(committed + 1));
        Message { index, log_term, entries, commit, ..self.message(MessageType::MsgAppend, &[leader], term) }
    }

    /// What came of a term. Asked for the first time it is decided, once and for all.
    fn reign(&mut self, term: u64, may_be_listener: bool) -> Reign {
        if let Some(reign) = self.reigns.get(&term) {
            return reign.clone();
        }
        let mut reign = self.reigns.range(..term).next_back().map(|(_, reign)| reign.clone()).unwrap_or_default();
        reign.leader = if may_be_listener && self.rng.chance(500) { LISTENER } else { self.rng.pick(&[4, 5]) };
        if reign.leader != LISTENER {
            // What was not committed may be in this leader's log, or not.
            let kept = reign.committed + self.rng.below(reign.log.len() as u64 - reign.committed + 1);
            reign.log.truncate(kept as usize);
            reign.log.extend(std::iter::repeat_n(term, 1 + self.rng.below(3) as usize));
            // Later terms that are known already have not heard of these entries. And a listener that may win has none of them.
            if self.stage != Stage::Elections && self.reigns.range(term..).next().is_none() && self.rng.chance(500) {
                reign.committed = kept + 1 + self.rng.below(reign.log.len() as u64 - kept);
            }
        }
        self.reigns.insert(term, reign.clone());
        reign
    }

    fn message(&mut self, msg_type: MessageType, from: &[u64], term: u64) -> Message {
        Message { msg_type: msg_type as i32, from: self.rng.pick(from), to: LISTENER, term, ..Message::default() }
    }
}
