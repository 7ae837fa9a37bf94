//! Runs the cases of a comparison in turns, and reports the median of each figure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::{Value, json};
use test_cluster::process;
use tikv_client::TransactionClient;

use crate::common::connection::{BULK_BYTES, Connection, Operation, key};
use crate::common::data::Kind;
use crate::common::load::{Load, Phase, in_turn};
use crate::common::report::{self, Ratio, median};
use crate::common::servers::{self, Servers, System, cpu_micros};
use crate::common::{allocator, go, settings};

/// The writers of [`Operation::GetBesidePuts`]. Their server CPU time is charged to the reads.
const WRITERS: usize = 64;

/// A kind of client.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Via {
    /// The system's official Go client.
    Go,
    /// The `tikv-client` crate.
    Official,
    /// Unary calls to the leader.
    Thin,
    /// The project's client, which batches its calls.
    Own,
}

impl Via {
    fn name(self) -> &'static str {
        match self {
            Self::Go => "go",
            Self::Official => "rust",
            Self::Thin => "thin",
            Self::Own => "own",
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Case {
    pub system: System,
    pub via: Via,
    pub operation: Operation,
}

impl Case {
    /// The same operation on etcd, through a client in the same language.
    pub fn on_etcd(self) -> Self {
        Self { system: System::Etcd, via: if self.via == Via::Go { Via::Go } else { Via::Thin }, ..self }
    }

    fn on_baseline(self) -> Option<Self> {
        (self.system == System::TinyKv).then_some(Self { system: System::Baseline, ..self })
    }

    fn name(self) -> String {
        format!("{}: {}, {} client", self.system.name(), self.operation.name(), self.via.name())
    }

    /// Whether `WORK=text` selects it, by its name or by that of an earlier release.
    fn matches(self, text: &str) -> bool {
        let alias = match (self.system, self.via, self.operation) {
            (System::WithoutLeases, ..) => "get without leases",
            (_, Via::Own, Operation::Get) => "get, BatchCommands",
            (.., Operation::BatchGet) => "batch get, 100 keys",
            (.., Operation::Scan) => "scan, 100 pairs",
            _ => "",
        };
        self.name().contains(text) || alias.contains(text)
    }

    async fn connect(self, servers: &Servers) -> Connection {
        match (servers.cluster(), self.via) {
            (Some(cluster), Via::Official) if self.operation.is_transactional() => {
                let client = TransactionClient::new(cluster.scheduler_addrs()).await.expect("connect tikv-client");
                let now = client.current_timestamp().await.expect("a timestamp");
                Connection::OfficialTxn(client, now)
            }
            (Some(cluster), Via::Official) => Connection::OfficialRaw(cluster.raw_client_with_defaults().await),
            (Some(cluster), Via::Thin) => {
                let located = cluster.locate(&key(0)).await;
                Connection::Thin(servers::connect(&located.address).await, Box::new(located.context()))
            }
            _ => servers.connect().await,
        }
    }
}

/// A phase, and the costs of one of its operations.
struct Turn {
    phase: Phase,
    server_micros: f64,
    client_micros: f64,
    allocations: f64,
    /// The bytes that a server writes to disk for a byte of values, in a bulk operation.
    amplification: f64,
}

impl Turn {
    fn rate(&self) -> f64 {
        self.phase.operations_per_second
    }
}

/// The heading of a column of ratios, and the case by which it divides each case.
type Reference = (&'static str, fn(Case) -> Case);

pub struct Comparison {
    /// The name of the file with the ratios to etcd, from which `make bench-chart` draws.
    pub json: Option<&'static str>,
    /// The default of `SECONDS`.
    pub seconds: f64,
    /// The default of `CLIENTS`.
    pub clients: &'static [usize],
    pub clients_per_connection: usize,
    pub references: &'static [Reference],
    /// Whether to report the CPU time and the allocations of this process.
    pub has_client_costs: bool,
}

impl Comparison {
    /// Measures one group after another. Ratios are between the cases of a group.
    pub async fn run(self, mut groups: Vec<Vec<Case>>) {
        let (only, repeats) = (settings::variable("WORK", String::new()), settings::variable("REPEATS", 3).max(1));
        let (counts, bulk_counts) = (settings::list("CLIENTS", self.clients), settings::list("BULK_CLIENTS", &[8]));
        let counts =
            |cases: &[Case]| if cases.iter().any(|it| it.operation.is_bulk()) { &bulk_counts } else { &counts };
        assert!(groups.iter().flatten().any(|case| case.matches(&only)), "WORK={only} matches no case; try WORK=get");
        for cases in &mut groups {
            cases.retain(|case| case.operation == Operation::Empty || case.matches(&only));
            cases.retain(|case| case.via != Via::Go || go::PROGRAM.is_some());
            *cases = cases.iter().flat_map(|case| [case.on_baseline(), Some(*case)]).flatten().collect();
        }
        let systems = start(&groups.concat()).await;
        let (mut rows, mut entries) = (Vec::new(), Vec::new());
        for (cases, &clients) in groups.iter().flat_map(|cases| counts(cases).iter().map(move |count| (cases, count))) {
            let cases = cases.iter().filter(|case| systems.contains_key(&case.system));
            let mut results: Vec<(Case, Vec<Turn>)> = cases.map(|case| (*case, Vec::new())).collect();
            for repeat in 0..repeats {
                for (case, turns) in in_turn(repeat, &mut results) {
                    turns.push(self.measure(&systems[&case.system], *case, clients).await);
                    eprintln!("{clients:>3} clients, {}: {:.0} ops/s", case.name(), turns[repeat].rate());
                }
            }
            for (case, turns) in &results {
                let find = |other| results.iter().find(|it| it.0 == other && other != *case).map(|it| &it.1[..]);
                rows.push(self.row(*case, clients, turns, find));
                let etcd = find(case.on_etcd()).filter(|_| case.system == System::TinyKv);
                entries.extend(etcd.map(|etcd| entry(*case, clients, turns, etcd)));
            }
        }
        let header = [
            &["case", "clients", "ops/s", "to etcd"][..],
            &Vec::from_iter(self.references.iter().map(|(heading, _)| *heading)),
            &["to baseline", "p50 ms", "p99 ms", "server µs/op", "to baseline", "write amplification", "to etcd"],
            &["client µs/op", "allocations", "fairness", "errors"],
        ];
        report::print_table(&header.concat(), rows);
        if let Some(name) = self.json.filter(|_| !entries.is_empty()) {
            report::write_json(name, &entries);
        }
    }

    /// Starts clients on new connections.
    async fn load(&self, servers: &Servers, case: Case, clients: usize) -> Load {
        let mut connections = Vec::new();
        for _ in 0..clients.div_ceil(self.clients_per_connection) {
            connections.push(Arc::new(case.connect(servers).await));
        }
        let clients = connections.into_iter().cycle().take(clients).collect();
        Load::start(clients, None, move |it: Arc<Connection>| async move { it.perform(case.operation).await })
    }

    async fn measure(&self, servers: &Servers, case: Case, clients: usize) -> Turn {
        let (warm_up, time) = (settings::seconds("WARM_UP", 0.7), settings::seconds("SECONDS", self.seconds));
        let writers = if case.operation == Operation::GetBesidePuts { WRITERS } else { 0 };
        let writers = self.load(servers, Case { operation: Operation::Put, ..case }, writers).await;
        let costs = || {
            let allocations = if self.has_client_costs { allocator::allocations() } else { 0 };
            let (pids, own) = (servers.pids(), std::process::id());
            let written = servers::each(&pids, process::written_bytes).sum::<f64>() / pids.len() as f64;
            [cpu_micros(&pids), cpu_micros(&[own]), allocations as f64, written]
        };
        let (before, phase) = if case.via == Via::Go {
            (costs(), go::closed_loop(servers, case.operation, clients, warm_up, time))
        } else {
            let load = self.load(servers, case, clients).await;
            (costs(), load.measure(warm_up, time).await)
        };
        if case.operation.is_bulk() {
            // Its compactions count as its costs, and must not slow down the next turn.
            servers::wait_idle(&servers.pids()).await;
        }
        // The costs cover the warm-up, so the operations must too.
        let (after, operations) = (costs(), phase.all_operations as f64);
        assert_eq!(writers.stop().await.errors, 0, "a concurrent writer failed");
        let [server_micros, client_micros, allocations, written] =
            [0, 1, 2, 3].map(|at| (after[at] - before[at]) / operations);
        Turn { phase, server_micros, client_micros, allocations, amplification: written / BULK_BYTES as f64 }
    }

    fn row<'a>(
        &self,
        case: Case,
        clients: usize,
        turns: &[Turn],
        find: impl Fn(Case) -> Option<&'a [Turn]>,
    ) -> Vec<String> {
        let cell = |digits: usize, figure: fn(&Turn) -> f64| format!("{:.digits$}", median(turns.iter().map(figure)));
        let only_if = |applies: bool, cell: String| if applies { cell } else { String::new() };
        // The Go client runs in another process.
        let client_cost = |figure| only_if(self.has_client_costs && case.via != Via::Go, cell(0, figure));
        let ratio = |other: Option<Case>, figure: fn(&Turn) -> f64| {
            other.and_then(&find).map(|other| Ratio::of(turns, other, figure).to_string()).unwrap_or_default()
        };
        let mut row =
            vec![case.name(), clients.to_string(), cell(0, Turn::rate), ratio(Some(case.on_etcd()), Turn::rate)];
        row.extend(self.references.iter().map(|(_, reference)| ratio(Some(reference(case)), Turn::rate)));
        row.extend([
            ratio(case.on_baseline(), Turn::rate),
            cell(2, |turn| turn.phase.p50_millis),
            cell(2, |turn| turn.phase.p99_millis),
            cell(0, |turn| turn.server_micros),
            ratio(case.on_baseline(), |turn| turn.server_micros),
            only_if(case.operation.is_bulk(), cell(2, |turn| turn.amplification)),
            only_if(case.operation.is_bulk(), ratio(Some(case.on_etcd()), |turn| turn.amplification)),
            client_cost(|turn| turn.client_micros),
            client_cost(|turn| turn.allocations),
            cell(2, |turn| turn.phase.fairness),
            turns.iter().map(|turn| turn.phase.errors).sum::<u64>().to_string(),
        ]);
        row
    }
}

/// Starts and preloads those systems of the cases that are available.
async fn start(cases: &[Case]) -> BTreeMap<System, Servers> {
    let mut systems = BTreeMap::new();
    for system in BTreeSet::from_iter(cases.iter().map(|case| case.system)) {
        let Some(servers) = system.start(servers::manual_options()).await else { continue };
        servers.preload(Kind::Raw).await;
        if system != System::Etcd && cases.iter().any(|case| case.operation.is_transactional()) {
            servers.preload(Kind::Transactional).await;
        }
        systems.insert(system, servers);
    }
    systems
}

fn entry(case: Case, clients: usize, ours: &[Turn], theirs: &[Turn]) -> Value {
    let (operation, client, ratio) = (case.operation.name(), case.via.name(), Ratio::of(ours, theirs, Turn::rate));
    let [lowest, ratio, highest] = [0.0, 0.5, 1.0].map(|share| (ratio.quantile(share) * 1000.0).round() / 1000.0);
    let suffix = if case.via == Via::Official { String::new() } else { format!(", {client} client") };
    json!({
        "name": format!("{operation}, {clients} clients{suffix}"),
        "operation": operation,
        "clients": clients,
        "client": client,
        "ours": median(ours.iter().map(Turn::rate)).round(),
        "theirs": median(theirs.iter().map(Turn::rate)).round(),
        "ratio": ratio,
        "lowest": lowest,
        "highest": highest,
    })
}
