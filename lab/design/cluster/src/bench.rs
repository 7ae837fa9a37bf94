//! `make my-bench`: throughput and latency of a new cluster, with the stores' costs that explain them.
//!
//! Each client waits for one operation before it starts the next. Only operations that succeed are counted.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::value_parser;
use futures_util::future::try_join_all;
use store_interface::Command;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::gateway::api::{Samples, Workload};
use crate::gateway::workload::{KEYS, VALUE, key};
use crate::member::Member;
use crate::net::inbox;
use crate::net::wire::Counters;
use crate::scratch;

#[derive(clap::Args)]
pub struct Options {
    /// The layers to replace with given code, as in raft,store
    #[arg(long, default_value = "")]
    given: String,
    /// The number of concurrent clients
    #[arg(long, default_value_t = 32, value_parser = value_parser!(u64).range(1..=128))]
    clients: u64,
    /// The seconds for each workload
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..=600))]
    duration: u64,
    /// The directory for the cluster's data and logs
    #[arg(long, default_value = "target/my-bench")]
    out: PathBuf,
}

const WORKLOADS: [(&str, Workload); 4] =
    [("put", Workload::Put), ("get", Workload::Get), ("scan", Workload::Scan), ("txn", Workload::Transaction)];

pub async fn run(options: Options) -> Result<()> {
    scratch::with_cluster(&options.out, &options.given, async |cluster| {
        let Options { clients, duration, .. } = options;
        println!("CLIENTS={clients}, {KEYS} keys, values of {} bytes, {duration} s for each workload.", VALUE.len());
        let client = Client::new(&cluster.manifest);
        try_join_all((0..clients).map(|first| load(&client, (first..KEYS).step_by(clients as usize)))).await?;
        let mut results = Vec::new();
        for (_, workload) in WORKLOADS {
            results.push(measure(cluster, &client, workload, &options).await?);
        }
        print_table(&results);
        Ok(())
    })
    .await
}

async fn load(client: &Client, numbers: impl Iterator<Item = u64>) -> Result<()> {
    let mut session = client.session().await?;
    for number in numbers {
        let put = Command::Put { key: key(number), value: VALUE };
        // An election can leave a put undetermined. All values are equal, so a second one is harmless.
        if session.execute(put.clone()).await.is_err() {
            session.execute(put).await?;
        }
    }
    Ok(())
}

struct Measurement {
    /// In ascending order, and not empty.
    latencies: Vec<Duration>,
    errors: usize,
    elapsed: Duration,
    /// Each node's counters before and after.
    nodes: Vec<(Counters, Counters)>,
}

async fn measure(cluster: &Cluster, client: &Client, workload: Workload, options: &Options) -> Result<Measurement> {
    let counters = || try_join_all(Member::FIRST_NODES.map(|node| inbox::counters(&cluster.manifest, node)));
    let (before, started) = (counters().await?, Instant::now());
    let clients = (0..options.clients).map(|_| run_client(client, workload, options.duration));
    let samples = try_join_all(clients).await?.concat();
    let (elapsed, nodes) = (started.elapsed(), before.into_iter().zip(counters().await?).collect());
    let mut latencies = Vec::from_iter(samples.iter().flat_map(|it| &it.micros).copied().map(Duration::from_micros));
    let errors = Vec::from_iter(samples.iter().flat_map(|it| &it.errors));
    ensure!(!latencies.is_empty(), "no operation of the workload {workload:?} succeeded: {}", errors[0]);
    latencies.sort();
    Ok(Measurement { errors: errors.len(), latencies, elapsed, nodes })
}

async fn run_client(client: &Client, workload: Workload, seconds: u64) -> Result<Vec<Samples>> {
    let (mut session, mut samples) = (client.session().await?, Vec::new());
    for _ in 0..seconds {
        samples.push(session.measure(workload).await?);
    }
    Ok(samples)
}

impl Measurement {
    fn latency_millis(&self, percentile: usize) -> f64 {
        self.latencies[self.latencies.len() * percentile / 100].as_secs_f64() * 1000.0
    }

    fn per_operation(&self, counter: fn(&Counters) -> u64) -> f64 {
        let total: u64 = self.nodes.iter().map(|(before, after)| counter(after) - counter(before)).sum();
        total as f64 / self.latencies.len() as f64
    }

    fn percent_on_busiest_node(&self, micros: fn(&Counters) -> u64) -> f64 {
        let busiest = self.nodes.iter().max_by_key(|(before, after)| after.step_micros - before.step_micros);
        let spent = busiest.map_or(0, |(before, after)| micros(after) - micros(before));
        100.0 * Duration::from_micros(spent).div_duration_f64(self.elapsed)
    }
}

fn print_table(results: &[Measurement]) {
    let row = |title: &str, decimals: usize, figure: fn(&Measurement) -> f64| {
        println!("{title:28}{}", String::from_iter(results.iter().map(|it| format!("{:10.decimals$}", figure(it)))));
    };
    println!("\n{:28}{}", "", String::from_iter(WORKLOADS.map(|(name, _)| format!("{name:>10}"))));
    row("operations per second", 0, |it| it.latencies.len() as f64 / it.elapsed.as_secs_f64());
    row("median latency, ms", 1, |it| it.latency_millis(50));
    row("99th percentile, ms", 1, |it| it.latency_millis(99));
    row("errors and aborts", 0, |it| it.errors as f64);
    println!("per operation, on all nodes");
    row("  log syncs", 2, |it| it.per_operation(|node| node.log_syncs));
    row("  data syncs", 2, |it| it.per_operation(|node| node.data_syncs));
    row("  mutations written", 1, |it| it.per_operation(|node| node.mutations));
    row("  pairs read", 1, |it| it.per_operation(|node| node.pairs_read));
    row("  messages", 1, |it| it.per_operation(|node| node.messages));
    row("  message bytes", 0, |it| it.per_operation(|node| node.message_bytes));
    row("  snapshots", 3, |it| it.per_operation(|node| node.snapshots));
    println!("time of the busiest node, %");
    row("  in step, including syncs", 0, |it| it.percent_on_busiest_node(|node| node.step_micros));
    row("  in syncs", 0, |it| it.percent_on_busiest_node(|node| node.sync_micros));
}
