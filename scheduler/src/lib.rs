//! The scheduler (placement driver): it allocates ids and timestamps, registers stores, tracks every region and places
//! replicas.
//!
//! - [`state`]: the state machine. It has no sockets, clocks or threads: the time and a new cluster's id are
//!   parameters, and the disk is a `storage::Engine`. The simulator and the lab's tests drive it directly.
//! - [`ext`]: the optional features of that state machine, such as merges, GC and the etcd API.
//! - [`group`]: replicates that state with Raft across one, three or five schedulers, also without sockets or clocks.
//! - `shell` (feature `shell`): the I/O layer, with the gRPC service `pdpb.PD`, configuration, logging, startup and
//!   shutdown.
//!
//! Without a quorum of schedulers, regions cannot split, new stores cannot register and no timestamps are allocated.
//! The stores continue to serve their existing regions.

#[cfg(not(without_compat))]
mod compat;
#[cfg(not(core_only))]
pub mod ext;
#[cfg(not(core_only))]
pub mod group;
#[cfg(core_only)]
mod no_ext;
#[cfg(not(core_only))]
#[cfg(feature = "shell")]
pub mod shell;
pub mod state;

#[cfg(core_only)]
use no_ext as ext;
