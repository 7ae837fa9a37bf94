//! Milestone 6: membership changes.

use design_harness::{Checked, World};
use raft_interface::Start;
use raft_interface::eraftpb::ConfChangeType::{AddNode, RemoveNode};
use raft_interface::eraftpb::{Message, MessageType::*};

use crate::basic::uses;
use crate::cluster::{Cluster, Event};
use crate::progress::PATIENCE;
use crate::script::{NODE, Peer, SOON, Script, TIMEOUT, is_campaign, message, vote_request};
use crate::workload::{ALL_FAULTS, Request};

/// The commit invariants check that the leader waits for the majority that is in force.
pub fn leader_changes_its_majority(world: &mut World<Event>, start: Start) -> Checked {
    if world.seed() % 5 == 1 {
        return shrinks_under_its_successor(Script::new(world, start, &[1, 2, 3, 4, 5])?);
    }
    let mut script = Script::new(world, start, &[1, 2, 3])?;
    script.elect(&[2])?;
    script.expect_empty_entry(1)?;
    script.commit_with(&[2], 1)?;
    let addition = script.cluster.must_change(NODE, AddNode, 4)?;
    script.cluster.load(NODE)?;
    let second = script.cluster.propose_conf_change(NODE, AddNode, 5)?;
    script.require("raft-101", "reject a conf change until it has applied the previous one", second.is_none())?;
    let early = script.cluster.propose(NODE)?;
    script.acknowledge(2, addition)?;
    script.expect_applied("raft-63", addition, "when two of the three old voters have it")?;
    // The new voter does not have the entries that precede its addition either.
    script.acknowledge(2, early.unwrap_or(addition))?;

    let index = script.cluster.must_propose(NODE)?;
    script.acknowledge(2, index)?;
    script.idle(SOON)?;
    script.acknowledge(4, index)?;
    script.expect_applied("raft-63", index, "when three of four voters have it")?;

    let removal = script.cluster.must_change(NODE, RemoveNode, 3)?;
    let index = script.cluster.must_propose(NODE)?;
    script.acknowledge(2, index)?;
    script.acknowledge(4, removal)?;
    script.expect_applied("raft-105", index, "because after the removal of node 3, nodes 1 and 2 are a majority")?;

    let removal = script.cluster.must_change(NODE, RemoveNode, NODE)?;
    // The removed node's acknowledgement no longer counts.
    script.send(Message { index: removal, ..message(MsgAppendResponse, 3, script.term) });
    script.idle(SOON)?;
    script.commit_with(&[2], removal)?;
    script.idle(SOON)?;
    script.clear();
    let is_active = |sent: &Message| matches!(sent.msg_type(), MsgAppend | MsgHeartbeat | MsgRequestVote);
    script.forbid("raft-106", "neither lead nor campaign after it has applied its own removal", TIMEOUT, is_active)
}

/// Removals turn a minority that had acknowledged the node's entries into a majority. D-COMMIT fails if it counts them.
fn shrinks_under_its_successor(mut script: Script) -> Checked {
    script.elect(&[2, 3])?;
    let last = (0..4).try_fold(0, |_, _| script.cluster.must_propose(NODE))?;
    script.acknowledge(2, last)?;
    let term = script.term + 1;
    let successor = Peer::new(3, term, &[term; 5]).changing(2, RemoveNode, 5).changing(3, RemoveNode, 4);
    script.commit(&successor, 3);
    script.replicate(successor.append(0, 5, 3), &[5], "for its new leader")?;
    script.expect_applied("raft-59", 3, "as the leader's commit index")?;
    script.idle(SOON)
}

pub fn joins_a_group(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[2, 3, 4])?;
    script.forbid("raft-107", "not campaign, because it is not a voter", TIMEOUT, is_campaign)?;
    let (size, pad) = (script.cluster.size, script.cluster.size.padding());
    script.ask_vote(
        vote_request(5, 10, pad + 3, 3),
        true,
        "even if it knows neither itself nor the candidate as a voter",
    )?;
    let leader = Peer::new(5, 10, &[3, 3, 3, 10]).changing(2, AddNode, 5).changing(3, AddNode, NODE).padded(1, size);
    script.commit(&leader, pad + 2);
    script.replicate(
        leader.append(0, pad + 4, pad + 2),
        &[pad + 4],
        "even for a leader that it does not know as a voter",
    )?;
    script.forbid(
        "raft-107",
        "not campaign before it has applied the conf change that adds it",
        TIMEOUT,
        is_campaign,
    )?;
    script.commit(&leader, pad + 3);
    script.beat(leader.heartbeat(pad + 3))?;
    script.expect_applied("raft-61", pad + 3, "as a heartbeat's commit index")?;
    script.await_campaign(5).map(drop)
}

pub fn restarts_with_the_right_voters(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[1, 2, 3])?;
    let leader = Peer::new(2, 10, &[10, 10, 10]).changing(2, AddNode, 4).changing(3, AddNode, 5);
    let leader = [3, 2, 1].into_iter().fold(leader, |leader, index| leader.padded(index, script.cluster.size));
    let part = script.cluster.size.padding() + 1;
    script.commit(&leader, part + 1);
    for end in [part, 3 * part] {
        let append = leader.append(script.node().view.last, end, part + 1);
        script.replicate(append, &[end], "for new entries")?;
    }
    script.restart()?;
    if script.cluster.rng.chance(500) {
        script.send(message(MsgTimeoutNow, 2, 10));
    }
    // Nodes 2, 4 and 5 may have applied both changes, and would then be a majority without nodes 1 and 3.
    let term = script.await_campaign(3)?;
    script.expect("raft-31", "ask node 4 for its vote too", SOON, |sent| is_campaign(sent) && sent.to == 4)?;
    script.send(message(MsgRequestVoteResponse, 3, term));
    script.send(message(MsgRequestVoteResponse, 5, term));
    let must = "count votes among nodes 1 to 4: its log has two conf changes, so the first is committed";
    script.forbid("raft-103", must, SOON, |sent| matches!(sent.msg_type(), MsgAppend | MsgHeartbeat))?;
    script.grant(&[4])?;
    let accepted = script.cluster.propose_conf_change(NODE, AddNode, 6)?;
    script.require(
        "raft-101",
        "reject a conf change while its log has one of an earlier leader that is not applied",
        accepted.is_none(),
    )
}

pub fn grows_and_shrinks(world: &mut World<Event>, start: Start) -> Checked {
    let mut cluster = Cluster::new(world, start, 1)?;
    cluster.replicate_load(&[1])?;
    for id in 2..=7 {
        let leader = cluster.replicate(&cluster.voters(), 2)?;
        // The leader's last snapshot is older than the conf change, so the new node cannot use it.
        if id > 2 && uses(6, 4) {
            cluster.compact(leader)?;
        }
        let index = cluster.must_change(leader, AddNode, id)?;
        cluster.add_node(id)?;
        cluster.await_applied(&Vec::from_iter(1..=id), index)?;
    }
    for size in (2..=7).rev() {
        let leader = cluster.replicate(&cluster.voters(), 2)?;
        let removed = if size > 2 { leader } else { cluster.voters_except(leader)[0] };
        let index = cluster.must_change(leader, RemoveNode, removed)?;
        if size == 3 {
            cluster.load(leader)?;
        }
        cluster.await_applied(&[leader], index)?;
        if removed == leader {
            // A removed leader keeps running until it has a successor.
            if !cluster.run_until(PATIENCE, |cluster| cluster.leader_of(&cluster.voters()).is_some())? {
                let what = format!("for 10 s after the removal of node {leader}, none of the voters led the others");
                cluster.record(cluster.stuck("L-LEADER", what).rule("raft-106"));
            }
        }
        cluster.shut_down(removed)?;
    }
    cluster.recover().map(drop)
}

pub fn changes_voters_under_faults(world: &mut World<Event>, start: Start) -> Checked {
    let requests = [(Request::Propose, 8), (Request::Compact, 2), (Request::ConfChange, 2)];
    Cluster::of_at_least(world, start, 1)?.run_under_faults(ALL_FAULTS, &requests)
}
