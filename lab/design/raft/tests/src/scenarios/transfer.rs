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
    script.forbid("ignore a MsgTimeoutNow of an earlier term", SOON, |sent| sent.msg_type() == MsgRequestVote)?;
    let must = "campaign in term 11 at once, with the context CAMPAIGN_TRANSFER";
    let is_forced = |sent: &Message| sent.term == 11 && sent.context == CAMPAIGN_TRANSFER;
    script.ask(message(MsgTimeoutNow, 2, 10), MsgRequestVote, must, is_forced)?;
    script.require("skip the pre-vote after MsgTimeoutNow", !script.uses_pre_vote)?;
    let is_next = |sent: &Message| sent.msg_type() == MsgRequestVote && sent.term == 12;
    let next = script.expect("campaign again when its election timeout has passed", TIMEOUT, is_next)?;
    script.require("leave the context empty in an election that its own timeout started", next.context.is_empty())
}

pub fn leader_prepares_and_aborts(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[1, 2, 3])?;
    script.elect(&[3])?;
    let index = script.cluster.must_propose(NODE)?;
    script.acknowledge(3, index)?;
    // The target has every committed entry, but not the last one.
    script.acknowledge(2, index)?;
    let index = script.cluster.must_propose(NODE)?;
    script.idle(SOON)?;
    script.cluster.transfer_leader(NODE, 2)?;
    let is_order = |sent: &Message| sent.msg_type() == MsgTimeoutNow;
    script.forbid("send no MsgTimeoutNow before the target has acknowledged the whole log", 2, is_order)?;
    let accepted = script.cluster.propose(NODE)?;
    script.require("reject proposals during a transfer", accepted.is_none())?;
    script.acknowledge(3, index)?;
    script.forbid("send no MsgTimeoutNow when another follower has the whole log", 1, is_order)?;
    script.acknowledge(2, index)?;
    script.is_quiet = true;
    script
        .expect("send MsgTimeoutNow once the target has the whole log", SOON, |sent| is_order(sent) && sent.to == 2)?;
    script.is_quiet = false;
    script.idle(TIMEOUT)?;
    let accepted = script.cluster.propose(NODE)?;
    script.require("abort a transfer whose target does not campaign, and accept proposals again", accepted.is_some())
}

pub fn transfers_the_leadership(world: &mut World<Event>, start: Start) -> Checked {
    let mut cluster = Cluster::of_at_least(world, start, 2)?;
    let voters = cluster.voters();
    for round in 0..6 {
        let leader = cluster.replicate(&voters, 1)?;
        let target = cluster.pick(&cluster.voters_except(leader));
        if round % 2 == 1 {
            cluster.must_propose(leader)?;
        }
        cluster.must_transfer(leader, target)?;
    }
    cluster.replicate(&voters, 1).map(drop)
}

pub fn transfers_under_faults(world: &mut World<Event>, start: Start) -> Checked {
    let requests = [(Request::Propose, 8), (Request::Compact, 1), (Request::Transfer, 2)];
    Cluster::of_at_least(world, start, 1)?.run_under_faults(ALL_FAULTS, &requests)
}
