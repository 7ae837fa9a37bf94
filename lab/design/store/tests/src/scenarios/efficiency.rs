//! The costs of a fixed workload without faults.

use design_harness::efficiency::Figure;
use design_harness::{Checked, MILLISECOND};

use super::Setup;
use crate::cluster::{Cluster, TICK};
use crate::workload::{KEYS, Kind};

const CLIENTS: usize = 3;
const OPERATIONS: u64 = 100;

pub fn efficiency(setup: Setup) -> Checked<Vec<Figure>> {
    let mut cluster = setup.two_regions(3, 3)?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    let [write_messages, write_syncs, write_latency] = measure(&mut cluster, &[Kind::Put])?;
    let [read_messages, _, read_latency] = measure(&mut cluster, &[Kind::Get])?;
    cluster.finish(2)?;
    Ok(vec![
        Figure { what: "messages per write", measured: write_messages, reference: 7.93 },
        Figure { what: "syncs per write", measured: write_syncs, reference: 3.29 },
        Figure { what: "latency of a write (ms)", measured: write_latency, reference: 0.90 },
        Figure { what: "messages per read", measured: read_messages, reference: 4.03 },
        Figure { what: "latency of a read (ms)", measured: read_latency, reference: 0.53 },
    ])
}

/// The messages, syncs and milliseconds per operation.
fn measure(cluster: &mut Cluster, kinds: &'static [Kind]) -> Checked<[f64; 3]> {
    cluster.run_for(2 * TICK)?;
    let (messages, syncs, requests) = (cluster.sent.len(), cluster.syncs, cluster.clients.attempts.len());
    cluster.start_clients(CLIENTS, OPERATIONS, kinds, 0);
    cluster.await_clients()?;
    let records = &cluster.clients.history.records()[requests..];
    let latencies = records.iter().filter_map(|it| Some(it.completed?.0.as_micros() - it.invoked_at.as_micros()));
    let milliseconds = latencies.sum::<u64>() as f64 / MILLISECOND as f64;
    let totals = [(cluster.sent.len() - messages) as f64, (cluster.syncs - syncs) as f64, milliseconds];
    Ok(totals.map(|total| total / (CLIENTS as u64 * OPERATIONS) as f64))
}
