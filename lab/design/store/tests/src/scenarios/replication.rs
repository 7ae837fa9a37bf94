//! Milestone 1: replicated reads and writes on fixed regions.

use design_harness::Checked;
use eraftpb::MessageType::{MsgAppend, MsgRequestVote};
use store_interface::Refusal;

use super::{Setup, is_between, races, region};
use crate::cluster::{ELECTION, LOSE_ALL, TICK};
use crate::size::{Occasion, Size};
use crate::wire::is;
use crate::workload::{ALL_KINDS, KEYS, Kind, WRITES, pick};

fn run_race(setup: Setup, race: races::Race) -> Checked {
    let mut cluster = setup.any_region(3, 3..=7, 0)?;
    race(&mut cluster, 1)?;
    cluster.finish(1)
}

pub fn serves_requests(setup: Setup) -> Checked {
    let mut cluster = setup.any_region(3, 1..=7, 0)?;
    for kind in [Kind::Get, Kind::Swap, Kind::Put, Kind::Swap, Kind::Scan, Kind::Delete, Kind::Get] {
        cluster.execute(kind, "e")?;
    }
    cluster.start_clients(3, 6, ALL_KINDS, 0);
    cluster.await_clients()?;
    cluster.check_history()
}

pub fn routes_requests(setup: Setup) -> Checked {
    let mut cluster = setup.start_small(4, vec![region(1, "", "m", 3), region(2, "m", "", 1)])?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    cluster.execute_all(Kind::Scan, &["b", "n"])?;
    cluster.phase("sends requests to a follower, and to stores without the region");
    cluster.check_refusal(2, 1, WRITES, Refusal::NotLeader(Some(1)))?;
    cluster.check_refusal(2, 2, ALL_KINDS, Refusal::RegionNotFound)?;
    cluster.check_refusal(4, 1, ALL_KINDS, Refusal::RegionNotFound)?;
    cluster.execute_all(Kind::Get, &["b", "n"])?;
    cluster.check_history()
}

pub fn keeps_time(setup: Setup) -> Checked {
    let mut cluster = setup.start_small(3, vec![region(1, "", "m", 3), region(2, "m", "", 3)])?;
    if cluster.rng.chance(500) {
        cluster.restart_all()?;
    }
    cluster.execute_all(Kind::Put, &["b", "n"])?;
    let region_id = cluster.rng.within(1..=2);
    cluster.check_timers(region_id)
}

pub fn overwritten_proposals(setup: Setup) -> Checked {
    run_race(setup, races::overwritten_proposals)
}

pub fn undecided_proposals(setup: Setup) -> Checked {
    run_race(setup, races::undecided_proposals)
}

pub fn deposed_leader_reads(setup: Setup) -> Checked {
    run_race(setup, races::deposed_leader_reads)
}

pub fn new_leader_reads(setup: Setup) -> Checked {
    run_race(setup, races::new_leader_reads)
}

pub fn writes_survive(setup: Setup) -> Checked {
    run_race(setup, races::writes_survive)
}

/// Figure 8 of the paper: a leader's entries are replaced in its own log, but survive on store 2, which commits them.
pub fn replaced_proposals_commit(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(5, 5)?;
    cluster.execute_all(Kind::Put, &KEYS[..2])?;
    cluster.run_for(2 * TICK)?;
    cluster.block(|sent| (sent.from.store <= 2) != (sent.to.store <= 2));
    cluster.block(|sent| sent.from.store > 2 && is(sent, MsgAppend));
    cluster.submit_every_command(1, &cluster.region(1), ["b", "e", "h"])?;
    let Some(append) = cluster
        .await_message(10 * ELECTION, |sent| sent.from.store > 2 && sent.to.store == 1 && is(sent, MsgAppend))?
    else {
        return Err(cluster.stuck("L-LEADER", "stores 3 to 5 elect no leader".to_owned()));
    };
    cluster.phase("lets a new leader's entry reach store 1 only, and then lets only store 2 win an election");
    let successor = append.from.store;
    cluster.deliver_late(1, &[append])?;
    cluster.unblock();
    cluster.isolate(1);
    cluster.isolate(successor);
    cluster.execute(Kind::Scan, "b")?;
    cluster.finish(1)
}

pub fn votes_survive(setup: Setup) -> Checked {
    let mut cluster = match Size::of(setup.world.seed()) {
        Size::Small => setup.open(&[1, 2, 3], vec![region(1, "", "", 3)])?,
        _ => {
            let mut cluster = setup.one_region(3, 3)?;
            cluster.add_inputs(Occasion::Crash, "b")?;
            cluster.run_for(TICK)?;
            cluster.restart_all()?;
            cluster
        }
    };
    // With ticks, store 3 may learn of the term first, so that only its vote changes later.
    if cluster.rng.chance(500) {
        cluster.frozen.insert(3);
    }
    cluster.block(|sent| is_between(sent, 1, 2) || is(sent, MsgRequestVote));
    cluster.ask_for_two_votes(1, |cluster| cluster.restart(3, LOSE_ALL))?;
    cluster.finish(1)
}

/// Regions of one peer, which has no replica to repair it, crash while they write and again while they recover.
pub fn recovers_alone(setup: Setup) -> Checked {
    let mut cluster = setup.two_regions(1, 1)?;
    for (unused, key) in [("e", "n"), ("q", "b"), ("h", "b")] {
        cluster.execute(Kind::Put, key)?;
        cluster.write_unrepeatably(unused)?;
        cluster.plan_repeated_crash(8);
        // The two regions get their commands in one step.
        let requests = ["b", "n"].map(|key| {
            let (region, kind) = (cluster.scheduler.region_of(key).clone(), pick(&mut cluster.rng, ALL_KINDS));
            let operation = cluster.draw(kind, key, &region);
            cluster.request(1, &region, operation)
        });
        cluster.input(1, requests)?;
        cluster.run_for(TICK)?;
        cluster.restart_all()?;
        cluster.submit_reads(1, &cluster.scheduler.region_of(key).clone(), key)?;
        cluster.scan_regions()?;
    }
    cluster.finish(1)
}

pub fn crash_at_every_write(setup: Setup, case: u64) -> Checked<bool> {
    let mut cluster = setup.one_region(3, 3)?;
    cluster.execute_all(Kind::Put, &KEYS[..2])?;
    cluster.write_unrepeatably("k")?;
    let has_crashed = cluster.crash_during(case, |cluster| {
        cluster.execute(Kind::Swap, "b")?;
        cluster.execute(Kind::Delete, "e")?;
        cluster.elect(2)?;
        cluster.execute(Kind::Put, "h")
    })?;
    cluster.finish(1).map(|()| has_crashed)
}

pub fn random_faults(setup: Setup) -> Checked {
    setup.two_regions(3, 3)?.chaos(1)
}
