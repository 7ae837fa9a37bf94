//! Checks each rule in each phase of a node's life, with scripted peers.
//!
//! A case brings the node into one of the [`PHASES`], and runs one of the [`CHECKS`]. The node must then lead and
//! serve every kind of request, which shows any state that the phase has left behind. Both tables give the first
//! milestone of each row. Nodes 2 and 3 are voters throughout.

mod following;
mod leading;
mod terms;

use design_harness::sim_kit::faults::{Fault, HEALTHY_SYNC};
use design_harness::{Checked, SECOND, World};
use raft_interface::Start;
use raft_interface::eraftpb::ConfChangeType::{AddNode, RemoveNode};
use raft_interface::eraftpb::{Message, MessageType::*};

use crate::cluster::{Event, TICK};
use crate::script::{NODE, Peer, SOON, Script, message, vote_request};
use crate::{catching, reseed, words};

type Row = (u64, &'static str, fn(&mut Script) -> Checked);

const PHASES: &[Row] = &[
    (1, "a follower", |_| Ok(())),
    (1, "a candidate", |script| script.await_campaign(2).map(drop)),
    (1, "a new leader", |script| script.elect(&[2, 3])),
    (1, "a follower that has voted in a very high term", |script| {
        script.ask_vote(vote_request(2, 4_000_000_000, 6, 10), true, "in a new term")?;
        script.ask_vote(vote_request(2, 8_000_000_000, 6, 10), true, "in a new term")
    }),
    (2, "a leader with an uncommitted entry", lead),
    (2, "a leader with a sync in progress", |script| lead(script).and_then(|()| propose_slowly(script).map(drop))),
    (2, "a follower with a sync in progress", |script| receive_slowly(script, first_leader().append(6, 9, 2))),
    (3, "a restarted follower", |script| script.restart()),
    (3, "a restarted leader", |script| lead(script).and_then(|()| script.restart())),
    (4, "a follower with only a snapshot", |script| install(script, first_leader())),
    (4, "restarted with only a snapshot", |script| install(script, first_leader()).and_then(|()| script.restart())),
    (4, "a leader that sends a snapshot", send_snapshot),
    (5, "a leader in a transfer", |script| lead(script).and_then(|()| script.transfer(3))),
    (5, "a candidate in a transfer", |script| {
        script.ask(message(MsgTimeoutNow, 2, 10), MsgRequestVote, "campaign at once", |_| true)
    }),
    (6, "a leader that adds a voter", |script| {
        lead(script)?;
        (0..5).try_for_each(|_| script.cluster.must_propose(NODE).map(drop))?;
        script.cluster.must_change(NODE, AddNode, 5).map(drop)
    }),
    (6, "a follower with an uncommitted conf change", |script| {
        script.replicate(first_leader().changing(7, RemoveNode, 4).append(6, 8, 2), &[8], "for new entries")
    }),
    (6, "a follower with other voters from a snapshot", |script| {
        install(script, first_leader().changing(7, RemoveNode, 4).changing(8, AddNode, 5))
    }),
    (6, "a leader that has removed itself", |script| {
        lead(script)?;
        let index = script.cluster.must_change(NODE, RemoveNode, NODE)?;
        script.commit_with(&[2, 3], index).and_then(|()| script.idle(SOON))
    }),
    (7, "a leader with a pending read", |script| lead(script).and_then(|()| script.cluster.read(NODE).map(drop))),
    (7, "a follower with a pending read", |script| script.cluster.read(NODE).map(drop)),
];

const CHECKS: &[Row] = &[
    (1, "gets requests for its vote", terms::votes),
    (1, "gets messages of an earlier term", terms::ignores_earlier_terms),
    (1, "hears from no leader", terms::keeps_its_timer),
    (1, "finds no majority for its campaign", terms::campaigns_in_vain),
    (1, "is denied a vote in a higher term", |script| terms::adopts(script, MsgRequestVoteResponse)),
    (1, "gets a MsgAppendResponse of a higher term", |script| terms::adopts(script, MsgAppendResponse)),
    (1, "gets a MsgHeartbeatResponse of a higher term", |script| terms::adopts(script, MsgHeartbeatResponse)),
    (5, "gets a MsgTimeoutNow of a higher term", |script| terms::adopts(script, MsgTimeoutNow)),
    (7, "gets a MsgReadIndex of a higher term", |script| terms::adopts(script, MsgReadIndex)),
    (1, "gets only heartbeats from a new leader", |script| following::stays(script, MsgHeartbeat)),
    (2, "gets only entries from a new leader", |script| following::stays(script, MsgAppend)),
    (4, "gets only snapshots from a new leader", |script| following::stays(script, MsgSnapshot)),
    (2, "follows a leader that has its entries", |script| following::matches(script, script.node().view.last)),
    (2, "follows a leader that lacks its last entry", |script| following::matches(script, script.node().view.last - 1)),
    (2, "follows a leader that lacks its uncommitted entries", |script| following::matches(script, 0)),
    (2, "loses its uncommitted entries", |script| following::is_overtaken(script, 0, MsgAppend)),
    (4, "loses its log to a snapshot", |script| following::is_overtaken(script, 0, MsgSnapshot)),
    (4, "gets a snapshot of its log", |script| following::is_overtaken(script, script.node().view.last, MsgSnapshot)),
    (2, "gets every kind of request", leading::takes_requests),
    (3, "restarts", |script| script.restart().and_then(|()| terms::votes(script))),
    (5, "gets MsgTimeoutNow", terms::times_out_now),
    (7, "gets a read after another leader has committed more", following::reads_nothing_stale),
];

pub fn run(world: &mut World<Event>, start: Start, milestone: u64, case: usize) -> Checked<bool> {
    let rows = |table: &'static [Row]| table.iter().filter(move |row| row.0 <= milestone);
    let mut cases = rows(PHASES).flat_map(|phase| rows(CHECKS).map(move |check| (phase, check)));
    let Some(((_, phase, enter), (_, event, check))) = cases.nth(case) else { return Ok(false) };
    reseed(world, world.rng(&format!("case {case} of milestone {milestone}")).next_u64());
    let mut situation = format!("the test makes node {NODE} {phase}");
    let outcome = catching(|| {
        let script = &mut Script::new(world, start, &[1, 2, 3, 4])?;
        script.milestone = milestone;
        script.beat(first_leader().heartbeat(0))?;
        if milestone >= 2 {
            script.commit(&first_leader(), 3);
            script.replicate(first_leader().append(0, 6, 2), &[6], "for new entries")?;
            script.expect_applied(2, "as the leader's commit index")?;
        }
        enter(script)?;
        situation += &format!("; it then {event}");
        check(script)?;
        situation += "; it then has to lead and serve requests";
        leading::serves(script)
    });
    outcome.map(|()| true).map_err(|broken| words::explain(broken, &situation))
}

fn first_leader() -> Peer {
    Peer::new(2, 10, &[3, 3, 7, 7, 10, 10, 10, 10, 10])
}

fn is_voter(script: &Script) -> bool {
    script.node().machine.voters.contains(&NODE)
}

fn leads(script: &Script) -> bool {
    script.node().leads() && is_voter(script)
}

fn lead(script: &mut Script) -> Checked {
    script.elect(&[2, 3])?;
    script.commit_with(&[2, 3], 7)?;
    let index = script.cluster.must_propose(NODE)?;
    script.acknowledge(2, index)
}

/// Node 4 has an empty log. It rejects every `MsgAppend`, except that one from index 0 is lost.
fn send_snapshot(script: &mut Script) -> Checked {
    lead(script)?;
    script.cluster.compact(NODE)?;
    let snapshot = script.poll(10 * SECOND / TICK, |script| {
        while let Some(append) = script.take(|sent| sent.msg_type() == MsgAppend && sent.to == 4 && sent.index > 0) {
            script.send(Message { reject: true, index: append.index, ..message(MsgAppendResponse, 4, script.term) });
        }
        script.take(|sent| sent.msg_type() == MsgSnapshot && sent.to == 4)
    })?;
    script.require("send a snapshot to node 4, which needs compacted entries", snapshot.is_some())?;
    script.idle(SOON)
}

fn install(script: &mut Script, leader: Peer) -> Checked {
    script.commit(&leader, 9);
    script.replicate(script.snapshot(&leader, 9), &[9], "for a snapshot")?;
    script.expect_applied(9, "by restoring the snapshot")
}

/// The syncs that start during `work` are still in progress when the next messages arrive.
fn with_slow_disk<T>(script: &mut Script, work: impl FnOnce(&mut Script) -> T) -> T {
    script.cluster.world.inject(&Fault::SetDisk { store: NODE, sync_micros: TICK / 3 });
    let result = work(script);
    script.cluster.world.inject(&Fault::SetDisk { store: NODE, sync_micros: HEALTHY_SYNC });
    result
}

fn propose_slowly(script: &mut Script) -> Checked<u64> {
    with_slow_disk(script, |script| script.cluster.must_propose(NODE))
}

fn receive_slowly(script: &mut Script, append: Message) -> Checked {
    let last = script.node().view.last;
    script.send(append);
    with_slow_disk(script, |script| script.poll(SOON, |script| (script.node().view.last > last).then_some(())))
        .map(drop)
}
