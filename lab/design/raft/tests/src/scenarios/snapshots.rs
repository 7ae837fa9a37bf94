//! Milestone 4: log compaction and snapshots.

use design_harness::{Checked, World};
use raft_interface::Start;

use crate::cluster::{Cluster, Event, TICK};
use crate::script::{NODE, Peer, Script, vote_request};
use crate::workload::{ALL_FAULTS, Request};

pub fn follower_installs_snapshots(world: &mut World<Event>, start: Start) -> Checked {
    let mut script = Script::new(world, start, &[1, 2, 3, 4, 5])?;
    let size = script.cluster.size;
    let at = |index| index + size.padding();
    script.replicate(Peer::new(2, 10, &[10; 6]).padded(1, size).append(0, at(6), 0), &[at(6)], "for new entries")?;
    let leader = Peer::new(3, 20, &[10, 10, 20, 20, 20, 20, 20, 20, 20]).padded(1, size);
    script.commit(&leader, at(8));
    script.replicate(script.snapshot(&leader, at(4)), &[at(4)], "for a snapshot that conflicts with its log")?;
    script.expect_applied("raft-82", at(4), "by restoring the snapshot")?;
    script.ask_vote(vote_request(4, 20, at(6), 10), false, "to a log that is less up to date than its snapshot")?;
    script.replicate(leader.append(at(4), at(8), at(6)), &[at(8)], "for the entries after the snapshot")?;
    script.expect_applied("raft-59", at(6), "as the leader's commit index")?;
    script.install(&leader, at(5), &[at(6)], "(its commit index) for a delayed snapshot")?;
    script.install(&leader, at(6), &[at(6)], "for a snapshot at its commit index")?;
    script.check("raft-82", "write no snapshot that its commit index covers", script.node().view.truncated == at(4))?;
    script.replicate(
        leader.append(1, at(6), at(2)),
        &[at(6)],
        "for a delayed message whose entries it has compacted",
    )?;
    script.install(&leader, at(7), &[at(7)], "for a snapshot that its log contains")?;
    script.beat(leader.heartbeat(at(8)))?;
    script.expect_applied("raft-61", at(8), "because the acknowledged entries after a snapshot stay")?;
    script.cluster.compact(NODE)?;
    script.replicate(leader.append(at(8), at(8), at(8)), &[at(8)], "when its log is empty after a compaction")?;
    script.restart()?;
    script.replicate(leader.append(at(8), at(9), at(8)), &[at(9)], "after a restart")?;
    script.restart()?;
    script.commit(&leader, at(9));
    script.beat(leader.heartbeat(at(9)))?;
    script.expect_applied("raft-61", at(9), "after a restart")
}

pub fn catches_up_by_snapshot(world: &mut World<Event>, start: Start) -> Checked {
    let mut cluster = Cluster::of_at_least(world, start, 3)?;
    for lost in [0, 2] {
        let leader = cluster.replicate(&cluster.voters(), 3)?;
        let lagging = cluster.pick(&cluster.voters_except(leader));
        cluster.crash(lagging)?;
        let others = cluster.voters_except(lagging);
        cluster.replicate(&others, 10)?;
        if lost > 0 {
            cluster.replicate_load(&others)?;
        }
        others.iter().try_for_each(|&id| cluster.compact(id))?;
        cluster.replicate(&others, 2)?;
        if lost == 0 {
            cluster.replicate_load(&others)?;
        }
        if lost > 0 {
            // After a restart, these nodes have only their disks to serve the lagging node from.
            others.iter().try_for_each(|&id| cluster.crash(id))?;
            // A snapshot that is still on its way must not reach the node after its restart.
            cluster.run_for(TICK)?;
        }
        cluster.snapshots_to_lose = lost;
        cluster.recover()?;
        if cluster.snapshots_to_lose > 0 {
            cluster.record(cluster.stuck("L-SNAPSHOT", format!("node {lagging} caught up without a snapshot")));
        }
    }
    Ok(())
}

pub fn compacts_under_faults(world: &mut World<Event>, start: Start) -> Checked {
    let requests = [(Request::Propose, 2), (Request::Compact, 1)];
    Cluster::of_at_least(world, start, 1)?.run_under_faults(ALL_FAULTS, &requests)
}
