//! A closed-loop load: N clients, each sending its next request when the last one is answered.

use std::time::{Duration, Instant};

use bytes::Bytes;
use hdrhistogram::Histogram;

use super::target::Target;

/// Length of a value.
pub const VALUE_LEN: usize = 128;
/// As in the examples for etcd's own benchmark tool.
pub const CLIENTS_PER_CONNECTION: usize = 10;
const VALUE: [u8; VALUE_LEN] = [b'v'; VALUE_LEN];
/// Keys that exist before the first phase; reads pick from these.
pub const PRELOADED_KEYS: u64 = 10_000;
/// Keys that puts pick from.
pub const PUT_KEYS: u64 = 100_000;
/// Longest latency that the histogram tells apart, in microseconds.
const LONGEST: u64 = 60_000_000;

/// What the clients do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Put,
    /// A linearizable read.
    Get,
}

/// One measured phase.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct Phase {
    pub operations_per_second: f64,
    pub p50_micros: u64,
    pub p99_micros: u64,
    /// Operations that the client reported as failed; they are not counted as done.
    pub errors: u64,
    /// The first failure's text.
    pub first_error: Option<String>,
    /// Operations of the client that did fewest.
    pub fewest: u64,
    /// Operations of the client that did most.
    pub most: u64,
}

impl Phase {
    /// Shows the progress of a benchmark on standard error.
    pub fn print(&self, name: &str) {
        eprintln!("{name}: {:.0} ops/s", self.operations_per_second);
        if let Some(error) = &self.first_error {
            eprintln!("  errors: {}, first error: {error}", self.errors);
        }
    }
}

/// The phase of median throughput.
pub fn median(phases: &[Phase]) -> &Phase {
    let mut sorted: Vec<&Phase> = phases.iter().collect();
    sorted.sort_by(|a, b| a.operations_per_second.total_cmp(&b.operations_per_second));
    sorted[sorted.len() / 2]
}

/// One client of a load.
pub trait Client: Send + 'static {
    /// One operation, from the request to its answer.
    fn work(&mut self, random: &mut Random) -> impl Future<Output = Result<(), String>> + Send;
}

impl Client for (Target, Operation) {
    async fn work(&mut self, random: &mut Random) -> Result<(), String> {
        match self.1 {
            Operation::Put => self.0.put(key(random.below(PUT_KEYS)), Bytes::from_static(&VALUE)).await,
            Operation::Get => self.0.get(key(random.below(PRELOADED_KEYS))).await,
        }
    }
}

struct Tally {
    latencies: Histogram<u64>,
    errors: u64,
    first_error: Option<String>,
}

impl Tally {
    fn new() -> Self {
        let latencies = Histogram::new_with_bounds(1, LONGEST, 3).expect("invariant: the bounds are valid");
        Tally { latencies, errors: 0, first_error: None }
    }
}

/// The key of this number.
pub fn key(number: u64) -> Bytes {
    Bytes::from(format!("bench/{number:010}"))
}

/// Runs `operation` with `clients` concurrent clients over `targets` (connections) and measures after the warm-up.
pub async fn run(
    targets: &[Target],
    operation: Operation,
    clients: usize,
    warm_up: Duration,
    measured: Duration,
) -> Phase {
    let clients = (0..clients).map(|client| (targets[client % targets.len()].clone(), operation)).collect();
    run_clients(clients, warm_up, measured).await
}

/// Lets clients work at once and measures after the warm-up.
pub async fn run_clients<C: Client>(clients: Vec<C>, warm_up: Duration, measured: Duration) -> Phase {
    let start = Instant::now() + warm_up;
    let end = start + measured;
    let tasks: Vec<_> = clients
        .into_iter()
        .enumerate()
        .map(|(number, client)| tokio::spawn(one_client(client, number as u64, start, end)))
        .collect();
    let (mut fewest, mut most) = (u64::MAX, 0);
    let mut all = Tally::new();
    for task in tasks {
        let tally = task.await.expect("a client task");
        fewest = fewest.min(tally.latencies.len());
        most = most.max(tally.latencies.len());
        all.latencies.add(&tally.latencies).expect("invariant: equal bounds");
        all.errors += tally.errors;
        all.first_error = all.first_error.or(tally.first_error);
    }
    Phase {
        operations_per_second: all.latencies.len() as f64 / measured.as_secs_f64(),
        p50_micros: all.latencies.value_at_quantile(0.5),
        p99_micros: all.latencies.value_at_quantile(0.99),
        errors: all.errors,
        first_error: all.first_error,
        fewest,
        most,
    }
}

async fn one_client(mut client: impl Client, number: u64, start: Instant, end: Instant) -> Tally {
    let mut tally = Tally::new();
    let mut random = Random(number.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
    loop {
        let asked = Instant::now();
        if asked >= end {
            return tally;
        }
        let answer = client.work(&mut random).await;
        let answered = Instant::now();
        match answer {
            // Counted in the phase in which it is answered.
            Ok(()) if answered >= start && answered < end => {
                tally.latencies.saturating_record((answered - asked).as_micros().max(1) as u64);
            }
            Ok(()) => {}
            Err(error) => {
                tally.errors += 1;
                tally.first_error.get_or_insert(error);
            }
        }
    }
}

/// A small generator (xorshift): a benchmark needs spread, not quality.
pub struct Random(u64);

impl Random {
    /// A number below `limit`.
    pub fn below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % limit
    }
}

/// Puts every key that reads will ask for.
pub async fn preload(targets: &[Target]) {
    const CONCURRENT: u64 = 32;
    let value = Bytes::from_static(&VALUE);
    let mut tasks = Vec::new();
    for lane in 0..CONCURRENT {
        let mut target = targets[lane as usize % targets.len()].clone();
        let value = value.clone();
        tasks.push(tokio::spawn(async move {
            for number in (lane..PRELOADED_KEYS).step_by(CONCURRENT as usize) {
                target.put(key(number), value.clone()).await.expect("preload a key");
            }
        }));
    }
    for task in tasks {
        task.await.expect("preload");
    }
}
