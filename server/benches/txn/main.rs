//! Transactions beside raw commands and etcd's: `make bench-txn`.
//!
//! Three stores and three etcd members run side by side, as in the comparison with etcd; the kinds of work take turns, and the median of the
//! repeats counts. The client is the official one, unless a row says otherwise. Each works on keys of its own choice among 10,000 that exist, one operation
//! at a time; only the counter is one key for all.
//!
//! Environment: `SECONDS` of one phase (3), `REPEATS` (3), `CLIENTS` ("1,64"), `OUT` (folder for the data while it runs), `ETCD` (the binary).
//! Without etcd its rows are missing.

#[path = "../common/mod.rs"]
mod common;

use std::time::Duration;

use comfy_table::{CellAlignment, Table, presets};
use common::load::{self, CLIENTS_PER_CONNECTION, Client, PRELOADED_KEYS, Phase, Random, VALUE_LEN, median};
use common::members::{self, Members};
use common::target::{Target, connect, own_client};
use common::{etcd, load::key, settings};
use test_cluster::{Cluster, Options};
use tikv_client::{CheckLevel, RawClient, Timestamp, Transaction, TransactionClient, TransactionOptions};
use tonic::transport::Channel;

const WARM_UP: Duration = Duration::from_millis(700);

/// What the clients do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    RawPut,
    RawGet,
    /// A read at one timestamp for all.
    SnapshotGet,
    /// Reads a key and writes it, committed in one phase.
    OnePhase,
    /// The same, with async commit.
    AsyncCommit,
    /// The same in two phases.
    TwoPhases,
    /// Adds one to the same key as everybody else, which is locked first.
    Counter,
    /// etcd puts a key if it is there.
    Etcd,
    /// Reads a key and writes it, with the project's client.
    OwnClient,
    /// etcd reads a key, and puts it if it is unchanged.
    EtcdReadAndWrite,
}

impl Work {
    const ALL: [Self; 10] = [
        Self::RawPut,
        Self::OnePhase,
        Self::AsyncCommit,
        Self::TwoPhases,
        Self::OwnClient,
        Self::EtcdReadAndWrite,
        Self::Etcd,
        Self::RawGet,
        Self::SnapshotGet,
        Self::Counter,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::RawPut => "raw put",
            Self::RawGet => "raw get",
            Self::SnapshotGet => "get at a timestamp",
            Self::OnePhase => "read and write a key, one-phase commit",
            Self::AsyncCommit => "read and write a key, async commit",
            Self::TwoPhases => "read and write a key, two-phase commit",
            Self::Counter => "increment one counter, pessimistic",
            Self::Etcd => "etcd: put a key if it exists",
            Self::OwnClient => "read and write a key, own client",
            Self::EtcdReadAndWrite => "etcd: get, then compare and put",
        }
    }

    fn needs_etcd(self) -> bool {
        matches!(self, Self::Etcd | Self::EtcdReadAndWrite)
    }

    /// What its figures are compared with.
    fn measure(self) -> Self {
        match self {
            Self::RawGet | Self::SnapshotGet => Self::RawGet,
            _ => Self::RawPut,
        }
    }
}

/// A connection of one of the kinds.
#[derive(Clone)]
enum Connection {
    Raw(RawClient),
    Transactions(TransactionClient, Timestamp),
    Own(client::TxnClient),
    Etcd(Channel),
}

impl Client for (Connection, Work) {
    async fn work(&mut self, random: &mut Random) -> Result<(), String> {
        let (connection, work) = self;
        let (key, value) = (load::key(random.below(PRELOADED_KEYS)), vec![b'w'; VALUE_LEN]);
        match (connection, work) {
            (Connection::Etcd(channel), Work::Etcd) => etcd::put_if_exists(channel, key, value.into()).await,
            (Connection::Etcd(channel), _) => etcd::read_and_write(channel, key, value.into()).await,
            (Connection::Own(client), _) => {
                let committed = client.transact(client::Mode::OPTIMISTIC, |txn| {
                    let (key, value) = (key.clone(), value.clone());
                    Box::pin(async move {
                        txn.get(key.clone()).await?;
                        txn.put(key, value).await
                    })
                });
                committed.await.map_err(|error| error.to_string())
            }
            (Connection::Raw(client), Work::RawGet) => Target::Official(client.clone()).get(key).await,
            (Connection::Raw(client), _) => Target::Official(client.clone()).put(key, value.into()).await,
            (Connection::Transactions(client, work_at), Work::SnapshotGet) => {
                let options = TransactionOptions::new_optimistic().drop_check(CheckLevel::None);
                let found = client.snapshot(work_at.clone(), options).get(Vec::from(key)).await;
                found.map_err(text)?.map(drop).ok_or_else(|| "a preloaded key is missing".to_owned())
            }
            (Connection::Transactions(client, _), Work::Counter) => add_one(client).await,
            (Connection::Transactions(client, _), work) => {
                let options = TransactionOptions::new_optimistic().drop_check(CheckLevel::None);
                let options = match work {
                    Work::OnePhase => options.try_one_pc(),
                    Work::AsyncCommit => options.use_async_commit(),
                    _ => options,
                };
                let mut txn = client.begin_with_options(options).await.map_err(text)?;
                txn.get(Vec::from(key.clone())).await.map_err(text)?;
                txn.put(Vec::from(key), value).await.map_err(text)?;
                txn.commit().await.map(drop).map_err(text)
            }
        }
    }
}

fn text(error: tikv_client::Error) -> String {
    error.to_string()
}

async fn add_one(client: &TransactionClient) -> Result<(), String> {
    async fn add(txn: &mut Transaction) -> Result<(), String> {
        let before = txn.get_for_update("counter".to_owned()).await.map_err(text)?;
        let before: u64 = before
            .map_or(Ok(0), |value| String::from_utf8_lossy(&value).parse())
            .map_err(|_| "the counter is not a number")?;
        txn.put("counter".to_owned(), (before + 1).to_string()).await.map_err(text)?;
        txn.commit().await.map(drop).map_err(text)
    }
    let options = TransactionOptions::new_pessimistic().drop_check(CheckLevel::None);
    let mut txn = client.begin_with_options(options).await.map_err(text)?;
    let added = add(&mut txn).await;
    if added.is_err() {
        // It is refused if the commit got that far; the counter is checked in the end.
        let _refused = txn.rollback().await;
    }
    added
}

struct Bench {
    cluster: Cluster,
    members: Option<Members>,
}

impl Bench {
    async fn clients(&self, work: Work, count: usize) -> Vec<(Connection, Work)> {
        let endpoints = || vec![self.cluster.scheduler_addr().to_owned()];
        let mut connections = Vec::new();
        for _ in 0..count.div_ceil(CLIENTS_PER_CONNECTION) {
            connections.push(match (work, &self.members) {
                (Work::OwnClient, _) => Connection::Own(own_client(endpoints()).await.transactions()),
                (_, Some(members)) if work.needs_etcd() => Connection::Etcd(connect(&members.leader().await).await),
                (Work::RawPut | Work::RawGet, _) => {
                    Connection::Raw(RawClient::new(endpoints()).await.expect("connect the official client"))
                }
                _ => {
                    let client = TransactionClient::new(endpoints()).await.expect("connect the official client");
                    let now = client.current_timestamp().await.expect("a timestamp");
                    Connection::Transactions(client, now)
                }
            });
        }
        (0..count).map(|client| (connections[client % connections.len()].clone(), work)).collect()
    }

    /// Puts the keys that everybody asks for.
    async fn preload(&self) {
        load::preload(&[Target::Official(
            RawClient::new(vec![self.cluster.scheduler_addr().to_owned()]).await.expect("connect the official client"),
        )])
        .await;
        let Some((Connection::Transactions(client, _), _)) = self.clients(Work::TwoPhases, 1).await.pop() else {
            return;
        };
        for first in (0..PRELOADED_KEYS).step_by(1000) {
            let mut txn = client.begin_optimistic().await.expect("begin");
            for number in first..first + 1000 {
                txn.put(Vec::from(key(number)), vec![b'v'; VALUE_LEN]).await.expect("put");
            }
            txn.commit().await.expect("preload keys of transactions");
        }
        if let Some(members) = &self.members {
            let client = proto::etcdserverpb::kv_client::KvClient::new(connect(&members.leader().await).await);
            load::preload(&[Target::Etcd(client)]).await;
        }
    }
}

#[tokio::main]
async fn main() {
    if !settings::is_benchmark_run() {
        println!("run this benchmark with `make bench-txn`");
        return;
    }
    let phase = Duration::from_secs_f64(settings::variable("SECONDS", 3.0));
    let repeats: usize = settings::variable("REPEATS", 3).max(1);
    let data = settings::data_folder(settings::out_folder().as_deref());
    let members = match members::find_binary() {
        Some(binary) => Some(Members::start(&binary, &data).await),
        None => {
            println!("etcd is not installed (Debian and Ubuntu: apt-get install etcd-server); its rows are missing");
            None
        }
    };
    let cluster = Cluster::start_with(Options::default().parent(data)).await;
    let bench = Bench { cluster, members };
    bench.preload().await;

    let mut table = Table::new();
    table.load_style(presets::UTF8_FULL_CONDENSED);
    table.set_header(["clients", "workload", "ops/s", "vs raw", "p50 ms", "p99 ms", "slowest client", "errors"]);
    for clients in settings::list("CLIENTS", &[1, 64]) {
        let works = Work::ALL.into_iter().filter(|work| !work.needs_etcd() || bench.members.is_some());
        let mut results: Vec<(Work, Vec<Phase>)> = works.map(|work| (work, Vec::new())).collect();
        for _ in 0..repeats {
            for (work, phases) in &mut results {
                let ready = bench.clients(*work, clients).await;
                let measured = load::run_clients(ready, WARM_UP, phase).await;
                eprintln!("{clients:>3} clients, {}: {:.0} ops/s", work.name(), measured.operations_per_second);
                if let Some(error) = &measured.first_error {
                    eprintln!("  errors: {}, first error: {error}", measured.errors);
                }
                phases.push(measured);
            }
        }
        add_rows(&mut table, clients, &results);
    }
    for column in 2..8 {
        if let Some(column) = table.column_mut(column) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    println!("{table}\nload average {}", settings::load_average());
}

fn add_rows(table: &mut Table, clients: usize, results: &[(Work, Vec<Phase>)]) {
    let speed = |work: Work| {
        results
            .iter()
            .find(|(other, _)| *other == work)
            .map_or(f64::NAN, |(_, phases)| median(phases).operations_per_second)
    };
    for (work, phases) in results {
        let middle = median(phases);
        let millis = |micros: u64| format!("{:.2}", micros as f64 / 1000.0);
        table.add_row([
            clients.to_string(),
            work.name().to_owned(),
            format!("{:.0}", middle.operations_per_second),
            format!("{:.2}", middle.operations_per_second / speed(work.measure())),
            millis(middle.p50_micros),
            millis(middle.p99_micros),
            format!("{:.2} of the fastest", middle.fewest as f64 / middle.most.max(1) as f64),
            phases.iter().map(|phase| phase.errors).sum::<u64>().to_string(),
        ]);
    }
}
