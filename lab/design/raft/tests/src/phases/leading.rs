//! The checks of requests.

use design_harness::Checked;
use raft_interface::ELECTION_TICKS;
use raft_interface::eraftpb::ConfChangeType::{AddNode, RemoveNode};
use raft_interface::eraftpb::{Message, MessageType::*};

use super::{leads, propose_slowly, supporters};
use crate::cluster::TICK;
use crate::script::{NODE, SOON, Script, TIMEOUT, message, read_request};
use crate::size::Size;

fn transfers(script: &Script) -> bool {
    leads(script) && script.transfer_term == script.term
}

pub fn takes_requests(script: &mut Script) -> Checked {
    let (accepts, milestone) = (leads(script) && !transfers(script), script.milestone);
    if script.uses(4) {
        (0..2).try_for_each(|_| script.cluster.compact(NODE))?;
    }
    if script.uses(5) && !transfers(script) {
        for target in [NODE, 0, u64::MAX].into_iter().chain((!accepts).then_some(3)) {
            script.cluster.transfer_leader(NODE, target)?;
            let accepted = script.cluster.propose(NODE)?;
            script.require("raft-88", &format!("start no transfer to node {target}"), accepted.is_some() == accepts)?;
        }
    }
    let accepted = script.cluster.propose(NODE)?;
    script.require(
        if transfers(script) { "raft-89" } else { "raft-51" },
        "accept a proposal exactly if it leads and makes no transfer",
        accepted.is_some() == accepts,
    )?;
    if script.uses(6) && !(accepts && script.node().pending_conf_changes().is_empty()) {
        for (kind, id) in [(AddNode, 9), (RemoveNode, 3)] {
            let accepted = script.cluster.propose_conf_change(NODE, kind, id)?;
            script.require(
                "raft-89",
                "reject a conf change if it rejects proposals, or has one pending",
                accepted.is_none(),
            )?;
        }
    }
    if milestone >= 7
        && leads(script)
        && script.node().disk.written.term_at(script.node().view.commit) == Some(script.term)
    {
        reads(script, &script.majority())?;
    } else if milestone >= 7 && !leads(script) {
        [0, script.node().view.term].into_iter().for_each(|term| script.send(read_request(3, term, "misdirected")));
        let is_reaction = |sent: &Message| sent.entries.first().is_some_and(|entry| entry.data == "misdirected");
        script
            .tolerate(|script| script.forbid("raft-119", "ignore MsgReadIndex unless it leads", SOON, is_reaction))?;
    }
    // This call may end the transfer or be ignored.
    if transfers(script) { script.cluster.transfer_leader(NODE, NODE) } else { Ok(()) }
}

/// Random peers that are a bare majority with the node.
fn quorum(script: &mut Script) -> Vec<u64> {
    let mut peers = script.peers();
    script.cluster.rng.shuffle(&mut peers);
    peers[..peers.len().div_ceil(2)].to_vec()
}

/// Nodes that were removed, or are not added yet.
fn outsiders(script: &Script) -> Vec<u64> {
    (3..=5).filter(|id| script.uses(6) && !script.peers().contains(id)).collect()
}

pub fn serves(script: &mut Script) -> Checked {
    if !script.cluster.voters().contains(&NODE) {
        let accepted = script.cluster.propose(NODE)?;
        return script.require("raft-106", "reject proposals after its removal", accepted.is_none());
    } else if transfers(script) {
        script.idle(TIMEOUT)?;
        script.expect_aborted_transfer()?;
    } else if !leads(script) {
        wins(script)?;
    }
    if script.milestone >= 2 {
        commits(script)?;
    }
    if script.uses(4) {
        script.cluster.compact(NODE)?;
    }
    if script.uses(6) {
        let last = script.peers().into_iter().fold(0, u64::max);
        // The large id equals node 2's in its lower 32 bits.
        let is_large = script.cluster.size == Size::Long && last < 1 << 32;
        for (kind, id) in [(RemoveNode, last), (AddNode, if is_large { (1 << 32) + 2 } else { last + 10 })] {
            let index = script.cluster.must_change(NODE, kind, id)?;
            script.commit_with(&script.peers().into_iter().filter(|&peer| peer != id).collect::<Vec<_>>(), index)?;
        }
    }
    if script.milestone >= 7 {
        let quorum = quorum(script);
        reads(script, &quorum)?;
    }
    if script.uses(5) { aborts_a_transfer(script) } else { Ok(()) }
}

/// R-VOTE-QUORUM fails if the node leads before the last vote.
fn wins(script: &mut Script) -> Checked {
    let (term, peers, quorum) = (script.await_campaign(2)?, script.peers(), quorum(script));
    for &peer in &peers[1..] {
        let is_request = |sent: &Message| (sent.msg_type(), sent.to, sent.term) == (MsgRequestVote, peer, term);
        script.tolerate(|script| {
            let request = script.expect("raft-31", &format!("ask node {peer} for its vote too"), SOON, is_request)?;
            script.check(
                "raft-96",
                "leave the context empty in an election after a timeout",
                request.context.is_empty(),
            )
        })?;
    }
    quorum[1..].iter().chain(&outsiders(script)).for_each(|&id| script.send(message(MsgRequestVoteResponse, id, term)));
    script.idle(1)?;
    let index = script.node().view.last + 1;
    script.grant(&quorum[..1])?;
    if script.milestone >= 2 { script.expect_empty_entry(index) } else { Ok(()) }
}

/// R-COMMIT-QUORUM fails if the node commits before the last acknowledgement, or before its own sync.
fn commits(script: &mut Script) -> Checked {
    // A pending conf change may remove any other peer.
    let quorum = if script.node().pending_conf_changes().is_empty() { quorum(script) } else { supporters(script) };
    let index = propose_slowly(script)?;
    script.acknowledge(quorum[0], index)?;
    // Delayed responses take nothing back.
    let response = message(MsgAppendResponse, quorum[0], script.term);
    script.send(Message { index: index - 1, reject: true, reject_hint: 2, log_term: 3, ..response.clone() });
    [index - 1, 0].into_iter().for_each(|index| script.send(Message { index, ..response.clone() }));
    script.step()?;
    script.commit_with(&quorum[1..], index)
}

fn reads(script: &mut Script, quorum: &[u64]) -> Checked {
    let context = script.cluster.read(NODE)?;
    let is_ready = |script: &Script| script.cluster.read_indexes.contains_key(&context);
    for response in script.echo(&quorum[1..], 2)? {
        script.send(Message { from: quorum[0], term: script.term - 1, ..response.clone() });
        outsiders(script).into_iter().for_each(|from| script.send(Message { from, ..response.clone() }));
    }
    script.idle(1)?;
    script.require(
        "raft-114",
        "not confirm a read with a minority, an earlier term or a node outside the group",
        !is_ready(script),
    )?;
    for _ in 0..50 {
        if !is_ready(script) {
            script.echo(quorum, 1)?;
        }
    }
    script.require("raft-121", "serve a read when a majority responds to its heartbeats", is_ready(script))
}

fn aborts_a_transfer(script: &mut Script) -> Checked {
    script.acknowledge(2, script.node().view.last)?;
    script.clear();
    script.is_quiet = true;
    script.transfer(2)?;
    let started = script.cluster.world.now();
    let must = "send MsgTimeoutNow at once to a target that has its whole log";
    script.tolerate(|script| {
        script.expect("raft-91", must, 2, |sent| sent.msg_type() == MsgTimeoutNow && sent.to == 2)
    })?;
    script.is_quiet = false;
    let wait = |script: &mut Script, ticks: u64| {
        script.poll(ticks, |script| (script.cluster.world.now() >= started + ticks * TICK).then_some(()))
    };
    wait(script, ELECTION_TICKS - 1)?;
    let accepted = script.cluster.propose(NODE)?;
    script.check("raft-92", "reject proposals for at least 10 ticks of a transfer", accepted.is_none())?;
    wait(script, TIMEOUT)?;
    script.expect_aborted_transfer()
}
