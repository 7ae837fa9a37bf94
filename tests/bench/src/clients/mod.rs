//! The project's client beside the `tikv-client` crate, on the same cluster: `make bench-client`.
//!
//! The two take turns, and the median of the repeats counts. Tasks share one connection of each kind, as those of a program do. Processor time and
//! allocations are those of this process, which holds nothing but the clients.
//!
//! The other parts are in `lookups.rs` and `turmoil.rs`.
//!
//! Environment: `PARTS` ("lookups,calls,turmoil"), `SECONDS` of one phase (3), `REPEATS` (3), `CLIENTS` ("1,64,256"), `OUT` (folder for the data while it runs).

mod lookups;
mod turmoil;

use std::time::Duration;

use crate::common::load::{self, Client, PRELOADED_KEYS, Phase, Random, VALUE_LEN, key};
use crate::common::settings;
use crate::common::target::own_client;
use bytes::Bytes;
use client::Mode;
use comfy_table::{CellAlignment, Table, presets};
use test_cluster::{Cluster, Options};
use tikv_client::{CheckLevel, RawClient, TransactionClient, TransactionOptions};

const WARM_UP: Duration = Duration::from_millis(700);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    Put,
    Get,
    /// Reads a key and writes it, committed in one phase.
    Transaction,
}

/// Who works.
#[derive(Clone)]
enum Whose {
    Ours(client::Client),
    Official(RawClient, TransactionClient),
}

impl Whose {
    fn name(&self) -> &'static str {
        match self {
            Self::Ours(_) => "ours",
            Self::Official(..) => "tikv-client",
        }
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

fn present<T>(found: Option<T>) -> Result<(), String> {
    found.map(drop).ok_or_else(|| "a preloaded key is missing".to_owned())
}

impl Client for (Whose, Work) {
    async fn work(&mut self, random: &mut Random) -> Result<(), String> {
        let key = key(random.below(PRELOADED_KEYS));
        let value = Bytes::from_static(&[b'w'; VALUE_LEN]);
        match self {
            (Whose::Ours(client), Work::Put) => client.raw().put(key, value).await.map_err(text),
            (Whose::Ours(client), Work::Get) => present(client.raw().get(key).await.map_err(text)?),
            (Whose::Ours(client), Work::Transaction) => {
                let mut txn = client.transactions().begin(Mode::OPTIMISTIC).await.map_err(text)?;
                txn.get(key.clone()).await.map_err(text)?;
                txn.put(key, value).await.map_err(text)?;
                txn.commit().await.map(drop).map_err(text)
            }
            (Whose::Official(client, _), Work::Put) => client.put(Vec::from(key), Vec::from(value)).await.map_err(text),
            (Whose::Official(client, _), Work::Get) => present(client.get(Vec::from(key)).await.map_err(text)?),
            (Whose::Official(_, client), Work::Transaction) => {
                let options = TransactionOptions::new_optimistic().drop_check(CheckLevel::None).try_one_pc();
                let mut txn = client.begin_with_options(options).await.map_err(text)?;
                txn.get(Vec::from(key.clone())).await.map_err(text)?;
                txn.put(Vec::from(key), Vec::from(value)).await.map_err(text)?;
                txn.commit().await.map(drop).map_err(text)
            }
        }
    }
}

/// A phase, and what an operation took of this process.
struct Measured {
    phase: Phase,
    micros: f64,
    allocations: f64,
}

/// Processor time of this process so far.
fn processor_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/self/stat").expect("read /proc/self/stat");
    let fields: Vec<&str> = stat.rsplit(") ").next().unwrap_or_default().split(' ').collect();
    let ticks: u64 = fields[11..13].iter().map(|field| field.parse::<u64>().expect("a number of ticks")).sum();
    // The kernel shows hundredths of a second to everybody.
    Duration::from_millis(ticks * 10)
}

async fn measure(whose: &Whose, work: Work, clients: usize, time: Duration) -> Measured {
    let ready = (0..clients).map(|_| (whose.clone(), work)).collect();
    let (before, allocated) = (processor_time(), crate::common::allocator::allocations());
    let phase = load::run_clients(ready, WARM_UP, time).await;
    // The warm-up counts for both sides of the division.
    let operations = phase.operations_per_second * (time + WARM_UP).as_secs_f64();
    Measured {
        micros: (processor_time() - before).as_secs_f64() * 1e6 / operations,
        allocations: (crate::common::allocator::allocations() - allocated) as f64 / operations,
        phase,
    }
}

pub async fn run() {
    let parts = settings::parts(&["lookups", "calls", "turmoil"]);
    let data = settings::data_folder(settings::out_folder().as_deref());
    let start = || Cluster::start_with(Options::default().parent(data.clone()));
    if parts.contains(&"lookups") {
        lookups::measure();
    }
    if parts.contains(&"calls") {
        compare(start().await).await;
    }
    if parts.contains(&"turmoil") {
        turmoil::measure(start().await).await;
    }
}

async fn compare(cluster: Cluster) {
    let time = Duration::from_secs_f64(settings::variable("SECONDS", 3.0));
    let repeats: usize = settings::variable("REPEATS", 3).max(1);
    let addresses = cluster.scheduler_addrs();
    let ours = own_client(addresses.clone()).await;
    let official = Whose::Official(
        RawClient::new(addresses.clone()).await.expect("connect the official client"),
        TransactionClient::new(addresses).await.expect("connect the official client"),
    );
    preload(&ours).await;
    let both = [Whose::Ours(ours), official];

    let mut table = Table::new();
    table.load_style(presets::UTF8_FULL_CONDENSED);
    table.set_header([
        "clients",
        "workload",
        "client",
        "ops/s",
        "p50 µs",
        "p99 µs",
        "CPU µs/op",
        "allocations",
        "errors",
    ]);
    for clients in settings::list("CLIENTS", &[1, 64, 256]) {
        for work in [Work::Put, Work::Get, Work::Transaction] {
            let mut results = [Vec::new(), Vec::new()];
            for _ in 0..repeats {
                for (whose, results) in both.iter().zip(&mut results) {
                    results.push(measure(whose, work, clients, time).await);
                }
            }
            for (whose, mut results) in both.iter().zip(results) {
                results.sort_by(|a, b| a.phase.operations_per_second.total_cmp(&b.phase.operations_per_second));
                table.add_row(row(clients, work, whose, &results));
            }
        }
    }
    (3..9).for_each(|at| {
        table.column_mut(at).into_iter().for_each(|column| column.set_cell_alignment(CellAlignment::Right))
    });
    println!("{table}\nload average {}", settings::load_average());
}

fn row(clients: usize, work: Work, whose: &Whose, sorted: &[Measured]) -> [String; 9] {
    let Measured { phase, micros, allocations } = &sorted[sorted.len() / 2];
    let errors: u64 = sorted.iter().map(|measured| measured.phase.errors).sum();
    [
        clients.to_string(),
        format!("{work:?}").to_lowercase(),
        whose.name().to_owned(),
        format!("{:.0}", phase.operations_per_second),
        phase.p50_micros.to_string(),
        phase.p99_micros.to_string(),
        format!("{micros:.0}"),
        format!("{allocations:.0}"),
        errors.to_string(),
    ]
}

/// Puts the keys that everybody asks for.
async fn preload(client: &client::Client) {
    let pairs = || (0..PRELOADED_KEYS).map(|number| (key(number), Bytes::from_static(&[b'v'; VALUE_LEN])));
    client.raw().batch_put(pairs()).await.expect("preload raw keys");
    let mut txn = client.transactions().begin(Mode::OPTIMISTIC).await.expect("begin");
    for (key, value) in pairs() {
        txn.put(key, value).await.expect("put");
    }
    txn.commit().await.expect("preload keys of transactions");
}
