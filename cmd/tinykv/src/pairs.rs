//! `get`, `put`, `delete` and `scan`, for both the shell and the command line.

use std::io::{IsTerminal, stdout};
use std::path::PathBuf;
use std::pin::pin;

use bytes::Bytes;
use clap::Args;
use client::{CallError, Client, KeyRange, Mode, Pair, Snapshot, Transaction};
use futures_util::{Stream, TryStreamExt};

use crate::error::{Error, Result};
use crate::outcome::Outcome;
use crate::output::print;
use crate::range_deletion::{RangeDeletion, SELECTORS};
use crate::range_keys::{self, Bounds};
use crate::read_time::ReadTime;
use crate::text::{bytes_of, range, readable, value_of};
use crate::{value_file, wildcard};

/// A scan prints its pairs once it holds this much.
const UNPRINTED_BYTES: usize = 4 << 20;
/// A scan of more pairs is a long job, which waits out a member's restart.
const SHORT_SCAN: usize = 1_000;

#[derive(Args, Debug)]
pub struct Keys {
    /// One or more keys.
    #[arg(required = true, value_name = "KEY", value_parser = bytes_of, allow_negative_numbers = true)]
    pub keys: Vec<Bytes>,
}

#[derive(Args, Debug)]
pub struct Get {
    #[command(flatten)]
    keys: Keys,
    #[command(flatten)]
    time: ReadTime,
    /// Print a JSON object on a line for each key.
    #[arg(long)]
    json: bool,
}

#[derive(Args, Debug)]
pub struct Delete {
    /// One or more keys.
    #[arg(value_name = "KEY", value_parser = bytes_of, allow_negative_numbers = true)]
    #[arg(required_unless_present_any = SELECTORS, conflicts_with_all = SELECTORS)]
    pub keys: Vec<Bytes>,
    // Applies if there are no keys.
    #[command(flatten)]
    pub range: RangeDeletion,
}

#[derive(Args, Debug)]
pub struct Put {
    /// The key.
    #[arg(value_parser = bytes_of, allow_negative_numbers = true)]
    pub key: Bytes,
    /// The value. A JSON object or array is stored as it is written.
    #[arg(value_parser = value_of, allow_hyphen_values = true, required_unless_present = "value_file")]
    pub value: Option<Bytes>,
    /// Store the exact bytes of this file as the value; - is standard input.
    #[arg(long, value_name = "FILE", conflicts_with = "value")]
    pub value_file: Option<PathBuf>,
    /// Let a raw key expire after this time, such as 90, 10m or 1d.
    #[arg(long, value_name = "TIME", value_parser = seconds_of)]
    pub ttl: Option<u64>,
}

#[derive(Args, Debug)]
pub struct Scan {
    /// The start of the range, inclusive.
    #[arg(value_parser = bytes_of, allow_negative_numbers = true)]
    from: Option<Bytes>,
    /// The end of the range, exclusive; unbounded if omitted.
    #[arg(value_parser = bytes_of, allow_negative_numbers = true)]
    to: Option<Bytes>,
    /// Scan the keys with this prefix instead of a range.
    #[arg(long, value_parser = bytes_of, conflicts_with = "from")]
    prefix: Option<Bytes>,
    #[command(flatten)]
    time: ReadTime,
    /// Scan in descending key order.
    #[arg(long)]
    reverse: bool,
    /// The maximum number of pairs to print.
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: usize,
    /// Print only the keys.
    #[arg(long)]
    keys_only: bool,
    /// Print only the number of keys in the whole range.
    #[arg(long, conflicts_with_all = ["reverse", "limit", "keys_only"])]
    count: bool,
    /// Print a JSON object on a line for each key, or for the count.
    #[arg(long)]
    json: bool,
}

/// A command's arguments with the flag that replaces the shell's `use raw`.
#[derive(Args, Debug)]
pub struct WithApi<A: Args> {
    #[command(flatten)]
    arguments: A,
    /// Use raw instead of transactional data.
    #[arg(long)]
    raw: bool,
}

/// The two kinds of data, which are separate.
#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Api {
    Raw,
    Txn,
}

impl Api {
    pub fn name(self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::Txn => "transactional",
        }
    }

    pub fn other(self) -> Self {
        match self {
            Self::Raw => Self::Txn,
            Self::Txn => Self::Raw,
        }
    }
}

/// A read or write of key-value pairs.
pub enum Operation {
    Get(Get),
    Put { key: Bytes, value: Bytes, ttl: Option<u64> },
    Delete(Keys),
    Scan(Scan),
    Lock(Keys),
}

fn seconds_of(text: &str) -> Result<u64, String> {
    // Released versions also accept `M` for months here, and drop a fraction of a second.
    let seconds = program::parse_seconds(text).or_else(|_| humantime::parse_duration(text).map(|time| time.as_secs()));
    seconds
        .ok()
        .filter(|&seconds| seconds > 0)
        .ok_or_else(|| "expected at least a second, such as 90, 10m or 1d".into())
}

impl Put {
    /// Reads the value's file, if there is one.
    pub fn into_operation(self) -> Result<Operation> {
        let value = match &self.value_file {
            Some(path) => value_file::read(path)?,
            None => self.value.unwrap_or_default(),
        };
        Ok(Operation::Put { key: self.key, value, ttl: self.ttl })
    }
}

impl Scan {
    fn range(&self) -> Bounds {
        match &self.prefix {
            Some(prefix) => range(prefix.clone(), end_of_prefix(prefix)),
            None => range(self.from.clone().unwrap_or_default(), self.to.clone()),
        }
    }

    /// Whether the client's scan of keys alone suffices, which only goes forwards.
    fn can_skip_values(&self) -> bool {
        (self.keys_only || self.count) && !self.reverse
    }

    async fn read_snapshot(&self, snapshot: &Snapshot) -> Result<Outcome> {
        if self.can_skip_values() {
            self.read(snapshot.scan_keys(self.range()).map_ok(|key| (key, Bytes::new()))).await
        } else if self.reverse {
            self.read(snapshot.scan_backwards(self.range())).await
        } else {
            self.read(snapshot.scan(self.range())).await
        }
    }

    /// Prints the pairs of a long scan as they arrive, and returns the last ones.
    async fn read(&self, pairs: impl Stream<Item = Result<Pair, CallError>>) -> Result<Outcome> {
        if self.count {
            return Ok(Outcome::Count(range_keys::count(pairs).await?));
        }
        let (mut pairs, mut unprinted, mut bytes) = (pin!(pairs), Vec::new(), 0);
        for _ in 0..self.limit {
            let Some((key, value)) = pairs.try_next().await? else { return Ok(self.outcome(unprinted, false)) };
            if bytes >= UNPRINTED_BYTES {
                let outcome = self.outcome(std::mem::take(&mut unprinted), false);
                print(if self.json { outcome.to_json() } else { outcome.to_text() })?;
                bytes = 0;
            }
            bytes += size_of::<Pair>() + key.len() + value.len();
            unprinted.push((key, value));
        }
        Ok(self.outcome(unprinted, pairs.try_next().await?.is_some()))
    }

    fn outcome(&self, pairs: Vec<Pair>, has_more: bool) -> Outcome {
        match self.keys_only {
            true => Outcome::Keys(pairs.into_iter().map(|(key, _)| key).collect(), has_more),
            false => Outcome::Pairs(pairs, has_more),
        }
    }
}

/// The first key after all keys with this prefix, if there is one.
pub fn end_of_prefix(prefix: &[u8]) -> Option<Bytes> {
    Some(KeyRange::prefix(prefix).end).filter(|end| !end.is_empty())
}

/// Sets or deletes keys in one transaction.
async fn write_blindly(client: &Client, keys: &[Bytes], value: Option<&Bytes>) -> Result<Outcome> {
    let writes = Vec::from_iter(keys.iter().map(|key| (key.clone(), value.cloned())));
    client.transactions().write(writes).await.map_err(Error::of_write)?;
    Ok(Outcome::Written)
}

impl Operation {
    /// Runs on raw data, or in a transaction of its own.
    pub async fn run(&self, client: &Client, api: Api) -> Result<Outcome> {
        self.check(api)?;
        let is_long = matches!(self, Self::Scan(scan) if scan.count || scan.limit > SHORT_SCAN);
        let client = if is_long { &client.for_long_job() } else { client };
        match self {
            _ if api == Api::Raw => self.run_raw(client).await,
            Self::Get(Get { keys: Keys { keys }, time, .. }) => {
                Ok(Outcome::values(keys, &time.snapshot(client).await?.batch_get(keys.clone()).await?))
            }
            Self::Scan(scan) => scan.read_snapshot(&scan.time.snapshot(client).await?).await,
            Self::Put { key, value, .. } => write_blindly(client, std::slice::from_ref(key), Some(value)).await,
            Self::Delete(Keys { keys }) => write_blindly(client, keys, None).await,
            Self::Lock(_) => {
                let mut txn = client.transactions().begin(Mode::OPTIMISTIC).await?;
                let outcome = self.run_in(&mut txn).await?;
                txn.commit().await?;
                Ok(outcome)
            }
        }
    }

    /// Whether it has `--at`.
    pub fn has_read_time(&self) -> bool {
        matches!(self, Self::Get(Get { time, .. }) | Self::Scan(Scan { time, .. }) if time.is_set())
    }

    /// Rejects what this kind of data does not support.
    pub fn check(&self, api: Api) -> Result<()> {
        match (self, api) {
            (Self::Put { ttl: Some(_), .. }, Api::Txn) => {
                Err(Error::Usage("only raw keys can expire; pass --raw, or run `use raw` in the shell".to_owned()))
            }
            (Self::Lock(_), Api::Raw) => Err(Error::Usage("the raw API has no locks; run `use txn` first".to_owned())),
            (_, Api::Raw) if self.has_read_time() => {
                Err(Error::Usage("raw keys have no old versions; omit --at, or read transactional data".to_owned()))
            }
            _ => Ok(()),
        }
    }

    async fn run_raw(&self, client: &Client) -> Result<Outcome> {
        let raw = client.raw();
        match self {
            Self::Get(Get { keys: Keys { keys }, .. }) | Self::Lock(Keys { keys }) => {
                return Ok(Outcome::values(keys, &raw.batch_get(keys.clone()).await?.into_iter().collect()));
            }
            Self::Scan(scan) if scan.can_skip_values() => {
                return scan.read(raw.scan_keys(scan.range()).map_ok(|key| (key, Bytes::new()))).await;
            }
            Self::Scan(scan) if scan.reverse => return scan.read(raw.scan_backwards(scan.range())).await,
            Self::Scan(scan) => return scan.read(raw.scan(scan.range())).await,
            Self::Put { key, value, ttl } => {
                raw.put_with_ttl(key.clone(), value.clone(), ttl.unwrap_or(0)).await.map_err(Error::of_write)?;
            }
            Self::Delete(Keys { keys }) if keys.len() == 1 => {
                raw.delete(keys[0].clone()).await.map_err(Error::of_write)?;
            }
            Self::Delete(Keys { keys }) => raw
                .batch_delete(keys.clone())
                .await
                .map_err(|cause| Error::from(cause).after("some of the keys may be deleted"))?,
        }
        Ok(Outcome::Written)
    }

    /// Runs in an open transaction. The caller has called [`check`](Self::check).
    pub async fn run_in(&self, txn: &mut Transaction) -> Result<Outcome> {
        match self {
            Self::Get(Get { keys: Keys { keys }, .. }) => {
                return Ok(Outcome::values(keys, &txn.batch_get(keys.clone()).await?));
            }
            Self::Lock(Keys { keys }) => return Ok(Outcome::values(keys, &txn.lock(keys.clone()).await?)),
            Self::Scan(scan) if scan.reverse => return scan.read(txn.scan_backwards(scan.range())).await,
            Self::Scan(scan) => return scan.read(txn.scan(scan.range())).await,
            Self::Put { key, value, .. } => txn.put(key.clone(), value.clone()).await?,
            Self::Delete(Keys { keys }) => {
                for key in keys {
                    txn.delete(key.clone()).await?;
                }
            }
        }
        Ok(Outcome::Written)
    }

    /// Whether a read found nothing, but would find something in the other kind of data. A failure counts as no.
    pub async fn missed_other_api(&self, outcome: &Outcome, client: &Client, api: Api) -> bool {
        match self {
            _ if !outcome.is_empty() || self.has_read_time() => false,
            Self::Get(_) => self.run(client, api.other()).await.is_ok_and(|outcome| !outcome.is_empty()),
            Self::Scan(scan) => range_keys::has_any(client, api.other(), scan.range()).await,
            Self::Put { .. } | Self::Delete(_) | Self::Lock(_) => false,
        }
    }

    /// Explains on standard error an outcome that would surprise a user of redis-cli or etcdctl.
    pub fn hint_at_habits(&self, outcome: &Outcome) {
        const SCAN: &str = "scan --prefix PREFIX";
        match self {
            // etcdctl would read the value from standard input.
            Self::Put { value, .. } if value.starts_with(b"--endpoints=") || value.starts_with(b"--lease=") => {
                eprintln!("hint: {} was taken as the value; see --scheduler, --ttl and --value-file", readable(value));
            }
            Self::Delete(Keys { keys }) => wildcard::warn(keys, "delete --prefix PREFIX"),
            Self::Get(get) if outcome.is_empty() => wildcard::warn(&get.keys.keys, SCAN),
            Self::Scan(Scan { from: Some(from), to: None, .. }) => wildcard::warn([from], SCAN),
            Self::Scan(scan) if outcome.is_empty() => wildcard::warn(&scan.prefix, SCAN),
            _ => {}
        }
    }

    /// Says on standard error if a read found nothing because etcdctl wrote the key.
    pub async fn hint_at_etcd(&self, outcome: &Outcome, client: &Client) {
        if outcome.is_empty() && client.keyspace_id().is_none() && self.matches_etcd_key(client).await {
            eprintln!("hint: the data of the etcd API, which is separate, has a match; read it with etcdctl");
        }
    }

    /// Whether the etcd API has the first key or the prefix of a read. A failure counts as no.
    async fn matches_etcd_key(&self, client: &Client) -> bool {
        let (key, end) = match self {
            Self::Get(get) => (get.keys.keys.first(), Some(Bytes::new())),
            // The cluster's own records would match.
            Self::Scan(Scan { prefix: Some(prefix), .. }) if b"/tinykv/".starts_with(prefix) => return false,
            Self::Scan(Scan { prefix: Some(prefix), .. }) => (Some(prefix), end_of_prefix(prefix)),
            _ => return false,
        };
        let Some((key, end)) = key.zip(end) else { return false };
        client.scheduler().etcd_values(key.clone(), end).await.is_ok_and(|values| !values.is_empty())
    }

    fn wants_json(&self) -> bool {
        matches!(self, Self::Get(Get { json: true, .. }) | Self::Scan(Scan { json: true, .. }))
    }

    /// The outcome in the requested format.
    fn format(&self, outcome: &Outcome) -> String {
        if self.wants_json() { outcome.to_json() } else { outcome.to_text() }
    }

    /// The output of the shell, where a remark follows the data unless it would corrupt JSON.
    pub fn format_for_shell(&self, outcome: &Outcome) -> String {
        if self.wants_json() {
            eprint!("{}", outcome.remark());
            return outcome.to_json();
        }
        outcome.to_text() + outcome.remark()
    }
}

impl<A: Args> WithApi<A> {
    fn api(&self) -> Api {
        if self.raw { Api::Raw } else { Api::Txn }
    }

    /// Runs one operation from the command line. Standard output gets only data, so that scripts can use it.
    pub async fn run(self, client: &Client, operation: fn(A) -> Result<Operation>) -> Result<()> {
        let api = self.api();
        let operation = operation(self.arguments)?;
        let outcome = operation.run(client, api).await?;
        if operation.missed_other_api(&outcome, client, api).await {
            let (kind, remedy) = (api.other().name(), if self.raw { "omit" } else { "pass" });
            eprintln!("hint: the {kind} data, which is separate, has a match; {remedy} --raw to read it");
        }
        operation.hint_at_habits(&outcome);
        operation.hint_at_etcd(&outcome, client).await;
        match &outcome {
            Outcome::Values(values) if values.len() == 1 => match &values[0] {
                (key, None) if operation.has_read_time() => {
                    return Err(Error::Usage(format!("the key {} did not exist at that time", readable(key))));
                }
                (key, None) => return Err(Error::Usage(format!("the key {} does not exist", readable(key)))),
                (_, Some(value)) if !operation.wants_json() && !stdout().is_terminal() => {
                    print([value, &b"\n"[..]].concat())?;
                }
                _ => print(operation.format(&outcome))?,
            },
            _ => print(operation.format(&outcome))?,
        }
        eprint!("{}", outcome.remark());
        Ok(())
    }
}

impl WithApi<Delete> {
    pub fn is_range(&self) -> bool {
        self.arguments.keys.is_empty()
    }

    /// Deletes the keys or the range. `keyspace` is the name of the client's keyspace.
    pub async fn delete(self, client: &Client, keyspace: Option<String>) -> Result<()> {
        if self.is_range() {
            return print(self.arguments.range.run(client, self.api(), keyspace.as_deref()).await?);
        }
        self.run(client, |delete| Ok(Operation::Delete(Keys { keys: delete.keys }))).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ttl_is_seconds_or_has_a_unit_and_is_never_zero() {
        assert_eq!(["90", "10m", "1d", "1h30m"].map(|text| seconds_of(text).unwrap()), [90, 600, 86_400, 5_400]);
        assert!(["0", "500ms", "-1", "soon"].iter().all(|text| seconds_of(text).is_err()));
    }
}
