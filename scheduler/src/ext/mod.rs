//! The scheduler's optional features. The lab needs none of them.
//!
//! An extension adds its own methods to [`Cluster`](crate::state::Cluster), and keeps its state in a field of
//! `Extensions`. The core calls it only through `hooks.rs`. Its gRPC service, if any, is in `shell/ext`.
//!
//! | Module | Feature |
//! |---|---|
//! | `clocks` | the vote on the cluster time |
//! | `corruption` | replaces corrupted replicas |
//! | `disk_shares` | fills unequal disks in proportion |
//! | `etcd` | the etcd-compatible API, a state machine of its own |
//! | `explain` | explains placement, for `tinykv-ctl scheduler why` |
//! | `external_ts` | the timestamp that replication tools keep |
//! | `features` | the cluster format, and what it enables |
//! | `gc` | GC safe points and barriers |
//! | `health` | the cluster's problems, and which stores can stop |
//! | `keyspaces` | the keyspace registry |
//! | `label_rules` | key ranges that get regions of their own |
//! | `load_splits` | ends splits of hot regions that do not help |
//! | `majority_loss` | repairs regions that have lost most voters |
//! | `merge` | merges small regions |
//! | `recovery` | rebuilds the state from the stores |
//! | `relief` | moves replicas off full, slow and badly linked stores |
//! | `scatter` | spreads a group of regions over all stores |
//! | `shortages` | orders the stores that are short of space |
//! | `slow_disks` | keeps leaders off slow disks |
//! | `split_at` | splits at a client's keys |
//! | `stalls` | retries replica moves that make no progress |

pub mod clocks;
pub mod corruption;
mod disk_shares;
pub mod etcd;
mod explain;
mod external_ts;
mod features;
pub mod gc;
pub mod health;
pub(crate) mod hooks;
pub mod keyspaces;
pub mod label_rules;
mod load_splits;
mod majority_loss;
pub mod merge;
pub mod recovery;
mod relief;
mod scatter;
mod shortages;
mod slow_disks;
pub mod split_at;
mod stalls;

use proto::operatorpb::Schedule;
use storage::Engine;

use crate::state::records::{EXTERNAL_TS, Records};
use crate::state::{RegionTree, Result};

/// The state of all extensions. The fields are private, so the core cannot depend on them.
pub(crate) struct Extensions {
    clocks: clocks::ClockVote,
    external_ts: u64,
    features: features::Features,
    keyspaces: keyspaces::Keyspaces,
    monitor: health::Monitor,
    safe_points: gc::SafePoints,
    scatter: scatter::Scatter,
    stalls: stalls::Stalls,
    merges: merge::Merges,
    fault_times: relief::FaultTimes,
    shortages: shortages::Shortages,
    load_splits: load_splits::LoadSplits,
}

impl Extensions {
    /// Loads the state. `schedule` is the one that the process was started with.
    pub(crate) fn load<E: Engine>(records: &Records<E>, regions: &RegionTree, schedule: &Schedule) -> Result<Self> {
        Ok(Self {
            clocks: clocks::ClockVote::default(),
            external_ts: records.load_u64(EXTERNAL_TS)?.unwrap_or(0),
            features: features::Features::load(records)?,
            keyspaces: keyspaces::Keyspaces::load(records, regions)?,
            monitor: health::Monitor::new(regions),
            safe_points: gc::SafePoints::load(records)?,
            scatter: scatter::Scatter::default(),
            stalls: stalls::Stalls::default(),
            merges: merge::Merges::load(records, schedule)?,
            fault_times: relief::FaultTimes::default(),
            shortages: shortages::Shortages::default(),
            load_splits: load_splits::LoadSplits::default(),
        })
    }
}
