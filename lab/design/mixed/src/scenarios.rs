//! The graded scenarios. A node's id decides its implementation, so a node keeps it across restarts.
//!
//! Each scenario makes every implementation lead while the others follow, and fails if one never does.

use design_harness::{Checked, World};
use raft_interface::eraftpb::ConfChangeType::{AddNode, RemoveNode};
use raft_interface::{Host, Node, Start, Stored};
use test_design_raft::cluster::{Cluster, Event};
use test_design_raft::progress::LONGEST_TIMEOUT;
use test_design_raft::workload::{ALL_FAULTS, EVERYTHING, Request};

use crate::{raft_core_node, raft_crate_node};

/// Nodes 1, 4 and 7 run the solution; 2, 5 and 8 raft-core; 3, 6 and 9 the `raft` crate; and so on.
pub fn start(solution: Start, id: u64, stored: Stored, host: &mut dyn Host) -> Box<dyn Node> {
    [raft_crate_node::start, solution, raft_core_node::start][id as usize % 3](id, stored, host)
}

fn name(id: u64) -> &'static str {
    ["the raft crate", "your solution", "raft-core"][id as usize % 3]
}

/// Isolates one leader after the other, until a node of the same implementation as `like` wins an election. That node
/// must then have all voters apply a command.
fn elect(cluster: &mut Cluster, like: u64) -> Checked<u64> {
    for _ in 0..100 {
        let leader = cluster.replicate(&cluster.voters(), 1)?;
        if name(leader) == name(like) {
            return Ok(leader);
        }
        cluster.isolate(leader);
        cluster.await_leader(&cluster.voters_except(leader))?;
        cluster.world.heal();
    }
    Err(cluster.stuck("L-LEADER", format!("{} won none of 100 elections", name(like))))
}

/// Makes `target` the leader by a transfer. It must then have all voters apply a command.
fn transfer(cluster: &mut Cluster, target: u64) -> Checked {
    let (leader, voters) = (cluster.await_stable_leader()?, cluster.voters());
    cluster.transfer_leader(leader, target)?;
    let what = format!("node {target} ({}) to take over from node {leader} ({})", name(target), name(leader));
    let has_taken_over = |cluster: &Cluster| cluster.leader_of(&voters).is_some_and(|(leader, _)| leader == target);
    cluster.wait("L-CONF", &what, LONGEST_TIMEOUT, has_taken_over)?;
    if cluster.replicate(&voters, 1)? != target {
        return Err(cluster.stuck("D-STABLE", format!("node {target} was deposed although no fault occurred")));
    }
    Ok(())
}

/// Every implementation wins an election with the votes of the others, and replicates to them.
pub fn each_wins_an_election(world: &mut World<Event>, start: Start) -> Checked {
    let mut cluster = Cluster::new(world, start, 3)?;
    (1..=3).try_for_each(|like| elect(&mut cluster, like).map(drop))
}

/// Every implementation transfers its leadership to both others, and serves their reads.
pub fn transfers_and_reads(world: &mut World<Event>, start: Start) -> Checked {
    let mut cluster = Cluster::new(world, start, 3)?;
    for target in [1, 2, 3, 1, 3, 2, 1] {
        transfer(&mut cluster, target)?;
        cluster.read_everywhere()?;
    }
    Ok(())
}

/// The solution sends a snapshot to both libraries, and receives one from each.
pub fn snapshots_cross(world: &mut World<Event>, start: Start) -> Checked {
    let mut cluster = Cluster::new(world, start, 3)?;
    for (leader, lagging) in [(1, 2), (1, 3), (2, 1), (3, 1)] {
        transfer(&mut cluster, leader)?;
        cluster.crash(lagging)?;
        cluster.replicate(&cluster.voters_except(lagging), 5)?;
        cluster.snapshots_to_lose = 1;
        cluster.compact(leader)?;
        cluster.recover()?;
        if cluster.snapshots_to_lose > 0 {
            cluster.world.record(cluster.stuck("L-SNAPSHOT", format!("node {lagging} caught up without a snapshot")));
        }
    }
    Ok(())
}

/// Every implementation adds a node of another, and then removes itself.
pub fn conf_changes_cross(world: &mut World<Event>, start: Start) -> Checked {
    let mut cluster = Cluster::new(world, start, 3)?;
    for (leader, new) in [(1, 5), (2, 6), (3, 4)] {
        transfer(&mut cluster, leader)?;
        for (kind, id) in [(AddNode, new), (RemoveNode, leader)] {
            let Some(index) = cluster.propose_conf_change(leader, kind, id)? else {
                return Err(
                    cluster.stuck("L-CONF", format!("node {leader} has applied its log, but rejected a conf change"))
                );
            };
            if kind == AddNode {
                cluster.add_node(id)?;
            }
            cluster.await_applied(&[leader, id], index)?;
        }
        cluster.recover()?;
    }
    Ok(())
}

/// Each implementation leads when the faults begin, on a third of the seeds, and all lead after they end.
fn under_faults(world: &mut World<Event>, start: Start, size: u64, requests: &[(Request, u64)]) -> Checked {
    let mut cluster = Cluster::new(world, start, size)?;
    let first = cluster.rng.within(1..=3);
    transfer(&mut cluster, first)?;
    cluster.run_under_faults(ALL_FAULTS, requests)?;
    cluster.voters().into_iter().try_for_each(|voter| transfer(&mut cluster, voter))
}

/// One node of each implementation replicates and compacts under all faults.
pub fn replicates_under_faults(world: &mut World<Event>, start: Start) -> Checked {
    under_faults(world, start, 3, &[(Request::Propose, 3), (Request::Compact, 1)])
}

/// A group that starts with five nodes gets all requests under all faults.
pub fn everything_under_faults(world: &mut World<Event>, start: Start) -> Checked {
    under_faults(world, start, 5, EVERYTHING)
}
