//! The checks in which the node gets a new leader. The expected responses follow from the log that it has written.

use design_harness::Checked;
use design_harness::sim_kit::view::PeerRole;
use raft_interface::eraftpb::Message;
use raft_interface::eraftpb::MessageType::{self, *};

use super::{is_voter, leading, terms};
use crate::script::{NODE, Peer, SOON, Script, is_campaign, vote_request};

/// A leader that has the committed entries, the node's entries up to `shared`, and `added` others. It has won the
/// election in which the node is a candidate, or else a later one.
fn successor(script: &Script, shared: u64, added: usize) -> Peer {
    let (node, ledger) = (script.node(), &script.cluster.observer.ledger);
    let committed = (1..=ledger.last_index()).map(|index| ledger.entry(index));
    let uncommitted = (ledger.last_index() + 1..=shared).filter_map(|index| node.disk.written.entry(index));
    let prefix = Vec::from_iter(committed.chain(uncommitted).cloned());
    let term = node.view.term + if node.view.role == PeerRole::Candidate { 0 } else { 10 };
    let mut terms = vec![term; prefix.len() + added];
    if prefix.last().is_some_and(|entry| entry.term == 7) {
        // Entries older than the node's, so that its hints have to skip some.
        terms[prefix.len()..][..added / 2].fill(8);
    }
    let mut leader = Peer::new(3, term, &terms);
    leader.log[..prefix.len()].clone_from_slice(&prefix);
    leader
}

/// Each type of message from a leader restarts the timer, even if the node rejects it or has no use for it.
pub fn stays(script: &mut Script, kind: MessageType) -> Checked {
    let (leader, last) = (successor(script, script.node().view.last, 1), script.node().view.last);
    let was_candidate = leader.term == script.node().view.term;
    let requests = match kind {
        MsgAppend => vec![leader.append(last + 1, last + 1, 0), leader.append(1, 1, 0), leader.append(last, last, 0)],
        MsgSnapshot => vec![script.snapshot(&leader, 2)],
        // A heartbeat's `index` has no meaning.
        _ => vec![Message { index: 99, context: (0..=u8::MAX).cycle().take(300).collect(), ..leader.heartbeat(0) }],
    };
    for request in requests.iter().flat_map(|request| [request; 5]).cloned() {
        match kind {
            MsgHeartbeat => script.beat(request)?,
            _ => script.ask(request, MsgAppendResponse, "raft-56", "respond in its leader's term", |sent| {
                sent.term == leader.term
            })?,
        }
        script.forbid("raft-29", "not campaign while it has a leader", 5, |sent| {
            is_campaign(sent) && sent.term > leader.term
        })?;
    }
    if was_candidate {
        script.ask_vote(vote_request(2, leader.term, 9999, 10), false, "in a term in which it was a candidate")?;
    }
    if script.milestone >= 7 && is_voter(script) {
        let context = script.cluster.read(NODE)?;
        let is_forwarded = |sent: &Message| sent.msg_type() == MsgReadIndex && sent.entries[0].data == context;
        script.tolerate(|script| {
            script.expect("raft-116", "forward a read to its new leader", SOON, |sent| {
                is_forwarded(sent) && sent.to == leader.id
            })
        })?;
    }
    Ok(())
}

/// The node gets random parts of a leader's log and snapshots of it, as if they were delayed, lost and duplicated.
pub fn matches(script: &mut Script, shared: u64) -> Checked {
    let added = script.cluster.pick(&[1, 6, 12]);
    let leader = successor(script, shared, added as usize);
    let end = leader.log.len() as u64;
    script.commit(&leader, end);
    // The node's commit index is between its applied index and this.
    let mut known = script.node().view.commit;
    for _ in 0..24 {
        let (log, applied) = (script.node().disk.written.clone(), script.node().machine.index);
        let rng = &mut script.cluster.rng;
        let index = rng.within(applied.saturating_sub(2)..=end.min(log.last_index() + 2));
        let (last, commit, choice) = (rng.within(index..=end.min(index + 4)), rng.within(0..=end), rng.below(10));
        let append = leader.append(index, last, commit);
        if choice == 0 && script.milestone >= 3 {
            script.restart()?;
        } else if choice == 1 && script.uses(4) {
            script.cluster.compact(NODE)?;
        } else if choice <= 3 && script.uses(4) && index > 0 && script.cluster.voters().contains(&NODE) {
            known = known.max(index);
            let allowed = Vec::from_iter(applied.max(index)..=known);
            script.install(&leader, index, &allowed, "(its commit index) for a snapshot")?;
            script.expect_applied("raft-82", index, "as the index of a snapshot")?;
        } else if choice == 4 {
            script.beat(leader.heartbeat(0))?;
        } else if log.holds(index, append.log_term) {
            let allowed = Vec::from_iter([last].into_iter().chain(applied.max(index + 1)..=known));
            script.replicate(append, &allowed, "for entries that match its log")?;
            if index >= known {
                script.expect_applied(
                    "raft-59",
                    commit.min(last),
                    "as the leader's commit index, within the message",
                )?;
            }
            known = known.max(commit.min(last));
        } else {
            let can_match = |hint| Some((hint, log.term_at(hint).filter(|&term| term <= append.log_term)?));
            let (hint, term) = (0..=index).rev().find_map(can_match).expect("the committed entries match");
            script.expect_rejection(append, hint, term)?;
        }
    }
    let index = (0..=end).rfind(|&at| script.node().disk.written.holds(at, leader.append(at, at, 0).log_term));
    script.replicate(leader.append(index.unwrap_or(0), end, known), &[end], "for the rest of the log")?;
    script.beat(leader.heartbeat(end))?;
    script.expect_applied("raft-61", end, "as a heartbeat's commit index")
}

/// R-VOTE-LOG fails if a rejection or a snapshot makes the node forget entries that it has acknowledged.
pub fn keeps_its_log(script: &mut Script, kind: MessageType) -> Checked {
    let last = script.node().view.last;
    let is_snapshot = kind == MsgSnapshot && is_voter(script);
    let leader = successor(script, if is_snapshot { last } else { last - 1 }, 1);
    let index = script.cluster.observer.ledger.last_index().max(last - 1);
    script.commit(&leader, index);
    if is_snapshot {
        script.install(&leader, index, &[index], "(its commit index) for a snapshot")?;
    } else {
        script.send(leader.append(last, last, 0));
        script.idle(SOON)?;
    }
    terms::votes(script)?;
    is_overtaken(script, 0, MsgAppend)
}

/// One message replaces or commits all that the node has pending.
pub fn is_overtaken(script: &mut Script, shared: u64, kind: MessageType) -> Checked {
    let leader = successor(script, shared, 1);
    let end = leader.log.len() as u64;
    script.commit(&leader, end);
    let is_snapshot = kind == MsgSnapshot && is_voter(script);
    let request = if is_snapshot { script.snapshot(&leader, end) } else { leader.append(end - 1, end, end) };
    script.replicate(request, &[end], "for its new leader")?;
    script.expect_applied("raft-59", end, "as the leader's commit index")
}

/// The node may keep the read until it leads again, but not the index that it had when the read arrived.
pub fn reads_nothing_stale(script: &mut Script) -> Checked {
    let (leader, last) = (successor(script, script.node().view.last, 1), script.node().view.last);
    script.commit(&leader, last + 1);
    let context = script.cluster.read(NODE)?;
    script.replicate(leader.append(last, last + 1, last + 1), &[last + 1], "for a new entry")?;
    leading::serves(script)?;
    let is_fresh = script.cluster.read_indexes.get(&context).is_none_or(|&index| index > last);
    script.require("raft-111", &format!("drop the first read, or give it an index above {last}"), is_fresh)
}
