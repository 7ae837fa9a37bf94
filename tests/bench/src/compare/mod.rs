//! The throughput comparisons, each a list of cases: `make bench-etcd`, `bench-txn`, `bench-reads` and `bench-client`.
//!
//! The systems run side by side, on the same disk and with real fsync, and the cases take turns.
//!
//! Environment: `SECONDS` of a turn, `WARM_UP` before each (0.7), `REPEATS` (3), `CLIENTS`, `BULK_CLIENTS` (8),
//! `PARTS`, `WORK` (only the cases with this text in their names), `BASELINE` (a directory of other programs, which
//! repeat each case of ours). The part `api` of `bench-etcd` has its own cases, table and JSON file: see [`api`].

mod api;
mod run;

use run::{Case, Comparison, Via};

use crate::common::connection::Operation::{self, *};
use crate::common::servers::{CLIENTS_PER_CONNECTION, System};
use crate::common::{members, settings};

fn ours(via: Via, operation: Operation) -> Case {
    Case { system: System::TinyKv, via, operation }
}

fn with_etcd(via: Via, operation: Operation) -> [Case; 2] {
    [ours(via, operation), ours(via, operation).on_etcd()]
}

const DEFAULTS: Comparison = Comparison {
    json: None,
    seconds: 3.0,
    clients: &[1, 64],
    clients_per_connection: CLIENTS_PER_CONNECTION,
    references: &[],
    has_client_costs: false,
};

/// Raw requests and bulk writes beside etcd's, and the schedulers' etcd API.
pub async fn etcd() {
    if members::BINARY.is_none() && settings::path("BASELINE").is_none() {
        return;
    }
    let (parts, mut groups) = (settings::parts(&["go", "rust", "bulk", "api"]), Vec::new());
    for operation in [Put, Get, Scan] {
        if parts.contains(&"go") {
            groups.push(with_etcd(Via::Go, operation).to_vec());
        }
        if parts.contains(&"rust") && operation != Scan {
            let others = [Via::Thin, Via::Own].map(|via| ours(via, operation));
            groups.push([with_etcd(Via::Official, operation), others].concat());
        }
    }
    if parts.contains(&"bulk") {
        groups.extend(
            [BatchPut, LargeTransaction, LargeOnePhase].map(|operation| with_etcd(Via::Go, operation).to_vec()),
        );
    }
    if !groups.is_empty() {
        Comparison { json: Some("etcd"), seconds: 4.0, clients: &[1, 16, 64, 256], ..DEFAULTS }.run(groups).await;
    }
    if parts.contains(&"api") {
        api::run().await;
    }
}

/// Transactions beside raw requests and etcd's conditional puts.
pub async fn txn() {
    let mut cases = Vec::new();
    for part in settings::parts(&["go", "own", "rust"]) {
        if part == "rust" {
            // The part `own` ends with the same case of etcd.
            cases.extend([ours(Via::Official, Transaction).on_etcd(), ours(Via::Official, Transaction)]);
            cases.dedup();
            cases.extend([Put, AsyncCommit, TwoPhases, Get, SnapshotGet, Counter].map(|it| ours(Via::Official, it)));
            cases.push(ours(Via::Thin, PutIfExists).on_etcd());
        } else {
            let via = if part == "go" { Via::Go } else { Via::Own };
            cases.extend([with_etcd(via, HotTransaction), with_etcd(via, Transaction)].concat());
        }
    }
    fn raw(case: Case) -> Case {
        ours(Via::Official, if matches!(case.operation, Get | SnapshotGet) { Get } else { Put })
    }
    Comparison { json: Some("txn"), references: &[("to raw", raw)], ..DEFAULTS }.run(vec![cases]).await;
}

/// Reads beside an empty call, reads without leases, and etcd's.
pub async fn reads() {
    let mut cases = [Empty, Get, GetBesidePuts, BatchGet, Scan].map(|it| ours(Via::Thin, it)).to_vec();
    cases.extend([ours(Via::Own, Get), Case { system: System::WithoutLeases, ..ours(Via::Thin, Get) }]);
    cases.extend([Get, SerializableGet, GetBesidePuts].map(|it| ours(Via::Thin, it).on_etcd()));
    Comparison { references: &[("to empty", |_| ours(Via::Thin, Empty))], ..DEFAULTS }.run(vec![cases]).await;
}

/// The project's client beside `tikv-client` and client-go. All tasks share one client, as those of an application do.
pub async fn clients() {
    let comparison = Comparison {
        clients: &[1, 64, 256],
        clients_per_connection: usize::MAX,
        references: &[
            ("to tikv-client", |case| Case { via: Via::Official, ..case }),
            ("to client-go", |case| Case { via: Via::Go, ..case }),
        ],
        has_client_costs: true,
        ..DEFAULTS
    };
    let all = [Put, Get, Transaction].map(|it| [Via::Own, Via::Official, Via::Go].map(|via| ours(via, it)).to_vec());
    let with_go = [HotTransaction, LargeTransaction].map(|it| vec![ours(Via::Own, it), ours(Via::Go, it)]);
    comparison.run([&all[..], &with_go].concat()).await;
}
