//! `tinykv-ctl raft` and `tinykv-ctl aside`: what is in the data folder of a store, without a cluster.

use std::path::PathBuf;

use clap::Subcommand;
use server::ctl::{Output, Result, StoppedStore, show_aside};

#[derive(Subcommand, Clone, Debug)]
pub enum Raft {
    /// One line for each region: term, vote, how far the log is compacted, applied, committed and written, and the peers.
    State {
        /// The data folder, such as .cluster/store-1.
        #[arg(long, value_name = "FOLDER")]
        data: PathBuf,
        /// This region alone.
        #[arg(long)]
        region: Option<u64>,
    },
    /// The entries of a region's log.
    Log {
        /// The data folder, such as .cluster/store-1.
        #[arg(long, value_name = "FOLDER")]
        data: PathBuf,
        /// Whose log.
        #[arg(long)]
        region: u64,
        /// First index.
        #[arg(long, default_value_t = 0)]
        from: u64,
        /// Most entries to print.
        #[arg(long, default_value_t = 100)]
        limit: usize,
    },
}

#[derive(Subcommand, Clone, Debug)]
pub enum Aside {
    /// The names of all sets, the oldest first.
    List {
        /// The data folder, such as .cluster/store-1.
        #[arg(long, value_name = "FOLDER")]
        data: PathBuf,
    },
    /// The pairs of one set: column family, key, value.
    Show {
        /// As `list` prints it, such as aside-1.
        name: String,
        /// The data folder, such as .cluster/store-1.
        #[arg(long, value_name = "FOLDER")]
        data: PathBuf,
    },
}

impl Raft {
    pub fn run(self) -> Result<Output> {
        Ok(match self {
            Self::State { data, region } => StoppedStore::open(&data)?.states(region)?,
            Self::Log { data, region, from, limit } => StoppedStore::open(&data)?.log(region, from, limit)?,
        })
    }
}

impl Aside {
    pub fn run(self) -> Result<Output> {
        Ok(match self {
            Self::List { data } => show_aside(&data, None)?,
            Self::Show { name, data } => show_aside(&data, Some(&name))?,
        })
    }
}
