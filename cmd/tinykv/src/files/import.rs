//! `tinykv import`: writes the pairs of a checked input in batches.
//!
//! Several batches are in flight, but never two with the same key, so the last row with a key wins. The record of the
//! progress counts only the batches before the first unfinished one.
//!
//! A pair over [`SMALL_PAIR_BYTES`] that is tried on the cluster first is written twice, as a change feed shows.

use std::collections::{BTreeSet, VecDeque};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args;
use client::{CallError, Client};
use indicatif::{ProgressBar, ProgressStyle};
use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;

use super::options::ReadOptions;
use super::plan::{Entries, Plan};
use super::progress::{self, Dataset};
use super::source::Source;
use super::spelling::Spelling;
use super::{Entry, Format, at, ignore_closed_pipe, pair_count};
use crate::error::{Error, Result};

/// A batch ends when it reaches either limit. It is one transaction, unless it is raw.
const BATCH_PAIRS: usize = 1000;
const BATCH_BYTES: usize = 1 << 20;
/// Enough to keep the stages of a write busy, and few enough for a small store's request memory.
const BATCHES_IN_FLIGHT: usize = 4;
/// Keys and pairs up to these sizes are not tried on the cluster first.
const SMALL_KEY_BYTES: usize = 1 << 10;
const SMALL_PAIR_BYTES: usize = 64 << 10;

#[derive(Args, Debug)]
pub struct Import {
    /// A CSV, TSV or JSON Lines file, a JSON array, the output of PostgreSQL's \copy or of `etcdctl get -w json`, or -
    /// for standard input.
    file: PathBuf,
    /// Write raw instead of transactional data.
    #[arg(long)]
    raw: bool,
    /// Check the file and print its pairs as JSON lines, without connecting to a cluster.
    #[arg(long)]
    dry_run: bool,
    /// Write all pairs, even if an interrupted import has written some.
    #[arg(long)]
    restart: bool,
    #[command(flatten)]
    options: ReadOptions,
}

/// The progress of an import. The name of its file holds the dataset and the checksum of the pairs.
#[derive(Serialize, Deserialize)]
struct Record {
    pairs: u64,
    written: u64,
}

/// A batch that is being written. Dropping it cancels the write.
struct InFlight {
    keys: BTreeSet<Bytes>,
    pairs: u64,
    expired: JoinHandle<Result<u64, CallError>>,
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.expired.abort();
    }
}

impl Import {
    /// Whether to call [`run`](Self::run) instead of [`dry_run`](Self::dry_run).
    pub fn needs_cluster(&self) -> bool {
        !self.dry_run
    }

    /// Checks the file and prints its pairs.
    pub fn dry_run(&self) -> Result<()> {
        let plan = self.plan()?;
        ignore_closed_pipe(print_pairs(&plan))?;
        eprintln!("read {}; nothing was written", pair_count(plan.summary.pairs));
        Ok(())
    }

    /// Checks the file and writes its pairs.
    pub async fn run(&self, client: &Client) -> Result<()> {
        if !self.needs_cluster() {
            return self.dry_run();
        }
        let plan = self.plan()?;
        let pairs = plan.summary.pairs;
        let path = Dataset::of(client, self.raw).import_record(plan.summary.checksum);
        if let Some(path) = path.as_deref().filter(|_| self.restart) {
            progress::remove(path).map_err(at(path))?;
        }
        let record = path.as_deref().and_then(progress::load::<Record>);
        let skipped = record.filter(|old| old.pairs == pairs && old.written < pairs).map_or(0, |old| old.written);
        if skipped == 0 {
            self.try_limits(client, &plan).await?;
        } else {
            eprintln!("resuming after {} that an interrupted import wrote; --restart writes all", pair_count(skipped));
        }
        let mut record = Record { pairs, written: skipped };
        let mut in_flight = VecDeque::new();
        let written = self.write_rest(client, &plan, &mut record, path.as_deref(), &mut in_flight).await;
        // After an error, a cancelled batch would leave locks, or take effect after the next run's rows.
        for batch in &mut in_flight {
            let _written_again_on_resume = (&mut batch.expired).await;
        }
        let expired = written.inspect_err(|_| {
            eprintln!("stopped after {} of {}; run the command again to resume", record.written, pair_count(pairs));
        })?;
        if let Some(path) = &path {
            progress::remove(path).map_err(at(path))?;
        }
        let mut report = format!("imported {}", pair_count(pairs - skipped - expired));
        if skipped > 0 {
            report += &format!(", after {skipped} in an earlier run");
        }
        if expired > 0 {
            report += &format!("; skipped {expired} that had expired");
        }
        println!("{report}");
        Ok(())
    }

    fn plan(&self) -> Result<Plan> {
        let plan = Plan::new(Source::open(&self.file, self.options.encoding)?, &self.options, self.raw)?;
        for note in &plan.notes {
            eprintln!("note: {} {note}", plan.source.name.display());
        }
        for warning in &plan.warnings {
            eprintln!("warning: {} {warning}", plan.source.name.display());
        }
        Ok(plan)
    }

    /// Stores do not publish their size limits, so this sends the longest key and the largest pair first, in a way
    /// that writes nothing if either is rejected. Both are written again in their turn.
    async fn try_limits(&self, client: &Client, plan: &Plan) -> Result<()> {
        let ((key_line, longest), (pair_line, largest)) = (&plan.summary.longest_key, &plan.summary.largest);
        let rejected = |line: u64, what: &str, size: usize, setting: &str, error| match error {
            CallError::Refused(reason) => {
                let remedy = format!("shorten it, or raise the stores' {setting}. Nothing was written");
                plan.source.error(line, format!("the cluster rejects this {what} of {size} bytes ({reason}); {remedy}"))
            }
            other => Error::from(other),
        };
        if longest.key.len() > SMALL_KEY_BYTES {
            let read = client.raw().get(longest.key.clone()).await;
            read.map_err(|error| rejected(*key_line, "key", longest.key.len(), "storage.max-key-size", error))?;
        }
        if largest.size() > SMALL_PAIR_BYTES {
            let written = write(client, self.raw, vec![largest.clone()]).await;
            written.map_err(|error| rejected(*pair_line, "pair", largest.size(), "raftstore.max-entry-size", error))?;
        }
        Ok(())
    }

    /// Writes the pairs after `record.written`, and returns how many of them had expired.
    async fn write_rest(
        &self,
        client: &Client,
        plan: &Plan,
        record: &mut Record,
        path: Option<&Path>,
        in_flight: &mut VecDeque<InFlight>,
    ) -> Result<u64> {
        let style = ProgressStyle::with_template("{bar:40} {human_pos}/{human_len} pairs  {eta} left");
        let bar = ProgressBar::new(record.pairs).with_style(style.expect("invariant: the template is valid"));
        let (mut entries, mut expired, mut can_save) = (plan.entries(), 0, true);
        for _ in 0..record.written {
            entries.read()?;
        }
        loop {
            let batch = next_batch(&mut entries)?;
            plan.source.check_unchanged()?;
            let keys: BTreeSet<Bytes> = batch.iter().map(|entry| entry.key.clone()).collect();
            let conflict = in_flight.iter().rposition(|other| batch.is_empty() || !other.keys.is_disjoint(&keys));
            let to_finish = conflict.map_or(usize::from(in_flight.len() == BATCHES_IN_FLIGHT), |at| at + 1);
            for mut oldest in std::iter::from_fn(|| in_flight.pop_front()).take(to_finish) {
                expired += (&mut oldest.expired).await.expect("invariant: a write does not panic")?;
                record.written += oldest.pairs;
                bar.set_position(record.written);
                if can_save
                    && record.written < record.pairs
                    && let Err(reason) = save(path, record)
                {
                    can_save = false;
                    bar.suspend(|| eprintln!("note: cannot record progress ({reason}); XDG_STATE_HOME sets where"));
                }
            }
            if batch.is_empty() {
                bar.finish_and_clear();
                return Ok(expired);
            }
            let (client, is_raw, pairs) = (client.clone(), self.raw, batch.len() as u64);
            let expired = tokio::spawn(async move { write(&client, is_raw, batch).await });
            in_flight.push_back(InFlight { keys, pairs, expired });
        }
    }
}

fn save(path: Option<&Path>, record: &Record) -> Result<(), String> {
    let path = path.ok_or("HOME is not set")?;
    progress::save(path, record).map_err(|error| format!("{}: {error}", path.display()))
}

/// Writes one batch, and returns how many of its pairs had expired.
async fn write(client: &Client, is_raw: bool, mut batch: Vec<Entry>) -> Result<u64, CallError> {
    if is_raw {
        let (expires, length) = (batch.iter().any(|entry| entry.expires_at.is_some()), batch.len());
        let now = if expires { client.cluster_time().await?.as_secs() } else { 0 };
        batch.retain(|entry| entry.expires_at.is_none_or(|time| time > now));
        let expired = (length - batch.len()) as u64;
        let with_ttl = |entry: Entry| (entry.key, entry.value, entry.expires_at.map_or(0, |time| time - now));
        client.raw().batch_put_with_ttl(batch.into_iter().map(with_ttl).collect::<Vec<_>>()).await?;
        return Ok(expired);
    }
    let writes = Vec::from_iter(batch.into_iter().map(|entry| (entry.key, Some(entry.value))));
    client.transactions().write_checked(writes).await.map(|()| 0)
}

fn next_batch(entries: &mut Entries) -> Result<Vec<Entry>> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    while batch.len() < BATCH_PAIRS && bytes < BATCH_BYTES {
        let Some(entry) = entries.read()? else { break };
        bytes += entry.size();
        batch.push(entry);
    }
    Ok(batch)
}

fn print_pairs(plan: &Plan) -> Result<()> {
    let (mut entries, mut out) = (plan.entries(), BufWriter::new(std::io::stdout().lock()));
    let (spelling, failed) = (Spelling::new(Format::Jsonl, true), at(Path::new("standard output")));
    while let Some(entry) = entries.read()? {
        out.write_all(spelling.lines(&[entry]).text.as_bytes()).map_err(&failed)?;
    }
    out.flush().map_err(failed)
}
