//! Milestone 6: membership changes.

use design_harness::{Checked, World};
use raft_interface::Start;
use raft_interface::eraftpb::ConfChangeType::{AddNode, RemoveNode};
use raft_interface::eraftpb::{Message, MessageType::*};

use crate::cluster::{Cluster, Event};
use crate::script::{NODE, Peer, SOON, Script, TIMEOUT, is_campaign, message, vote_request};
use crate::workload::{ALL_FAULTS, Request};

/// The commit invariants check that the leader waits for the majority that is in force.
pub fn leader_changes_its_majority(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[1, 2, 3])?;
    script.elect(&[2])?;
    script.commit_with(&[2], 1)?;
    let addition = script.cluster.must_change(NODE, AddNode, 4)?;
    let second = script.cluster.propose_conf_change(NODE, AddNode, 5)?;
    script.require("reject a conf change until it has applied the previous one", second.is_none())?;
    script.acknowledge(2, addition)?;
    script.expect_applied(addition, "when two of the three old voters have it")?;

    let index = script.cluster.must_propose(NODE)?;
    script.acknowledge(2, index)?;
    script.idle(SOON)?;
    script.acknowledge(4, index)?;
    script.expect_applied(index, "when three of four voters have it")?;

    let removal = script.cluster.must_change(NODE, RemoveNode, 3)?;
    let index = script.cluster.must_propose(NODE)?;
    script.acknowledge(2, index)?;
    script.acknowledge(4, removal)?;
    script.expect_applied(index, "because after the removal of node 3, nodes 1 and 2 are a majority")?;

    let removal = script.cluster.must_change(NODE, RemoveNode, NODE)?;
    // The removed node's acknowledgement no longer counts.
    script.send(Message { index: removal, ..message(MsgAppendResponse, 3, script.term) });
    script.idle(SOON)?;
    script.commit_with(&[2], removal)?;
    script.idle(SOON)?;
    script.clear();
    let is_active = |sent: &Message| matches!(sent.msg_type(), MsgAppend | MsgHeartbeat | MsgRequestVote);
    script.forbid("neither lead nor campaign after it has applied its own removal", TIMEOUT, is_active)
}

pub fn joins_a_group(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[2, 3, 4])?;
    script.forbid("not campaign, because it is not a voter", TIMEOUT, is_campaign)?;
    script.ask_vote(vote_request(5, 10, 3, 3), true, "even if it knows neither itself nor the candidate as a voter")?;
    let leader = Peer::new(5, 10, &[3, 3, 3, 10]).changing(2, AddNode, 5).changing(3, AddNode, NODE);
    script.commit(&leader, 2);
    script.replicate(leader.append(0, 4, 2), &[4], "even for a leader that it does not know as a voter")?;
    script.forbid("not campaign before it has applied the conf change that adds it", TIMEOUT, is_campaign)?;
    script.commit(&leader, 3);
    script.beat(leader.heartbeat(3))?;
    script.await_campaign(5).map(drop)
}

pub fn restarts_with_the_right_voters(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[1, 2, 3])?;
    let leader = Peer::new(2, 10, &[10, 10, 10]).changing(2, AddNode, 4).changing(3, AddNode, 5);
    script.commit(&leader, 2);
    script.replicate(leader.append(0, 3, 2), &[3], "for new entries")?;
    script.restart()?;
    if script.cluster.rng.chance(500) {
        script.send(message(MsgTimeoutNow, 2, 10));
    }
    // Nodes 2, 4 and 5 may have applied both changes, and would then be a majority without nodes 1 and 3.
    let term = script.await_campaign(3)?;
    script.expect("ask node 4 for its vote too", SOON, |sent| is_campaign(sent) && sent.to == 4)?;
    script.send(message(MsgRequestVoteResponse, 3, term));
    script.send(message(MsgRequestVoteResponse, 5, term));
    let must = "count votes among nodes 1 to 4: its log has two conf changes, so the first is committed";
    script.forbid(must, SOON, |sent| matches!(sent.msg_type(), MsgAppend | MsgHeartbeat))?;
    script.grant(&[4])?;
    let accepted = script.cluster.propose_conf_change(NODE, AddNode, 6)?;
    script.require(
        "reject a conf change while its log has one of an earlier leader that is not applied",
        accepted.is_none(),
    )
}

pub fn grows_and_shrinks(world: &mut World<Event>, start: Start) -> Checked {
    let mut cluster = Cluster::new(world, start, 1)?;
    for id in 2..=5 {
        let leader = cluster.replicate(&cluster.voters(), 2)?;
        // The leader's last snapshot is older than the conf change, so the new node cannot use it.
        if id > 2 {
            cluster.compact(leader)?;
        }
        let index = cluster.must_change(leader, AddNode, id)?;
        cluster.add_node(id)?;
        cluster.await_applied(&Vec::from_iter(1..=id), index)?;
    }
    for size in (2..=5).rev() {
        let leader = cluster.replicate(&cluster.voters(), 2)?;
        let removed = if size > 2 { leader } else { cluster.voters_except(leader)[0] };
        let index = cluster.must_change(leader, RemoveNode, removed)?;
        cluster.await_applied(&[leader], index)?;
        if removed == leader {
            // A removed leader keeps running until it has a successor.
            cluster.await_leader(&cluster.voters())?;
        }
        cluster.shut_down(removed)?;
    }
    cluster.recover().map(drop)
}

pub fn changes_voters_under_faults(world: &mut World<Event>, start: Start) -> Checked {
    let requests = [(Request::Propose, 8), (Request::Compact, 2), (Request::ConfChange, 2)];
    Cluster::of_at_least(world, start, 1)?.run_under_faults(ALL_FAULTS, &requests)
}
