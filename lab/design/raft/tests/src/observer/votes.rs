//! Checks votes and elections.
//!
//! A changed vote breaks safety only if it can elect a second leader. It cannot if it goes to the term's leader, if a
//! candidate withdraws the vote for itself, or if the voter has an entry of the term, which no candidate has.

use design_harness::sim_kit::view::PeerRole;
use design_harness::{Broken, Checked};

use super::Observer;

impl Observer {
    /// The node has replaced its written vote for `before`, within one term.
    pub(super) fn changed_vote(&mut self, id: u64, before: u64) -> Checked {
        let view = &self.nodes[&id].view;
        let (term, now) = (view.term, view.vote);
        let details = format!("node {id} changed its vote in term {term} from {before} to {now}");
        self.judge_second_vote(id, term, before, details)
    }

    /// The node has sent its vote for a candidate, which is itself in a request.
    pub(super) fn sent_vote(&mut self, id: u64, term: u64, candidate: u64) -> Checked {
        let first = *self.sent_votes.entry((id, term)).or_insert(candidate);
        if first == candidate {
            return Ok(());
        }
        self.sent_votes.insert((id, term), candidate);
        let details = format!("node {id} voted for both node {first} and node {candidate} in term {term}");
        self.judge_second_vote(id, term, first, details)
    }

    fn judge_second_vote(&mut self, id: u64, term: u64, first: u64, details: String) -> Checked {
        let leader = self.leaders.get(&term).copied();
        // A leader keeps its majority unless one of its own voters leaves it.
        let is_spare = leader.map_or(first == id, |leader| leader != first);
        if is_spare || self.nodes[&id].disk.written.last_term() >= term {
            return self.record(Broken::contract("R-VOTE", details).rule("raft-37"));
        }
        Err(Broken::safety("R-VOTE", details))
    }

    /// Checks a node that has just started an election.
    pub(super) fn check_campaign(&mut self, id: u64) -> Checked {
        let node = &self.nodes[&id];
        let voters = &node.machine.voters;
        let (rule, reason) = match node.pending_conf_changes()[..] {
            [first, second, ..] => {
                ("raft-110", format!("has applied neither of the conf changes at {first} and {second}"))
            }
            _ if !node.electorate.contains(&id) && !voters.contains(&id) => {
                ("raft-107", format!("its voters are {voters:?}"))
            }
            [index] if index <= node.view.commit => {
                ("raft-108", format!("has not applied the committed conf change {index}"))
            }
            _ => return Ok(()),
        };
        self.record(
            Broken::safety("R-CONF-CAMPAIGN", format!("node {id} started an election, but {reason}")).rule(rule),
        )
    }

    pub(super) fn acts_as_leader(&mut self, id: u64) -> Checked {
        let has_no_rival_vote = self.sent_votes.get(&(id, self.nodes[&id].view.term)).is_none_or(|&vote| vote == id);
        let node = self.node(id);
        if node.leads() {
            return Ok(());
        }
        let term = node.view.term;
        let granted = node.votes.iter().filter(|vote| vote.0 == term).map(|vote| vote.1);
        // A candidate may have cleared its vote, as long as no rival has got it.
        let has_own =
            node.view.vote == id || node.view.vote == 0 && node.view.role == PeerRole::Candidate && has_no_rival_vote;
        let votes: Vec<u64> = granted.chain(has_own.then_some(id)).collect();
        let elect = |votes: &[u64]| {
            let has_majority = |all: &[u64]| all.iter().filter(|voter| votes.contains(voter)).count() > all.len() / 2;
            node.machine.voters == [id] || has_majority(&node.electorate) || has_majority(&node.machine.voters)
        };
        if !elect(&votes) {
            let details = format!(
                "node {id} acts as the leader of term {term}, with votes in that term from {votes:?} of the voters \
                 {:?}\n(its own vote counts once it is written, the others once they have arrived)",
                node.machine.voters
            );
            let late = Vec::from_iter(node.late_votes.iter().copied());
            if !elect(&[&votes[..], &late].concat()) {
                return Err(Broken::safety("R-VOTE-QUORUM", details));
            }
            let details = format!("{details}\nvotes of earlier terms from {late:?} would complete the majority");
            return Err(Broken::safety("R-VOTE-QUORUM", details).rule("raft-125"));
        }
        (node.view.role, node.view.leader) = (PeerRole::Leader, id);
        self.leaders.insert(term, id);
        // The only voter is a majority at once.
        self.count_replicas(id)
    }
}
