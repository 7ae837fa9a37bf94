//! Notes what each node receives, and checks that what it sends is true and durable.
//!
//! A node may hold a message for a sync, and enter a later term in the meantime. Its disk then says nothing about the
//! message any more, so the checks against the disk apply to messages of the disk's term only.

use design_harness::sim_kit::view::PeerRole;
use design_harness::{Broken, Checked};
use raft_interface::eraftpb::{Message, MessageType::*};

use super::Observer;
use crate::machine::Machine;
use crate::words;

fn violation(rule: &'static str, id: u64, message: &Message, reason: impl AsRef<str>) -> Checked {
    Err(Broken::safety(rule, format!("node {id} sent {}\nbut {}", words::message(message), reason.as_ref())))
}

impl Observer {
    /// The message is about to be delivered.
    pub(crate) fn received(&mut self, message: &Message) -> Checked {
        let &Message { from, to, term, index, log_term, reject, .. } = message;
        let node = self.node(to);
        match message.msg_type() {
            MsgRequestVote if (log_term, index) >= (node.disk.written.last_term(), node.view.last) => {
                node.eligible.insert((term, from));
            }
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
        self.check_envelope(id, message)?;
        if matches!(message.msg_type(), MsgRequestPreVote | MsgRequestPreVoteResponse) {
            // A pre-vote promises nothing, so only scripted tests judge it.
            return Ok(());
        }
        self.check_durable(id, message)?;
        self.rules.hear(id, message)?;
        if message.commit_term > 0 || matches!(message.msg_type(), MsgAppend | MsgHeartbeat) {
            self.claims_commit(id, message.commit, "sent the commit")?;
        }
        let node = &self.nodes[&id];
        let is_grant = message.msg_type() == MsgRequestVoteResponse && !message.reject;
        if is_grant && !node.eligible.contains(&(message.term, message.to)) {
            let reason = "it has no request in that term from that node with a log as up to date as its own";
            return violation("R-VOTE-LOG", id, message, reason);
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
                violation("D-MESSAGE", id, message, reason)
            }
            MsgAppend | MsgHeartbeat | MsgSnapshot | MsgTimeoutNow | MsgReadIndexResp => {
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

    fn check_envelope(&self, id: u64, message: &Message) -> Checked {
        let reason = match message.msg_type() {
            _ if message.from != id => format!("its `from` is {}", message.from),
            _ if message.to == id || message.to == 0 => "`to` must be another node".to_owned(),
            MsgReadIndex | MsgReadIndexResp if message.entries.len() != 1 => "it must have one entry".to_owned(),
            MsgReadIndex => return Ok(()),
            _ if message.term == 0 => "`term` must be the sender's term, which is at least 1".to_owned(),
            MsgRequestVote
            | MsgRequestVoteResponse
            | MsgRequestPreVote
            | MsgRequestPreVoteResponse
            | MsgAppend
            | MsgAppendResponse
            | MsgHeartbeat
            | MsgHeartbeatResponse
            | MsgSnapshot
            | MsgTimeoutNow
            | MsgReadIndexResp => return Ok(()),
            _ => "the protocol has no message of that type".to_owned(),
        };
        violation("D-MESSAGE", id, message, reason)
    }

    fn check_durable(&self, id: u64, message: &Message) -> Checked {
        let disk = &self.nodes[&id].disk;
        let (durable, index) = (&disk.durable, message.index);
        let vote = durable.0.hard_state.vote;
        let is_durable = || match disk.written.term_at(index).filter(|_| disk.written.term() == message.term) {
            Some(term) => durable.holds(index, term),
            None => index <= durable.last_index(),
        };
        let after_crash = match message.msg_type() {
            _ if durable.term() > message.term => return Ok(()),
            _ if durable.term() < message.term => format!("its term would be {}", durable.term()),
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
        violation("R-PERSIST", id, message, reason)
    }

    fn check_leader_message(&self, id: u64, message: &Message) -> Checked {
        let (node, to) = (&self.nodes[&id], message.to);
        let (log, acknowledged) = (&node.disk.written, node.acknowledged.get(&to).copied().unwrap_or(0));
        let is_from_log = || {
            let is_own = |(index, entry)| index <= log.snapshot_index() || log.entry(index) == Some(entry);
            log.holds(message.index, message.log_term) && (message.index + 1..).zip(&message.entries).all(is_own)
        };
        let reason = match (message.msg_type(), &message.snapshot) {
            (MsgAppend, _) if !is_from_log() => {
                "`index`, `log_term` and `entries` are not an entry of its written log and the entries after it"
                    .to_owned()
            }
            (MsgHeartbeat, _) if message.commit > acknowledged => {
                format!("node {to} has acknowledged only index {acknowledged} in this term, and may have other entries")
            }
            (MsgReadIndexResp, _) if message.index > self.ledger.last_index() => {
                "that index is not committed".to_owned()
            }
            (MsgSnapshot, None) => "it has no snapshot".to_owned(),
            (MsgSnapshot, Some(snapshot)) if !Machine::from_snapshot(snapshot).voters.contains(&to) => {
                format!("node {to} is not among the snapshot's voters; send a current snapshot")
            }
            (MsgSnapshot, Some(snapshot)) => return self.ledger.check_snapshot(id, "sent", snapshot),
            _ => return Ok(()),
        };
        violation("D-MESSAGE", id, message, reason)
    }

    fn check_acknowledgement(&self, id: u64, message: &Message) -> Checked {
        let leader = self.nodes.get(&message.to).filter(|leader| leader.leads() && leader.view.term == message.term);
        let is_acknowledgement = message.msg_type() == MsgAppendResponse && !message.reject;
        match (leader, self.nodes[&id].disk.written.term_at(message.index)) {
            (Some(leader), Some(term)) if is_acknowledgement && !leader.disk.written.holds(message.index, term) => {
                violation("D-MESSAGE", id, message, format!("its entry there, of term {term}, is not the leader's"))
            }
            _ => Ok(()),
        }
    }
}
