//! Throughput and latency against etcd on the same machine: `make bench-etcd`.
//!
//! Three etcd members and a cluster of three stores run side by side, with their data on the same disk and real fsync.
//! One is idle while the other is measured. The phases alternate, so that the machine's noise affects all of them.
//!
//! The load is closed-loop: each client has one request in flight. Values have 128 bytes, puts choose among 100,000
//! keys, and reads among 10,000 that exist. Reads are linearizable on both sides.
//!
//! The Go clients run with their default settings, and etcd's is given all members, so two thirds of its requests pass
//! a follower. The Rust clients send every request to the leader, on one HTTP/2 connection for each ten clients, as
//! etcd's own benchmark tool does. client-go and our own client batch their calls, for which etcd has no counterpart.
//!
//! Environment: `SECONDS` of one phase (4), `REPEATS` (3), `CLIENTS` (1,16,64,256), `PARTS` (go,rust), `OUT` (directory
//! for `etcd.json`, and for the data while it runs), `ETCD` (the program). Without etcd it says so and exits with 0.

mod report;

use std::time::{Duration, Instant};

use crate::common::comparison::in_turn;
use crate::common::go::{GoLoad, System};
use crate::common::load::{self, CLIENTS_PER_CONNECTION, Operation, Phase};
use crate::common::members::{self, Members};
use crate::common::settings;
use crate::common::target::{Target, connect, own_client};
use proto::etcdserverpb::kv_client::KvClient;
use proto::tikvpb::tikv_client::TikvClient;
use report::{Row, Side};
use test_cluster::{Cluster, Options, process};
use tikv_client::RawClient;

const WARM_UP: Duration = Duration::from_millis(700);
/// The kernel counts processor time in hundredths of a second.
const MICROS_PER_TICK: f64 = 10_000.0;

/// The names of the operations. A scan reads 100 pairs, and only the Go clients run it.
const OPERATIONS: [(&str, Option<Operation>); 3] =
    [("put", Some(Operation::Put)), ("get", Some(Operation::Get)), ("scan", None)];

struct Bench {
    cluster: Cluster,
    members: Members,
    go: Option<GoLoad>,
    has_rust_clients: bool,
    phase: Duration,
}

pub async fn run() {
    let Some(binary) = members::find_binary() else {
        println!("etcd is not installed (Debian and Ubuntu: apt-get install etcd-server); the comparison is skipped");
        return;
    };
    let phase = Duration::from_secs_f64(settings::variable("SECONDS", 4.0));
    let repeats: usize = settings::variable("REPEATS", 3).max(1);
    let (clients, parts) = (settings::list("CLIENTS", &[1, 16, 64, 256]), settings::parts(&["go", "rust"]));
    let out = settings::out_folder();
    let data = settings::data_folder(out.as_deref());
    let go = parts.contains(&"go").then(GoLoad::build).flatten();
    println!("{}; load average {}", members::version(&binary), settings::load_average());

    let started = Instant::now();
    let members = Members::start(&binary, &data).await;
    println!("etcd elected a leader after {:.1?}", started.elapsed());
    let started = Instant::now();
    let cluster = Cluster::start_with(Options::default().parent(data)).await;
    println!("tinykv was ready after {:.1?}", started.elapsed());
    let bench = Bench { cluster, members, go, has_rust_clients: parts.contains(&"rust"), phase };
    for side in [Side::Thin, Side::Etcd] {
        load::preload(&bench.targets(side, 32).await).await;
    }
    let mut rows = Vec::new();
    for operation in OPERATIONS {
        for &clients in &clients {
            rows.push(bench.row(operation, clients, repeats).await);
        }
    }
    println!("{}\nload average {}", report::table(&rows), settings::load_average());
    if let Some(out) = out {
        report::write_json(&rows, &out);
    }
}

impl Bench {
    async fn row(&self, (name, in_rust): (&'static str, Option<Operation>), clients: usize, repeats: usize) -> Row {
        let mut row = Row { operation: name, clients, sides: Default::default() };
        for repeat in 0..repeats {
            if let Some(go) = &self.go {
                let (schedulers, members) = (self.cluster.scheduler_addrs(), self.members.addresses());
                let sides = [(Side::Go, System::TinyKv { schedulers }), (Side::EtcdGo, System::Etcd { members })];
                for (side, system) in in_turn(repeat, sides) {
                    self.measure(&mut row, side, async { go.run(system, name, clients, WARM_UP, self.phase) }).await;
                }
            }
            if let Some(operation) = in_rust.filter(|_| self.has_rust_clients) {
                for side in in_turn(repeat, Side::RUST) {
                    let targets = self.targets(side, clients).await;
                    self.measure(&mut row, side, load::run(&targets, operation, clients, WARM_UP, self.phase)).await;
                }
            }
        }
        row
    }

    /// Runs a phase, and adds it to `row`.
    async fn measure(&self, row: &mut Row, side: Side, phase: impl Future<Output = Phase>) {
        let before = self.server_ticks(side);
        let phase = phase.await;
        let ticks = self.server_ticks(side).saturating_sub(before) as f64;
        phase.print(&format!("{} {:>3} clients {side:?}", row.operation, row.clients));
        // The ticks cover the warm-up as well, so the operations must too.
        let operations = phase.operations_per_second * (WARM_UP + self.phase).as_secs_f64();
        let repeats = row.sides.entry(side).or_default();
        repeats.server_micros.push(ticks * MICROS_PER_TICK / operations.max(1.0));
        repeats.phases.push(phase);
    }

    /// Fresh connections for `clients` clients, all of them to the leader.
    async fn targets(&self, side: Side, clients: usize) -> Vec<Target> {
        let located = self.cluster.locate(&load::key(0)).await;
        let mut targets = Vec::new();
        for _ in 0..clients.div_ceil(CLIENTS_PER_CONNECTION) {
            targets.push(match side {
                Side::Official => {
                    let endpoints = vec![self.cluster.scheduler_addr().to_owned()];
                    Target::Official(RawClient::new(endpoints).await.expect("connect the official client"))
                }
                Side::Own => Target::Own(own_client(self.cluster.scheduler_addrs()).await.raw()),
                Side::Thin => {
                    let client = TikvClient::new(connect(&located.address).await);
                    Target::Thin { client, context: Box::new(located.context()) }
                }
                Side::Etcd => Target::Etcd(KvClient::new(connect(&self.members.leader().await).await)),
                Side::Go | Side::EtcdGo => unreachable!("the Go program makes its own connections"),
            });
        }
        targets
    }

    fn server_ticks(&self, side: Side) -> u64 {
        let pids = match side {
            Side::Etcd | Side::EtcdGo => self.members.pids(),
            Side::Go | Side::Official | Side::Own | Side::Thin => {
                (0..self.cluster.store_count()).filter_map(|store| self.cluster.store_pid(store)).collect()
            }
        };
        pids.into_iter().filter_map(process::cpu_ticks).sum()
    }
}
