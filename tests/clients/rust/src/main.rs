//! Tests the schedulers of a running cluster with etcd's official Rust client.
//!
//! Each check prints one line: its name, and "ok" or the error. `scripts/test-clients.sh` starts the cluster and sets
//! two environment variables: `SCHEDULERS_AT` is the comma-separated list of all scheduler addresses, and `CLUSTER` is
//! the script that kills and starts the schedulers.
//!
//! With arguments, only the checks whose names contain one of them run. Without arguments, all checks run.

mod checks;
mod failover;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use etcd_client::Client;

/// Why a check has failed.
type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Generous: test machines are busy.
const PATIENCE: Duration = Duration::from_secs(120);

/// Fails with the values if they differ.
fn expect<T: PartialEq + std::fmt::Debug>(what: &str, found: T, expected: T) -> Outcome {
    if found == expected { Ok(()) } else { Err(format!("{what}: got {found:?}, expected {expected:?}").into()) }
}

async fn report(name: &str, run: impl Future<Output = Outcome>) -> bool {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if !words.is_empty() && !words.iter().any(|word| name.contains(word.as_str())) {
        return true;
    }
    let begin = Instant::now();
    let outcome = tokio::time::timeout(PATIENCE, run).await.unwrap_or_else(|_| Err("timed out".into()));
    let text = outcome.as_ref().map_or_else(|error| format!("FAILED: {error}"), |()| "ok".to_owned());
    println!("etcd-client {name:<42} {:6.2} s  {text}", begin.elapsed().as_secs_f64());
    outcome.is_ok()
}

#[tokio::main]
async fn main() -> ExitCode {
    let schedulers = std::env::var("SCHEDULERS_AT").unwrap_or_default();
    let addresses: Vec<&str> = schedulers.split(',').collect();
    let client = match Client::connect(&addresses, None).await {
        Ok(client) => client,
        Err(error) => {
            eprintln!("etcd-client cannot connect to {schedulers}: {error}");
            return ExitCode::FAILURE;
        }
    };
    let passed = [
        report("etcd: keys and transactions", checks::keys(client.clone())).await,
        report("etcd: leases", checks::leases(client.clone())).await,
        report("etcd: several watches on a stream", checks::watches(client.clone())).await,
        report("etcd: members", checks::members(client.clone(), addresses.len())).await,
        report("etcd: the scheduler leader is killed", failover::survives(&addresses)).await,
    ];
    if passed.contains(&false) { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}
