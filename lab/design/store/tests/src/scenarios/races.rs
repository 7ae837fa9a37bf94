//! Races between clients' commands and a change of leader. Milestone 1 runs them on a first region, and later
//! milestones on added peers and on the right half of a split.
//!
//! Each needs a region that holds all of [`KEYS`], has a peer on each of three or more stores, and is led by `leader`.

use design_harness::sim_kit::faults::Fault;
use design_harness::{Checked, MILLISECOND};
use eraftpb::MessageType::MsgAppendResponse;
use store_interface::Refusal;

use crate::cluster::{Cluster, ELECTION, LOSE_ALL, TICK};
use crate::scheduler::Goal;
use crate::wire::{holds, is};
use crate::workload::{KEYS, Kind, READS, WRITES, pick};

pub type Race = fn(&mut Cluster, u64) -> Checked;

/// Makes store 3 the leader, checks a follower's refusals, and then one of: the timers, log GC, or a race.
pub fn repeat_earlier_milestones(cluster: &mut Cluster, region_id: u64) -> Checked {
    cluster.change(region_id, Goal::Transfer(3))?;
    cluster.execute(Kind::Get, "b")?;
    cluster.run_for(4 * TICK)?;
    cluster.check_refusal(2, region_id, WRITES, Refusal::NotLeader(Some(3)))?;
    match cluster.rng.below(7) {
        0 => cluster.check_timers(region_id),
        1 => cluster.outgrow_log(&KEYS),
        2 => overwritten_proposals(cluster, 3),
        3 => undecided_proposals(cluster, 3),
        4 => deposed_leader_reads(cluster, 3),
        5 => new_leader_reads(cluster, 3),
        _ => writes_survive(cluster, 3),
    }
}

fn followers(cluster: &Cluster, leader: u64) -> Vec<u64> {
    cluster.stores().into_iter().filter(|&store| store != leader).collect()
}

/// An isolated leader appends writes. Fewer entries of another leader then replace them.
pub fn overwritten_proposals(cluster: &mut Cluster, leader: u64) -> Checked {
    let (region, kind) = (cluster.scheduler.region_of("b").clone(), pick(&mut cluster.rng, WRITES));
    cluster.execute_all(Kind::Put, &KEYS[..2])?;
    cluster.phase("isolates the leader and sends it commands");
    cluster.isolate(leader);
    for key in KEYS {
        cluster.submit(leader, &region, kind, key)?;
    }
    cluster.submit_reads(leader, &region, "e")?;
    cluster.execute(kind, "w")?;
    cluster.run_for(10 * TICK)?;
    let mut others = followers(cluster, leader);
    others.sort_by_key(|&store| cluster.scheduler.leader(region.id) != Some(store));
    let (current, lagging) = others.split_at(others.len().div_ceil(2));
    cluster.unblock();
    lagging.iter().for_each(|&store| cluster.isolate(store));
    cluster.execute(Kind::Put, "t")?;
    // If the old tail reappears, the log ends in an old term, and its peer votes for one that lacks the last write.
    cluster.phase("restarts the old leader, and lets only the lagging followers campaign");
    current.iter().for_each(|&store| cluster.crash(store, LOSE_ALL, None));
    cluster.restart(leader, LOSE_ALL)?;
    cluster.frozen.insert(leader);
    cluster.unblock();
    cluster.run_for(2 * ELECTION)
}

/// A leader replicates writes, and steps down before it learns of the commit.
pub fn undecided_proposals(cluster: &mut Cluster, leader: u64) -> Checked {
    cluster.execute_all(Kind::Put, &KEYS[..2])?;
    cluster.leave_undecided(leader)?;
    cluster.execute(Kind::Scan, "b")?;
    // Long enough, on some seeds, for a store to give up on its proposals.
    let absence = pick(&mut cluster.rng, &[0, 0, 0, 12 * ELECTION]);
    cluster.run_for(absence)
}

/// A deposed leader gets commands that its own data would answer wrongly, and then the confirmation of an older read.
pub fn deposed_leader_reads(cluster: &mut Cluster, leader: u64) -> Checked {
    let region = cluster.scheduler.region_of("b").clone();
    let put = cluster.draw(Kind::Put, "b", &region);
    cluster.execute_exactly(put.clone())?;
    cluster.execute(Kind::Put, "h")?;
    READS.iter().try_for_each(|&kind| cluster.execute(kind, "b"))?;
    cluster.phase("isolates the leader and stops its timer, so that it still believes that it leads");
    cluster.frozen.insert(leader);
    cluster.block(move |sent| sent.to.store == leader);
    let before = cluster.sent.len();
    if cluster.rng.chance(500) {
        cluster.submit(leader, &region, Kind::Get, "b")?;
        cluster.submit(leader, &region, Kind::Scan, "b")?;
    }
    cluster.run_for(TICK)?;
    let confirmations = cluster.sent[before..].to_vec();
    cluster.isolate(leader);
    cluster.execute_all(Kind::Put, &["b", "e"])?;
    cluster.execute(Kind::Delete, "h")?;
    // By the old leader's data, none of these changes anything.
    let mut operations = vec![put, cluster.draw(Kind::Delete, "e", &region)];
    for key in ["b", "e", "h"] {
        operations.extend([Kind::Get, Kind::Scan, Kind::Swap].map(|kind| cluster.draw(kind, key, &region)));
    }
    cluster.rng.shuffle(&mut operations);
    cluster.submit_together(leader, &region, operations)?;
    cluster.deliver_late(leader, &confirmations)?;
    cluster.run_for(2 * TICK)
}

/// The followers do not learn that a write is committed. They get reads as followers, as candidates, and as a leader
/// that cannot commit its empty entry.
pub fn new_leader_reads(cluster: &mut Cluster, leader: u64) -> Checked {
    let region = cluster.scheduler.region_of("b").clone();
    cluster.execute(Kind::Put, "b")?;
    cluster.run_for(2 * TICK)?;
    let (region_id, (term, last)) = (region.id, cluster.wire.replicated[&region.id]);
    cluster.block(move |sent| sent.region_id == region_id && holds(sent, |it| it.term == term && it.commit > last));
    let kind = pick(&mut cluster.rng, WRITES);
    cluster.submit(leader, &region, kind, "b")?;
    cluster.run_for(TICK)?;
    cluster.phase("stops the leader, blocks acknowledgements, and sends reads to the other peers");
    cluster.crash(leader, LOSE_ALL, None);
    cluster.block(|sent| is(sent, MsgAppendResponse));
    for _ in 0..5 {
        followers(cluster, leader).into_iter().try_for_each(|store| cluster.submit_reads(store, &region, "b"))?;
        cluster.run_for(5 * TICK)?;
    }
    Ok(())
}

/// A bare majority commits a write and loses power. A member whose disk is slow must then pass it on to the others.
pub fn writes_survive(cluster: &mut Cluster, leader: u64) -> Checked {
    cluster.execute_all(Kind::Put, &KEYS[..2])?;
    let mut quorum = followers(cluster, leader);
    let absent = quorum.split_off(quorum.len().div_ceil(2));
    quorum.insert(usize::from(cluster.rng.chance(500)), leader);
    let slow = quorum[0];
    absent.iter().for_each(|&store| cluster.isolate(store));
    cluster.world.inject(&Fault::SetDisk { store: slow, sync_micros: 20 * MILLISECOND });
    cluster.write_each(&["b"])?;
    quorum[1..=absent.len()].iter().for_each(|&store| cluster.crash(store, LOSE_ALL, None));
    cluster.restart(slow, LOSE_ALL)?;
    cluster.unblock();
    cluster.execute(Kind::Scan, "b")
}
