//! The commands of the shell, and its state between them: the kind of data, and the open transaction.

use std::io::{IsTerminal, stdout};

use clap::{CommandFactory, Parser};
use client::{Client, Mode, Transaction};

use super::words::{Words, split};
use crate::error::{Error, Result};
use crate::pairs::{Api, Delete, Get, Keys, Operation, Put, Scan};
use crate::time::dated;
use crate::value_file::is_standard_input;
use crate::watch::Watch;

/// A line of the shell.
#[derive(Parser, Debug)]
#[command(multicall = true, disable_help_flag = true, help_template = "{subcommands}", subcommand_help_heading = "")]
pub enum Line {
    /// Prints the values of keys, optionally with --at 5m: get KEY ...
    Get(Get),
    /// Writes a value, for a raw key optionally with --ttl 10m: put KEY VALUE
    #[command(alias = "set")]
    Put(Put),
    /// Deletes keys: delete KEY ..., delete --prefix PREFIX, or delete --from KEY --to KEY
    #[command(alias = "del")]
    Delete(Delete),
    /// Prints a key range, optionally with --reverse, --limit N, --count or --at 5m: scan FROM TO, or
    /// scan --prefix PREFIX
    Scan(Scan),
    /// Begins a transaction: begin [--optimistic]
    Begin {
        /// Take no locks before the commit, which then detects conflicts.
        #[arg(long)]
        optimistic: bool,
    },
    /// Locks keys until the transaction ends, and prints their latest values: lock KEY ...
    Lock(Keys),
    /// Commits the transaction and prints its commit timestamp; fails if that would lose an update
    Commit,
    /// Rolls the transaction back
    Rollback,
    /// Prints committed changes until Ctrl-C: watch PREFIX --from 5m
    Watch(Watch),
    /// Switches between raw and transactional data: use raw|txn
    Use {
        #[arg(ignore_case = true)]
        api: Api,
    },
    /// Exits the shell
    #[command(alias = "exit")]
    Quit,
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

    /// Runs a line, and returns its output; `None` for `quit`. Warnings and hints go to standard error.
    ///
    /// # Errors
    /// [`Error::Usage`], or an error of the cluster, which also ends the open transaction.
    pub async fn execute(&mut self, text: &str) -> Result<Option<String>> {
        let Words { mut words, warnings } = split(text).map_err(Error::Usage)?;
        let Some(name) = words.first_mut() else { return Ok(Some(String::new())) };
        name.make_ascii_lowercase();
        let line = match Line::try_parse_from(&words) {
            Ok(line) => line,
            Err(error) if error.use_stderr() => {
                let remedy = program::habits::hint(&Line::command(), &words, &error)
                    .unwrap_or_else(|| "`help` lists the commands, and text with spaces needs quotes".to_owned());
                let error = error.to_string();
                let cause = error.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
                let cause = cause.split_whitespace().collect::<Vec<_>>().join(" ");
                return Err(Error::Usage(format!("{cause}; {remedy}")));
            }
            Err(help) => return Ok(Some(help.to_string())),
        };
        for warning in warnings {
            eprintln!("warning: {warning}");
        }
        let output = match line {
            Line::Quit => return Ok(None),
            Line::Watch(watch) => watch.run(&self.client).await.map(|()| String::new()),
            Line::Get(get) => self.operate(Operation::Get(get)).await,
            Line::Put(put) if put.value_file.as_deref().is_some_and(is_standard_input) => {
                Err(Error::Usage("the shell reads its commands from standard input; name a file instead".to_owned()))
            }
            Line::Put(put) => self.operate(put.into_operation()?).await,
            Line::Delete(Delete { keys, .. }) if !keys.is_empty() => {
                self.operate(Operation::Delete(Keys { keys })).await
            }
            Line::Delete(_) if self.txn.is_some() => Err(Error::Usage(
                "a transaction is open, and a range deletion commits its own; run `commit` or `rollback` first"
                    .to_owned(),
            )),
            Line::Delete(Delete { range, .. }) => range.run(&self.client, self.api, self.keyspace.as_deref()).await,
            Line::Scan(scan) => self.operate(Operation::Scan(scan)).await,
            Line::Lock(keys) => self.operate(Operation::Lock(keys)).await,
            Line::Begin { .. } | Line::Commit | Line::Rollback | Line::Use { .. } => self.steer(line).await,
        };
        output.map(Some)
    }

    /// Rolls back the open transaction, and returns whether there was one.
    pub async fn close(&mut self) -> bool {
        let Some(txn) = self.txn.take() else { return false };
        txn.rollback().await;
        true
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
            (Line::Commit, Some(txn)) => {
                let ts = txn.commit().await.map_err(Error::of_write)?;
                return Ok(format!(
                    "committed at {}\n",
                    if stdout().is_terminal() { dated(ts) } else { ts.to_string() }
                ));
            }
            (Line::Rollback, Some(txn)) => txn.rollback().await,
            (_, None) => return usage("no transaction is open; run `begin` first"),
            (_, open) => {
                self.txn = open;
                return usage("a transaction is open; run `commit` or `rollback` first");
            }
        }
        Ok(String::new())
    }

    async fn operate(&mut self, operation: Operation) -> Result<String> {
        operation.check(self.api)?;
        let outcome = match &mut self.txn {
            Some(_) if operation.has_read_time() => {
                let cause = "a transaction is open, and reads at its start";
                return Err(Error::Usage(format!("{cause}; omit --at, or run `commit` or `rollback` first")));
            }
            Some(txn) => operation.run_in(txn).await,
            None if matches!(operation, Operation::Lock(_)) => {
                return Err(Error::Usage("`lock` needs an open transaction; run `begin` first".to_owned()));
            }
            None => operation.run(&self.client, self.api).await,
        };
        if outcome.is_err() && self.close().await {
            eprintln!("the transaction was rolled back");
        }
        let outcome = outcome?;
        if self.txn.is_none() && operation.missed_other_api(&outcome, &self.client, self.api).await {
            let (kind, name) = if self.api == Api::Raw { ("transactional", "txn") } else { ("raw", "raw") };
            eprintln!("hint: the {kind} data, which is separate, has a match; run `use {name}` to read it");
        }
        operation.hint_at_habits(&outcome);
        if self.txn.is_none() {
            operation.hint_at_etcd(&outcome, &self.client).await;
        }
        Ok(operation.format_for_shell(&outcome))
    }
}

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind;
    use program::habits::suggestions;

    use super::*;
    use crate::Flags;

    #[test]
    fn every_command_that_a_hint_suggests_parses() {
        let lines = [suggestions(&Flags::command()), suggestions(&Line::command())].concat();
        assert!(["tinykv scan --count", "scan --count"].iter().all(|line| lines.iter().any(|it| it == line)));
        for line in lines.iter().filter(|line| !line.starts_with("tinykv-ctl ")) {
            let parser = if line.starts_with("tinykv ") { Flags::command() } else { Line::command() };
            if let Err(error) = parser.try_get_matches_from(line.split(' ')) {
                assert_eq!(error.kind(), ErrorKind::DisplayVersion, "{line}: {error}");
            }
        }
    }
}
