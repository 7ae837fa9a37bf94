//! `tinykv export`: writes a key range to a new file or to standard output.
//!
//! Transactional pairs all come from one snapshot, also across an interruption. A safe-point hold protects it from GC.
//! Nothing protects it from a range deletion, so the export checks for one before it reports success.

use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use client::{CallError, Client, KeyRange, Pair, RangeDeletionWatch, RawEntry, SafePointHold};
use futures_util::{StreamExt, TryStreamExt};
use indicatif::ProgressBar;
use kv_types::text::unescape;

use super::part::{Job, Part, check_absent};
use super::progress::Dataset;
use super::stream::Stream;
use super::{Entry, Format, at, ignore_closed_pipe, is_standard_stream, pair_count};
use crate::error::{Error, Result};
use crate::pairs::end_of_prefix;
use crate::text::bytes_of;
use crate::wildcard;

/// How much of a table waits for its header on standard output.
const LOOKAHEAD_BYTES: usize = 16 << 20;
/// How long the snapshot of a killed export is kept for resuming.
const HOLD_TTL: Duration = Duration::from_secs(10 * 60);
const TORN: &str = "a range deletion (KvDeleteRange or UnsafeDestroyRange) ran during the export. It removes all \
                    versions of its keys, so the snapshot may be incomplete (--allow-range-deletions accepts that)";

#[derive(Args, Debug)]
pub struct Export {
    /// A new file whose name ends in .csv, .tsv or .jsonl, or - for standard output.
    file: PathBuf,
    /// The start of the range, inclusive.
    #[arg(long, value_name = "KEY", default_value = "")]
    from: String,
    /// The end of the range, exclusive; unbounded if omitted.
    #[arg(long, value_name = "KEY")]
    to: Option<String>,
    /// Export the keys with this prefix instead of a range.
    #[arg(long, value_parser = bytes_of, conflicts_with_all = ["from", "to"])]
    prefix: Option<Bytes>,
    /// Read raw instead of transactional data, with each pair's expiry.
    #[arg(long)]
    raw: bool,
    /// The format. By default it follows from the file name, and is jsonl for standard output.
    #[arg(long, value_enum, ignore_case = true)]
    format: Option<Format>,
    /// In a table, also escape one character of each number, date or boolean that a spreadsheet would convert, such
    /// as 007. Formulas are always escaped.
    #[arg(long)]
    spreadsheet: bool,
    /// Continue through transactional range deletions. The export may then lack any part of the data that they delete.
    #[arg(long)]
    allow_range_deletions: bool,
}

impl Export {
    /// Writes the file.
    pub async fn run(&self, client: &Client) -> Result<()> {
        let is_stream = is_standard_stream(&self.file);
        let format =
            self.format.or(Format::of(&self.file)).or(is_stream.then_some(Format::Jsonl)).ok_or_else(|| {
                let name = self.file.display();
                Error::Usage(format!("{name}: the file name must end in .csv, .tsv or .jsonl; or pass --format"))
            })?;
        wildcard::warn(&self.prefix, "export --prefix PREFIX");
        let (from, to) = match &self.prefix {
            Some(prefix) => (prefix.to_vec(), end_of_prefix(prefix).map(Vec::from)),
            None => key_range(&self.from, self.to.as_deref())?,
        };
        // JSON Lines has one spelling, so any part of it can be resumed.
        let is_for_spreadsheet = self.spreadsheet || format == Format::Jsonl;
        let job = Job { dataset: Dataset::of(client, self.raw), format, from, to, is_for_spreadsheet };
        if is_stream { ignore_closed_pipe(self.print(client, &job).await) } else { self.save(client, &job).await }
    }

    /// The keys that no range deletion may touch, unless deletions are allowed.
    fn guarded(&self, job: &Job) -> Option<KeyRange> {
        let range = KeyRange { start: job.from.clone().into(), end: job.to.clone().unwrap_or_default().into() };
        (!self.allow_range_deletions).then_some(range)
    }

    /// A raw export has no snapshot to watch.
    fn watch(&self, client: &Client, job: &Job, hold: Option<&SafePointHold>) -> Option<RangeDeletionWatch> {
        Some(client.watch_range_deletions(self.guarded(job)?, hold?.ts()))
    }

    async fn print(&self, client: &Client, job: &Job) -> Result<()> {
        let (mut stream, mut count, mut escaped_cells) =
            (Stream::new(std::io::stdout(), job.spelling(), LOOKAHEAD_BYTES), 0, 0);
        let failed = at(Path::new("standard output"));
        let hold = if self.raw { None } else { Some(hold_new_snapshot(client, self.guarded(job)).await?) };
        let watch = self.watch(client, job, hold.as_ref());
        let scanned = scan(client, job, None, hold.as_ref(), |entries| {
            count += entries.len() as u64;
            escaped_cells += stream.append(entries).map_err(&failed)?;
            Ok(())
        })
        .await
        .and_then(|()| stream.finish().map_err(&failed));
        release(hold).await;
        scanned?;
        if is_torn(watch).await? {
            return Err(Error::Usage(format!("{TORN}. Discard the output, and run the command again")));
        }
        note_escapes(escaped_cells);
        eprintln!("exported {}", pair_count(count));
        Ok(())
    }

    async fn save(&self, client: &Client, job: &Job) -> Result<()> {
        check_absent(&self.file)?;
        let mut part = Part::open(&self.file, job.clone())?;
        let hold = if self.raw { None } else { Some(hold_snapshot_of(client, &mut part, self.guarded(job)).await?) };
        let watch = self.watch(client, job, hold.as_ref());
        if part.content.pairs > 0 {
            eprintln!("resuming after the {} in {}", pair_count(part.content.pairs), part.path.display());
        }
        let bar = ProgressBar::new_spinner();
        scan(client, job, part.content.last_key.clone(), hold.as_ref(), |entries| {
            part.append(entries)?;
            bar.set_message(pair_count(part.content.pairs));
            Ok(())
        })
        .await?;
        if is_torn(watch).await? {
            release(hold).await;
            part.discard()?;
            let name = self.file.display();
            return Err(Error::Usage(format!("{TORN}. {name} was not written; run the command again to start over")));
        }
        let (count, escaped_cells) = (part.content.pairs, part.content.escaped_cells);
        part.finish(&self.file)?;
        release(hold).await;
        bar.finish_and_clear();
        note_escapes(escaped_cells);
        println!("exported {} to {}", pair_count(count), self.file.display());
        Ok(())
    }
}

fn note_escapes(cells: u64) {
    if cells > 0 {
        let cells = if cells == 1 { "1 cell has".to_owned() } else { format!("{cells} cells have") };
        eprintln!(
            "note: {cells} escapes (\\xNN or \\\\), which `tinykv import` decodes and other programs read as text"
        );
    }
}

/// The bounds that `--from` and `--to` give. A reversed range is a mistake, not an empty export.
pub(super) fn key_range(from: &str, to: Option<&str>) -> Result<(Vec<u8>, Option<Vec<u8>>)> {
    let key = |text: &str| {
        unescape(text).map(Vec::from).ok_or_else(|| {
            Error::Usage(format!("invalid key `{text}`: a backslash must be followed by xNN or another backslash"))
        })
    };
    match (key(from)?, to.map(key).transpose()?) {
        (_, Some(to)) if to.is_empty() => {
            Err(Error::Usage("--to is empty; omit it to export up to the last key".to_owned()))
        }
        (from, Some(to)) if from > to => {
            Err(Error::Usage("the key range is empty: --from must be less than --to, which is exclusive".to_owned()))
        }
        (from, Some(to)) if from == to => {
            eprintln!("note: the key range is empty, because --from equals --to, which is exclusive");
            Ok((from, Some(to)))
        }
        range => Ok(range),
    }
}

/// Whether a range deletion may have removed pairs from the watched snapshot.
async fn is_torn(watch: Option<RangeDeletionWatch>) -> Result<bool, CallError> {
    match watch {
        Some(watch) => watch.is_torn().await,
        None => Ok(false),
    }
}

/// Passes the job's pairs after `last_key` to `write`, a page at a time: those of the held snapshot, or else raw ones.
async fn scan(
    client: &Client,
    job: &Job,
    last_key: Option<Vec<u8>>,
    hold: Option<&SafePointHold>,
    mut write: impl FnMut(&[Entry]) -> Result<()>,
) -> Result<()> {
    let start = Bytes::from(last_key.map_or_else(|| job.from.clone(), |last| [&last[..], b"\0"].concat()));
    let range = (Bound::Included(start), job.to.clone().map_or(Bound::Unbounded, |to| Bound::Excluded(to.into())));
    let mut pages = match hold {
        Some(hold) => {
            let entry = |(key, value): Pair| Entry { key, value, expires_at: None };
            let pages = client.transactions().snapshot_at(hold.ts()).scan_pages(range);
            pages.map_ok(move |page| page.into_iter().map(entry).collect::<Vec<_>>()).boxed()
        }
        None => {
            let entry = |raw: RawEntry| Entry {
                key: raw.key,
                value: raw.value,
                expires_at: (raw.expires_at > 0).then_some(raw.expires_at),
            };
            client.raw().scan_pages(range).map_ok(move |page| page.into_iter().map(entry).collect::<Vec<_>>()).boxed()
        }
    };
    while let Some(page) = pages.try_next().await? {
        write(&page)?;
    }
    if let Some(hold) = hold {
        hold.confirm().await?;
    }
    Ok(())
}

/// Holds the snapshot that `part` comes from. If there is none, or it is no longer whole, starts over with a new one.
async fn hold_snapshot_of(client: &Client, part: &mut Part, guarded: Option<KeyRange>) -> Result<SafePointHold> {
    if let Some(timestamp) = part.content.timestamp {
        match hold(client, timestamp).await {
            Err(CallError::Refused(_)) => {
                eprintln!("note: the snapshot in {} has been garbage-collected; starting over", part.path.display());
            }
            Err(error) => return Err(error.into()),
            Ok(hold) => {
                // The whole range counts, because the earlier run may have allowed range deletions.
                let Some(range) = guarded.clone() else { return Ok(hold) };
                if !client.has_range_deletion_in(range, timestamp).await? {
                    return Ok(hold);
                }
                release(Some(hold)).await;
                eprintln!("note: a range deletion ran after the snapshot in {}; starting over", part.path.display());
            }
        }
    }
    part.clear()?;
    let hold = hold_new_snapshot(client, guarded).await?;
    part.content.timestamp = Some(hold.ts());
    Ok(hold)
}

async fn hold_new_snapshot(client: &Client, guarded: Option<KeyRange>) -> Result<SafePointHold, CallError> {
    if let Some(range) = guarded {
        client.await_range_deletions_in(range).await?;
    }
    hold(client, client.transactions().snapshot().await?.ts()).await
}

async fn hold(client: &Client, timestamp: u64) -> Result<SafePointHold, CallError> {
    client.hold_own_safe_point(&format!("export-{timestamp}"), timestamp, HOLD_TTL).await
}

/// A failure does not fail the export, because the hold expires by itself.
async fn release(hold: Option<SafePointHold>) {
    let Some(hold) = hold else { return };
    if let Err(error) = hold.release().await {
        eprintln!("note: garbage collection is held back for {} more: {error}", humantime::format_duration(HOLD_TTL));
    }
}
