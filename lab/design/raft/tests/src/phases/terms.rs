//! The checks of terms, votes and timers.

use std::collections::BTreeMap;

use design_harness::{Checked, MILLISECOND, World};
use raft_interface::HEARTBEAT_TICKS;
use raft_interface::eraftpb::Message;
use raft_interface::eraftpb::MessageType::{self, *};

use super::{is_voter, leads};
use crate::cluster::TICK;
use crate::script::{
    NODE, Peer, SOON, Script, TIMEOUT, is_campaign, is_from_leader, message, read_request, vote_request,
};

/// The last index and term of candidates' logs, and whether each is at least as up to date as the node's.
fn candidates(script: &Script) -> Vec<(u64, u64, bool)> {
    let (last, term) = (script.node().view.last, script.node().disk.written.last_term());
    if script.milestone < 2 {
        return vec![(last, term, true)];
    }
    vec![(last - 1, term, false), (last + 9, term - 1, false), (last, term, true), (last - 1, term + 1, true)]
}

pub fn votes(script: &mut Script) -> Checked {
    let mut term = script.node().view.term;
    if script.node().view.vote != 0 {
        script.ask_vote(vote_request(3, term, 9999, term), false, "in a term in which it has voted")?;
    }
    for (index, log_term, grant) in candidates(script) {
        term += 10;
        script.ask_vote(vote_request(3, term, index, log_term), grant, "after it compared the ends of the logs")?;
    }
    script.ask_vote(vote_request(2, term, 9999, term - 1), false, "to a second candidate of the term")
}

pub fn adopts(script: &mut Script, kind: MessageType) -> Checked {
    let term = script.node().view.term + 10;
    let plain = Message {
        reject: matches!(kind, MsgRequestVoteResponse | MsgRequestPreVoteResponse)
            || kind == MsgAppendResponse && script.cluster.rng.chance(500),
        ..message(kind, 3, term)
    };
    script.send(if kind == MsgReadIndex { read_request(3, term, "from a later term") } else { plain });
    script.send(message(MsgHeartbeat, 3, term - 1));
    let has_adopted = script.poll(SOON, |script| (script.node().view.term >= term).then_some(()))?;
    script.require("raft-6", &format!("adopt term {term} from a {kind:?}"), has_adopted.is_some())?;
    script.depose(message(MsgHeartbeat, 3, term - 1))?;
    let view = &script.node().view;
    script.check("raft-6", "clear its vote when it adopts a term", view.term > term || view.vote == 0)
}

/// One message of each type from a term before the node's. Each would have an effect in its term.
fn earlier_messages(script: &Script) -> Vec<Message> {
    let (deposed, view) = (Peer::new(3, 7, &[3, 3, 7, 7, 7]), &script.node().view);
    let mut messages = vec![deposed.heartbeat(0), vote_request(4, view.term - 1, 9999, view.term - 2)];
    for peer in [2, 3] {
        messages.push(message(MsgRequestVoteResponse, peer, view.term - 1));
        messages.push(Message { index: view.last, ..message(MsgAppendResponse, peer, view.term - 1) });
    }
    messages.extend((script.milestone >= 2).then(|| deposed.append(4, 5, 3)));
    messages.extend((script.uses(4)).then(|| script.snapshot(&deposed, 3)));
    messages.extend((script.uses(5)).then(|| message(MsgTimeoutNow, 3, 7)));
    messages
}

pub fn ignores_earlier_terms(script: &mut Script) -> Checked {
    let state = |script: &Script| {
        let view = &script.node().view;
        (view.term, view.vote, view.commit, view.truncated, script.node().disk.written.term_at(5))
    };
    let before = state(script);
    for stale in earlier_messages(script) {
        let must = format!("change nothing for a {:?} of an earlier term", stale.msg_type());
        if is_from_leader(&stale) {
            script.depose(stale)?;
        } else {
            script.send(stale);
            script.step()?;
        }
        script.require("raft-9", &must, state(script) == before)?;
        script.tolerate(|script| {
            script.forbid("raft-9", "ignore responses of an earlier term", 0, |sent| {
                (sent.msg_type(), sent.to, sent.index) == (MsgAppendResponse, 2, 0)
            })
        })?;
    }
    script.idle(1)?;
    script.require("raft-9", "change nothing for messages of an earlier term", state(script) == before)
}

/// Sends the node pre-vote requests, and returns them. Only a solution that sends such requests gets any.
fn gets_pre_vote_requests(script: &mut Script) -> Checked<Vec<Message>> {
    // The node may not have campaigned yet, so another one shows what the solution does.
    let world = &mut World::new(0, 0, None);
    let mut probe = Script::new(world, script.cluster.start, &[1, 2, 3])?;
    probe.await_campaign(2)?;
    if !probe.uses_pre_vote {
        return Ok(Vec::new());
    }
    let (term, vote) = (script.node().view.term, script.node().view.vote);
    let request = |(index, log_term, _)| Message { index, log_term, ..message(MsgRequestPreVote, 3, term + 5) };
    let requests = Vec::from_iter(candidates(script).into_iter().map(request));
    requests.iter().for_each(|request| script.send(request.clone()));
    script.idle(1)?;
    let is_unchanged = (script.node().view.term, script.node().view.vote) == (term, vote);
    script.require("raft-47", "keep its term and vote when it gets a pre-vote request", is_unchanged).map(|()| requests)
}

pub fn keeps_its_timer(script: &mut Script) -> Checked {
    let pre_vote_requests = gets_pre_vote_requests(script)?;
    if leads(script) {
        return sends_heartbeats(script);
    }
    let (term, mut noise) = (script.node().view.term, [earlier_messages(script), pre_vote_requests].concat());
    noise.push(message(MsgHeartbeatResponse, 3, term));
    noise.extend((script.node().view.vote != 0 || script.milestone >= 2).then(|| vote_request(3, term, 0, 0)));
    for _ in 0..TIMEOUT.div_ceil(4) {
        noise.iter().for_each(|message| script.send(message.clone()));
        makes_requests(script)?;
        script.idle(4)?;
    }
    let must =
        "campaign in time if it is a voter: earlier terms, responses, denials and pre-votes do not restart its timer";
    script.check(
        if is_voter(script) { "raft-30" } else { "raft-107" },
        must,
        (script.node().view.term > term) == is_voter(script),
    )
}

fn makes_requests(script: &mut Script) -> Checked {
    if script.milestone >= 2 {
        script.cluster.propose(NODE)?;
    }
    if script.milestone >= 7 { script.cluster.read(NODE).map(drop) } else { Ok(()) }
}

fn sends_heartbeats(script: &mut Script) -> Checked {
    let mut contacts = BTreeMap::from_iter(script.peers().into_iter().map(|peer| (peer, 0)));
    for now in (0..TIMEOUT * TICK).step_by(MILLISECOND as usize) {
        // For a while the node gets requests, and no responses.
        script.is_quiet = (4..8).contains(&(now / TICK));
        if script.is_quiet && now.is_multiple_of(TICK) {
            makes_requests(script)?;
        }
        script.step()?;
        while let Some(sent) = script.take(is_from_leader) {
            contacts.insert(sent.to, now);
        }
        if let Some((peer, _)) = contacts.iter().find(|&(_, at)| now - at > HEARTBEAT_TICKS * TICK + TICK * 3 / 4) {
            return Err(
                script.failure("raft-39", &format!("send node {peer} a MsgHeartbeat or MsgAppend every two ticks"))
            );
        }
    }
    Ok(())
}

/// One peer grants twice and one denies, whether the node asks for votes or for pre-votes.
pub fn campaigns_in_vain(script: &mut Script) -> Checked {
    adopts(script, MsgAppendResponse)?;
    script.clear();
    if !is_voter(script) {
        return script.forbid("raft-107", "not campaign, because it is not a voter", TIMEOUT, is_campaign);
    }
    script.idle(SOON)?;
    script.await_campaign(2)?;
    script.is_quiet = true;
    let (term, end) = (script.term, (script.node().view.last, script.node().disk.written.last_term()));
    let must = "campaign for the next term, with the index and term of its last entry";
    script.expect(if script.uses_pre_vote { "raft-44" } else { "raft-31" }, must, TIMEOUT, |sent| {
        is_campaign(sent) && sent.term == term + 1 && (sent.index, sent.log_term) == end
    })?;
    let (kind, own) =
        if script.uses_pre_vote { (MsgRequestPreVoteResponse, term) } else { (MsgRequestVoteResponse, term + 1) };
    (0..2).for_each(|_| script.send(message(kind, 2, term + 1)));
    script.send(Message { reject: true, ..message(kind, 3, own) });
    script.idle(SOON)?;
    if script.uses_pre_vote {
        let must = "keep its term until a majority has granted its pre-vote, and give the pre-vote up for a leader";
        script.ask(message(MsgHeartbeat, 2, term), MsgHeartbeatResponse, "raft-45", must, |sent| sent.term == term)?;
        script.peers().into_iter().for_each(|peer| script.send(message(kind, peer, term + 1)));
        script.forbid("raft-45", must, SOON, is_campaign)?;
        script.expect("raft-44", "ask for pre-votes again after its next timeout", TIMEOUT, is_campaign)?;
        for (index, log_term, grant) in candidates(script) {
            let request = Message { index, log_term, ..message(MsgRequestPreVote, 3, term + 5) };
            let must = "grant a pre-vote in the request's term to an up-to-date log, and else deny it in its own term";
            script.ask(request, kind, "raft-46", must, |sent| {
                (sent.reject, sent.term) == (!grant, if grant { term + 5 } else { term })
            })?;
        }
        let request = message(MsgRequestPreVote, 3, term - 1);
        script.ask(request, kind, "raft-46", "deny a pre-vote for an earlier term", |sent| {
            sent.reject && sent.term == term
        })?;
        script.require("raft-44", "keep its vote during a pre-vote", script.node().view.vote == NODE)?;
        adopts(script, kind)?;
    }
    script.is_quiet = false;
    let request = Message { index: end.0, log_term: end.1, ..message(MsgRequestVote, 3, term + 20) };
    script.ask_vote(request, true, "when it has heard from no leader for ten ticks")
}

pub fn times_out_now(script: &mut Script) -> Checked {
    // No peer can lead a term that the node has led.
    if script.cluster.observer.leaders.get(&script.node().view.term) == Some(&NODE) {
        script.beat(message(MsgHeartbeat, 2, script.node().view.term + 10))?;
    }
    let order = message(MsgTimeoutNow, 2, script.node().view.term);
    if is_voter(script) && script.node().view.vote != NODE {
        script.ask(order, MsgRequestVote, "raft-93", "campaign at once", |_| true)?;
        let lacks_context = |sent: &Message| sent.msg_type() == MsgRequestVote && sent.context.is_empty();
        return script
            .tolerate(|script| script.forbid("raft-95", "use the context CAMPAIGN_TRANSFER", 1, lacks_context));
    }
    let term = order.term;
    script.send(order);
    script.forbid(
        if is_voter(script) { "raft-94" } else { "raft-107" },
        "ignore MsgTimeoutNow unless it is a follower and a voter",
        SOON,
        |sent| is_campaign(sent) && sent.term > term,
    )
}
