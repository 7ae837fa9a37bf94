//! Notes what each node receives, and checks that what it sends is true and durable.
//!
//! A node may hold a message for a sync, and enter a later term in the meantime. Its disk then says nothing about the
//! message any more, so the checks against the disk apply to messages of the disk's term only.

use design_harness::sim_kit::view::PeerRole;
use design_harness::{Broken, Checked};
use raft_interface::eraftpb::{
    Entry, Message,
    MessageType::{self, *},
};

use super::Observer;
use crate::machine::Machine;
use crate::words;

const RESPONSES: [MessageType; 3] = [MsgRequestVoteResponse, MsgAppendResponse, MsgHeartbeatResponse];
const OTHER_TYPES: [MessageType; 8] = [
    MsgRequestVote,
    MsgRequestPreVote,
    MsgRequestPreVoteResponse,
    MsgAppend,
    MsgHeartbeat,
    MsgSnapshot,
    MsgTimeoutNow,
    MsgReadIndexResp,
];

fn violation(invariant: &'static str, rule: &str, message: &Message, reason: impl AsRef<str>) -> Broken {
    let details = format!("node {} sent {}\nbut {}", message.from, words::message(message), reason.as_ref());
    Broken::safety(invariant, details).rule(rule)
}

impl Observer {
    /// The message is about to be delivered.
    pub(crate) fn received(&mut self, message: &Message) -> Checked {
        let &Message { from, to, term, index, log_term, reject, .. } = message;
        let node = self.node(to);
        if matches!(message.msg_type(), MsgRequestVote | MsgAppend | MsgHeartbeat | MsgSnapshot) {
            node.response_terms.insert(from, term.max(node.view.term));
        }
        match message.msg_type() {
            MsgRequestVote if (log_term, index) >= (node.disk.written.last_term(), node.view.last) => {
                node.eligible.insert((term, from));
            }
            MsgRequestVoteResponse if !reject && term < node.view.term => drop(node.late_votes.insert(from)),
            MsgAppendResponse if !reject && term < node.view.term => drop(node.late_acknowledged.insert(from, index)),
            MsgRequestVoteResponse if !reject => drop(node.votes.insert((term, from))),
            MsgAppendResponse if !reject && term == node.view.term => {
                let acknowledged = node.acknowledged.entry(from).or_default();
                *acknowledged = index.max(*acknowledged);
                self.count_replicas(to)?;
            }
            // The sender may be a scripted peer, which the observer does not follow.
            MsgAppend | MsgHeartbeat | MsgSnapshot => drop(self.leaders.entry(term).or_insert(from)),
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn sent(&mut self, id: u64, message: &Message) -> Checked {
        if self.only_outcomes || matches!(message.msg_type(), MsgRequestPreVote | MsgRequestPreVoteResponse) {
            // A pre-vote promises nothing, so only scripted tests judge it.
            return Ok(());
        }
        let is_grant = message.msg_type() == MsgRequestVoteResponse && !message.reject;
        let requests = &self.nodes[&id].eligible;
        // A candidate that has campaigned again can no longer win the earlier term.
        if is_grant && requests.iter().any(|&(term, from)| from == message.to && term > message.term) {
            if requests.contains(&(message.term, message.to)) {
                return Ok(());
            }
            return self.record(violation("D-MESSAGE", "raft-3", message, "the request had a later term"));
        }
        self.check_durable(id, message)?;
        if is_grant || message.msg_type() == MsgRequestVote {
            self.sent_vote(id, message.term, if is_grant { message.to } else { id })?;
        }
        if message.commit_term > 0 || matches!(message.msg_type(), MsgAppend | MsgHeartbeat) {
            self.claims_commit(id, message.commit, "sent the commit")?;
        }
        let node = &self.nodes[&id];
        if is_grant && !node.eligible.contains(&(message.term, message.to)) {
            let reason = "it has no request in that term from that node with a log as up to date as its own";
            let is_elected = self.leaders.get(&message.term) == Some(&message.to);
            return self.record(violation(
                "R-VOTE-LOG",
                if is_elected { "raft-37" } else { "raft-38" },
                message,
                reason,
            ));
        }
        if message.term != node.view.term {
            return Ok(());
        }
        let (leader, log) = (self.leaders.get(&message.term).copied(), &node.disk.written);
        match message.msg_type() {
            MsgRequestVote
                if leader.is_none() && (message.index, message.log_term) != (node.view.last, log.last_term()) =>
            {
                let reason = format!("its log ends with index {} of term {}", node.view.last, log.last_term());
                let is_modest = (message.log_term, message.index) < (log.last_term(), node.view.last);
                self.record(violation("D-MESSAGE", if is_modest { "raft-3" } else { "raft-34" }, message, reason))
            }
            // A candidate that sends one takes itself for the leader.
            MsgHeartbeat if node.view.role == PeerRole::Follower && leader.is_some_and(|it| it != id) => {
                self.record(violation("D-MESSAGE", "raft-5", message, "it does not lead"))
            }
            // Any node may start an election at any time.
            MsgTimeoutNow if !node.leads() => {
                self.record(violation("D-MESSAGE", "raft-88", message, "it does not lead"))
            }
            MsgAppend | MsgHeartbeat | MsgSnapshot | MsgReadIndexResp => {
                self.acts_as_leader(id)?;
                self.check_leader_message(id, message)
            }
            MsgAppendResponse | MsgHeartbeatResponse if leader == Some(message.to) => {
                let view = &mut self.node(id).view;
                (view.role, view.leader) = (PeerRole::Follower, message.to);
                self.check_acknowledgement(id, message)
            }
            _ => Ok(()),
        }
    }

    /// Checks the form of a message, and supplies its sender and term if it lacks them, so that the run shows what else
    /// is wrong. Returns whether the message can be delivered.
    pub(crate) fn repair(&mut self, id: u64, message: &mut Message) -> bool {
        // A Raft that cannot elect or replicate without repairs does not work.
        let essential = [MsgRequestVote, MsgRequestVoteResponse, MsgAppend, MsgAppendResponse];
        if self.only_outcomes && essential.contains(&message.msg_type()) {
            return true;
        }
        let (from, node) = (std::mem::replace(&mut message.from, id), &self.nodes[&id]);
        let mut record = |rule, message: &Message, reason: &str| {
            self.recorded.push(violation("D-MESSAGE", rule, message, reason));
        };
        if from != id {
            record("raft-3", message, &format!("its `from` is {from}"));
        }
        let (rule, reason) = match message.msg_type() {
            _ if message.to == id || message.to == 0 => ("raft-3", "`to` must be another node"),
            MsgReadIndex | MsgReadIndexResp if message.entries.len() != 1 => ("raft-116", "it must have one entry"),
            MsgSnapshot if message.snapshot.is_none() => ("raft-79", "it has no snapshot"),
            MsgReadIndex => return true,
            kind if !RESPONSES.contains(&kind) && !OTHER_TYPES.contains(&kind) => {
                ("raft-5", "the protocol has no message of that type")
            }
            _ if message.term > 0 => return true,
            kind => {
                record("raft-3", message, "`term` must be the sender's term, which is at least 1");
                let of_request = node.response_terms.get(&message.to).filter(|_| RESPONSES.contains(&kind));
                message.term = node.disk.durable.term().min(of_request.copied().unwrap_or(u64::MAX));
                if self.holds_for_one_term(message) {
                    self.termless.insert(kind);
                }
                return true;
            }
        };
        record(rule, message, reason);
        false
    }

    /// Whether the message arrives after its term, and the solution sends such messages without one. It must then arrive
    /// without one too, or the repair would hide that its receiver accepts it in any term.
    pub(crate) fn is_late_and_termless(&self, message: &Message) -> bool {
        self.termless.contains(&message.msg_type())
            && message.term < self.nodes[&message.to].view.term
            && self.holds_for_one_term(message)
    }

    fn holds_for_one_term(&self, message: &Message) -> bool {
        match message.msg_type() {
            MsgRequestVoteResponse => !message.reject,
            // Every later leader has the committed entries.
            MsgAppendResponse => !message.reject && message.index > self.ledger.last_index(),
            MsgHeartbeatResponse => !message.context.is_empty(),
            MsgAppend => !message.entries.is_empty(),
            _ => false,
        }
    }

    fn check_durable(&mut self, id: u64, message: &Message) -> Checked {
        let disk = &self.nodes[&id].disk;
        let (durable, index) = (&disk.durable, message.index);
        let vote = durable.0.hard_state.vote;
        let is_durable = || match disk.written.term_at(index).filter(|_| disk.written.term() == message.term) {
            Some(term) => durable.holds(index, term),
            None => index <= durable.last_index(),
        };
        let has_lost = |candidate| self.leaders.get(&message.term).is_some_and(|&leader| leader != candidate);
        let after_crash = match message.msg_type() {
            _ if durable.term() > message.term => return Ok(()),
            _ if durable.term() < message.term => format!("its term would be {}", durable.term()),
            // Another node has won, so this vote no longer matters.
            MsgRequestVote if has_lost(id) => return Ok(()),
            MsgRequestVoteResponse if has_lost(message.to) => return Ok(()),
            MsgRequestVote if vote != id => "it would not have voted for itself".to_owned(),
            MsgRequestVoteResponse if !message.reject && vote != message.to => format!("its `vote` would be {vote}"),
            MsgAppendResponse if !message.reject && !is_durable() => format!(
                "it would not have that entry: its durable log ends with index {} of term {}",
                durable.last_index(),
                durable.last_term()
            ),
            _ => return Ok(()),
        };
        let reason = format!("after a crash now {after_crash} (unsynced writes: {})", disk.unsynced_writes());
        let rule = match message.msg_type() {
            _ if message.reject => "raft-19",
            MsgRequestVote | MsgRequestVoteResponse | MsgAppend => "raft-20",
            MsgAppendResponse if index > 0 => "raft-21",
            _ => "raft-19",
        };
        self.record(violation("R-PERSIST", rule, message, reason))
    }

    fn check_leader_message(&mut self, id: u64, message: &Message) -> Checked {
        let (node, to) = (&self.nodes[&id], message.to);
        let (log, acknowledged) = (&node.disk.written, node.acknowledged.get(&to).copied().unwrap_or(0));
        let is_unwritten = |index, term| index > log.last_index() && term == message.term;
        let is_from_log = || {
            let is_own = |(index, entry): (u64, &Entry)| {
                index <= log.snapshot_index() || log.entry(index) == Some(entry) || is_unwritten(index, entry.term)
            };
            (log.holds(message.index, message.log_term) || is_unwritten(message.index, message.log_term))
                && (message.index + 1..).zip(&message.entries).all(is_own)
        };
        let (rule, reason) = match (message.msg_type(), &message.snapshot) {
            (MsgAppend, _) if !is_from_log() => {
                let reason = "`index`, `log_term` and `entries` are not an entry of its log and the entries after it";
                // No follower has an entry of term 0, so each rejects that message.
                (if message.log_term == 0 && message.index > 0 { "raft-3" } else { "raft-54" }, reason.to_owned())
            }
            (MsgAppend, _) if message.index + message.entries.len() as u64 > log.last_index() => {
                ("raft-23", format!("the log that it has written ends at index {}", log.last_index()))
            }
            (MsgHeartbeat, _) if message.commit > acknowledged => (
                "raft-55",
                format!(
                    "node {to} has acknowledged only index {acknowledged} in this term, and may have other entries"
                ),
            ),
            (MsgReadIndexResp, _) if message.index > self.ledger.last_index() => {
                ("raft-132", "that index is not committed".to_owned())
            }
            (MsgSnapshot, Some(snapshot)) if !Machine::from_snapshot(snapshot).voters.contains(&to) => {
                ("raft-79", format!("node {to} is not among the snapshot's voters; send a current snapshot"))
            }
            (MsgSnapshot, Some(snapshot)) => return self.ledger.check_snapshot(id, "sent", snapshot),
            _ => return Ok(()),
        };
        self.record(violation("D-MESSAGE", rule, message, reason))
    }

    fn check_acknowledgement(&self, id: u64, message: &Message) -> Checked {
        let is_acknowledgement = message.msg_type() == MsgAppendResponse && !message.reject;
        let own = self.nodes[&id].disk.written.term_at(message.index).filter(|&term| term != message.term);
        let Some(term) = own.filter(|_| is_acknowledgement && message.index > 0) else { return Ok(()) };
        let differs = match self.nodes.get(&message.to) {
            Some(leader) => {
                leader.leads() && leader.view.term == message.term && !leader.disk.written.holds(message.index, term)
            }
            // A scripted leader has the entries that were committed up to its term.
            None => (message.index <= self.ledger.last_index())
                .then(|| self.ledger.entry(message.index).term)
                .is_some_and(|committed| committed != term && committed <= message.term),
        };
        let reason = || format!("its entry there, of term {term}, is not the leader's");
        if differs { Err(violation("D-MESSAGE", "raft-126", message, reason())) } else { Ok(()) }
    }
}
