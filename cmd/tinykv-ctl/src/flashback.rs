//! `tinykv-ctl txn flashback`.
//!
//! Invariant: it asks only if it was typed, and no stream is redirected. A script without job control never waits.

use std::io::{IsTerminal, stderr, stdin, stdout};
use std::time::Duration;

use clap::Args;
use program::time::{Moment, OLDEST_TIMESTAMP, dated};
use rustix::process::{getpgrp, getpid, getsid};
use server::ctl::{Ctl, Error, Result};

use crate::key_range::KeyRange;

#[derive(Args, Clone, Debug)]
pub struct Flashback {
    /// A timestamp, as `txn put` and `txn mvcc` print them, an age such as 10m, or a UTC time.
    to: String,
    #[command(flatten)]
    keys: KeyRange,
    /// Revert all keys without asking. Only a command that is typed, and not redirected, asks.
    #[arg(long)]
    yes: bool,
}

impl Flashback {
    /// Returns the commit timestamp. `keyspace` is the name of the connection's keyspace.
    pub async fn run(&self, ctl: &Ctl, keyspace: Option<&str>) -> Result<u64> {
        // Usually an unset shell variable.
        if self.keys.has_empty_prefix() {
            return Err(Error::Setting("--prefix is empty; omit it to revert all keys".to_owned()));
        }
        // Before the question, so that a slow reply does not move an age past the mistake.
        let version = self.version(ctl).await?;
        let (start, end) = self.keys.bounds()?;
        if start.is_empty() && end.is_empty() && was_typed() && !self.yes {
            confirm(version, keyspace)?;
        }
        ctl.txn_flashback(version, start, end).await
    }

    async fn version(&self, ctl: &Ctl) -> Result<u64> {
        let to = &self.to;
        if let Ok(time @ Moment::At(_)) = to.parse() {
            // The flashback checks the safe point itself.
            return time.read_timestamp(ctl.ago(Duration::ZERO).await?, 0).map_err(Error::Setting);
        }
        match (to.parse::<u64>(), program::parse_duration(to)) {
            (Ok(..OLDEST_TIMESTAMP), _) => Err(Error::Setting(format!(
                "{to} is too small for a timestamp; add a unit, as in {to}m, or write a UTC time"
            ))),
            (Ok(timestamp), _) => Ok(timestamp),
            (_, Ok(time)) => ctl.ago(time).await,
            (_, Err(error)) => Err(Error::Setting(format!("neither a timestamp nor a duration: {error}"))),
        }
    }
}

/// An interactive shell makes each command the leader of a process group. A script does not, and `ssh -t` makes it a
/// session leader too.
fn was_typed() -> bool {
    let is_terminal = stdin().is_terminal() && stdout().is_terminal() && stderr().is_terminal();
    is_terminal && getpgrp() == getpid() && getsid(None).is_ok_and(|session| session != getpid())
}

fn confirm(version: u64, keyspace: Option<&str>) -> Result<()> {
    let scope = keyspace.map_or_else(|| "outside the keyspaces".to_owned(), |name| format!("in the keyspace {name}"));
    match program::confirm(&format!("Revert all transactional keys {scope} to {}?", dated(version))) {
        Ok(true) => Ok(()),
        Ok(false) => Err(Error::Setting("nothing was reverted; select fewer keys with --prefix or a range".to_owned())),
        Err(error) => Err(Error::Setting(format!("cannot read the reply: {error}; confirm with --yes"))),
    }
}
