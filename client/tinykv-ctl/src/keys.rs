//! `tinykv-ctl raw`, `txn` and `gc`: single keys, and what becomes of their old versions.

use std::time::Duration;

use clap::{Args, Subcommand};
use server::config::Millis;
use server::ctl::{Cell, Ctl, Error, Output, Result, escape, unescape};

/// A smaller timestamp is in the first hours of 1970, so the number is a duration without its unit.
const OLDEST_TIMESTAMP: u64 = 1 << 42;

#[derive(Subcommand, Clone, Debug)]
pub enum Raw {
    /// Prints the value of a key; exit code 1 if there is none.
    Get { key: String },
    /// Sets a key.
    Put {
        key: String,
        value: String,
        /// Seconds until it expires; 0 = never.
        #[arg(long, default_value_t = 0)]
        ttl: u64,
    },
    /// Removes a key.
    Delete { key: String },
    /// Prints keys and values in order.
    Scan {
        #[command(flatten)]
        pairs: Pairs,
        /// Print one line for each key, with a tab before the value and without a header.
        #[arg(long)]
        tsv: bool,
    },
}

#[derive(Subcommand, Clone, Debug)]
pub enum Txn {
    /// Prints the newest committed value of a key; exit code 1 if there is none.
    Get { key: String },
    /// Sets a key in a transaction of its own, and prints when it was committed.
    Put { key: String, value: String },
    /// Prints keys and values in order, as of one moment.
    Scan(Pairs),
    /// Locks that transactions have, or have left behind.
    #[command(subcommand)]
    Lock(Lock),
    /// Takes keys back to what they were at an earlier moment, and prints from which timestamp on. Their regions are closed meanwhile, and
    /// transactions with locks in the range are rolled back.
    Flashback {
        /// A timestamp, as `txn put` and `txn mvcc` print them, or how long ago, such as 10m.
        to: String,
        /// First key.
        #[arg(default_value = "")]
        start: String,
        /// End, exclusive; empty = to the last key.
        #[arg(default_value = "")]
        end: String,
    },
    /// Prints all that is stored for a key: its lock, and every version and rollback; exit code 1 if there is nothing.
    Mvcc { key: String },
}

#[derive(Subcommand, Clone, Debug)]
pub enum Lock {
    /// One line for each.
    List(Range),
}

#[derive(Subcommand, Clone, Debug)]
pub enum Gc {
    /// The safe point, and the services that need older versions.
    Status,
    /// Ends transactions that began before, and lets all stores remove what was replaced before. The stores do that by themselves, too, if
    /// gc.keep is set.
    Run {
        /// Nobody will read what was replaced longer ago than this.
        #[arg(long, value_name = "TIME", default_value = "10m")]
        keep: Millis,
    },
    /// Removes the safe point of a service that is gone, gc_worker included. GC may then delete the versions that it kept.
    Remove {
        /// Its name in `gc status`.
        service: String,
    },
}

#[derive(Args, Clone, Debug)]
pub struct Range {
    /// First key.
    #[arg(default_value = "")]
    start: String,
    /// End, exclusive; empty = to the last key.
    #[arg(default_value = "")]
    end: String,
    /// Most lines to print.
    #[arg(long, default_value_t = 100)]
    limit: u32,
}

#[derive(Args, Clone, Debug)]
pub struct Pairs {
    #[command(flatten)]
    range: Range,
    /// Print the keys alone.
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
        !matches!(self, Self::Put { .. } | Self::Flashback { .. })
    }

    pub async fn run(self, ctl: &Ctl) -> Result<Option<Output>> {
        Ok(match self {
            Self::Get { key } => ctl.txn_get(unescape(&key)?).await?.map(|value| shown(&key, &value)),
            Self::Put { key, value } => Some(committed(ctl.txn_put(unescape(&key)?, unescape(&value)?).await?)),
            Self::Flashback { to, start, end } => {
                let version = match (to.parse::<u64>(), to.parse::<Millis>()) {
                    (Ok(..OLDEST_TIMESTAMP), _) => {
                        return Err(Error::Setting(format!(
                            "{to} is too small for a timestamp; add a unit, as in {to}m"
                        )));
                    }
                    (Ok(timestamp), _) => timestamp,
                    (_, Ok(time)) => ctl.ago(time.duration()).await?,
                    (_, Err(error)) => return Err(Error::Setting(format!("neither a timestamp nor a time: {error}"))),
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
                let mut told = format!("safe point {safe_point}; {locks} locks of older transactions were removed");
                let mut facts = vec![("safe point", safe_point.into()), ("removed locks", locks.into())];
                if let Some(service) = done.held_back_by {
                    told += &format!(
                        "\nthe service `{service}` holds the safe point back; if it is gone, use `tinykv-ctl gc remove`"
                    );
                    facts.push(("held back by", service.into()));
                }
                Ok(Output::Words(told, facts))
            }
            Self::Remove { service } => {
                ctl.remove_service_safe_point(&service).await?;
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
