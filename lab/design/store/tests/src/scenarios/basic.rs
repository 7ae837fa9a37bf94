//! The basic runs, which tell a milestone with a mistake from one that is missing.
//!
//! Invariant: one client with a current routing cache sends one request at a time, and no store restarts.

use design_harness::Checked;

use super::Setup;
use crate::cluster::{Cluster, ELECTION, PATIENCE, TICK};
use crate::scheduler::Goal;
use crate::workload::{Kind, VALUE_BYTES};

/// Several times as many as a log may hold.
const WRITES: usize = 200;
/// Log GC that has not started after this many counts as missing.
const MOST_WRITES: usize = 4_200;

/// Uses the feature of `milestone`, and then reads and writes on stores that only that feature has prepared.
pub fn run(setup: Setup, milestone: u32) -> Checked {
    let mut cluster = setup.one_region(if milestone == 3 { 4 } else { 3 }, 3)?;
    cluster.scheduler.accepts_reused_epochs = true;
    cluster.execute_all(Kind::Put, &["b", "w"])?;
    match milestone {
        1 => {
            [Kind::Swap, Kind::Scan, Kind::Delete].into_iter().try_for_each(|kind| cluster.execute(kind, "e"))?;
            cluster.run_for(4 * TICK)?;
            cluster.world.crash(1, None);
        }
        2 => compact_and_catch_up(&mut cluster)?,
        3 => [Goal::Add(4), Goal::Transfer(4), Goal::Remove(3)].into_iter().try_for_each(|goal| {
            cluster.change(1, goal)?;
            cluster.run_for(ELECTION)
        })?,
        _ => drop(cluster.split("n")?),
    }
    cluster.refresh_routing_cache();
    cluster.execute_all(Kind::Put, &["h", "t"])?;
    cluster.execute_all(Kind::Get, &["b", "e", "h", "t", "w"])?;
    cluster.check_history()
}

fn compact_and_catch_up(cluster: &mut Cluster) -> Checked {
    let mut writes = 0;
    loop {
        cluster.execute_all(Kind::Put, &["b"; WRITES])?;
        writes += WRITES;
        let compacted = VALUE_BYTES..writes * VALUE_BYTES;
        let has_shrunk = |cluster: &Cluster| cluster.machines.values().any(|it| compacted.contains(&it.bytes()));
        if cluster.run_until(if writes < MOST_WRITES { ELECTION } else { PATIENCE }, has_shrunk)? {
            break;
        }
        if writes >= MOST_WRITES {
            return Err(cluster.stuck("D-SPACE", format!("each store holds all {writes} values of one key, or none")));
        }
    }
    // Store 3 is away long enough that no snapshot is sent to it and lost.
    cluster.isolate(3);
    cluster.frozen.insert(3);
    cluster.run_for(2 * ELECTION)?;
    cluster.execute_all(Kind::Put, &vec!["w"; writes])?;
    cluster.pause_for_log_gc()?;
    cluster.heal()?;
    cluster.elect(3)
}
