//! Milestone 5: leader transfer.

use design_harness::{Checked, World};
use raft_interface::eraftpb::{Message, MessageType::*};
use raft_interface::{CAMPAIGN_TRANSFER, Start};

use crate::cluster::{Cluster, Event};
use crate::script::{NODE, Peer, SOON, Script, TIMEOUT, message};
use crate::workload::{ALL_FAULTS, Request};

pub fn target_campaigns_at_once(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[1, 2, 3])?;
    script.replicate(Peer::new(2, 10, &[10]).append(0, 1, 0), &[1], "for new entries")?;
    script.send(message(MsgTimeoutNow, 3, 5));
    script.forbid("raft-9", "ignore a MsgTimeoutNow of an earlier term", SOON, |sent| {
        sent.msg_type() == MsgRequestVote
    })?;
    script.clear();
    script.send(message(MsgTimeoutNow, 2, 10));
    let is_request = |sent: &Message| (sent.msg_type(), sent.term) == (MsgRequestVote, 11);
    let request = script.expect("raft-93", "campaign in term 11 at once", SOON, is_request)?;
    script.check("raft-95", "campaign with the context CAMPAIGN_TRANSFER", request.context == CAMPAIGN_TRANSFER)?;
    script.check("raft-93", "skip the pre-vote after MsgTimeoutNow", !script.uses_pre_vote)?;
    let is_next = |sent: &Message| sent.msg_type() == MsgRequestVote && sent.term == 12;
    let next = script.expect("raft-26", "campaign again when its election timeout has passed", TIMEOUT, is_next)?;
    script.require(
        "raft-96",
        "leave the context empty in an election that its own timeout started",
        next.context.is_empty(),
    )
}

pub fn leader_prepares_and_aborts(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[1, 2, 3])?;
    script.elect(&[3])?;
    script.cluster.load(NODE)?;
    let index = script.cluster.must_propose(NODE)?;
    script.acknowledge(3, index)?;
    // The target has every committed entry, but not the last one.
    script.acknowledge(2, index)?;
    let index = script.cluster.must_propose(NODE)?;
    script.idle(SOON)?;
    script.cluster.transfer_leader(NODE, 2)?;
    let is_order = |sent: &Message| sent.msg_type() == MsgTimeoutNow;
    script.tolerate(|script| {
        script.forbid("raft-91", "send no MsgTimeoutNow before the target has acknowledged the whole log", 2, is_order)
    })?;
    let accepted = script.cluster.propose(NODE)?;
    script.require("raft-89", "reject proposals during a transfer", accepted.is_none())?;
    script.acknowledge(3, index)?;
    script.tolerate(|script| {
        script.forbid("raft-91", "send no MsgTimeoutNow when another follower has the whole log", 1, is_order)
    })?;
    script.acknowledge(2, index)?;
    script.is_quiet = true;
    script.tolerate(|script| {
        script.expect("raft-91", "send MsgTimeoutNow once the target has the whole log", SOON, |sent| {
            is_order(sent) && sent.to == 2
        })
    })?;
    script.is_quiet = false;
    script.idle(TIMEOUT)?;
    script.expect_aborted_transfer()
}

pub fn transfers_the_leadership(world: &mut World<Event>, start: Start) -> Checked {
    let mut cluster = Cluster::of_at_least(world, start, 2)?;
    let voters = cluster.voters();
    cluster.replicate_load(&voters)?;
    for round in 0..6 {
        let leader = cluster.replicate(&voters, 1)?;
        let target = cluster.pick(&cluster.voters_except(leader));
        if round % 2 == 1 {
            cluster.must_propose(leader)?;
        }
        cluster.must_transfer(leader, target)?;
    }
    // A target that is far behind may not catch up in time.
    let leader = cluster.replicate(&voters, 1)?;
    cluster.load(leader)?;
    cluster.transfer_leader(leader, cluster.voters_except(leader)[0])?;
    cluster.recover().map(drop)
}

pub fn transfers_under_faults(world: &mut World<Event>, start: Start) -> Checked {
    let requests = [(Request::Propose, 8), (Request::Compact, 1), (Request::Transfer, 2)];
    Cluster::of_at_least(world, start, 1)?.run_under_faults(ALL_FAULTS, &requests)
}
