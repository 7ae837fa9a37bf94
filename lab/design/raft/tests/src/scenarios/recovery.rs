//! Milestone 3: recovery from crashes.

use design_harness::sim_kit::faults::Fault;
use design_harness::{Checked, MILLISECOND, World};
use raft_interface::Start;

use crate::cluster::{Cluster, Event, TICK};
use crate::script::{Peer, Script, vote_request};
use crate::workload::{ALL_FAULTS, Request};

pub fn remembers_its_promises(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[1, 2, 3])?;
    script.ask_vote(vote_request(2, 10, 0, 0), true, "to the first candidate of a term")?;
    script.restart()?;
    script.ask_vote(vote_request(3, 10, 0, 0), false, "to a second candidate of the term, even after a restart")?;
    let leader = Peer::new(2, 10, &[10, 10, 10]).padded(1, script.cluster.size);
    let last = leader.log.len() as u64;
    script.commit(&leader, last - 1);
    script.replicate(leader.append(0, last, last - 1), &[last], "for new entries")?;
    script.restart()?;
    script.depose(Peer::new(3, 5, &[]).heartbeat(0))?;
    script.beat(leader.heartbeat(last - 1))?;
    script.expect_applied("raft-61", last - 1, "again, because the restart reset the state machine")?;
    // A rejected request changes the term, and the vote comes in a later write.
    script.ask_vote(vote_request(3, 20, last - 1, 10), false, "to a log that is shorter than the one on its disk")?;
    script.ask_vote(vote_request(2, 20, last, 10), true, "to an equal log")?;
    script.elect(&[3])?;
    script.restart()?;
    script.await_campaign(2).map(drop)
}

pub fn survives_power_failures(world: &mut World<Event>, start: Start) -> Checked {
    let mut cluster = Cluster::of_at_least(world, start, 1)?;
    let voters = cluster.voters();
    for round in 0..4 {
        for &store in &voters {
            let sync_micros = cluster.rng.within(200..=4 * MILLISECOND);
            cluster.world.inject(&Fault::SetDisk { store, sync_micros });
        }
        let leader = cluster.replicate(&voters, 2)?;
        for number in 0..4 {
            cluster.must_propose(leader)?;
            if number == round {
                cluster.load(leader)?;
            }
            let pause = cluster.rng.below(2 * MILLISECOND);
            cluster.run_for(pause)?;
        }
        cluster.world.inject(&Fault::CrashAll { down: TICK });
        cluster.run_for(2 * TICK)?;
    }
    let leader = cluster.recover()?;
    if voters.len() >= 5 { meets_an_old_follower(&mut cluster, leader) } else { Ok(()) }
}

/// A follower acknowledges entries that are then replaced everywhere else. It returns when their author leads again.
fn meets_an_old_follower(cluster: &mut Cluster, author: u64) -> Checked {
    let follower = cluster.pick(&cluster.voters_except(author));
    let (others, mut leader) = (cluster.voters_except(follower), author);
    cluster.world.inject(&Fault::Partition { side: [author, follower].into() });
    (0..3).try_for_each(|_| cluster.must_propose(author).map(drop))?;
    cluster.run_for(3 * TICK)?;
    cluster.crash(follower)?;
    for _ in 0..10 {
        cluster.isolate(leader);
        cluster.replicate(&Vec::from_iter(others.iter().copied().filter(|&id| id != leader)), 3)?;
        cluster.world.inject(&Fault::Reconnect);
        leader = cluster.replicate(&others, 1)?;
        if leader == author {
            break;
        }
    }
    cluster.recover().map(drop)
}

pub fn recovers_under_faults(world: &mut World<Event>, start: Start) -> Checked {
    Cluster::of_at_least(world, start, 1)?.run_under_faults(ALL_FAULTS, &[(Request::Propose, 1)])
}
