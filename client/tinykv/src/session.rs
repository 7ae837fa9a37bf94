//! The commands of the shell, and what it remembers between them: the transaction that is open.

use std::fmt::Write as _;

use bytes::Bytes;
use clap::Parser;
use client::{Client, Mode, Pair, Transaction};
use futures_util::{Stream, StreamExt, TryStreamExt};
use kv_types::text::{escape, unescape};

use crate::error::{Error, Result};
use crate::watch::Watch;

/// A line of the shell.
#[derive(Parser, Debug)]
#[command(multicall = true, disable_help_flag = true, help_template = "{subcommands}", subcommand_help_heading = "")]
pub enum Line {
    /// Prints the values of keys: get KEY ...
    Get {
        #[arg(required = true, value_parser = bytes_of)]
        keys: Vec<Bytes>,
    },
    /// Writes a value: put KEY VALUE
    Put {
        #[arg(value_parser = bytes_of)]
        key: Bytes,
        #[arg(value_parser = bytes_of)]
        value: Bytes,
    },
    /// Deletes keys: delete KEY ...
    Delete {
        #[arg(required = true, value_parser = bytes_of)]
        keys: Vec<Bytes>,
    },
    /// Prints a key range, optionally with --reverse and --limit N: scan FROM TO
    Scan {
        /// The start of the range, inclusive.
        #[arg(default_value = "", value_parser = bytes_of)]
        from: Bytes,
        /// The end of the range, exclusive; unbounded if omitted.
        #[arg(value_parser = bytes_of)]
        to: Option<Bytes>,
        /// Scan in descending key order.
        #[arg(long)]
        reverse: bool,
        /// The maximum number of pairs to print.
        #[arg(long, default_value_t = 100)]
        limit: usize,
    },
    /// Begins a transaction: begin [--optimistic]
    Begin {
        /// Take no locks before the commit, which then detects conflicts.
        #[arg(long)]
        optimistic: bool,
    },
    /// Locks keys until the transaction ends, and prints their latest values: lock KEY ...
    Lock {
        #[arg(required = true, value_parser = bytes_of)]
        keys: Vec<Bytes>,
    },
    /// Commits the transaction and prints its commit timestamp
    Commit,
    /// Rolls the transaction back
    Rollback,
    /// Prints committed changes until Ctrl-C: watch PREFIX --from 5m
    Watch(Watch),
    /// Switches between raw and transactional data: use raw|txn
    Use { api: Api },
    /// Exits the shell
    #[command(alias = "exit")]
    Quit,
}

/// Which keys are meant. The two kinds do not see each other.
#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Api {
    Raw,
    Txn,
}

/// Text in which bytes may be written `\xNN`.
pub fn bytes_of(text: &str) -> Result<Bytes, String> {
    unescape(text).ok_or_else(|| "a backslash must be followed by xNN or another backslash".to_owned())
}

/// See the module.
pub struct Session {
    client: Client,
    /// The name of the client's keyspace.
    keyspace: Option<String>,
    api: Api,
    txn: Option<Transaction>,
}

impl Session {
    /// A session in which every command is a transaction of its own, until one is begun.
    pub fn new(client: Client, keyspace: Option<String>) -> Self {
        Self { client, keyspace, api: Api::Txn, txn: None }
    }

    /// What stands in front of the next line.
    pub fn prompt(&self) -> String {
        let keyspace = self.keyspace.as_ref().map(|name| format!("[{name}] ")).unwrap_or_default();
        match (&self.txn, self.api) {
            (Some(txn), _) => format!("{keyspace}txn {}> ", txn.start_ts()),
            (None, Api::Raw) => format!("{keyspace}raw> "),
            (None, Api::Txn) => format!("{keyspace}tinykv> "),
        }
    }

    /// Carries a line out. Returns what there is to be told; `None` after the last line.
    ///
    /// # Errors
    /// [`Error::Usage`]; whatever the cluster says. A transaction that fails is over.
    pub async fn execute(&mut self, text: &str) -> Result<Option<String>> {
        let words = shlex::split(text).ok_or_else(|| Error::Usage("unterminated quotation or escape".to_owned()))?;
        if words.is_empty() {
            return Ok(Some(String::new()));
        }
        let line = match Line::try_parse_from(words) {
            Ok(line) => line,
            // Help is no error, and all that is one begins with this word.
            Err(said) if said.use_stderr() => {
                let said = said.to_string();
                let what = said.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
                let what = what.split_whitespace().collect::<Vec<_>>().join(" ");
                return Err(Error::Usage(format!("{what}; `help` lists the commands")));
            }
            Err(help) => return Ok(Some(help.to_string())),
        };
        match line {
            Line::Quit => Ok(None),
            Line::Watch(watch) => watch.run(&self.client).await.map(|()| Some(String::new())),
            Line::Begin { .. } | Line::Commit | Line::Rollback | Line::Use { .. } => self.steer(line).await.map(Some),
            line if self.api == Api::Raw => self.raw(line).await.map(Some),
            line => self.transactional(line).await.map(Some),
        }
    }

    /// Commands about the session itself.
    async fn steer(&mut self, line: Line) -> Result<String> {
        let usage = |text: &str| Err(Error::Usage(text.to_owned()));
        match (line, self.txn.take()) {
            (Line::Use { api }, None) => self.api = api,
            (Line::Begin { .. }, None) if self.api == Api::Raw => {
                return usage("the raw API has no transactions; run `use txn` first");
            }
            (Line::Begin { optimistic }, None) => {
                let mode = if optimistic { Mode::OPTIMISTIC } else { Mode::PESSIMISTIC };
                self.txn = Some(self.client.transactions().begin(mode).await?);
            }
            (Line::Commit, Some(txn)) => return Ok(format!("committed at {}\n", txn.commit().await?)),
            (Line::Rollback, Some(txn)) => txn.rollback().await,
            (_, None) => return usage("no transaction is open; run `begin` first"),
            (_, open) => {
                self.txn = open;
                return usage("a transaction is open; run `commit` or `rollback` first");
            }
        }
        Ok(String::new())
    }

    async fn raw(&self, line: Line) -> Result<String> {
        let raw = self.client.raw();
        match line {
            Line::Get { keys } => {
                let found = raw.batch_get(keys.clone()).await?;
                let value = |key: &Bytes| found.iter().find(|(found, _)| found == key).map(|(_, value)| value);
                Ok(values(&keys, value))
            }
            Line::Put { key, value } => raw.put(key, value).await.map(|()| String::new()).map_err(Error::from),
            Line::Delete { keys } => raw.batch_delete(keys).await.map(|()| String::new()).map_err(Error::from),
            Line::Scan { from, to, reverse: false, limit } => shown(raw.scan(range(from, to)), limit).await,
            Line::Scan { from, to, reverse: true, limit } => shown(raw.scan_backwards(range(from, to)), limit).await,
            _ => Err(Error::Usage("the raw API has no locks; run `use txn` first".to_owned())),
        }
    }

    /// Within the open transaction, or in one for this command alone.
    async fn transactional(&mut self, line: Line) -> Result<String> {
        let (mut txn, is_open) = match self.txn.take() {
            Some(txn) => (txn, true),
            None if matches!(line, Line::Lock { .. }) => {
                return Err(Error::Usage("`lock` needs an open transaction; run `begin` first".to_owned()));
            }
            None => (self.client.transactions().begin(Mode::OPTIMISTIC).await?, false),
        };
        match within(&mut txn, line).await {
            Ok(told) if is_open => {
                self.txn = Some(txn);
                Ok(told)
            }
            Ok(told) => txn.commit().await.map(|_| told).map_err(Error::from),
            Err(error) => {
                txn.rollback().await;
                Err(error)
            }
        }
    }
}

async fn within(txn: &mut Transaction, line: Line) -> Result<String> {
    match line {
        Line::Get { keys } => {
            let found = txn.batch_get(keys.clone()).await?;
            Ok(values(&keys, |key| found.get(key)))
        }
        Line::Lock { keys } => {
            let found = txn.lock(keys.clone()).await?;
            Ok(values(&keys, |key| found.get(key)))
        }
        Line::Put { key, value } => txn.put(key, value).await.map(|()| String::new()).map_err(Error::from),
        Line::Delete { keys } => {
            for key in keys {
                txn.delete(key).await?;
            }
            Ok(String::new())
        }
        Line::Scan { from, to, reverse: false, limit } => shown(txn.scan(range(from, to)), limit).await,
        Line::Scan { from, to, reverse: true, limit } => shown(txn.scan_backwards(range(from, to)), limit).await,
        Line::Begin { .. } | Line::Commit | Line::Rollback | Line::Use { .. } | Line::Watch(_) | Line::Quit => {
            unreachable!("invariant: `Session::execute` handles session commands")
        }
    }
}

/// The keys from `from` to before `to`, or all behind it.
pub fn range(from: Bytes, to: Option<Bytes>) -> (std::ops::Bound<Bytes>, std::ops::Bound<Bytes>) {
    use std::ops::Bound::{Excluded, Included, Unbounded};
    (Included(from), to.map_or(Unbounded, Excluded))
}

fn values<'a>(keys: &[Bytes], value: impl Fn(&Bytes) -> Option<&'a Bytes>) -> String {
    let one = |key: &Bytes| match value(key) {
        Some(value) => format!("{}\n", escape(value)),
        None => "(nothing)\n".to_owned(),
    };
    match keys {
        [key] => one(key),
        keys => keys.iter().map(|key| format!("{}\t{}", escape(key), one(key))).collect(),
    }
}

async fn shown(pairs: impl Stream<Item = Result<Pair, client::CallError>>, limit: usize) -> Result<String> {
    let mut pairs = Box::pin(pairs.take(limit.saturating_add(1)));
    let (mut text, mut count) = (String::new(), 0);
    while let Some((key, value)) = pairs.try_next().await? {
        count += 1;
        if count > limit {
            let _ = writeln!(text, "(more pairs follow; raise --limit to see them)");
            break;
        }
        let _ = writeln!(text, "{}\t{}", escape(&key), escape(&value));
    }
    Ok(text)
}
