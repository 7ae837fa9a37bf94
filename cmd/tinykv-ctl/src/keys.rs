//! `tinykv-ctl raw`, `txn` and `gc`: single keys, and what becomes of their old versions.

use std::time::Duration;

use clap::{Args, Subcommand};
use server::config::Millis;
use server::ctl::{Cell, Ctl, Error, Output, Result, escape, unescape};

use crate::durations;

/// A smaller timestamp is in the first hours of 1970, so the number is a duration without its unit.
const OLDEST_TIMESTAMP: u64 = 1 << 42;

#[derive(Subcommand, Clone, Debug)]
pub enum Raw {
    /// Prints the value of a key. Exits with 1 if the key does not exist.
    Get { key: String },
    /// Writes a value.
    Put {
        key: String,
        value: String,
        /// The time to live, such as 90, 10m or 1d; 0 means that the value never expires.
        #[arg(long, value_name = "TIME", default_value_t = 0, value_parser = program::parse_seconds)]
        ttl: u64,
    },
    /// Deletes a key. For a prefix or a range, use `tinykv delete --raw`.
    Delete { key: String },
    /// Lists the key-value pairs of a range, in key order.
    Scan {
        #[command(flatten)]
        pairs: Pairs,
        /// Print tab-separated lines without a header.
        #[arg(long)]
        tsv: bool,
    },
}

#[derive(Subcommand, Clone, Debug)]
pub enum Txn {
    /// Prints the latest committed value of a key. Exits with 1 if the key does not exist.
    Get { key: String },
    /// Writes a value in its own transaction, and prints the commit timestamp.
    Put { key: String, value: String },
    /// Deletes a key in its own transaction, and prints the commit timestamp. For a prefix or a range, use
    /// `tinykv delete`.
    Delete { key: String },
    /// Lists the key-value pairs of a range from one snapshot, in key order.
    Scan(Pairs),
    /// Inspects the locks of running and abandoned transactions.
    #[command(subcommand)]
    Lock(Lock),
    /// Reverts a key range to its state at an earlier timestamp, and prints the commit timestamp of the flashback.
    ///
    /// The range's regions reject reads and writes until it finishes. Transactions that hold locks in the range are
    /// rolled back.
    Flashback {
        /// A timestamp, as `txn put` and `txn mvcc` print them, or an age such as 10m.
        to: String,
        /// The start of the range, inclusive.
        #[arg(default_value = "")]
        start: String,
        /// The end of the range, exclusive; empty means unbounded.
        #[arg(default_value = "")]
        end: String,
    },
    /// Prints a key's lock, versions and rollback records. Exits with 1 if it has none.
    Mvcc { key: String },
}

#[derive(Subcommand, Clone, Debug)]
pub enum Lock {
    /// Lists the locks in a key range.
    List(Range),
}

#[derive(Subcommand, Clone, Debug)]
pub enum Gc {
    /// Shows the GC safe point and the service safe points; without --keyspace, also those of the keyspaces.
    Status,
    /// Rolls back older transactions and advances the GC safe point, so that the stores delete older versions.
    ///
    /// The stores also do this periodically if gc.life-time is set.
    Run {
        /// How much history to keep: the safe point advances to this long ago.
        #[arg(long, value_name = "TIME", default_value = "10m", value_parser = durations::millis)]
        keep: Millis,
    },
    /// Keeps GC from passing a timestamp for some time. Repeat the command to renew the hold.
    Hold {
        /// The name under which `gc status` lists the hold, and `gc remove` removes it.
        name: String,
        /// How long the hold lasts.
        #[arg(long, value_name = "TIME", value_parser = durations::millis)]
        ttl: Millis,
        /// The oldest timestamp to keep readable. By default, all history that is left is kept.
        #[arg(long, value_name = "TIMESTAMP")]
        ts: Option<u64>,
        /// Holds GC back in API V1 data and in every keyspace.
        #[arg(long)]
        global: bool,
    },
    /// Removes a service safe point, even that of gc_worker. GC may then delete the versions that it protected.
    Remove {
        /// The service's name in `gc status`.
        service: String,
        /// Removes a global barrier.
        #[arg(long)]
        global: bool,
    },
}

#[derive(Args, Clone, Debug)]
pub struct Range {
    /// The start of the range, inclusive.
    #[arg(default_value = "")]
    start: String,
    /// The end of the range, exclusive; empty means unbounded.
    #[arg(default_value = "")]
    end: String,
    /// The maximum number of rows to print.
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: u32,
}

#[derive(Args, Clone, Debug)]
pub struct Pairs {
    #[command(flatten)]
    range: Range,
    /// Print only the keys.
    #[arg(long)]
    keys_only: bool,
}

impl Raw {
    pub fn only_looks(&self) -> bool {
        matches!(self, Self::Get { .. } | Self::Scan { .. })
    }

    pub async fn run(self, ctl: &Ctl) -> Result<Option<Output>> {
        Ok(match self {
            Self::Get { key } => ctl.get(unescape(&key)?).await?.map(|value| shown(&key, &value)),
            Self::Put { key, value, ttl } => {
                ctl.put(unescape(&key)?, unescape(&value)?, ttl).await?;
                Some(Output::words("ok"))
            }
            Self::Delete { key } => {
                ctl.delete(unescape(&key)?).await?;
                Some(Output::words("ok"))
            }
            Self::Scan { pairs: Pairs { range: Range { start, end, limit }, keys_only }, tsv } => {
                let pairs = ctl.scan(unescape(&start)?, unescape(&end)?, limit, keys_only).await?;
                Some(if tsv { Output::tab_separated(&pairs, keys_only) } else { Output::pairs(&pairs, keys_only) })
            }
        })
    }
}

impl Txn {
    pub fn only_looks(&self) -> bool {
        !matches!(self, Self::Put { .. } | Self::Delete { .. } | Self::Flashback { .. })
    }

    pub async fn run(self, ctl: &Ctl) -> Result<Option<Output>> {
        Ok(match self {
            Self::Get { key } => ctl.txn_get(unescape(&key)?).await?.map(|value| shown(&key, &value)),
            Self::Put { key, value } => Some(committed(ctl.txn_put(unescape(&key)?, unescape(&value)?).await?)),
            Self::Delete { key } => Some(committed(ctl.txn_delete(unescape(&key)?).await?)),
            Self::Flashback { to, start, end } => {
                let version = match (to.parse::<u64>(), program::parse_duration(&to)) {
                    (Ok(..OLDEST_TIMESTAMP), _) => {
                        return Err(Error::Setting(format!(
                            "{to} is too small for a timestamp; add a unit, as in {to}m"
                        )));
                    }
                    (Ok(timestamp), _) => timestamp,
                    (_, Ok(time)) => ctl.ago(time).await?,
                    (_, Err(error)) => {
                        return Err(Error::Setting(format!("neither a timestamp nor a duration: {error}")));
                    }
                };
                Some(committed(ctl.txn_flashback(version, unescape(&start)?, unescape(&end)?).await?))
            }
            Self::Scan(Pairs { range: Range { start, end, limit }, keys_only }) => {
                let pairs = ctl.txn_scan(unescape(&start)?, unescape(&end)?, limit, keys_only).await?;
                Some(Output::pairs(&pairs, keys_only))
            }
            Self::Lock(Lock::List(Range { start, end, limit })) => {
                Some(ctl.txn_locks(unescape(&start)?, unescape(&end)?, limit as usize).await?)
            }
            Self::Mvcc { key } => ctl.txn_mvcc(unescape(&key)?).await?,
        })
    }
}

impl Gc {
    pub fn only_looks(&self) -> bool {
        matches!(self, Self::Status)
    }

    pub async fn run(self, ctl: &Ctl) -> Result<Output> {
        match self {
            Self::Status => ctl.gc_state().await,
            Self::Run { keep } => {
                let done = ctl.advance_safe_point(keep.duration(), Duration::ZERO).await?;
                let (safe_point, locks) = (done.safe_point, done.locks);
                let mut told = format!("safe point {safe_point}; locks of older transactions resolved: {locks}");
                let mut facts = vec![("safe point", safe_point.into()), ("removed locks", locks.into())];
                if let Some(service) = done.held_back_by {
                    told += &format!(
                        "\n`{service}` holds the safe point back; see `tinykv-ctl gc status`, and use `tinykv-ctl gc \
                         remove` for a service that is gone. A keyspace with unified GC also follows the cluster's \
                         safe point: run these commands with and without --keyspace"
                    );
                    facts.push(("held back by", service.into()));
                }
                Ok(Output::Words(told, facts))
            }
            Self::Hold { name, ttl, ts, global } => {
                let ts = match global {
                    true => ctl.hold_gc_globally(&name, ts, ttl.duration()).await?,
                    false => ctl.hold_gc(&name, ts, ttl.duration()).await?,
                };
                let told = format!("`{name}` keeps timestamp {ts} and later readable for {ttl}");
                Ok(Output::Words(told, vec![("keeps versions from", ts.into())]))
            }
            Self::Remove { service, global } => {
                match global {
                    true => ctl.remove_global_gc_barrier(&service).await?,
                    false => ctl.remove_service_safe_point(&service).await?,
                }
                Ok(Output::words("ok"))
            }
        }
    }
}

fn committed(commit_ts: u64) -> Output {
    Output::Words(commit_ts.to_string(), vec![("commit ts", commit_ts.into())])
}

/// A value alone, so that scripts can take it as it is.
fn shown(key: &str, value: &[u8]) -> Output {
    Output::Words(escape(value), vec![("key", key.into()), ("value", Cell::bytes(value))])
}
