//! The basic run of each milestone, which tells a feature with a mistake from one that is missing.
//!
//! Three nodes use the feature once, and only outcomes are judged. Milestones 4 to 7 do not need each other here.

use std::cell::RefCell;

use design_harness::{Checked, Test, World};
use raft_interface::Start;
use raft_interface::eraftpb::ConfChangeType::{AddNode, RemoveNode};
use raft_interface::eraftpb::MessageType::{MsgAppendResponse, MsgHeartbeatResponse};

use crate::SPECIFICATION;
use crate::cluster::{Cluster, Event, TICK};
use crate::progress::{LONGEST_TIMEOUT, PATIENCE};
use crate::script::is_from_leader;
use crate::size::BURST;

const FIRST_EXTENSION: u64 = 4;
const LAST_MILESTONE: u64 = 8;

thread_local! {
    /// The milestones whose features this thread's test leaves out. Scenarios are plain functions, which carry no state.
    static SKIPPED: RefCell<Vec<u64>> = const { RefCell::new(Vec::new()) };
}

/// Runs a test of `milestone` without the features that the solution has skipped, so that those cost only their own
/// points. The last milestone needs them all.
pub(crate) fn without_skipped<T>(test: &Test, start: Start, milestone: u64, work: impl FnOnce() -> T) -> T {
    let is_missing =
        |&earlier: &u64| !test.graded(&SPECIFICATION, |world| basic_run(world, start, &[earlier], None)).works();
    SKIPPED.set((FIRST_EXTENSION..milestone).filter(|_| milestone < LAST_MILESTONE).filter(is_missing).collect());
    let result = work();
    SKIPPED.take();
    result
}

/// Whether a test of `milestone` uses the feature of the milestone `feature`.
pub(crate) fn uses(milestone: u64, feature: u64) -> bool {
    feature <= milestone && !SKIPPED.with_borrow(|skipped| skipped.contains(&feature))
}

/// The basic runs of these milestones. With `first_leader`, elections are repeated until that node wins.
pub fn basic_run(world: &mut World<Event>, start: Start, milestones: &[u64], first_leader: Option<u64>) -> Checked {
    let cluster = &mut Cluster::judging_outcomes(world, start, &[1, 2, 3])?;
    let features = [elects, replicates, recovers, compacts, transfers, changes_voters, reads];
    let mut chosen = (1..)
        .zip(features)
        .filter(|(own, _)| milestones.contains(own) || milestones.contains(&LAST_MILESTONE) && *own >= FIRST_EXTENSION);
    chosen.try_for_each(|(_, feature)| {
        first_leader.map_or(Ok(()), |id| elect(cluster, id))?;
        feature(cluster)
    })
}

fn elect(cluster: &mut Cluster, id: u64) -> Checked {
    for _ in 0..50 {
        let leader = commit(cluster)?;
        if leader == id {
            return Ok(());
        }
        cluster.isolate(leader);
        cluster.run_for(3 * LONGEST_TIMEOUT)?;
        cluster.world.heal();
    }
    Err(cluster.stuck("L-LEADER", format!("node {id} won none of 50 elections")))
}

/// The node to whose heartbeats or entries another node has responded last.
fn leader(cluster: &Cluster) -> Option<u64> {
    let sent = || cluster.last_sent.iter().filter(|(id, (_, it))| it.from == **id).map(|(_, (_, message))| message);
    let last = sent().filter(|it| is_from_leader(it)).max_by_key(|it| it.term)?;
    let mut responses = sent().filter(|it| matches!(it.msg_type(), MsgAppendResponse | MsgHeartbeatResponse));
    responses.any(|it| it.to == last.from).then_some(last.from)
}

fn elects(cluster: &mut Cluster) -> Checked {
    let is_elected = |it: &Cluster| leader(it).is_some_and(|id| it.node(id).has_received_a_vote());
    cluster.wait("L-LEADER", "a node to win a vote and lead, and another to respond to it", PATIENCE, is_elected)
}

/// Proposes commands until all running nodes have applied a new one. Returns the node that accepted the last.
fn commit(cluster: &mut Cluster) -> Checked<u64> {
    let (deadline, mut first) = (cluster.world.now() + PATIENCE, None);
    while cluster.world.now() < deadline {
        cluster.run_for(TICK)?;
        let Some(id) = leader(cluster).filter(|&id| cluster.world.is_up(id)) else { continue };
        let Some(index) = cluster.propose_data(id, format!("command {}", cluster.requests).into())? else { continue };
        cluster.run_for(5 * TICK)?;
        if cluster.have_applied(&cluster.running(), *first.get_or_insert(index)) {
            return Ok(id);
        }
    }
    Err(cluster.stuck("L-COMMIT", "in 10 s of proposals, no new command was applied by all running nodes"))
}

fn replicates(cluster: &mut Cluster) -> Checked {
    commit(cluster).map(drop)
}

/// R-APPLY-SAME fails if the nodes have lost the first command.
fn recovers(cluster: &mut Cluster) -> Checked {
    commit(cluster)?;
    (1..=3).try_for_each(|id| cluster.crash(id))?;
    (1..=3).try_for_each(|id| cluster.restart(id))?;
    replicates(cluster)
}

fn compacts(cluster: &mut Cluster) -> Checked {
    // A node may wait for its log to grow.
    for burst in [0, 20, BURST, BURST, BURST, BURST] {
        let leader = commit(cluster)?;
        (0..burst).try_for_each(|_| cluster.propose(leader).map(drop))?;
        commit(cluster)?;
        (1..=3).try_for_each(|id| cluster.compact(id))?;
        if (1..=3).any(|id| cluster.node(id).view.truncated > 0) {
            return replicates(cluster);
        }
    }
    Err(cluster.stuck("L-SNAPSHOT", "no node has written a snapshot in `compact`"))
}

/// Several transfers in a row do not succeed by chance.
fn transfers(cluster: &mut Cluster) -> Checked {
    for _ in 0..3 {
        let first = commit(cluster)?;
        let target = cluster.voters_except(first)[0];
        cluster.transfer_leader(first, target)?;
        if !cluster.run_until(2 * LONGEST_TIMEOUT, |it| leader(it) == Some(target))? {
            // The leader may be waiting for an acknowledgement.
            cluster.propose(first)?;
            cluster.transfer_leader(first, target)?;
        }
        let what = format!("node {target} to take over from node {first}");
        cluster.wait("L-CONF", &what, 2 * LONGEST_TIMEOUT, |it| leader(it) == Some(target))?;
    }
    Ok(())
}

fn changes_voters(cluster: &mut Cluster) -> Checked {
    let leader = commit(cluster)?;
    cluster.must_change(leader, AddNode, 4)?;
    cluster.add_node(4)?;
    let leader = commit(cluster)?;
    let removed = cluster.voters_except(leader)[0];
    cluster.must_change(leader, RemoveNode, removed)?;
    cluster.shut_down(removed)?;
    replicates(cluster)
}

fn reads(cluster: &mut Cluster) -> Checked {
    let leader = commit(cluster)?;
    (0..7).try_for_each(|_| cluster.read(leader).map(drop))?;
    cluster.wait("L-READ", "the leader to serve a read", PATIENCE, |it| !it.read_indexes.is_empty())
}
