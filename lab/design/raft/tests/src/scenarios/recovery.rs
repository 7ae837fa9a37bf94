//! Milestone 3: recovery from crashes.

use design_harness::sim_kit::faults::Fault;
use design_harness::{Checked, MILLISECOND, World};
use raft_interface::Start;
use raft_interface::eraftpb::MessageType::*;

use crate::cluster::{Cluster, Event, TICK};
use crate::script::{Peer, Script, vote_request};
use crate::workload::{ALL_FAULTS, Request};

pub fn remembers_its_promises(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[1, 2, 3])?;
    script.ask_vote(vote_request(2, 10, 0, 0), true, "to the first candidate of a term")?;
    script.restart()?;
    script.ask_vote(vote_request(3, 10, 0, 0), false, "to a second candidate of the term, even after a restart")?;
    let leader = Peer::new(2, 10, &[10, 10, 10]);
    script.commit(&leader, 2);
    script.replicate(leader.append(0, 3, 2), &[3], "for new entries")?;
    script.restart()?;
    let deposed = Peer::new(3, 5, &[]).heartbeat(0);
    script.ask(deposed, MsgAppendResponse, "tell a deposed leader its term after a restart", |sent| sent.term == 10)?;
    script.beat(leader.heartbeat(2))?;
    script.expect_applied(2, "again, because the restart reset the state machine")?;
    // A rejected request changes the term, and the vote comes in a later write.
    script.ask_vote(vote_request(3, 20, 2, 10), false, "to a log that is shorter than the one on its disk")?;
    script.ask_vote(vote_request(2, 20, 3, 10), true, "to an equal log")?;
    script.elect(&[3])?;
    script.restart()?;
    script.await_campaign(2).map(drop)
}

pub fn survives_power_failures(world: &mut World<Event>, start: Start) -> Checked {
    let size = world.rng("size").within(1..=3);
    let mut cluster = Cluster::new(world, start, size)?;
    let voters = cluster.voters();
    for _ in 0..4 {
        for &store in &voters {
            let sync_micros = cluster.rng.within(200..=4 * MILLISECOND);
            cluster.world.inject(&Fault::SetDisk { store, sync_micros });
        }
        let leader = cluster.replicate(&voters, 2)?;
        for _ in 0..4 {
            cluster.must_propose(leader)?;
            let pause = cluster.rng.below(2 * MILLISECOND);
            cluster.run_for(pause)?;
        }
        cluster.world.inject(&Fault::CrashAll { down: TICK });
        cluster.run_for(2 * TICK)?;
    }
    cluster.recover().map(drop)
}

pub fn recovers_under_faults(world: &mut World<Event>, start: Start) -> Checked {
    Cluster::of_at_least(world, start, 1)?.run_under_faults(ALL_FAULTS, &[(Request::Propose, 1)])
}
