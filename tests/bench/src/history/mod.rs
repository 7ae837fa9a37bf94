//! `make bench-history`: what reads cost after each kind of history.
//!
//! | `PARTS` | measures |
//! |---|---|
//! | `matrix` | engine steps and CPU time of every read, after 0, `LENGTH` and ten times `LENGTH` steps of every history |
//! | `scan` | an MVCC scan beside RocksDB's own iteration |
//! | `store` | the stores' CPU time for one-row reads, before and after ten times `LENGTH` transactions |
//! | `batch` | the tail latency of batch gets of 100 keys, from 64 clients |

mod engine;

use std::sync::Arc;
use std::time::Duration;

use proto::kvrpcpb::{CommitRequest, GetRequest, Mutation, Op, PrewriteRequest, RawScanRequest, ScanRequest};
use proto::tikvpb::tikv_client::TikvClient;
use test_cluster::Cluster;

use crate::common::connection::{Connection, Operation, VALUE, key};
use crate::common::data::Kind;
use crate::common::load::{Load, expect_pairs};
use crate::common::report::{Goal, Report};
use crate::common::servers::{self, CLIENTS_PER_CONNECTION, System};
use crate::common::settings;

const PHASE: Duration = Duration::from_secs(3);

pub async fn run() {
    let mut report = Report::default();
    for part in settings::parts(&["matrix", "scan", "store", "batch"]) {
        match part {
            "matrix" => engine::matrix(&mut report),
            "scan" => engine::scans(&mut report),
            "store" => one_row_reads(&mut report).await,
            _ => batch_gets(&mut report).await,
        }
    }
    report.finish("history");
}

#[derive(Clone, Copy)]
enum Read {
    Get,
    Scan { reverse: bool },
    RawScan { reverse: bool },
}

/// Each step locks the first and the last key and inserts one between them, in two phases, and overwrites a raw key.
async fn one_row_reads(report: &mut Report) {
    let length = 10 * settings::variable::<u64>("LENGTH", 1000);
    let cluster = Cluster::start_with(servers::manual_options()).await;
    let (client, located) = (servers::own_client(&cluster).await, cluster.locate(&key(0)).await);
    let (store, context) = (TikvClient::new(servers::connect(&located.address).await), Some(located.context()));
    let now = async || client.transactions().snapshot().await.expect("a timestamp").ts();
    let transact = async |op: Op, number: u64| {
        let (keys, start_version) = (vec![key(0), key(length + 2), key(number + 1)], now().await);
        let mutation = |(key, op): (_, Op)| Mutation { op: op as i32, key, value: VALUE.into(), ..Default::default() };
        let mutations = keys.iter().cloned().zip([op, op, Op::Put]).map(mutation).collect();
        let prewrite = PrewriteRequest {
            context: context.clone(),
            mutations,
            primary_lock: key(0),
            start_version,
            ..Default::default()
        };
        store.clone().kv_prewrite(prewrite).await.expect("prewrite");
        let (context, commit_version) = (context.clone(), now().await);
        let commit = CommitRequest { context, keys, start_version, commit_version, ..Default::default() };
        assert_eq!(store.clone().kv_commit(commit).await.expect("commit").get_ref().commit_version, commit_version);
        client.raw().put(key(0), VALUE).await.expect("put");
    };
    let cpu_per_read = async |read: Read| {
        let (version, pids) = (now().await, servers::store_pids(&cluster));
        let before = servers::cpu_micros(&pids);
        let first = move |reverse| key(if reverse { length + 3 } else { 0 });
        let load =
            Load::start(vec![(store.clone(), context.clone()); 4], None, move |(mut store, context)| async move {
                let rows = match read {
                    Read::Get => {
                        let get = GetRequest { context, key: key(0), version, ..Default::default() };
                        usize::from(store.kv_get(get).await?.get_ref().value == VALUE)
                    }
                    Read::Scan { reverse } => {
                        let scan = ScanRequest { context, start_key: first(reverse), limit: 1, ..Default::default() };
                        store.kv_scan(ScanRequest { reverse, version, ..scan }).await?.get_ref().pairs.len()
                    }
                    Read::RawScan { reverse } => {
                        let scan =
                            RawScanRequest { context, start_key: first(reverse), limit: 1, ..Default::default() };
                        store.raw_scan(RawScanRequest { reverse, ..scan }).await?.get_ref().kvs.len()
                    }
                };
                expect_pairs(1, rows)
            });
        let phase = load.measure(Duration::ZERO, PHASE).await;
        assert_eq!(phase.errors, 0, "a read failed");
        (servers::cpu_micros(&pids) - before) / (phase.operations_per_second * PHASE.as_secs_f64())
    };
    let reads = [
        ("get", Read::Get, 1.5),
        ("scan of one row", Read::Scan { reverse: false }, 2.0),
        ("reverse scan of one row", Read::Scan { reverse: true }, 2.0),
        ("raw scan of one row", Read::RawScan { reverse: false }, 2.0),
        ("raw reverse scan of one row", Read::RawScan { reverse: true }, 2.0),
    ];
    transact(Op::Put, 0).await;
    let mut fresh = Vec::new();
    for (_, read, _) in reads {
        fresh.push(cpu_per_read(read).await);
    }
    for number in 1..=length {
        transact(Op::Lock, number).await;
    }
    for ((name, read, goal), fresh) in reads.into_iter().zip(fresh) {
        let name = format!("{name} after {length} steps, to fresh data");
        report.push(&name, cpu_per_read(read).await / fresh, "times", Goal::AtMost(goal));
    }
}

async fn batch_gets(report: &mut Report) {
    const CLIENTS: usize = 64;
    let system = System::TinyKv.start(servers::manual_options()).await.expect("the programs");
    system.preload(Kind::Raw).await;
    let (located, mut connections) = (system.cluster().expect("a cluster").locate(&key(0)).await, Vec::new());
    for _ in 0..CLIENTS.div_ceil(CLIENTS_PER_CONNECTION) {
        let channel = servers::connect(&located.address).await;
        connections.push(Arc::new(Connection::Thin(channel, Box::new(located.context()))));
    }
    let clients: Vec<_> = connections.into_iter().cycle().take(CLIENTS).collect();
    let load = Load::start(clients, None, |client| async move { client.perform(Operation::BatchGet).await });
    let phase = load.measure(PHASE / 3, PHASE).await;
    assert_eq!(phase.errors, 0, "a batch get failed");
    report.push("batch gets", phase.operations_per_second, "ops/s", Goal::None);
    report.push("batch get, p99", phase.p99_millis, "ms", Goal::None);
    report.push("batch get, p99 to the median", phase.p99_millis / phase.p50_millis, "times", Goal::AtMost(3.0));
}
