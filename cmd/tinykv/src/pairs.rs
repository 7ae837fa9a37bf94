//! `get`, `put`, `delete` and `scan`, for both the shell and the command line.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{IsTerminal, stdout};
use std::ops::Bound;

use bytes::Bytes;
use clap::Args;
use client::{Client, Mode, Pair, Transaction};
use futures_util::{Stream, StreamExt, TryStreamExt};

use crate::error::{Error, Result};
use crate::output::print;
use crate::text::{bytes_of, range, readable, value_of};

#[derive(Args, Debug)]
pub struct Keys {
    /// One or more keys.
    #[arg(required = true, value_name = "KEY", value_parser = bytes_of, allow_negative_numbers = true)]
    pub keys: Vec<Bytes>,
}

#[derive(Args, Debug)]
pub struct Put {
    /// The key.
    #[arg(value_parser = bytes_of, allow_negative_numbers = true)]
    pub key: Bytes,
    /// The value. A JSON object or array is stored as it is written.
    #[arg(value_parser = value_of, allow_hyphen_values = true)]
    pub value: Bytes,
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
    /// Scan in descending key order.
    #[arg(long)]
    reverse: bool,
    /// The maximum number of pairs to print.
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: usize,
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

/// A read or write of key-value pairs.
pub enum Operation {
    Get(Keys),
    Put(Put),
    Delete(Keys),
    Scan(Scan),
    Lock(Keys),
}

/// The result of an [`Operation`].
pub enum Outcome {
    Written,
    /// The requested keys in their order, each with its value.
    Values(Vec<(Bytes, Option<Bytes>)>),
    /// The first pairs of a range, and whether it has more.
    Pairs(Vec<Pair>, bool),
}

fn seconds_of(text: &str) -> Result<u64, String> {
    let seconds = text.parse().or_else(|_| humantime::parse_duration(text).map(|time| time.as_secs()));
    seconds
        .ok()
        .filter(|&seconds| seconds > 0)
        .ok_or_else(|| "expected at least a second, such as 90, 10m or 1d".into())
}

impl Scan {
    fn range(&self) -> (Bound<Bytes>, Bound<Bytes>) {
        match &self.prefix {
            Some(prefix) => range(prefix.clone(), end_of_prefix(prefix)),
            None => range(self.from.clone().unwrap_or_default(), self.to.clone()),
        }
    }

    async fn read(&self, pairs: impl Stream<Item = Result<Pair, client::CallError>>) -> Result<Outcome> {
        let mut pairs: Vec<Pair> = pairs.take(self.limit.saturating_add(1)).try_collect().await?;
        let has_more = pairs.len() > self.limit;
        pairs.truncate(self.limit);
        Ok(Outcome::Pairs(pairs, has_more))
    }
}

/// The first key after all keys with this prefix, if there is one.
pub fn end_of_prefix(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|&byte| byte != u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat().into())
}

impl Operation {
    /// Runs on raw data, or in a transaction of its own.
    pub async fn run(&self, client: &Client, api: Api) -> Result<Outcome> {
        self.check(api)?;
        if api == Api::Raw {
            return self.run_raw(client).await;
        }
        let mut txn = client.transactions().begin(Mode::OPTIMISTIC).await?;
        let outcome = self.run_in(&mut txn).await?;
        txn.commit().await?;
        Ok(outcome)
    }

    /// Rejects what this kind of data does not support.
    pub fn check(&self, api: Api) -> Result<()> {
        match (self, api) {
            (Self::Put(Put { ttl: Some(_), .. }), Api::Txn) => {
                Err(Error::Usage("only raw keys can expire; pass --raw, or run `use raw` in the shell".to_owned()))
            }
            (Self::Lock(_), Api::Raw) => Err(Error::Usage("the raw API has no locks; run `use txn` first".to_owned())),
            _ => Ok(()),
        }
    }

    async fn run_raw(&self, client: &Client) -> Result<Outcome> {
        let raw = client.raw();
        match self {
            Self::Get(Keys { keys }) | Self::Lock(Keys { keys }) => {
                return Ok(Outcome::values(keys, &raw.batch_get(keys.clone()).await?.into_iter().collect()));
            }
            Self::Scan(scan) if scan.reverse => return scan.read(raw.scan_backwards(scan.range())).await,
            Self::Scan(scan) => return scan.read(raw.scan(scan.range())).await,
            Self::Put(put) => raw.put_with_ttl(put.key.clone(), put.value.clone(), put.ttl.unwrap_or(0)).await?,
            Self::Delete(Keys { keys }) => raw.batch_delete(keys.clone()).await?,
        }
        Ok(Outcome::Written)
    }

    /// Runs in an open transaction. The caller has called [`check`](Self::check).
    pub async fn run_in(&self, txn: &mut Transaction) -> Result<Outcome> {
        match self {
            Self::Get(Keys { keys }) => return Ok(Outcome::values(keys, &txn.batch_get(keys.clone()).await?)),
            Self::Lock(Keys { keys }) => return Ok(Outcome::values(keys, &txn.lock(keys.clone()).await?)),
            Self::Scan(scan) if scan.reverse => return scan.read(txn.scan_backwards(scan.range())).await,
            Self::Scan(scan) => return scan.read(txn.scan(scan.range())).await,
            Self::Put(put) => txn.put(put.key.clone(), put.value.clone()).await?,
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
        let other = if api == Api::Raw { Api::Txn } else { Api::Raw };
        matches!(self, Self::Get(_) | Self::Scan(_))
            && outcome.is_empty()
            && self.run(client, other).await.is_ok_and(|outcome| !outcome.is_empty())
    }
}

impl Outcome {
    fn values(keys: &[Bytes], found: &BTreeMap<Bytes, Bytes>) -> Self {
        Self::Values(keys.iter().map(|key| (key.clone(), found.get(key).cloned())).collect())
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::Written => true,
            Self::Values(values) => values.iter().all(|(_, value)| value.is_none()),
            Self::Pairs(pairs, has_more) => pairs.is_empty() && !has_more,
        }
    }

    /// One line for each key.
    pub fn to_text(&self) -> String {
        let value = |value: &Option<Bytes>| value.as_deref().map_or("(nothing)".to_owned(), readable);
        let mut text = String::new();
        let mut line = |key: &[u8], value: String| _ = writeln!(text, "{}\t{value}", readable(key));
        match self {
            Self::Written => {}
            Self::Values(values) if values.len() == 1 => return value(&values[0].1) + "\n",
            Self::Values(values) => values.iter().for_each(|(key, found)| line(key, value(found))),
            Self::Pairs(pairs, _) => pairs.iter().for_each(|(key, value)| line(key, readable(value))),
        }
        text
    }

    /// A line that says that a scan was cut short, if it was.
    pub fn remark(&self) -> &'static str {
        if matches!(self, Self::Pairs(_, true)) { "(more pairs follow; raise --limit to see them)\n" } else { "" }
    }
}

impl<A: Args> WithApi<A> {
    /// Runs one operation from the command line. Standard output gets only data, so that scripts can use it.
    pub async fn run(self, client: &Client, operation: fn(A) -> Operation) -> Result<()> {
        let (operation, api) = (operation(self.arguments), if self.raw { Api::Raw } else { Api::Txn });
        let outcome = operation.run(client, api).await?;
        if operation.missed_other_api(&outcome, client, api).await {
            let (kind, remedy) = if self.raw { ("transactional", "omit") } else { ("raw", "pass") };
            eprintln!("hint: the {kind} data, which is separate, has a match; {remedy} --raw to read it");
        }
        match &outcome {
            Outcome::Values(values) if values.len() == 1 => match &values[0] {
                (key, None) => return Err(Error::Usage(format!("the key {} does not exist", readable(key)))),
                (_, Some(value)) if !stdout().is_terminal() => print([value, &b"\n"[..]].concat())?,
                _ => print(outcome.to_text())?,
            },
            _ => print(outcome.to_text())?,
        }
        eprint!("{}", outcome.remark());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_after_its_last_key() {
        assert_eq!(end_of_prefix(b"user/").unwrap(), "user0");
        assert_eq!(end_of_prefix(b"a\xff\xff").unwrap(), "b");
        assert_eq!((end_of_prefix(b"\xff"), end_of_prefix(b"")), (None, None));
    }

    #[test]
    fn a_ttl_is_seconds_or_has_a_unit_and_is_never_zero() {
        assert_eq!(["90", "10m", "1d", "1h30m"].map(|text| seconds_of(text).unwrap()), [90, 600, 86_400, 5_400]);
        assert!(["0", "500ms", "-1", "soon"].iter().all(|text| seconds_of(text).is_err()));
    }
}
