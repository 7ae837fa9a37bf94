//! `tinykv backup`, `backup-key` and `restore`: the flags of the `backup` crate's operations.
//!
//! Progress goes to stderr, and the summary to stdout. Invariant: only the `--keyspace` flag narrows an operation, never
//! the environment variable, so that a scheduled backup cannot lose data to a shell's settings.

mod json;
mod policy;
mod progress;
mod summary;

use std::num::{NonZeroU64, NonZeroUsize};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ::backup::{BackupOptions, Destination, KeyRange, Keys, LiveCluster, RestoreOptions, S3Options, Scope, Work};
use bytes::Bytes;
use clap::Args;
use client::Client;

use self::json::Report;
use self::policy::Policy;
use self::progress::Progress;
use crate::error::{Error, Result};
use crate::output::print;
use crate::pairs::end_of_prefix;
use crate::text::bytes_of;
use crate::{KEYSPACE_VARIABLE, wildcard};

const MAX_JOBS: usize = 256;
/// Less than a day, so that a daily job never completes yesterday's snapshot.
const RESUME_WITHIN: Duration = Duration::from_secs(12 * 3600);
/// The flags that a verification would ignore.
const SAVING_FLAGS: [&str; 4] = ["incremental", "resume_within", "allow_range_deletions", "rate_limit"];

#[derive(Args, Debug)]
#[command(next_help_heading = "Verification")]
pub struct Backup {
    /// Check and list the backups in DEST, instead of taking one. Needs no cluster.
    #[arg(long, conflicts_with_all = SAVING_FLAGS)]
    verify: bool,
    /// With --verify: check only the backups up to this number.
    #[arg(long = "backup", value_name = "N", requires = "verify", conflicts_with_all = SAVING_FLAGS)]
    number: Option<u32>,
    #[command(flatten, next_help_heading = None::<&str>)]
    common: Common,
    /// Add the changes since the newest backup in DEST. If there is none, take a full backup.
    #[arg(long)]
    incremental: bool,
    /// Resume an interrupted backup only if its snapshot is younger than this. The default is 12h, and 0 with a --keep flag.
    #[arg(long, value_name = "DURATION", value_parser = program::parse_duration)]
    resume_within: Option<Duration>,
    /// Continue through transactional range deletions. The backup may then lack any part of the data that they delete.
    #[arg(long)]
    allow_range_deletions: bool,
    /// Print the summary as one JSON object, also after a failure.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    policy: Policy,
}

#[derive(Args, Debug)]
#[command(next_help_heading = "What to restore", mut_arg("destination", |arg| arg.value_name("SOURCE")))]
pub struct Restore {
    /// The number of the backup, as `backup --verify` lists it. The default is the newest.
    #[arg(long = "backup", value_name = "N")]
    number: Option<u32>,
    /// Restore only raw and transactional keys from this one on: of --keyspace, or else outside all keyspaces.
    #[arg(long, value_name = "KEY", value_parser = bytes_of)]
    from: Option<Bytes>,
    /// The end of that range, exclusive; unbounded if omitted.
    #[arg(long, value_name = "KEY", value_parser = bytes_of)]
    to: Option<Bytes>,
    /// Restore the keys with this prefix instead of a range.
    #[arg(long, value_parser = bytes_of, conflicts_with_all = ["from", "to"])]
    prefix: Option<Bytes>,
    /// Restore the one selected keyspace under this name.
    #[arg(long = "as", value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    new_name: Option<String>,
    /// Leave out the key ranges of damaged files, and list them.
    #[arg(long)]
    skip_damaged: bool,
    #[command(flatten, next_help_heading = None::<&str>)]
    common: Common,
}

#[derive(Args, Debug)]
pub struct BackupKey {
    /// The new file. Only its owner can read it.
    file: PathBuf,
}

#[derive(Args, Debug)]
struct Common {
    /// A directory, file:///path, or s3://bucket/prefix with credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
    #[arg(value_name = "DEST")]
    destination: String,
    /// Encrypt and decrypt with the age key in this file, which `tinykv backup-key` creates.
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// How many key ranges are processed at once. Memory use grows with it.
    #[arg(long, value_name = "N", default_value_t = Work::default().jobs, value_parser = parse_jobs)]
    jobs: NonZeroUsize,
    /// The most bytes of keys and values to transfer in a second, such as 50MB or 1GiB.
    #[arg(long, value_name = "SIZE", value_parser = parse_rate)]
    rate_limit: Option<NonZeroU64>,
    /// The URL of an S3-compatible server. The default is $AWS_ENDPOINT_URL, or else Amazon S3.
    #[arg(long, value_name = "URL", help_heading = "S3")]
    s3_endpoint: Option<String>,
    /// Without an access key, get credentials from this machine's or container's role, through its metadata service.
    #[arg(long, help_heading = "S3")]
    s3_instance_credentials: bool,
}

impl Common {
    fn open(&self, progress: Arc<Progress>) -> Result<(Destination, Work)> {
        let (mut s3, mut work) = (S3Options::default(), Work::default());
        (s3.endpoint, s3.instance_credentials) = (self.s3_endpoint.clone(), self.s3_instance_credentials);
        (work.jobs, work.rate_limit, work.observer) = (self.jobs, self.rate_limit, progress);
        let mut destination = Destination::open(&self.destination, &s3)?;
        if let Some(path) = &self.key_file {
            destination = destination.with_keys(Keys::read(path)?);
        }
        Ok((destination, work))
    }
}

impl Backup {
    /// `keyspace` is the value of the flag. `connect` is not awaited for `--verify`.
    pub async fn run(&self, keyspace: Option<String>, connect: impl Future<Output = Result<Client>>) -> Result<()> {
        let (started, progress, mut report) = (Instant::now(), Arc::new(Progress::new()), Report::default());
        report.is_dry_run = self.policy.dry_run;
        let result = self.execute(keyspace, connect, progress.clone(), &mut report).await;
        let notes = progress.finish();
        print(match self.json {
            true => report.to_json(result.as_ref().err(), &notes, started.elapsed()),
            false => summary::backup(&self.common.destination, &report, started.elapsed()),
        })?;
        result
    }

    async fn execute(
        &self,
        keyspace: Option<String>,
        connect: impl Future<Output = Result<Client>>,
        progress: Arc<Progress>,
        report: &mut Report,
    ) -> Result<()> {
        let retention = self.policy.retention().map_err(Error::Retention)?;
        let (destination, work) = self.common.open(progress)?;
        if self.verify {
            if keyspace.is_some() {
                work.observer.note("Warning: --verify checks all keyspaces, so --keyspace has no effect");
            }
            report.verified = Some(::backup::verify(&destination, self.number, &work).await?);
            return Ok(());
        }
        let mut options = BackupOptions::default();
        (options.scope, options.incremental, options.work) =
            (scope(keyspace).unwrap_or_default(), self.incremental, work);
        options.resume_within = self.resume_within.or(Some(retention.map_or(RESUME_WITHIN, |_| Duration::ZERO)));
        options.allow_range_deletions = self.allow_range_deletions;
        let cluster = LiveCluster::new(connect.await?.for_long_job());
        let Some(retention) = retention else {
            report.saved = Some(::backup::back_up(&cluster, &destination, &options).await?);
            return Ok(());
        };
        if self.policy.dry_run {
            report.pruned = Some(::backup::preview_pruning(&cluster, &destination, &options, retention).await?);
            return Ok(());
        }
        let scheduled = ::backup::back_up_and_prune(&cluster, &destination, &options, retention).await?;
        report.saved = Some(scheduled.backup);
        report.pruned = Some(scheduled.pruned.map_err(Error::Pruning)?);
        Ok(())
    }
}

impl BackupKey {
    pub fn run(&self) -> Result<()> {
        Keys::create(&self.file)?;
        let file = self.file.display();
        print(format!("Wrote {file}. Keep a copy away from the backups: without it, they cannot be restored.\n"))
    }
}

impl Restore {
    /// `keyspace` is the value of the flag.
    pub async fn run(&self, keyspace: Option<String>, connect: impl Future<Output = Result<Client>>) -> Result<()> {
        if self.to.as_ref().is_some_and(Bytes::is_empty) {
            return Err(Error::Usage("--to is empty; omit it to restore up to the last key".to_owned()));
        }
        if self.prefix.as_ref().is_some_and(Bytes::is_empty) {
            return Err(Error::Usage("--prefix is empty; omit it to restore all keys".to_owned()));
        }
        wildcard::warn(&self.prefix, "restore --prefix PREFIX");
        let (started, (destination, work)) = (Instant::now(), self.common.open(Arc::new(Progress::new()))?);
        let (start, end) = match &self.prefix {
            Some(prefix) => (prefix.clone(), end_of_prefix(prefix)),
            None => (self.from.clone().unwrap_or_default(), self.to.clone()),
        };
        let range = KeyRange { start, end: end.unwrap_or_default() };
        let mut options = RestoreOptions::default();
        (options.backup, options.scope, options.range, options.work) =
            (self.number, scope(keyspace), range.clone(), work);
        (options.new_name, options.skip_damaged) = (self.new_name.clone(), self.skip_damaged);
        let client = connect.await?.for_long_job();
        let restored = ::backup::restore(&LiveCluster::new(client.clone()), &destination, &options).await;
        client.finish_commits().await;
        drop(options);
        print(summary::restored(&restored?, &range, started.elapsed()))
    }
}

fn scope(keyspace_flag: Option<String>) -> Option<Scope> {
    if keyspace_flag.is_none() && std::env::var_os(KEYSPACE_VARIABLE).is_some_and(|name| !name.is_empty()) {
        eprintln!("${KEYSPACE_VARIABLE} does not apply to backups; pass --keyspace to select one keyspace");
    }
    keyspace_flag.map(|name| if name.is_empty() { Scope::ApiV1 } else { Scope::Keyspace(name) })
}

fn parse_jobs(text: &str) -> Result<NonZeroUsize, String> {
    let jobs = text.parse().ok().filter(|jobs: &NonZeroUsize| jobs.get() <= MAX_JOBS);
    jobs.ok_or_else(|| format!("expected a number from 1 to {MAX_JOBS}"))
}

/// A unit is required: a bare `50` would mean 50 bytes a second to some, and 50 MB to others.
fn parse_rate(text: &str) -> Result<NonZeroU64, &'static str> {
    const EXPECTED: &str = "expected a positive size with a unit, such as 500KB, 50MB or 1.5GiB";
    let text = text.trim().to_ascii_lowercase();
    let text = text.strip_suffix("/s").unwrap_or(&text);
    let has_unit = text.contains(|c: char| c.is_ascii_alphabetic());
    let bytes = program::parse_size(text.strip_prefix('+').unwrap_or(text), program::Kilo::Decimal);
    bytes.filter(|_| has_unit).and_then(NonZeroU64::new).ok_or(EXPECTED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_needs_a_unit_and_must_be_positive() {
        let rates = ["50MB", "50 mb/s", "1.5GiB", "2k", "7B"].map(|text| parse_rate(text).unwrap().get());
        assert_eq!(rates, [50_000_000, 50_000_000, 3 << 29, 2000, 7]);
        for wrong in ["50", "", "MB", "0MB", "-1MB", "0.1B", "5 parsecs", "1e9", "infMB", "5üB"] {
            assert!(parse_rate(wrong).is_err(), "{wrong}");
        }
    }
}
