//! Milestone 2: log replication.

use design_harness::sim_kit::faults::Fault;
use design_harness::{Checked, World};
use raft_interface::eraftpb::{Message, MessageType::*};
use raft_interface::{ELECTION_TICKS, Start};

use crate::cluster::{Cluster, Event, TICK};
use crate::script::{NODE, Peer, SOON, Script, is_from_leader, message, vote_request};
use crate::workload::{NO_CRASHES, Request};

pub fn follower_matches_the_leader(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[1, 2, 3, 4, 5])?;
    let first = Peer::new(2, 10, &[3, 3, 10, 10, 10, 10]);
    script.expect_rejection(first.append(2, 4, 0), 0, 0)?;
    script.replicate(first.append(0, 5, 0), &[5], "for new entries")?;
    script.replicate(first.append(0, 3, 0), &[3], "for a delayed message, and keep the later entries")?;
    script.expect_rejection(first.append(6, 6, 0), 5, 10)?;
    let accepted = script.cluster.propose(NODE)?;
    script.check("raft-51", "reject proposals as a follower", accepted.is_none())?;

    let second = Peer::new(3, 20, &[3, 3, 7, 7, 20, 20]);
    script.commit(&second, 5);
    script.expect_rejection(second.append(4, 6, 5), 2, 3)?;
    // Its sender leads again, and would take an index in the response for an acknowledgement.
    script.depose(Peer::new(3, 7, &[]).heartbeat(0))?;
    script.replicate(second.append(1, 2, 5), &[2], "because its later entries may not be the leader's")?;
    script.expect_applied("raft-59", 2, "as the last entry that it knows to match")?;
    script.replicate(second.append(2, 4, 5), &[4], "after it replaced the conflicting entries")?;
    script.replicate(second.append(4, 6, 5), &[6], "for new entries")?;
    script.expect_applied("raft-59", 5, "as the leader's commit index")?;
    script.replicate(second.append(1, 2, 1), &[2, 5], "for a delayed message")?;
    script.commit(&second, 6);
    script.beat(second.heartbeat(6))?;
    script.expect_applied("raft-61", 6, "as a heartbeat's commit index")
}

pub fn votes_for_up_to_date_logs(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[1, 2, 3])?;
    script.replicate(Peer::new(2, 10, &[3, 7, 7]).append(0, 3, 0), &[3], "for new entries")?;
    script.ask_vote(vote_request(3, 20, 9, 3), false, "to a longer log that ends in an earlier term")?;
    script.ask_vote(vote_request(3, 30, 2, 7), false, "to a shorter log that ends in the same term")?;
    script.ask_vote(vote_request(3, 40, 3, 7), true, "to an equal log")?;
    script.ask_vote(vote_request(3, 50, 2, 8), true, "to a shorter log that ends in a later term")?;
    script.await_campaign(2).map(drop)
}

/// The commit invariants do most of the checking here.
pub fn leader_commits_safely(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::of_at_least(world, start, 2)?;
    let (peers, majority) = (script.peers(), script.majority());
    script.replicate(Peer::new(2, 10, &[10, 10]).append(0, 2, 0), &[2], "for new entries")?;
    script.elect(&majority)?;
    script.expect_empty_entry(3)?;
    // Figure 8 of the paper: entries of an earlier term are on a majority, and the leader's own is on a minority.
    let mut acknowledgements = Vec::from_iter(majority.iter().flat_map(|&peer| [(peer, 1), (peer, 2)]));
    acknowledgements.extend(majority[1..].iter().map(|&peer| (peer, 3)));
    if script.cluster.world.seed() % 12 >= 6 {
        script.cluster.rng.shuffle(&mut acknowledgements);
    }
    acknowledgements.into_iter().try_for_each(|(peer, index)| script.acknowledge(peer, index))?;
    script.idle(SOON)?;
    peers.iter().for_each(|&peer| script.send(Message { index: 3, ..message(MsgAppendResponse, peer, 10) }));
    script.idle(SOON)?;
    script.commit_with(&majority, 3)?;
    script.idle(SOON)?;
    script.clear();
    script.cluster.must_propose(NODE)?;
    let is_outdated = |sent: &Message| is_from_leader(sent) && sent.to == 2 && sent.commit < 3;
    script.tolerate(|script| {
        script.forbid("raft-130", "send node 2 its commit index in each MsgAppend and MsgHeartbeat", SOON, is_outdated)
    })?;
    // The followers have the entry before the leader's own disk does.
    script.cluster.world.inject(&Fault::SetDisk { store: NODE, sync_micros: SOON * TICK });
    let index = script.cluster.must_propose(NODE)?;
    majority.iter().try_for_each(|&peer| script.acknowledge(peer, index))?;
    script.idle(SOON)?;
    script.expect_applied("raft-2", index, "when its own sync completes the majority")?;
    script.cluster.world.heal();
    acknowledges_in_parts(&mut script)?;
    leads_again(&mut script)
}

/// A minority acknowledges entries that the next leader replaces. Those acknowledgements count in no later term.
fn leads_again(script: &mut Script) -> Checked {
    let (peers, majority, committed) = (script.peers(), script.majority(), script.node().view.last);
    // The node and node 2 must leave a majority for another leader.
    let [_, _, _, .., successor] = peers[..] else { return Ok(()) };
    let last = (0..3).try_fold(0, |_, _| script.cluster.must_propose(NODE))?;
    script.acknowledge(2, last)?;
    let terms = [vec![script.term; committed as usize], vec![script.term + 1]].concat();
    let append = Peer::new(successor, script.term + 1, &terms).append(committed, committed + 1, committed);
    script.replicate(append, &[committed + 1], "for its new leader")?;
    script.elect(&majority)?;
    let index = script.cluster.must_propose(NODE)?;
    majority[1..].iter().try_for_each(|&peer| script.acknowledge(peer, index))?;
    script.idle(SOON)?;
    script.commit_with(&[2], index)
}

/// The followers acknowledge every prefix of a batch, in a random order.
fn acknowledges_in_parts(script: &mut Script) -> Checked {
    let batch = (0..4).map(|_| script.cluster.must_propose(NODE)).collect::<Checked<Vec<_>>>()?;
    let mut parts = Vec::from_iter(script.peers().into_iter().flat_map(|peer| batch.iter().map(move |&at| (peer, at))));
    script.cluster.rng.shuffle(&mut parts);
    parts.into_iter().try_for_each(|(peer, index)| {
        script.acknowledge(peer, index)?;
        let committed = script.cluster.observer.ledger.last_index();
        script.tolerate(|script| script.expect_applied("raft-63", committed, "when a majority has it"))
    })
}

pub fn leader_follows_hints(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[1, 2, 3])?;
    // Node 3 has six entries of term 9. So its hint is 6, even when it rejects index 6.
    let terms = [&[9; 5][..], &[10; 94]].concat();
    script.replicate(Peer::new(2, 10, &terms).append(0, 99, 0), &[99], "for new entries")?;
    script.elect(&[3])?;
    let is_append = |sent: &Message| sent.msg_type() == MsgAppend && sent.to == 3;
    for _ in 0..10 {
        let append = script.expect("raft-64", "send node 3 the entries that it lacks", ELECTION_TICKS, is_append)?;
        // The rejection alone has to make the node continue.
        script.is_quiet = append.index > 5;
        if append.index <= 5 {
            // The rejected messages gave node 3 nothing, but further batches may have arrived with this one.
            let mut end = append.index + append.entries.len() as u64;
            while let Some(batch) = script.take(|sent| is_append(sent) && sent.index <= end) {
                end = end.max(batch.index + batch.entries.len() as u64);
            }
            script.received.insert((script.term, 3), end);
            return script.commit_with(&[3], 100);
        }
        let response = message(MsgAppendResponse, 3, script.term);
        script.send(Message { reject: true, index: append.index, reject_hint: 6, log_term: 9, ..response });
    }
    Err(script
        .failure("raft-64", "continue at most at `reject_hint`, and below the rejected `index`; ten attempts failed"))
}

pub fn replicates_commands(world: &mut World<Event>, start: Start) -> Checked {
    let mut cluster = Cluster::of_at_least(world, start, 1)?;
    let voters = cluster.voters();
    let leader = cluster.await_leader(&voters)?;
    for burst in [1, 1, 20] {
        let index = (0..burst).try_fold(0, |_, _| cluster.must_propose(leader))?;
        cluster.await_applied(&voters, index)?;
    }
    // The leader must notice by itself that its last messages were lost.
    cluster.isolate(leader);
    let index = cluster.must_propose(leader)?;
    cluster.run_for(2 * TICK)?;
    cluster.world.heal();
    cluster.await_applied(&voters, index)
}

pub fn repairs_divergent_logs(world: &mut World<Event>, start: Start) -> Checked {
    let mut cluster = Cluster::of_at_least(world, start, 3)?;
    let mut leader = cluster.replicate(&cluster.voters(), 1)?;
    for _ in 0..3 {
        cluster.isolate(leader);
        for _ in 0..cluster.rng.within(1..=30) {
            cluster.must_propose(leader)?;
        }
        let count = cluster.rng.within(1..=30);
        leader = cluster.replicate(&cluster.voters_except(leader), count)?;
    }
    cluster.recover().map(drop)
}

pub fn replicates_under_faults(world: &mut World<Event>, start: Start) -> Checked {
    Cluster::of_at_least(world, start, 1)?.run_under_faults(NO_CRASHES, &[(Request::Propose, 1)])
}
