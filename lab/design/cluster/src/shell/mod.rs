//! The shell: reads commands from a terminal or a pipe.
//!
//! Invariant: only `commit` and `rollback` leave a transaction, so an error never turns its later writes into raw ones.
//! For the same reason, piped input stops at its first error.

pub mod view;

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use kv_types::text::{escape, unescape};
use rustyline::DefaultEditor;
use rustyline::error::ReadlineError;
use store_interface::{Command, Reply};

use crate::client::{Client, Session};
use crate::cluster::{self, Cluster};
use crate::gateway::{CALL_LIMIT, api};
use crate::member::Member;

const DEFAULT_SCAN_LIMIT: usize = 100;
const FAILURE_POLL: Duration = Duration::from_millis(250);

/// Each command's syntax and purpose.
const COMMANDS: [(&str, &str); 16] = [
    ("get KEY", "read a key"),
    ("put KEY VALUE", "write a key"),
    ("delete KEY", "remove a key"),
    ("scan [START [END [LIMIT]]]", "read a range, 100 keys by default; '' is no bound"),
    ("cas KEY [EXPECTED] VALUE", "compare and swap a raw key; omit EXPECTED for an absent key"),
    ("begin", "start a transaction; its keys are separate from the raw keys"),
    ("commit", "commit the transaction"),
    ("rollback", "abandon the transaction"),
    ("gc", "remove the versions that no open transaction needs"),
    ("regions", "show the processes, the regions and their leaders"),
    ("watch", "show them live, until you press Enter"),
    ("split KEY", "start a new region at a raw key"),
    ("kill NUMBER|gateway", "kill a process with SIGKILL"),
    ("start NUMBER|gateway", "start a process; a new number adds a node"),
    ("help", "show this list"),
    ("exit", "leave the shell; the cluster keeps running"),
];

pub async fn run(cluster: Cluster) -> Result<()> {
    let is_interactive = std::io::stdin().is_terminal();
    let mut failures = FailureReporter { cluster: cluster.clone(), shown: BTreeMap::new() };
    let mut shell = Shell { cluster, transaction: None };
    let mut editor = DefaultEditor::new()?;
    if is_interactive {
        println!("{}. Type `help` for the commands.", shell.cluster.manifest.layers()?);
    }
    loop {
        failures.show_new(None);
        let prompt = if shell.transaction.is_some() { "txn> " } else { "raw> " };
        let line = match editor.readline(if is_interactive { prompt } else { "" }) {
            Ok(line) if matches!(line.trim(), "exit" | "quit") => break,
            Err(ReadlineError::Eof) => break,
            Err(ReadlineError::Interrupted) => continue,
            line => line?,
        };
        editor.add_history_entry(&line)?;
        if let Err(error) = failures.during(shell.run_line(&line)).await {
            ensure!(is_interactive, "`{line}`: {error:#}");
            eprintln!("error: {error:#}");
        }
    }
    if shell.transaction.is_some() {
        eprintln!("The open transaction was rolled back.");
    }
    Ok(())
}

struct Shell {
    cluster: Cluster,
    transaction: Option<Session>,
}

impl Shell {
    async fn run_line(&mut self, line: &str) -> Result<()> {
        // `make my-cluster` may have replaced the cluster since the last command.
        self.cluster.manifest = self.cluster.directory.manifest()?;
        // Backslashes are for `unescape`, so they must survive the splitting. No typed line contains NUL.
        let words = shlex::split(&line.replace('\\', "\0")).context("a quote is not closed")?;
        let words = Vec::from_iter(words.iter().map(|word| word.replace('\0', "\\")));
        match Vec::from_iter(words.iter().map(String::as_str))[..] {
            [] => {}
            ["help"] => COMMANDS.iter().for_each(|(syntax, purpose)| println!("{syntax:28}{purpose}")),
            ["begin"] => {
                ensure!(self.transaction.is_none(), "a transaction is open; end it with `commit` or `rollback`");
                let mut session = self.session().await?;
                println!("started at timestamp {}", session.begin().await?);
                self.transaction = Some(session);
            }
            ["commit"] => println!("committed at timestamp {}", self.end_transaction()?.commit().await?),
            ["rollback"] => {
                self.end_transaction()?;
                println!("rolled back");
            }
            ["gc"] => {
                self.session().await?.collect_garbage().await?;
                println!("OK");
            }
            ["regions"] => print!("{}", view::render(&self.cluster).await?),
            ["watch"] => view::watch(&self.cluster).await?,
            ["split", key] => {
                self.session().await?.split(bytes(key)?).await?;
                println!("OK");
            }
            ["kill", member] => {
                let member = member.parse()?;
                ensure!(cluster::kill(&self.cluster.directory, &[member])? > 0, "{member} is not running");
                println!("killed {member}");
            }
            ["start", member] => self.start(member.parse()?).await?,
            [name, ref arguments @ ..] => self.execute(parse_command(name, arguments)?).await?,
        }
        Ok(())
    }

    async fn start(&mut self, member: Member) -> Result<()> {
        ensure!(self.cluster.pid(member)?.is_none(), "{member} is already running");
        self.cluster.start(&[member]).await?;
        println!("started {member}");
        Ok(())
    }

    async fn execute(&mut self, command: Command) -> Result<()> {
        let reply = match &mut self.transaction {
            Some(session) => session.execute(command.clone()).await?,
            None => self.session().await?.execute(command.clone()).await?,
        };
        let show = |value: Option<Bytes>| value.map_or("(absent)".to_owned(), |value| escape(&value));
        match (command, reply) {
            (Command::CompareAndSwap { expected, .. }, Reply::Value(found)) if found != expected => {
                println!("not written: found {}", show(found));
            }
            (Command::CompareAndSwap { .. }, _) | (_, Reply::Done) => println!("OK"),
            (_, Reply::Value(value)) => println!("{}", show(value)),
            (command, Reply::Pairs(pairs)) => {
                pairs.iter().for_each(|(key, value)| println!("{} = {}", escape(key), escape(value)));
                let is_full = matches!(command, Command::Scan { limit, .. } if limit == pairs.len());
                let noun = if pairs.len() == 1 { "key" } else { "keys" };
                println!("({} {noun}{})", pairs.len(), if is_full { ", which is the limit" } else { "" });
            }
        }
        Ok(())
    }

    async fn session(&self) -> Result<Session> {
        let is_running = self.cluster.pid(Member::GATEWAY)?.is_some();
        ensure!(is_running, "the gateway is not running; use `start gateway`, or `make my-cluster` for all processes");
        Ok(Client::new(&self.cluster.manifest).session().await?)
    }

    fn end_transaction(&mut self) -> Result<Session> {
        self.transaction.take().context("no transaction is open; start one with `begin`")
    }
}

/// Prints each failure of a process once.
struct FailureReporter {
    cluster: Cluster,
    shown: BTreeMap<Member, String>,
}

impl FailureReporter {
    /// A panic appears at once, and not only when the command that caused it times out.
    async fn during(&mut self, command: impl Future<Output = Result<()>>) -> Result<()> {
        let (mut command, started) = (std::pin::pin!(command), Instant::now());
        loop {
            if let Ok(result) = tokio::time::timeout(FAILURE_POLL, &mut command).await {
                if let Err(error) = &result
                    && (matches!(error.downcast_ref(), Some(api::Error::Undetermined(_)))
                        || started.elapsed() > CALL_LIMIT)
                {
                    // If the command has sent a process into a loop, the watchdog may need more time to report that.
                    let _ = tokio::time::timeout(CALL_LIMIT, self.cluster.check_responses()).await;
                }
                self.show_new(result.as_ref().err());
                return result;
            }
            self.show_new(None);
        }
    }

    /// Omits a failure that is itself the command's `error`.
    fn show_new(&mut self, error: Option<&anyhow::Error>) {
        let failures = self.cluster.failures();
        for (member, failure) in &failures {
            if self.shown.get(member) != Some(failure) && error.is_none_or(|error| error.to_string() != *failure) {
                eprintln!("{failure}");
            }
        }
        self.shown = failures;
    }
}

fn parse_command(name: &str, arguments: &[&str]) -> Result<Command> {
    let argument = |index: usize| bytes(arguments.get(index).unwrap_or(&""));
    Ok(match (name, arguments.len()) {
        ("get", 1) => Command::Get { key: argument(0)? },
        ("put", 2) => Command::Put { key: argument(0)?, value: argument(1)? },
        ("delete", 1) => Command::Delete { key: argument(0)? },
        ("cas", 2) => Command::CompareAndSwap { key: argument(0)?, expected: None, value: argument(1)? },
        ("cas", 3) => Command::CompareAndSwap { key: argument(0)?, expected: Some(argument(1)?), value: argument(2)? },
        ("scan", 0..=3) => {
            let limit = arguments.get(2).map_or(Some(DEFAULT_SCAN_LIMIT), |limit| limit.parse().ok());
            Command::Scan { start: argument(0)?, end: argument(1)?, limit: limit.context("LIMIT must be a number")? }
        }
        _ => match COMMANDS.iter().find(|(syntax, _)| syntax.split(' ').next() == Some(name)) {
            Some((syntax, _)) => bail!("usage: {syntax}"),
            None => bail!("there is no command `{name}`; `help` lists the commands"),
        },
    })
}

fn bytes(word: &str) -> Result<Bytes> {
    unescape(word).with_context(|| format!(r"`{word}` has an invalid escape; write \xNN for a byte, or \\"))
}
