//! The scheduler's state machine, free of sockets and clocks.
//!
//! Owner: whoever holds the value; the shell keeps it behind a mutex. Each call either succeeds, with its effect durable as the
//! method says, or fails and changes nothing in memory. What is on disk is written before memory changes.

mod bootstrap;
mod clocks;
mod cluster;
mod damage;
mod error;
pub mod etcd;
mod external_ts;
mod features;
mod gc;
pub mod health;
mod hearing;
mod ids;
mod keyspaces;
mod label_rules;
mod limits;
mod merge_pause;
mod operator_records;
mod operators;
mod orders;
mod placement;
pub(crate) mod records;
mod recovery;
mod region;
mod region_tree;
mod silence;
mod slow_disks;
mod split_at;
mod store_changes;
mod store_index;
mod stores;
mod tso;

pub use clocks::{ClockVote, LeaderClocks};
pub use cluster::{Cluster, Options};
pub use damage::Replacement;
pub use error::{Error, Result};
#[cfg(feature = "shell")]
pub(crate) use gc::REMOVERS;
pub use gc::{GcCaller, GcState, ServiceSafePoint, TxnSafePointAdvance};
pub use ids::MAX_IDS_PER_REQUEST;
pub use keyspaces::{ConfigEntries, KeyspaceError, KeyspaceResult, NewKeyspace, has_own_gc};
pub use label_rules::LabelRule;
pub use limits::MAX_REPLICAS;
pub use operators::{Author, Operator, OperatorKind, Step};
pub use placement::Decision;
pub use placement::health::{Condition, Problem};
pub use placement::labels::LocationLabels;
pub use placement::merge::{DEFAULT_MERGE_SETTINGS, Merge};
pub use placement::settings::{DEFAULT_SCHEDULE, MANUAL, check_schedule};
pub use recovery::{Recovered, recover, recover_from};
pub use region::{Duty, RegionInfo};
pub use region_tree::{Admission, Admit, RegionTree};
pub use split_at::SplitProgress;
pub use store_index::StoreLoad;
pub use stores::{StoreInfo, StoreRegistry};
pub use tso::{FAR_AHEAD_MS, MAX_LOGICAL, TimestampOracle, WINDOW_MS};

#[cfg(test)]
mod tests;
