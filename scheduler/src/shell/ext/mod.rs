//! The gRPC services of the extensions, each named like its state machine in [`crate::ext`].
//!
//! They are here because they use sockets and clocks. `resource_groups` and `tinysql` have no state machine.

pub(super) mod clocks;
pub(super) mod etcd;
pub(super) mod features;
pub(super) mod gc;
pub(super) mod health;
pub(super) mod keyspaces;
#[cfg(feature = "rocksdb")]
pub(crate) mod recovery;
pub(super) mod resource_groups;
pub(super) mod scatter;
pub(super) mod split_at;
pub(super) mod tinysql;
