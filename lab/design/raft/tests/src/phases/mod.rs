//! Checks each rule in each phase of a node's life, with scripted peers.
//!
//! A case brings the node into one of the [`PHASES`], and runs one of the [`CHECKS`]. The node must then lead and
//! serve every kind of request, which shows any state that the phase has left behind. Both tables give the first
//! milestone of each row. A group starts with four to six voters, of which nodes 2, 3 and 6 stay.
//!
//! The cases that are new in a milestone then run again with large inputs.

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
use crate::size::Size;
use crate::{basic, catching, words};

type Row = (u64, &'static str, fn(&mut Script) -> Checked);

const PHASES: &[Row] = &[
    (1, "a follower", |_| Ok(())),
    (1, "a candidate", |script| script.await_campaign(2).map(drop)),
    (1, "a new leader", |script| script.elect(&supporters(script))),
    (1, "a follower that has voted in a very high term", |script| {
        script.ask_vote(vote_request(2, 4_000_000_000, at(script, 6), 10), true, "in a new term")?;
        script.ask_vote(vote_request(2, 8_000_000_000, at(script, 6), 10), true, "in a new term")
    }),
    (2, "a leader with an uncommitted entry", lead),
    (2, "a leader with a sync in progress", |script| lead(script).and_then(|()| propose_slowly(script).map(drop))),
    (2, "a follower with a sync in progress", |script| {
        receive_slowly(script, first_leader(script).append(at(script, 6), at(script, 9), 2))
    }),
    (3, "a restarted follower", |script| script.restart()),
    (3, "a restarted leader", |script| lead(script).and_then(|()| script.restart())),
    (4, "a follower with only a snapshot", |script| install(script, first_leader(script))),
    (4, "restarted with only a snapshot", |script| {
        install(script, first_leader(script)).and_then(|()| script.restart())
    }),
    (4, "a leader that sends a snapshot", send_snapshot),
    (5, "a leader in a transfer", |script| lead(script).and_then(|()| script.transfer(3))),
    (5, "a candidate in a transfer", |script| {
        script.ask(message(MsgTimeoutNow, 2, 10), MsgRequestVote, "raft-93", "campaign at once", |_| true)
    }),
    (6, "a leader that adds a voter", |script| {
        lead(script)?;
        (0..5).try_for_each(|_| script.cluster.must_propose(NODE).map(drop))?;
        script.cluster.must_change(NODE, AddNode, 5).map(drop)
    }),
    (6, "a follower with an uncommitted conf change", |script| {
        let leader = first_leader(script).changing(at(script, 7), RemoveNode, 4);
        script.replicate(leader.append(at(script, 6), at(script, 8), 2), &[at(script, 8)], "for new entries")
    }),
    (6, "a follower with other voters from a snapshot", |script| {
        install(script, first_leader(script).changing(at(script, 7), RemoveNode, 4).changing(at(script, 8), AddNode, 5))
    }),
    (6, "a leader that has removed itself", |script| {
        lead(script)?;
        let index = script.cluster.must_change(NODE, RemoveNode, NODE)?;
        script.commit_with(&script.majority(), index).and_then(|()| script.idle(SOON))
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
    (2, "rejects entries, and gets requests for its vote", |script| following::keeps_its_log(script, MsgAppend)),
    (4, "gets a snapshot of a part of its log, and requests for its vote", |script| {
        following::keeps_its_log(script, MsgSnapshot)
    }),
    (2, "gets every kind of request", leading::takes_requests),
    (3, "restarts", |script| script.restart().and_then(|()| terms::votes(script))),
    (5, "gets MsgTimeoutNow", terms::times_out_now),
    (7, "gets a read after another leader has committed more", following::reads_nothing_stale),
];

pub fn run(world: &mut World<Event>, start: Start, milestone: u64, case: usize) -> Checked<bool> {
    let rows = |table: &'static [Row]| table.iter().filter(move |row| basic::uses(milestone, row.0));
    let small = rows(PHASES).flat_map(|phase| rows(CHECKS).map(move |check| (phase, check)));
    // Milestone 1 has no log.
    let large = small.clone().filter(|(phase, check)| phase.0.max(check.0).max(2) == milestone);
    let (size, inputs) = match case.checked_sub(small.clone().count()) {
        None => (Size::Small, ""),
        Some(number) if number % 7 == 0 => (Size::Wide, "with a command of 2 MiB, "),
        Some(_) => (Size::Long, "with a long log, "),
    };
    let Some(((_, phase, enter), (_, event, check))) = small.chain(large).nth(case) else { return Ok(false) };
    world.reseed(world.rng(&format!("case {case} of milestone {milestone}")).next_u64());
    let voters = &[1, 2, 3, 4, 6, 7][..[4, 4, 5, 6][(world.seed() % 4) as usize]];
    let mut situation = format!("{inputs}the test makes node {NODE} {phase}");
    let outcome = catching(|| {
        let script = &mut Script::new(world, start, voters)?;
        (script.milestone, script.cluster.size) = (milestone, size);
        script.beat(first_leader(script).heartbeat(0))?;
        if milestone >= 2 {
            script.commit(&first_leader(script), 3);
            script.replicate(first_leader(script).append(0, at(script, 6), 2), &[at(script, 6)], "for new entries")?;
            script.expect_applied("raft-59", 2, "as the leader's commit index")?;
        }
        enter(script)?;
        situation += &format!("; it then {event}");
        check(script)?;
        situation += "; it then has to lead and serve requests";
        leading::serves(script)
    });
    outcome.map(|()| true).map_err(|broken| words::explain(broken, &situation))
}

fn first_leader(script: &Script) -> Peer {
    Peer::new(2, 10, &[3, 3, 7, 7, 10, 10, 10, 10, 10]).padded(5, script.cluster.size)
}

/// An index of the first leader's log that comes after its padding.
fn at(script: &Script, index: u64) -> u64 {
    index + script.cluster.size.padding()
}

/// Peers that are a majority with the node, before and after any conf change of a phase.
fn supporters(script: &Script) -> Vec<u64> {
    script.peers().into_iter().filter(|peer| [2, 3, 6].contains(peer)).collect()
}

fn is_voter(script: &Script) -> bool {
    script.node().machine.voters.contains(&NODE)
}

fn leads(script: &Script) -> bool {
    script.node().leads() && is_voter(script)
}

fn lead(script: &mut Script) -> Checked {
    script.elect(&supporters(script))?;
    script.expect_empty_entry(at(script, 7))?;
    script.commit_with(&supporters(script), at(script, 7))?;
    if script.cluster.size == Size::Long {
        script.cluster.load(NODE)?;
    }
    let index = script.cluster.must_propose(NODE)?;
    script.acknowledge(2, index)
}

/// Node 4 has an empty log. It rejects every `MsgAppend`, except that one from index 0 is lost.
fn send_snapshot(script: &mut Script) -> Checked {
    lead(script)?;
    script.cluster.compact(NODE)?;
    script.require("raft-76", "compact its log", script.node().view.truncated > 0)?;
    let snapshot = script.poll(10 * SECOND / TICK, |script| {
        while let Some(append) = script.take(|sent| sent.msg_type() == MsgAppend && sent.to == 4 && sent.index > 0) {
            script.send(Message { reject: true, index: append.index, ..message(MsgAppendResponse, 4, script.term) });
        }
        script.take(|sent| sent.msg_type() == MsgSnapshot && sent.to == 4)
    })?;
    // A leader that still has those entries in memory stalls no follower.
    let has_sent_entries = script.take(|sent| (sent.msg_type(), sent.to, sent.index) == (MsgAppend, 4, 0)).is_some();
    let rule = if has_sent_entries { "raft-76" } else { "raft-78" };
    script.require(rule, "send a snapshot to node 4, which needs compacted entries", snapshot.is_some())?;
    script.idle(SOON)
}

fn install(script: &mut Script, leader: Peer) -> Checked {
    let index = at(script, 9);
    script.commit(&leader, index);
    script.replicate(script.snapshot(&leader, index), &[index], "for a snapshot")?;
    script.expect_applied("raft-82", index, "by restoring the snapshot")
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
