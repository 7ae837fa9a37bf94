//! `tinykv backup` and `tinykv restore`: the flags of the `backup` crate's operations.
//!
//! Progress goes to stderr, and the summary to stdout. Invariant: only the `--keyspace` flag narrows an operation, never
//! the environment variable, so that a scheduled backup cannot lose data to a shell's settings.

mod progress;
mod summary;

use std::num::{NonZeroU64, NonZeroUsize};
use std::sync::Arc;
use std::time::Instant;

use ::backup::{BackupOptions, Destination, KeyRange, LiveCluster, RestoreOptions, S3Options, Scope, Work};
use bytes::Bytes;
use clap::Args;
use client::Client;

use self::progress::Progress;
use crate::KEYSPACE_VARIABLE;
use crate::error::{Error, Result};
use crate::output::print;
use crate::text::bytes_of;

const MAX_JOBS: usize = 256;

#[derive(Args, Debug)]
pub struct Backup {
    #[command(flatten)]
    common: Common,
    /// Add the changes since the newest backup in DEST. If there is none, take a full backup.
    #[arg(long)]
    incremental: bool,
    /// Check and list the backups in DEST, instead of taking one. Needs no cluster.
    #[arg(long, conflicts_with_all = ["incremental", "rate_limit"])]
    verify: bool,
    /// With --verify: check only the backups up to this number.
    #[arg(long = "backup", value_name = "N", requires = "verify", conflicts_with = "incremental")]
    number: Option<u32>,
}

#[derive(Args, Debug)]
pub struct Restore {
    #[command(flatten)]
    common: Common,
    /// The number of the backup, as `backup --verify` lists it. The default is the newest.
    #[arg(long = "backup", value_name = "N")]
    number: Option<u32>,
    /// Restore only raw and transactional keys from this one on: of --keyspace, or else outside all keyspaces.
    #[arg(long, value_name = "KEY", value_parser = bytes_of)]
    from: Option<Bytes>,
    /// The end of that range, exclusive; unbounded if omitted.
    #[arg(long, value_name = "KEY", value_parser = bytes_of)]
    to: Option<Bytes>,
}

#[derive(Args, Debug)]
struct Common {
    /// A directory, file:///path, or s3://bucket/prefix with credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
    #[arg(value_name = "DEST")]
    destination: String,
    /// How many key ranges are processed at once. Memory use grows with it.
    #[arg(long, value_name = "N", default_value_t = Work::default().jobs, value_parser = parse_jobs)]
    jobs: NonZeroUsize,
    /// The most bytes of keys and values to transfer in a second, such as 50MB or 1GiB.
    #[arg(long, value_name = "SIZE", value_parser = parse_rate)]
    rate_limit: Option<NonZeroU64>,
    /// The URL of an S3-compatible server. The default is $AWS_ENDPOINT_URL, or else Amazon S3.
    #[arg(long, value_name = "URL")]
    s3_endpoint: Option<String>,
    /// Without an access key, get credentials from this machine's or container's role, through its metadata service.
    #[arg(long)]
    s3_instance_credentials: bool,
}

impl Common {
    fn open(&self) -> Result<(Destination, Work)> {
        let (mut s3, mut work) = (S3Options::default(), Work::default());
        (s3.endpoint, s3.instance_credentials) = (self.s3_endpoint.clone(), self.s3_instance_credentials);
        (work.jobs, work.rate_limit, work.observer) = (self.jobs, self.rate_limit, Arc::new(Progress::new()));
        Ok((Destination::open(&self.destination, &s3)?, work))
    }
}

impl Backup {
    /// `keyspace` is the value of the flag. `connect` is not awaited for `--verify`.
    pub async fn run(&self, keyspace: Option<String>, connect: impl Future<Output = Result<Client>>) -> Result<()> {
        let (started, (destination, work)) = (Instant::now(), self.common.open()?);
        if self.verify {
            let chain = ::backup::verify(&destination, self.number, &work).await?;
            drop(work);
            return print(summary::verified(&destination, &chain));
        }
        let mut options = BackupOptions::default();
        (options.scope, options.incremental, options.work) =
            (scope(keyspace).unwrap_or_default(), self.incremental, work);
        let saved = ::backup::back_up(&LiveCluster::new(connect.await?), &destination, &options).await?;
        drop(options);
        print(summary::saved(&destination, &saved, started.elapsed()))
    }
}

impl Restore {
    /// `keyspace` is the value of the flag.
    pub async fn run(&self, keyspace: Option<String>, connect: impl Future<Output = Result<Client>>) -> Result<()> {
        if self.to.as_ref().is_some_and(Bytes::is_empty) {
            return Err(Error::Usage("--to is empty; omit it to restore up to the last key".to_owned()));
        }
        let (started, (destination, work)) = (Instant::now(), self.common.open()?);
        let range = KeyRange { start: self.from.clone().unwrap_or_default(), end: self.to.clone().unwrap_or_default() };
        let mut options = RestoreOptions::default();
        (options.backup, options.scope, options.range, options.work) =
            (self.number, scope(keyspace), range.clone(), work);
        let restored = ::backup::restore(&LiveCluster::new(connect.await?), &destination, &options).await?;
        drop(options);
        print(summary::restored(&destination, &restored, &range, started.elapsed()))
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
