//! Transactions beside raw requests and etcd: `make bench-txn`.
//!
//! Three stores and three etcd members run side by side, as in `make bench-etcd`, and the workloads take turns. Each
//! client has one operation in flight, on one of 10,000 existing keys unless its workload says otherwise.
//!
//! Environment: `SECONDS` of one phase (3), `REPEATS` (3), `CLIENTS` (1,64), `PARTS` (go,own,rust), `OUT` (directory for
//! `txn.json`, and for the data while it runs), `ETCD` (the program). Without etcd or Go, their rows are missing.

mod work;

use std::time::Duration;

use crate::common::comparison::{self, Ratio};
use crate::common::go::{GoLoad, System};
use crate::common::load::{self, CLIENTS_PER_CONNECTION, PRELOADED_KEYS, Phase, VALUE_LEN, key, median};
use crate::common::members::{self, Members};
use crate::common::settings;
use crate::common::target::{Target, connect, own_client};
use comfy_table::{CellAlignment, Table, presets};
use test_cluster::{Cluster, Options};
use tikv_client::{RawClient, TransactionClient};
use work::{Connection, Work};

const WARM_UP: Duration = Duration::from_millis(700);

struct Bench {
    cluster: Cluster,
    members: Option<Members>,
    go: Option<GoLoad>,
}

impl Bench {
    fn can_run(&self, work: Work) -> bool {
        (self.members.is_some() || !work.needs_etcd()) && (self.go.is_some() || work.parts() != ["go"])
    }

    async fn measure(&self, work: Work, clients: usize, phase: Duration) -> Phase {
        let (go, system, keys) = match (work, &self.go, &self.members) {
            (Work::Go(keys), Some(go), _) => (go, System::TinyKv { schedulers: self.cluster.scheduler_addrs() }, keys),
            (Work::EtcdGo(keys), Some(go), Some(members)) => (go, System::Etcd { members: members.addresses() }, keys),
            _ => return load::run_clients(self.clients(work, clients).await, WARM_UP, phase).await,
        };
        go.run(system, keys.operation(), clients, WARM_UP, phase)
    }

    async fn clients(&self, work: Work, count: usize) -> Vec<(Connection, Work)> {
        let endpoints = || vec![self.cluster.scheduler_addr().to_owned()];
        let mut connections = Vec::new();
        for _ in 0..count.div_ceil(CLIENTS_PER_CONNECTION) {
            connections.push(match (work, &self.members) {
                (Work::OwnClient(_), _) => Connection::Own(own_client(endpoints()).await.transactions()),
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

pub async fn run() {
    let phase = Duration::from_secs_f64(settings::variable("SECONDS", 3.0));
    let repeats: usize = settings::variable("REPEATS", 3).max(1);
    let (parts, out) = (settings::parts(&["go", "own", "rust"]), settings::out_folder());
    let data = settings::data_folder(out.as_deref());
    let go = parts.contains(&"go").then(GoLoad::build).flatten();
    let members = match members::find_binary() {
        Some(binary) => {
            println!("{}", members::version(&binary));
            Some(Members::start(&binary, &data).await)
        }
        None => {
            println!("etcd is not installed (Debian and Ubuntu: apt-get install etcd-server); its rows are missing");
            None
        }
    };
    let cluster = Cluster::start_with(Options::default().parent(data)).await;
    let bench = Bench { cluster, members, go };
    bench.preload().await;

    let mut report = Report::new();
    for clients in settings::list("CLIENTS", &[1, 64]) {
        let works = Work::ALL
            .into_iter()
            .filter(|work| work.parts().iter().any(|part| parts.contains(part)) && bench.can_run(*work));
        let mut results: Vec<(Work, Vec<Phase>)> = works.map(|work| (work, Vec::new())).collect();
        for repeat in 0..repeats {
            for (work, phases) in comparison::in_turn(repeat, &mut results) {
                let measured = bench.measure(*work, clients, phase).await;
                measured.print(&format!("{clients:>3} clients, {}", work.name()));
                phases.push(measured);
            }
        }
        report.add(clients, &results);
    }
    report.table.column_iter_mut().skip(2).for_each(|column| column.set_cell_alignment(CellAlignment::Right));
    println!("{}\nload average {}", report.table, settings::load_average());
    if let Some(out) = out {
        comparison::write_json(&out.join("txn.json"), &report.comparisons);
    }
}

/// The table on the terminal, and the entries of `txn.json`.
struct Report {
    table: Table,
    comparisons: Vec<serde_json::Value>,
}

impl Report {
    fn new() -> Self {
        let mut table = Table::new();
        table.load_style(presets::UTF8_FULL_CONDENSED);
        let ratios = ["to raw (range)", "to etcd (range)"];
        let header =
            [&["clients", "workload", "ops/s"][..], &ratios, &["p50 ms", "p99 ms", "slowest client", "errors"]];
        table.set_header(header.concat());
        Self { table, comparisons: Vec::new() }
    }

    fn add(&mut self, clients: usize, results: &[(Work, Vec<Phase>)]) {
        let phases_of = |work: Work| results.iter().find(|(other, _)| *other == work).map(|(_, phases)| phases);
        let millis = |micros: u64| format!("{:.2}", micros as f64 / 1000.0);
        for (work, phases) in results {
            let middle = median(phases);
            let ratio = |other| phases_of(other).map(|other| Ratio::of(phases, other).to_string());
            self.table.add_row([
                clients.to_string(),
                work.name(),
                format!("{:.0}", middle.operations_per_second),
                ratio(work.raw()).unwrap_or_default(),
                work.compared().and_then(|(_, _, etcd)| ratio(etcd)).unwrap_or_default(),
                millis(middle.p50_micros),
                millis(middle.p99_micros),
                format!("{:.2} of the fastest", middle.fewest as f64 / middle.most.max(1) as f64),
                phases.iter().map(|phase| phase.errors).sum::<u64>().to_string(),
            ]);
            if let Some((client, keys, etcd)) = work.compared()
                && let Some(theirs) = phases_of(etcd)
            {
                self.comparisons.push(comparison::entry(keys.operation(), clients, client, phases, theirs));
            }
        }
    }
}
