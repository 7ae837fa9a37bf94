//! The core of the scheduler's state machine, free of sockets and clocks.
//!
//! | To follow | Read |
//! |---|---|
//! | a heartbeat | `heartbeats.rs`, then `region_tree.rs` or `stores.rs` |
//! | a split | `splits.rs`, `ids.rs` |
//! | an operator | `operators/` |
//! | repair and balancing | `placement/` |
//! | a store's life cycle | `store_changes.rs`, `store_removal.rs` |
//!
//! A call of `hooks::…` enters the module `ext`. The core works without those calls.
//!
//! Owner: the holder of the [`Cluster`]; the shell keeps it behind a mutex. A call either succeeds, with the durability
//! that it documents, or fails and changes nothing in memory. The disk is written before memory changes.

mod bootstrap;
mod cluster;
mod downtime;
pub(crate) mod error;
mod heartbeats;
mod id_safety;
pub(crate) mod ids;
pub(crate) mod limits;
pub(crate) mod operators;
pub(crate) mod placement;
pub(crate) mod records;
mod region;
pub(crate) mod region_tree;
mod splits;
mod store_changes;
mod store_index;
mod store_removal;
mod stores;
#[cfg(not(core_only))]
pub(crate) mod tso;

pub use cluster::{Cluster, Options};
pub use error::{Error, Result};
pub use ids::MAX_IDS_PER_REQUEST;
pub use limits::MAX_REPLICAS;
pub use operators::{Author, Operator, OperatorKind, Step};
pub use placement::Decision;
pub use placement::labels::LocationLabels;
pub use placement::settings::{DEFAULT_SCHEDULE, MANUAL, check_schedule};
pub use region::{RegionInfo, ReplicaState};
pub use region_tree::{Admission, Admit, RegionTree};
pub use store_index::StoreLoad;
pub use stores::{StoreInfo, StoreRegistry};
#[cfg(not(core_only))]
pub use tso::{FAR_AHEAD_MS, MAX_LOGICAL, TimestampOracle, WINDOW_MS};

#[cfg(not(without_compat))]
#[allow(deprecated)]
#[doc(no_inline)]
pub use crate::compat::{
    Condition, ConfigEntries, DEFAULT_MERGE_SETTINGS, Duty, GcCaller, GcState, KeyspaceError, KeyspaceResult,
    LabelRule, Merge, NewKeyspace, Problem, Recovered, Replacement, ServiceSafePoint, SplitProgress,
    TxnSafePointAdvance, etcd, has_own_gc, recover,
};

#[cfg(test)]
pub(crate) mod tests;
