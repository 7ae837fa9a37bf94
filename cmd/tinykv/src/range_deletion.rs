//! `delete` for a prefix or a range: counts its keys, asks for confirmation, and deletes them in batches.
//!
//! Invariants:
//!
//! - Transactional keys are deleted by transactions. `KvDeleteRange` would destroy their history, which change feeds,
//!   flashback and running backups need.
//! - Batches go in key order, each from a new snapshot. So the deletion holds no GC back, and can be repeated.

use std::io::{IsTerminal, stdin, stdout};
use std::ops::Bound;

use bytes::Bytes;
use clap::Args;
use client::Client;
use futures_util::TryStreamExt;

use crate::error::{Error, Result};
use crate::pairs::{Api, end_of_prefix};
use crate::range_keys::{self, Bounds};
use crate::text::{bytes_of, range, readable};
use crate::wildcard;

const BATCH_KEYS: usize = 1024;
const BATCH_BYTES: usize = 128 << 10;

/// The ids of the flags that select a range.
pub const SELECTORS: [&str; 4] = ["prefix", "from", "to", "all"];

#[derive(Args, Debug)]
pub struct RangeDeletion {
    /// Delete the keys with this prefix, and print their number.
    #[arg(long, value_parser = bound_of, allow_negative_numbers = true, conflicts_with_all = ["from", "to", "all"])]
    prefix: Option<Bytes>,
    /// Delete the range that starts at this key, inclusive.
    #[arg(long, value_name = "KEY", value_parser = bound_of, allow_negative_numbers = true)]
    from: Option<Bytes>,
    /// Delete the range that ends at this key, exclusive.
    #[arg(long, value_name = "KEY", value_parser = bound_of, allow_negative_numbers = true)]
    to: Option<Bytes>,
    /// Delete all keys of the keyspace, or all keys outside the keyspaces.
    #[arg(long, conflicts_with_all = ["from", "to"])]
    all: bool,
    /// Delete a prefix or range without asking. Required if standard input is not a terminal.
    #[arg(long)]
    yes: bool,
}

/// An empty bound is usually an unset shell variable, and would select far more than intended.
fn bound_of(text: &str) -> Result<Bytes, String> {
    match text {
        "" => Err("it is empty; omit a bound to leave that side open, or delete every key with --all".to_owned()),
        _ => bytes_of(text),
    }
}

impl RangeDeletion {
    /// Deletes the range, and returns the output. `keyspace` is the name of the client's keyspace.
    pub async fn run(&self, client: &Client, api: Api, keyspace: Option<&str>) -> Result<String> {
        let (client, range) = (&client.for_long_job(), self.range()?);
        wildcard::warn(&self.prefix, "delete --prefix PREFIX");
        let mut deleted = 0;
        if self.yes || self.confirm(client, api, keyspace, range.clone()).await? {
            let result = tokio::select! {
                result = delete(client, api, range.clone(), &mut deleted) => result,
                // The handler stays for good, and would keep Ctrl-C from ending a script.
                Ok(()) = tokio::signal::ctrl_c(), if stdin().is_terminal() => Err(Error::Usage("interrupted".to_owned())),
            };
            result.map_err(|cause| {
                let done = match deleted {
                    0 => "some keys may be".to_owned(),
                    _ => format!("at least {deleted} keys are"),
                };
                cause.after(format!(
                    "{done} deleted, from the start of the range. Repeat the command to delete the rest"
                ))
            })?;
        }
        if deleted == 0 && range_keys::has_any(client, api.other(), range).await {
            eprintln!("hint: no {} key matches, but {} keys do, which are separate", api.name(), api.other().name());
        }
        Ok(if stdout().is_terminal() { format!("deleted {}\n", keys(deleted, api)) } else { format!("{deleted}\n") })
    }

    fn range(&self) -> Result<Bounds> {
        match (&self.prefix, &self.from, &self.to) {
            (Some(prefix), ..) => Ok(range(prefix.clone(), end_of_prefix(prefix))),
            (None, Some(from), Some(to)) if from >= to => Err(Error::Usage(format!(
                "the range is {}: --from \"{}\" must be before --to \"{}\", which is exclusive",
                if from == to { "empty" } else { "reversed" },
                readable(from),
                readable(to)
            ))),
            (None, from, to) => Ok(range(from.clone().unwrap_or_default(), to.clone())),
        }
    }

    /// Asks the user, and returns whether there is anything to delete. Piped input is never taken for a reply.
    async fn confirm(&self, client: &Client, api: Api, keyspace: Option<&str>, range: Bounds) -> Result<bool> {
        let count = range_keys::count(range_keys::list(client, api, range).await?).await?;
        let what = self.describe(count, api, keyspace);
        if !stdin().is_terminal() {
            return Err(Error::Usage(format!("this would delete {what}; without a terminal, confirm with --yes")));
        }
        if count == 0 {
            return Ok(false);
        }
        match program::confirm(&format!("Delete {what}?")) {
            Ok(true) => Ok(true),
            Ok(false) => Err(Error::Usage("nothing was deleted".to_owned())),
            Err(source) => Err(Error::File { path: "standard input".into(), source }),
        }
    }

    fn describe(&self, count: u64, api: Api, keyspace: Option<&str>) -> String {
        let mut words = vec![format!("{}{}", if self.all { "all " } else { "" }, keys(count, api))];
        for (label, key) in [("with the prefix", &self.prefix), ("from", &self.from), ("before", &self.to)] {
            words.extend(key.as_ref().map(|key| format!("{label} \"{}\"", readable(key))));
        }
        words.push(
            keyspace.map_or_else(|| "outside the keyspaces".to_owned(), |name| format!("in the keyspace {name}")),
        );
        words.join(" ")
    }
}

fn keys(count: u64, api: Api) -> String {
    format!("{count} {} {}", api.name(), if count == 1 { "key" } else { "keys" })
}

/// Adds each finished batch to `deleted`, which so stays meaningful if the future fails or is dropped.
async fn delete(client: &Client, api: Api, mut rest: Bounds, deleted: &mut u64) -> Result<()> {
    loop {
        let mut scan = range_keys::list(client, api, rest.clone()).await?;
        let (mut batch, mut bytes) = (Vec::new(), 0);
        let is_last = loop {
            let Some(key) = scan.try_next().await? else { break true };
            bytes += key.len();
            rest.0 = Bound::Excluded(key.clone());
            batch.push(key);
            if batch.len() == BATCH_KEYS || bytes >= BATCH_BYTES {
                break false;
            }
        };
        let count = batch.len() as u64;
        match api {
            Api::Raw => client.raw().batch_delete(batch).await?,
            Api::Txn => client.transactions().load(batch.into_iter().map(|key| (key, None))).await?,
        }
        *deleted += count;
        if is_last {
            return Ok(());
        }
    }
}
