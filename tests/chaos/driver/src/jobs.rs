//! The background jobs that faults interrupt: splits, merges, GC, backups, and readers that depend on the time of day.
//!
//! Owned by the load. Invariant: no job writes a register or an account.

use std::time::{Duration, Instant};

use bytes::Bytes;
use chaos::{Load, SeededRng, Worker, bank, register};
use client::{CallError, Client, Mode};
use test_cluster::{Cluster, Options, rpc};
use tokio::time::sleep;

use crate::testbed::Testbed;
use crate::tools::Tools;
use crate::{Result, connect};

/// Less than a clock jump.
const TTL_SECONDS: u64 = 3600;
/// Snapshots of this age are well within the minute that GC keeps.
const PROTECTED_AGE: Duration = Duration::from_secs(45);
/// Merges pause at this number of regions, so that transactions keep spanning several.
const MIN_REGIONS: usize = 8;
/// Enough for two-phase commit with heartbeats.
const TABLE_KEYS: usize = 2_100;

/// One run of a job.
struct Job {
    client: Client,
    tools: Tools,
    worker: Worker,
    rng: SeededRng,
    /// Whether an earlier run has succeeded.
    has_succeeded: bool,
}

pub fn start(load: &mut Load, client: &Client, testbed: &Testbed) {
    let mut jobs = Jobs { load, client, tools: &testbed.tools };
    jobs.repeat("splits", 3, Job::split);
    jobs.repeat("merges", 3, Job::merge);
    jobs.repeat("bulk writes", 1, Job::write_bulk);
    jobs.repeat("large optimistic transactions", 10, |job| job.overwrite_table(Mode::OPTIMISTIC));
    jobs.repeat("large pessimistic transactions", 10, |job| job.overwrite_table(Mode::PESSIMISTIC));
    jobs.repeat("TTL reads", 2, Job::renew_ttls);
    jobs.repeat("snapshot reads", 1, Job::repeat_read);
    jobs.repeat("GC", 10, async |job| job.tools.ctl(&["gc", "run", "--keep", "1m"]).await.map(drop));
    jobs.repeat("backups", 15, async |job| back_up(&job.tools).await.map(drop));
}

struct Jobs<'a> {
    load: &'a mut Load,
    client: &'a Client,
    tools: &'a Tools,
}

impl Jobs<'_> {
    /// Repeats a job, with random pauses of `seconds` on average.
    fn repeat<F>(&mut self, name: &'static str, seconds: u64, run: impl Fn(Job) -> F + Send + 'static)
    where
        F: Future<Output = Result<()>> + Send,
    {
        let (worker, mut rng) = (self.load.job(name), self.load.rng(name));
        let (client, tools, mut has_succeeded) = (self.client.clone(), self.tools.clone(), false);
        self.load.spawn(async move {
            loop {
                let (client, tools) = (client.clone(), tools.clone());
                let running = run(Job { client, tools, worker: worker.clone(), rng: rng.fork(name), has_succeeded });
                has_succeeded |= worker.measure(running).await.is_some();
                sleep(Duration::from_millis(rng.below(2000 * seconds))).await;
            }
        });
    }
}

impl Job {
    fn any_register(&mut self) -> String {
        self.rng.pick(&register::keys()).expect("a register").clone()
    }

    async fn split(mut self) -> Result<()> {
        let account = self.rng.pick(&bank::keys()).expect("an account").escape_ascii().to_string();
        let register = self.any_register();
        let key: &[&str] = if self.rng.chance(500) { &["--txn", &account] } else { &[&register] };
        self.tools.ctl(&[&["region", "split"], key].concat()).await.map(drop)
    }

    async fn merge(mut self) -> Result<()> {
        let regions = loop {
            let regions = rpc::scan_regions(&rpc::leading(self.tools.schedulers.clone()).await?).await?;
            if regions.len() > MIN_REGIONS {
                break regions;
            }
            sleep(Duration::from_secs(1)).await;
        };
        let left = self.rng.below(regions.len() as u64 - 1) as usize;
        let mut ids = [left, left + 1].map(|index| regions[index].0.id.to_string());
        self.rng.shuffle(&mut ids);
        self.tools.ctl(&["region", "merge", &ids[0], &ids[1]]).await.map(drop)
    }

    /// Gives all keys of a table one new value. Two jobs contend for it, and neither may find it mixed.
    async fn overwrite_table(self, mode: Mode) -> Result<()> {
        let transactions = self.client.transactions();
        let found = transactions.transact(mode, |txn| {
            Box::pin(async move {
                let keys: Vec<_> = (0..TABLE_KEYS).map(|number| format!("table/{number:04}")).collect();
                let found = txn.lock(keys.clone()).await?;
                for key in keys {
                    txn.put(key, txn.start_ts().to_string()).await?;
                }
                Ok(Vec::from_iter(found.into_values()))
            })
        });
        let found = found.await?;
        let is_whole = found.len() == TABLE_KEYS && found.iter().all(|value| *value == found[0]);
        if !is_whole && (self.has_succeeded || !found.is_empty()) {
            self.worker.violation("large transactions", format!("a table of {} keys has mixed values", found.len()));
        }
        Ok(())
    }

    /// Grows or empties the range after a register, so that regions split by size, and the engines write SST files.
    async fn write_bulk(mut self) -> Result<()> {
        let prefix = format!("{}/", self.any_register());
        if self.rng.chance(150) {
            return Ok(self.client.raw().delete_range(Bytes::from(prefix.clone())..Bytes::from(prefix + "~")).await?);
        }
        let value: Bytes = (0..1024).flat_map(|_| self.rng.next_u64().to_ne_bytes()).collect();
        let pairs: Vec<_> = (0..8).map(|_| (format!("{prefix}{:02}", self.rng.below(100)), value.clone())).collect();
        Ok(self.client.raw().batch_put(pairs).await?)
    }

    /// Keeps a key with a TTL beside each register, where a leader with a wrong clock would judge it.
    async fn renew_ttls(self) -> Result<()> {
        for register in register::keys() {
            let key = register + "-ttl";
            if self.client.raw().get(key.clone()).await?.is_none() && self.has_succeeded {
                self.worker.violation("TTLs", format!("{key} vanished before its TTL of {TTL_SECONDS} s was over"));
            }
            self.client.raw().put_with_ttl(key, "alive", TTL_SECONDS).await?;
        }
        Ok(())
    }

    /// Reads one snapshot before and after a round of GC.
    async fn repeat_read(self) -> Result<()> {
        let (taken, snapshot) = (Instant::now(), self.client.transactions().snapshot().await?);
        let first = snapshot.batch_get(bank::keys()).await?;
        sleep(Duration::from_secs(10)).await;
        let second = snapshot.batch_get(bank::keys()).await;
        let is_wrong = match &second {
            Ok(second) => *second != first,
            Err(error) => matches!(error, CallError::Refused(_)) && taken.elapsed() < PROTECTED_AGE,
        };
        if is_wrong {
            self.worker.violation("snapshots", format!("snapshot {} gave {first:?}, then {second:?}", snapshot.ts()));
        }
        Ok(second.map(drop)?)
    }
}

async fn back_up(tools: &Tools) -> Result<String> {
    tools.run("tinykv", &["backup", "--incremental", &backups(tools)]).await
}

fn backups(tools: &Tools) -> String {
    tools.directory.join("backups").display().to_string()
}

/// After the load has stopped: completes the chain of backups, restores it into a new cluster, and compares the banks.
pub async fn restore(tools: &Tools, source: &Client) -> Result<String> {
    let expected = source.transactions().snapshot().await?.batch_get(bank::keys()).await?;
    // Stopping the load may have interrupted a backup, which keeps its earlier timestamp.
    if back_up(tools).await?.contains("Resuming the backup") {
        back_up(tools).await?;
    }
    let target = Cluster::start_with(Options::default()).await;
    Tools::new(&target).run("tinykv", &["restore", &backups(tools)]).await?;
    let restored = connect(&target).await?.transactions().snapshot().await?.batch_get(bank::keys()).await?;
    if restored != expected || restored.is_empty() || !bank::is_balanced(&restored) {
        return Err(format!("the restored accounts are {restored:?}, and the cluster's are {expected:?}").into());
    }
    Ok(format!("the chain of backups restores the final balances of {} accounts", restored.len()))
}
