//! Milestone 1: leader election.

use design_harness::{Checked, SECOND, World};
use raft_interface::eraftpb::{Message, MessageType::*};
use raft_interface::{Bytes, ELECTION_TICKS, HEARTBEAT_TICKS, Start};

use crate::cluster::{Cluster, Event, TICK};
use crate::script::{NODE, Peer, SOON, Script, TIMEOUT, is_campaign, is_from_leader, message, vote_request};
use crate::workload::{FAULT_PHASE, NO_CRASHES};

pub fn times_out_at_random(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[1, 2, 3])?;
    script.tolerate(|script| {
        script.forbid("raft-27", "not campaign within ten ticks of its start", ELECTION_TICKS - 2, is_campaign)
    })?;
    script.await_campaign(2)?;
    let mut timeouts = Vec::new();
    for _ in 0..12 {
        let (term, since) = (script.term, script.cluster.world.now());
        script.await_campaign(2)?;
        script.check("raft-31", "increase its term by one for each election", script.term == term + 1)?;
        timeouts.push((script.cluster.world.now().as_micros() - since.as_micros() + TICK / 2) / TICK);
    }
    let must = format!("draw a new timeout of 10 to 19 ticks for each election; its timeouts were {timeouts:?}");
    let is_random = timeouts.iter().any(|&ticks| ticks != timeouts[0]);
    script.require("raft-26", &must, is_random && timeouts.iter().all(|&ticks| ticks >= ELECTION_TICKS - 1))
}

pub fn votes_once_per_term(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[1, 2, 3])?;
    let request = |from, term| message(MsgRequestVote, from, term);
    script.ask_vote(request(2, 10), true, "to the first candidate of a term")?;
    script.ask_vote(request(3, 10), false, "to a second candidate of the term")?;
    script.ask_vote(request(2, 10), true, "again to the candidate that has it")?;
    script.beat(Peer::new(2, 10, &[]).heartbeat(0))?;
    script.ask_vote(vote_request(3, 10, 0, 0), false, "to a rival of the leader that it has elected")?;
    script.ask_vote(vote_request(3, 20, 0, 0), true, "in a new term")?;
    let term = script.await_campaign(2)?;
    script.ask_vote(request(3, term), false, "in a term in which it is a candidate")?;
    script.beat(Peer::new(2, term, &[]).heartbeat(0))?;
    script.ask_vote(vote_request(3, term, 0, 0), false, "in a term in which it was a candidate")
}

/// The vote is granted in a term that the node has already, so only the vote itself can restart the timer.
pub fn a_vote_restarts_the_timer(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[1, 2, 3])?;
    for term in [10, 20, 30] {
        script.ask_vote(vote_request(2, term, 0, 0), true, "to the first candidate of a term")?;
        for _ in 0..3 {
            script.forbid(
                "raft-28",
                "not campaign within ten ticks of granting a vote",
                ELECTION_TICKS - SOON - 2,
                is_campaign,
            )?;
            script.ask_vote(vote_request(2, term, 0, 0), true, "again to the candidate that has it")?;
        }
    }
    Ok(())
}

pub fn counts_each_vote_once(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::of_at_least(world, start, 2)?;
    let peers = script.peers();
    let (too_few, others) = peers.split_at(script.majority().len() - 1);
    let mut earlier = script.await_campaign(2)?;
    others[..too_few.len()].iter().for_each(|&voter| script.send(message(MsgRequestVoteResponse, voter, earlier)));
    // R-VOTE-QUORUM fails if the node leads with votes of its last election, duplicates, denials or delayed votes.
    for reject in [true, false] {
        let term = script.await_campaign(2)?;
        too_few.repeat(2).into_iter().for_each(|voter| script.send(message(MsgRequestVoteResponse, voter, term)));
        script.idle(1)?;
        let response = message(MsgRequestVoteResponse, others[0], if reject { term } else { earlier });
        script.send(Message { reject, ..response });
        script.idle(SOON)?;
        earlier = term;
    }
    // Neither a rival nor the copies of its denial end an election that the node can still win.
    if let [_, .., rival] = *others {
        script.send(message(MsgRequestVote, rival, script.term));
        let denial = Message { reject: true, ..message(MsgRequestVoteResponse, rival, script.term) };
        peers.iter().for_each(|_| script.send(denial.clone()));
        script.step()?;
    }
    script.grant(&others[..1])?;
    for _ in 0..ELECTION_TICKS {
        script.clear();
        let must = "send each follower MsgHeartbeat or MsgAppend every two ticks";
        script.expect("raft-39", must, HEARTBEAT_TICKS + 1, |sent| is_from_leader(sent) && sent.to == 2)?;
    }
    Ok(())
}

pub fn follows_the_highest_term(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[1, 2, 3])?;
    let (leader, deposed) = (Peer::new(2, 10, &[]), Peer::new(3, 5, &[]));
    for round in 0..6 {
        script.beat(Message { context: Bytes::from(vec![b'x'; round]), ..leader.heartbeat(0) })?;
        script.forbid("raft-29", "not campaign while it has a leader", 5, is_campaign)?;
    }
    script.depose(deposed.heartbeat(0))?;
    for _ in 0..TIMEOUT {
        script.send(deposed.heartbeat(0));
        script.idle(1)?;
    }
    script.check(
        "raft-30",
        "campaign when it hears only from a deposed leader",
        script.cluster.node(NODE).view.term > 10,
    )?;
    script.elect(&[2])?;
    script.send(message(MsgAppendResponse, 3, script.term + 10));
    script.idle(SOON)?;
    script.clear();
    script.forbid("raft-6", "step down when a response has a higher term", SOON, is_from_leader)
}

pub fn elects_a_leader(world: &mut World<Event>, start: Start) -> Checked {
    let mut cluster = Cluster::of_at_least(world, start, 2)?;
    let voters = cluster.voters();
    keeps_a_leader(&mut cluster, &voters)
}

fn keeps_a_leader(cluster: &mut Cluster, voters: &[u64]) -> Checked {
    cluster.await_leader(voters)?;
    let elected = cluster.leader_of(voters);
    if cluster.run_until(SECOND, |cluster| cluster.leader_of(voters) != elected)? {
        cluster.record(cluster.stuck("D-STABLE", "a node started an election although no fault occurred"));
    }
    Ok(())
}

pub fn replaces_an_isolated_leader(world: &mut World<Event>, start: Start) -> Checked {
    let mut cluster = Cluster::of_at_least(world, start, 3)?;
    for _ in 0..2 {
        let leader = cluster.await_stable_leader()?;
        cluster.isolate(leader);
        let others = cluster.voters_except(leader);
        keeps_a_leader(&mut cluster, &others)?;
        cluster.world.heal();
    }
    cluster.await_stable_leader().map(drop)
}

pub fn elects_under_faults(world: &mut World<Event>, start: Start) -> Checked {
    let mut cluster = Cluster::of_at_least(world, start, 2)?;
    cluster.world.plan_faults(NO_CRASHES, FAULT_PHASE);
    cluster.run_for(FAULT_PHASE)?;
    cluster.world.heal();
    cluster.await_stable_leader().map(drop)
}
