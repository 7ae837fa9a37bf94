//! Disk admission: what a store accepts while its own disk, or that of another replica, is short of space.
//!
//! A store stops when it cannot write its log, so it keeps a reserve for deletes and compactions, which write before
//! they free anything. The driver only reports the free bytes ([`LocalDisk::report`]). Each store sends its
//! [`DiskState`] with `MsgStoreAlive`, so a leader knows its followers' states even while the region hibernates.
//!
//! | State | Of the leader, or of a member of every quorum | As a follower |
//! |---|---|---|
//! | almost full | writes that add data are rejected ([`storage::space`]) | no restriction |
//! | full | all writes are rejected | accepts no snapshots, and only empty or required entries |
//!
//! A new leader serves reads only after it has committed its whole log. So it marks its entries as *required* while it
//! cannot commit without a full replica.
//!
//! A full follower accepts required entries until a sixteenth of its reserve is left. Reads therefore wait for space
//! only if the quorum depends on a full follower that has no replica yet, needs a snapshot, or needs more entries than
//! fit.
//!
//! A disk may also be slow or hung, which the [`DiskMonitor`] detects.
//!
//! Owner: shared. Invariant: a leader that marks entries as required admits no writes, which bounds those entries.

mod admission;
mod gauge;
mod leadership;
mod local;
mod monitor;
mod replicas;

pub(crate) use admission::check_space;
pub(crate) use gauge::Gauge;
pub use local::{DiskState, LocalDisk};
pub use monitor::DiskMonitor;
pub(crate) use monitor::{Probe, take_probe, tick_monitor};
pub(crate) use replicas::Disks;
pub use storage::disk_latency::DiskCondition;
pub(crate) use storage::disk_latency::LatencyReport;
