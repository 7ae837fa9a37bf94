//! `tinykv-ctl region`.

use clap::{ArgGroup, Subcommand};
use server::ctl::{Ctl, Order, Output, Result, SplitAt, unescape};

#[derive(Subcommand, Clone, Debug)]
pub enum Command {
    /// One line for each.
    List,
    /// All that is known of one.
    Show { id: u64 },
    /// Splits the region of KEY, so that KEY and what comes after it are in a region of their own.
    #[command(group = ArgGroup::new("where").required(true))]
    Split {
        /// A key of the raw API. Keys that share their first eight bytes stay together.
        #[arg(group = "where")]
        key: Option<String>,
        /// KEY is one of the transactional API.
        #[arg(long, requires = "key")]
        txn: bool,
        /// Cuts this region where half of its bytes are on either side.
        #[arg(long, group = "where", value_name = "ID")]
        middle_of: Option<u64>,
    },
    /// Has the peer on STORE lead the region.
    TransferLeader { region: u64, store: u64 },
    /// Gives the region a peer on STORE. It gets the data first, and votes then.
    AddPeer {
        region: u64,
        store: u64,
        /// It gets the data and no vote.
        #[arg(long)]
        learner: bool,
    },
    /// Removes the region's peer on STORE, with its data there. If it leads, another one leads first.
    RemovePeer { region: u64, store: u64 },
    /// Has a peer on store TO take the place of that on store FROM.
    MovePeer { region: u64, from: u64, to: u64 },
    /// What was ordered last for the region, and how that stands.
    Operator { region: u64 },
}

impl Command {
    pub fn only_looks(&self) -> bool {
        matches!(self, Self::List | Self::Show { .. } | Self::Operator { .. })
    }

    pub async fn run(self, ctl: &Ctl) -> Result<Output> {
        match self {
            Self::List => ctl.regions().await,
            Self::Show { id } => ctl.region(id).await,
            Self::Split { key, txn, middle_of } => {
                let at = match (key, middle_of) {
                    (Some(key), _) if txn => SplitAt::Transactional(unescape(&key)?),
                    (Some(key), _) => SplitAt::Raw(unescape(&key)?),
                    (None, id) => SplitAt::Middle(id.unwrap_or_default()),
                };
                ctl.split(at).await
            }
            Self::TransferLeader { region, store } => ctl.order(region, Order::TransferLeader { store }).await,
            Self::AddPeer { region, store, learner } => ctl.order(region, Order::AddPeer { store, learner }).await,
            Self::RemovePeer { region, store } => ctl.order(region, Order::RemovePeer { store }).await,
            Self::MovePeer { region, from, to } => ctl.order(region, Order::MovePeer { from, to }).await,
            Self::Operator { region } => ctl.operator(region).await,
        }
    }
}
