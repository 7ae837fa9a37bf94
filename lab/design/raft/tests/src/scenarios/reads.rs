//! Milestone 7: linearizable reads with ReadIndex.

use design_harness::{Checked, World};
use raft_interface::eraftpb::{Message, MessageType::*};
use raft_interface::{Bytes, Start};

use crate::cluster::{Cluster, Event};
use crate::script::{NODE, Peer, SOON, Script, message, read_request};
use crate::workload::{ALL_FAULTS, Request};

fn is_ready(script: &Script, context: &Bytes) -> bool {
    script.cluster.read_indexes.contains_key(context)
}

pub fn leader_confirms_reads(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::of_at_least(world, start, 2)?;
    let (peers, majority) = (script.peers(), script.majority());
    let earlier = Peer::new(2, 10, &[10, 10]);
    script.commit(&earlier, 2);
    script.replicate(earlier.append(0, 2, 1), &[2], "for new entries")?;
    script.elect(&majority)?;
    let early = script.cluster.read(NODE)?;
    script.send(read_request(2, script.term, "early"));
    script.echo(&majority, 2 * SOON)?;
    script.require(
        "raft-113",
        "serve no read before it has committed an entry of its term",
        !is_ready(&script, &early),
    )?;
    script.forbid("raft-113", "serve no forwarded read before that either", 0, |sent| {
        sent.msg_type() == MsgReadIndexResp
    })?;
    script.expect_empty_entry(3)?;
    script.commit_with(&majority, 3)?;

    let first = script.cluster.read(NODE)?;
    let responses = script.echo(&majority, 2 * SOON)?;
    script.require(
        "raft-2",
        "serve a read when a majority has responded to its heartbeats",
        is_ready(&script, &first),
    )?;

    let second = script.cluster.read(NODE)?;
    responses.into_iter().for_each(|response| script.send(response));
    script.idle(SOON)?;
    script.require(
        "raft-114",
        "not confirm a read with responses to earlier heartbeats",
        !is_ready(&script, &second),
    )?;
    script.echo(&majority[1..], 2 * SOON)?.into_iter().for_each(|response| script.send(response));
    script.idle(SOON)?;
    script.require("raft-114", "not confirm a read with a minority", !is_ready(&script, &second))?;
    script.echo(&peers[peers.len() - majority.len()..], 2 * SOON)?;
    script.require(
        "raft-2",
        "serve a read when a majority has responded to its heartbeats",
        is_ready(&script, &second),
    )?;

    script.send(read_request(2, script.term, "duplicated"));
    let responses = script.echo(&majority, 2 * SOON)?;
    let third = script.cluster.read(NODE)?;
    script.send(read_request(2, script.term, "duplicated"));
    script.idle(SOON)?;
    responses.into_iter().for_each(|response| script.send(response));
    script.idle(SOON)?;
    let must = "not confirm a read with the responses for the first copy of a duplicated MsgReadIndex";
    script.require("raft-120", must, !is_ready(&script, &third))?;
    script.require("raft-112", "append no entry for a read", script.cluster.node(NODE).view.last == 3)
}

pub fn forwards_reads(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[1, 2, 3])?;
    let leader = Peer::new(2, 10, &[10, 10]);
    script.commit(&leader, 2);
    script.ask_vote(message(MsgRequestVote, 3, 10), true, "to the first candidate of a term")?;
    script.replicate(leader.append(0, 2, 1), &[2], "for new entries")?;
    let context = script.cluster.read(NODE)?;
    let is_request =
        |sent: &Message| sent.msg_type() == MsgReadIndex && sent.to == 2 && sent.entries[0].data == context;
    let request = script.expect(
        "raft-116",
        "send its leader a MsgReadIndex with the context in `entries[0].data`",
        SOON,
        is_request,
    )?;
    script.send(Message { index: 2, entries: request.entries, ..message(MsgReadIndexResp, 2, 10) });
    script.idle(SOON)?;
    script.check(
        "raft-117",
        "report the index of MsgReadIndexResp",
        script.cluster.read_indexes.get(&context) == Some(&2),
    )?;

    script.elect(&[3])?;
    script.expect_empty_entry(3)?;
    script.commit_with(&[3], 3)?;
    for term in [script.term, 0] {
        let data = format!("forwarded in term {term}");
        script.echo(&[3], 2 * SOON)?;
        script.send(read_request(3, term, &data));
        let is_response = |sent: &Message| sent.msg_type() == MsgReadIndexResp && sent.entries[0].data == data;
        script.forbid("raft-114", "confirm a forwarded read before it responds", SOON, is_response)?;
        script.echo(&[2, 3], 2 * SOON)?;
        let must =
            format!("respond to a MsgReadIndex of term {term} with a MsgReadIndexResp with its entry and index 3");
        script.tolerate(|script| {
            script.expect("raft-118", &must, SOON, |sent| is_response(sent) && (sent.to, sent.index) == (3, 3))
        })?;
    }
    script.send(read_request(3, 10, "stale"));
    script.echo(&[2, 3], SOON)?;
    let is_served = |sent: &Message| sent.msg_type() == MsgReadIndexResp && sent.entries[0].data == "stale";
    script.forbid("raft-9", "ignore a MsgReadIndex of an earlier term", 1, is_served)
}

pub fn reads_are_fresh(world: &mut World<Event>, start: Start) -> Checked {
    let mut cluster = Cluster::of_at_least(world, start, 1)?;
    let size = cluster.voters().len();
    cluster.replicate_load(&cluster.voters())?;
    let deposed = cluster.replicate(&cluster.voters(), 3)?;
    cluster.read_everywhere()?;
    if size >= 3 {
        cluster.isolate(deposed);
        cluster.replicate(&cluster.voters_except(deposed), 3)?;
        // R-READ fails if the deposed leader serves this read from its own commit index.
        cluster.read(deposed)?;
    }
    if size == 1 {
        // The only voter leads again before it knows what it has committed.
        cluster.crash(deposed).and_then(|()| cluster.restart(deposed))?;
        cluster.await_leader(&[deposed])?;
        cluster.read(deposed)?;
    }
    cluster.recover()?;
    cluster.read_everywhere()
}

pub fn reads_under_faults(world: &mut World<Event>, start: Start) -> Checked {
    let requests = [(Request::Propose, 8), (Request::Read, 12), (Request::Transfer, 1)];
    Cluster::of_at_least(world, start, 1)?.run_under_faults(ALL_FAULTS, &requests)
}
