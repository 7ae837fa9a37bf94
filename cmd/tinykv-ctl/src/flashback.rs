//! `tinykv-ctl txn flashback`.
//!
//! Invariant: it asks only if all three standard streams are terminals, so a script that redirects one never waits.

use std::io::{IsTerminal, stderr, stdin, stdout};

use clap::Args;
use program::time::{OLDEST_TIMESTAMP, dated};
use server::ctl::{Ctl, Error, Result};

use crate::key_range::KeyRange;

#[derive(Args, Clone, Debug)]
pub struct Flashback {
    /// A timestamp, as `txn put` and `txn mvcc` print them, or an age such as 10m.
    to: String,
    #[command(flatten)]
    keys: KeyRange,
    /// Revert all keys without asking. The command asks only at a terminal.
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
        let is_interactive = stdin().is_terminal() && stdout().is_terminal() && stderr().is_terminal();
        if start.is_empty() && end.is_empty() && is_interactive && !self.yes {
            confirm(version, keyspace)?;
        }
        ctl.txn_flashback(version, start, end).await
    }

    async fn version(&self, ctl: &Ctl) -> Result<u64> {
        let to = &self.to;
        match (to.parse::<u64>(), program::parse_duration(to)) {
            (Ok(..OLDEST_TIMESTAMP), _) => {
                Err(Error::Setting(format!("{to} is too small for a timestamp; add a unit, as in {to}m")))
            }
            (Ok(timestamp), _) => Ok(timestamp),
            (_, Ok(time)) => ctl.ago(time).await,
            (_, Err(error)) => Err(Error::Setting(format!("neither a timestamp nor a duration: {error}"))),
        }
    }
}

fn confirm(version: u64, keyspace: Option<&str>) -> Result<()> {
    let scope = keyspace.map_or_else(|| "outside the keyspaces".to_owned(), |name| format!("in the keyspace {name}"));
    match program::confirm(&format!("Revert all transactional keys {scope} to {}?", dated(version))) {
        Ok(true) => Ok(()),
        Ok(false) => Err(Error::Setting("nothing was reverted; select fewer keys with --prefix or a range".to_owned())),
        Err(error) => Err(Error::Setting(format!("cannot read the reply: {error}; confirm with --yes"))),
    }
}
