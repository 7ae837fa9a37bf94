//! `tinykv-ctl scheduler`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use server::ctl::{Ctl, Output, Result, recover_scheduler_with};

#[derive(Subcommand, Clone, Debug)]
pub enum Command {
    /// Says why something moves, or does not.
    #[command(subcommand)]
    Why(Why),
    /// What is done with regions now and by whom, then what was done last.
    Operators,
    /// What the scheduler does by itself.
    Settings,
    /// Changes one of the settings, as in: set balance-regions off.
    Set { name: String, value: String },
    /// The schedulers that keep the cluster's state together.
    #[command(subcommand)]
    Member(Member),
    /// Makes the state of a new scheduler from what the stores know, when the old one's disks are gone.
    Recover(Recover),
}

#[derive(Subcommand, Clone, Debug)]
pub enum Why {
    /// Why a region's replicas and leader are where they are.
    Region { id: u64 },
    /// How a store is, and what it waits for.
    Store { id: u64 },
}

#[derive(Subcommand, Clone, Debug)]
pub enum Member {
    /// One line for each.
    List,
    /// Takes one out for good. To add one, start tinykv-scheduler on an empty folder with --join.
    Remove {
        /// Its id, name or address.
        #[arg(value_name = "SCHEDULER")]
        who: String,
    },
}

#[derive(Args, Clone, Debug)]
pub struct Recover {
    /// Empty folder for the state; start tinykv-scheduler on it afterwards.
    #[arg(long, value_name = "FOLDER")]
    data_dir: PathBuf,
    /// Every store of the cluster: the data folder of one that is stopped, the status port (HOST:PORT) of one that runs.
    #[arg(required = true, value_name = "STORE")]
    stores: Vec<String>,
    /// Seconds that new timestamps are ahead of this machine's clock, and of all that the stores have taken. More if a store is lost, and the old
    /// scheduler's clock may have been ahead of this one.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    timestamp_margin: u64,
    /// Some keys are in no region of these stores, and the others are lost.
    #[arg(long)]
    with_holes: bool,
}

impl Command {
    pub fn only_looks(&self) -> bool {
        matches!(self, Self::Why(_) | Self::Operators | Self::Settings | Self::Member(Member::List))
    }

    pub async fn run(self, ctl: &Ctl) -> Result<Output> {
        match self {
            Self::Why(Why::Region { id }) => ctl.why_region(id).await,
            Self::Why(Why::Store { id }) => ctl.why_store(id).await,
            Self::Operators => ctl.operators().await,
            Self::Settings => ctl.schedule().await,
            Self::Set { name, value } => ctl.set_schedule(&name, &value).await,
            Self::Member(Member::List) => ctl.schedulers().await,
            Self::Member(Member::Remove { who }) => ctl.remove_scheduler(&who).await,
            Self::Recover(recover) => recover.run().await,
        }
    }
}

impl Recover {
    /// Needs no scheduler.
    pub async fn run(self) -> Result<Output> {
        let margin = Duration::from_secs(self.timestamp_margin);
        recover_scheduler_with(&self.data_dir, &self.stores, margin, self.with_holes, scheduler::shell::restore).await
    }
}
