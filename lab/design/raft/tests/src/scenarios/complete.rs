//! Milestone 8: all features together, and their cost.

use design_harness::efficiency::Figure;
use design_harness::sim_kit::faults::Fault;
use design_harness::sim_kit::network::LinkQuality;
use design_harness::{Checked, MILLISECOND, SECOND, World};
use raft_interface::Start;

use crate::cluster::{Cluster, Event};
use crate::workload::{ALL_FAULTS, EVERYTHING};

const ROUNDS: u64 = 50;
const BURST: u64 = 4;

/// The time from one round of the workload to the next. It is no multiple of a tick.
const PERIOD: u64 = 23 * MILLISECOND;

pub fn everything_under_faults(world: &mut World<Event>, start: Start) -> Checked {
    Cluster::of_at_least(world, start, 1)?.run_under_faults(ALL_FAULTS, EVERYTHING)
}

/// The messages, syncs and milliseconds that one round takes on average. The time ends when `round` returns.
fn measure(cluster: &mut Cluster, mut round: impl FnMut(&mut Cluster) -> Checked) -> Checked<[f64; 3]> {
    let (before, mut busy) = (cluster.counts, 0);
    for _ in 0..ROUNDS {
        let since = cluster.world.now().as_micros();
        round(cluster)?;
        let duration = cluster.world.now().as_micros() - since;
        busy += duration;
        cluster.run_for(PERIOD.saturating_sub(duration))?;
    }
    let (messages, syncs) = (cluster.counts.messages - before.messages, cluster.counts.syncs - before.syncs);
    Ok([messages as f64, syncs as f64, busy as f64 / MILLISECOND as f64].map(|total| total / ROUNDS as f64))
}

pub fn efficiency(world: &mut World<Event>, start: Start) -> Checked<Vec<Figure>> {
    let mut cluster = Cluster::new(world, start, 3)?;
    let links = LinkQuality { min_delay: MILLISECOND, max_delay: MILLISECOND, ..LinkQuality::CLEAN };
    cluster.world.inject(&Fault::SetNetwork(links));
    (1..=3).for_each(|store| cluster.world.inject(&Fault::SetDisk { store, sync_micros: 2 * MILLISECOND }));
    let leader = cluster.replicate(&[1, 2, 3], 1)?;
    cluster.run_for(SECOND)?;
    let write = |cluster: &mut Cluster, count| {
        let index = (0..count).try_fold(0, |_, _| cluster.must_propose(leader))?;
        cluster.await_applied(&[leader], index)
    };
    let [idle, ..] = measure(&mut cluster, |_| Ok(()))?;
    let [messages, syncs, latency] = measure(&mut cluster, |cluster| write(cluster, 1))?;
    let [burst_messages, burst_syncs, _] = measure(&mut cluster, |cluster| write(cluster, BURST))?;
    let [read_messages, _, read_latency] = measure(&mut cluster, |cluster| {
        let contexts = (0..BURST).map(|_| cluster.read(leader)).collect::<Checked<Vec<_>>>()?;
        contexts.iter().try_for_each(|context| cluster.await_read(leader, context))
    })?;
    let figures = [
        ("messages per idle second", idle * SECOND as f64 / PERIOD as f64, 100.87),
        ("messages per single write", messages, 10.56),
        ("syncs per single write", syncs, 3.0),
        ("milliseconds per single write", latency, 4.0),
        ("messages per burst of 4 writes", burst_messages, 34.8),
        ("syncs per burst of 4 writes", burst_syncs, 6.0),
        ("messages per burst of 4 reads", read_messages, 10.32),
        ("milliseconds per burst of 4 reads", read_latency, 4.0),
    ];
    Ok(figures.map(|(what, measured, reference)| Figure { what, measured, reference }).to_vec())
}
