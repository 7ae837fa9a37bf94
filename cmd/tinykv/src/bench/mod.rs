//! The workloads of the Yahoo! Cloud Serving Benchmark, "Benchmarking Cloud Serving Systems with YCSB" (2010), table 2.
//!
//! | | what clients do | which records |
//! |---|---|---|
//! | A | half reads, half updates | some more often than others |
//! | B | 95 % reads, 5 % updates | the same |
//! | C | reads | the same |
//! | D | 95 % reads, 5 % inserts | the newest |
//! | E | 95 % scans of up to 100 records, 5 % inserts | some more often than others |
//! | F | half reads, half reads that are followed by an update of the same record | the same |

mod report;
mod workload;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Args;
use client::Client;
use hdrhistogram::Histogram;
use indicatif::{ProgressBar, ProgressStyle};
use tokio::task::JoinSet;

use self::report::{Measured, Report};
use self::workload::{Records, Step, Workload};
use crate::error::{Error, Result};

/// Records per request, when they are loaded and deleted.
const BATCH: u64 = 500;
/// The most bytes of values that are loaded at a time.
const BATCH_BYTES: u64 = 4 << 20;

#[derive(Args, Debug)]
pub struct Bench {
    /// The YCSB workloads to run, as letters from A to F, such as ABF.
    #[arg(default_value = "ABCDEF")]
    workloads: String,
    /// The number of records to load before the first workload.
    #[arg(long, default_value_t = 10_000)]
    records: u64,
    /// The number of concurrent clients, each with one operation in flight.
    #[arg(long, default_value_t = 64)]
    clients: u64,
    /// The duration of each workload, in seconds or with a unit, such as 2m.
    #[arg(long, default_value_t = 10, value_parser = program::parse_seconds)]
    seconds: u64,
    /// The size of each value, in bytes or with a unit, such as 4KiB.
    #[arg(long, default_value_t = 1000, value_parser = size_of_value)]
    value_size: usize,
    /// Run each operation as a transaction.
    #[arg(long)]
    txn: bool,
    /// Also write an HTML report with the throughput over time and the latency percentiles.
    #[arg(long, value_name = "FILE.html")]
    report: Option<PathBuf>,
    /// Leave the records in the cluster afterwards.
    #[arg(long)]
    keep: bool,
}

fn size_of_value(text: &str) -> Result<usize, &'static str> {
    let bytes = program::parse_size(text, program::Kilo::Binary).and_then(|bytes| bytes.try_into().ok());
    bytes.ok_or("expected a size, such as 100 or 4KiB")
}

/// What one client has done.
struct Tally {
    latencies: Histogram<u64>,
    /// Operations by the second in which they ended.
    seconds: Vec<u64>,
    errors: u64,
    first_error: Option<String>,
}

impl Bench {
    /// Loads the records, runs each workload, and deletes the records.
    pub async fn run(&self, client: &Client) -> Result<()> {
        let workloads = self.workloads.chars().map(|name| {
            Workload::named(name)
                .ok_or_else(|| Error::Usage(format!("unknown workload `{name}`; the workloads are A to F")))
        });
        let workloads = workloads.collect::<Result<Vec<Workload>>>()?;
        if self.records == 0 || self.clients == 0 || self.seconds == 0 {
            return Err(Error::Usage("--records, --clients and --seconds must be at least 1".to_owned()));
        }
        let records = Arc::new(Records::new(self.records));
        let outcome = tokio::select! {
            outcome = self.load_and_measure(client, workloads, &records) => outcome,
            _ = tokio::signal::ctrl_c() => Err(Error::Usage("interrupted".to_owned())),
        };
        if self.keep {
            return outcome;
        }
        let client = &client.for_long_job();
        let deleted = tokio::select! {
            deleted = self.delete(client, &records) => deleted,
            _ = tokio::signal::ctrl_c() => Err(Error::Usage("interrupted; some records remain".to_owned())),
        };
        outcome.and(deleted)
    }

    fn parameters(&self) -> String {
        let Self { records, value_size, clients, seconds, .. } = self;
        let api = if self.txn { "transactional" } else { "raw" };
        format!(
            "{api} API, {records} records of {value_size} bytes, {clients} clients, {seconds} s per workload, tinykv {}",
            program::version()
        )
    }

    async fn load_and_measure(&self, client: &Client, workloads: Vec<Workload>, records: &Arc<Records>) -> Result<()> {
        eprintln!("{}", self.parameters());
        if cfg!(unoptimized) {
            eprintln!(
                "This is a development build. For the fast one, stop the cluster, add OPTIMIZE=1 to make cluster, and \
                 use target/release/tinykv."
            );
        }
        self.load(&client.for_long_job(), records).await?;
        let mut report = Report::new(self.parameters());
        for workload in workloads {
            let measured = self.measure(client, &workload, records).await;
            println!("{}", measured.line());
            report.add(measured);
        }
        if let Some(path) = &self.report {
            std::fs::write(path, report.to_html()).map_err(|source| Error::File { path: path.clone(), source })?;
            println!("wrote the report to {}", path.display());
        }
        Ok(())
    }

    async fn load(&self, client: &Client, records: &Records) -> Result<()> {
        let style = ProgressStyle::with_template("loading {bar:40} {pos} of {len} records")
            .expect("invariant: the template is valid");
        let bar = ProgressBar::new(self.records).with_style(style);
        let batch = (BATCH_BYTES / (self.value_size as u64).max(1)).clamp(1, BATCH);
        for first in (0..self.records).step_by(batch as usize) {
            let pairs = (first..self.records.min(first + batch)).map(|number| (records.key(number), self.value()));
            let pairs: Vec<(Bytes, Bytes)> = pairs.collect();
            bar.inc(pairs.len() as u64);
            match self.txn {
                false => client.raw().batch_put(pairs).await?,
                true => client.transactions().write(pairs.into_iter().map(|(key, value)| (key, Some(value)))).await?,
            }
        }
        bar.finish_and_clear();
        Ok(())
    }

    /// Deletes the records key by key: a range could also hold a user's keys.
    async fn delete(&self, client: &Client, records: &Records) -> Result<()> {
        let count = records.count();
        for first in (0..count).step_by(BATCH as usize) {
            let keys = (first..count.min(first + BATCH)).map(|number| records.key(number));
            if self.txn {
                client.transactions().write(keys.map(|key| (key, None))).await?;
            } else {
                client.raw().batch_delete(keys).await?;
            }
        }
        Ok(())
    }

    fn value(&self) -> Bytes {
        vec![b'v'; self.value_size].into()
    }

    async fn measure(&self, client: &Client, workload: &Workload, records: &Arc<Records>) -> Measured {
        let (began, time) = (Instant::now(), Duration::from_secs(self.seconds));
        // Dropping the set, as Ctrl-C does, stops the clients.
        let mut tasks: JoinSet<Tally> = (0..self.clients)
            .map(|_| {
                let (client, workload, records) = (client.clone(), workload.clone(), records.clone());
                let (value, txn) = (self.value(), self.txn);
                work(client, workload, records, (value, txn), began, time)
            })
            .collect();
        let mut measured = Measured::new(workload.name, self.seconds);
        while let Some(task) = tasks.join_next().await {
            match task {
                Ok(tally) => measured.add(tally),
                Err(panic) => measured.first_error = Some(panic.to_string()),
            }
        }
        measured
    }
}

async fn work(
    client: Client,
    workload: Workload,
    records: Arc<Records>,
    (value, txn): (Bytes, bool),
    began: Instant,
    time: Duration,
) -> Tally {
    let latencies = Histogram::new_with_bounds(1, 60_000_000, 3).expect("invariant: the bounds are valid");
    let mut tally = Tally { latencies, seconds: vec![0; time.as_secs() as usize], errors: 0, first_error: None };
    while began.elapsed() < time {
        let step = workload.draw(&records);
        let asked = Instant::now();
        let done = match txn {
            true => step.in_transaction(&client.transactions(), &records, &value).await,
            false => step.raw(&client.raw(), &records, &value).await,
        };
        if let (Step::Insert(number), Ok(())) = (&step, &done) {
            records.inserted(*number);
        }
        match done {
            Ok(()) => {
                tally.latencies.saturating_record(asked.elapsed().as_micros().max(1) as u64);
                if let Some(second) = tally.seconds.get_mut(began.elapsed().as_secs() as usize) {
                    *second += 1;
                }
            }
            Err(error) => {
                tally.errors += 1;
                tally.first_error.get_or_insert(error.to_string());
            }
        }
    }
    tally
}
