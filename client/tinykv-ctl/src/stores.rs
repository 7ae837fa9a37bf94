//! `tinykv-ctl store`.

use clap::{Subcommand, ValueEnum};
use proto::metapb::Leadership;
use server::ctl::{Ctl, Output, Result};

#[derive(Subcommand, Clone, Debug)]
pub enum Command {
    /// One line for each.
    List,
    /// Takes a store out of the cluster for good, after its replicas have moved to others: its id never comes back, its address is free.
    Remove {
        id: u64,
        /// At once, although regions have peers on it: its data is lost. It must not run.
        #[arg(long)]
        force: bool,
        /// With --force: also if regions are left without a majority. They go on with what the other replicas have. The store must never run again.
        #[arg(long, requires = "force")]
        accept_loss: bool,
    },
    /// A store that was to leave stays.
    Keep { id: u64 },
    /// Sets where a store is, which keeps replicas of a region apart; without any labels shows them.
    Label {
        id: u64,
        /// Such as zone=a rack=7 host=m3; `rack=` removes one.
        #[arg(value_name = "KEY=VALUE")]
        labels: Vec<String>,
    },
    /// Says which regions a store is to lead, such as none before its machine is restarted.
    Leaders { id: u64, which: Leaders },
}

#[derive(ValueEnum, Clone, Copy, Debug)]
pub enum Leaders {
    /// About as many as the other stores.
    Balanced,
    /// None: others take over.
    None,
    /// All in which it has a vote.
    All,
}

impl From<Leaders> for Leadership {
    fn from(which: Leaders) -> Self {
        match which {
            Leaders::Balanced => Self::Balanced,
            Leaders::None => Self::Evicted,
            Leaders::All => Self::Granted,
        }
    }
}

impl Command {
    pub fn only_looks(&self) -> bool {
        match self {
            Self::List => true,
            Self::Label { labels, .. } => labels.is_empty(),
            _ => false,
        }
    }

    pub async fn run(self, ctl: &Ctl) -> Result<Output> {
        match self {
            Self::List => ctl.stores().await,
            Self::Remove { id, force, accept_loss } => ctl.remove_store(id, force, accept_loss).await,
            Self::Keep { id } => ctl.keep_store(id).await,
            Self::Label { id, labels } => ctl.label_store(id, &labels).await,
            Self::Leaders { id, which } => ctl.assign_leaders(id, which.into()).await,
        }
    }
}
