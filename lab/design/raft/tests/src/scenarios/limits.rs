//! The largest inputs that the specification allows, in groups of each size.

use design_harness::{Checked, World};
use raft_interface::Start;

use crate::cluster::{Cluster, Event};
use crate::size::{BURST, BURSTS, LARGEST_COMMAND, command};
use crate::{catching, words};

/// Some are equal in their lower 32 bits.
const IDS: [u64; 7] = [1, 2, 7, (1 << 32) + 7, 1 << 40, 1 << 63, u64::MAX];

pub fn run(world: &mut World<Event>, start: Start, milestone: u64, case: usize) -> Checked<bool> {
    let Some(first) = IDS.len().checked_sub(case + 1) else { return Ok(false) };
    let situation = format!("the voters {:?} get bursts of {BURST} requests, and a command of 2 MiB", &IDS[first..]);
    let outcome = catching(|| load(Cluster::of_voters(world, start, &IDS[first..])?, milestone));
    outcome.map(|()| true).map_err(|broken| words::explain(broken, &situation))
}

fn load(mut cluster: Cluster, milestone: u64) -> Checked {
    let mut connected = cluster.voters();
    let mut leader = cluster.replicate(&connected, 1)?;
    // Leaders are cut off with long, uncommitted logs. In groups of up to five, a bare majority is left.
    for _ in 0..[0, 0, 1, 1, 2, 1, 1][connected.len() - 1] {
        connected.retain(|&id| id != leader);
        cluster.world.network.partition(&connected.iter().copied().collect(), &IDS);
        (0..BURST).try_for_each(|_| cluster.must_propose(leader).map(drop))?;
        leader = cluster.replicate(&connected, 1)?;
    }
    // A leader may send a silent follower its whole log with each proposal, and hold those messages for its sync. Further
    // whole bursts would take a gigabyte.
    for count in [BURST].into_iter().chain([BURST / 10; (BURSTS as usize - 1) * 10]) {
        let index = (0..count).try_fold(0, |_, _| cluster.must_propose(leader))?;
        cluster.await_applied(&connected, index)?;
    }
    if milestone >= 7 {
        for &id in &connected {
            let contexts = (0..BURST).map(|_| cluster.read(id)).collect::<Checked<Vec<_>>>()?;
            contexts.iter().try_for_each(|context| cluster.await_read(id, context))?;
        }
        connected.iter().try_for_each(|&id| cluster.crash(id))?;
    }
    replicate_largest_command(&mut cluster, milestone)?;
    cluster.recover_and_serve(milestone)
}

/// The logs agree first. A leader may resend the command with each request and each rejection, which would be gigabytes
/// for a solution behind a pipe.
fn replicate_largest_command(cluster: &mut Cluster, milestone: u64) -> Checked {
    let (leader, mut connected) = (cluster.recover()?, cluster.voters());
    if let [lagging, _, ..] = cluster.voters_except(leader)[..] {
        cluster.isolate(lagging);
        connected.retain(|&id| id != lagging);
    }
    if cluster.propose_data(leader, command(LARGEST_COMMAND))?.is_none() {
        return Err(cluster
            .stuck("L-COMMIT", format!("the leader, node {leader}, rejected the large command"))
            .rule("raft-13"));
    }
    cluster.replicate(&connected, 2)?;
    connected.iter().filter(|_| milestone >= 7).try_for_each(|&id| cluster.crash(id))
}
