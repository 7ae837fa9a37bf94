//! The protobuf messages and gRPC services that are used on the network and on disk.
//!
//! There is one module per `.proto` file in the `proto/` directory. `cargo x proto` regenerates them, and
//! `cargo x proto --check` fails when they are stale. Raft's own messages are a separate crate, re-exported as the
//! module [`eraftpb`]. Package names, field numbers and services are TiKV's, so that its official clients work
//! unchanged. This project's few extensions have field numbers from 100 up, and are sent only between its own nodes.
//! A released message or enum never grows: [`extpb`] declares the additions, and [`Extended`] encodes them.
//!
//! Every `bytes` field is a [`bytes::Bytes`], so that cloning a message does not copy its payload. The services require
//! the feature `grpc`; for their clients alone, turn default features off and enable `grpc-client`. Without either
//! feature, the crate needs only prost.
//!
//! Messages are plain data: no thread owns them, and they uphold no invariant.

pub mod backup_record;
#[cfg(feature = "grpc-client")]
pub mod client;
#[cfg(feature = "grpc-client")]
pub mod codec;
#[cfg(not(without_compat))]
mod compat;
mod epoch;
mod extended;
pub mod flashback;
pub mod format;
pub mod keyspace;
mod member;
pub mod merge;
mod problem;
pub mod pruning_record;
#[cfg(all(feature = "grpc-client", feature = "grpc-server"))]
pub mod server;
#[doc(hidden)]
pub mod session;

#[doc(inline)]
pub use ::eraftpb;
pub use epoch::EpochVersion;
pub use extended::{Added, Extended, OneOf};

/// The `caller_component` with which the cluster's own GC advances the safe point. Any other caller is an application that manages it.
pub const GC_CALLER_COMPONENT: &str = "tinykv_gc";

/// The prefix of the etcd keys that mark unfinished restores.
pub const RESTORE_MARKER_PREFIX: &str = "/tinykv/restore/";

/// The prefix of the receipts that finished restores leave. It sorts after all markers, and so ends their range.
pub const RESTORE_RECEIPT_PREFIX: &str = "/tinykv/restore/~finished/";

/// The prefix of the etcd keys that record the last good backups. `scheduled/` or `manual/` follows it, and then
/// `cluster`, `v1` or `keyspace/ID`. The value is the time of the snapshot in Unix seconds, as a decimal number.
pub const BACKUP_RECORD_PREFIX: &str = "/tinykv/backup/";

/// The prefix of the etcd keys in which stores announce transactional range deletions. `v1` or a keyspace's id follows
/// it.
pub const RANGE_DELETION_PREFIX: &str = "/tinykv/range-deletion/";

/// The etcd key for the range deletions of a keyspace, or of API V1.
pub fn range_deletion_key(keyspace: Option<u32>) -> bytes::Bytes {
    format!("{RANGE_DELETION_PREFIX}{}", keyspace.map_or_else(|| "v1".to_owned(), |id| id.to_string())).into()
}

/// The value of such a key. It has a fixed width, so that the order of the values is that of the timestamps.
pub fn range_deletion_value(until_ts: u64) -> bytes::Bytes {
    format!("{until_ts:020}").into()
}

/// Whether an etcd key is one of the cluster's own records. They are exempt from the quota, and no backup has them.
pub fn is_reserved_etcd_key(key: &[u8]) -> bool {
    [RESTORE_MARKER_PREFIX, BACKUP_RECORD_PREFIX, RANGE_DELETION_PREFIX]
        .iter()
        .any(|prefix| key.starts_with(prefix.as_bytes()))
}

/// The user agent of a connection whose requests a scheduler follower forwards to its leader.
pub const FORWARDING_USER_AGENT: &str = "tinykv-forwarding";

/// TiKV's request metadata that names the store to which the receiving store forwards the request.
pub const FORWARDED_HOST: &str = "tikv-forwarded-host";

/// Response metadata that marks a forwarded request. Earlier releases ignore [`FORWARDED_HOST`] and respond themselves.
pub const WAS_FORWARDED: &str = "tinykv-forwarded";

/// Metadata of the status that ends a call or stream: the store has executed no request that lacks a response.
#[doc(hidden)]
pub const WAS_DRAINED: &str = "tinykv-drained";

/// Metadata of `RESOURCE_EXHAUSTED`: the request will fit once others have finished.
#[doc(hidden)]
pub const IS_TRANSIENT: &str = "tinykv-transient";

/// Metadata of a `GetAllStores` response: the ids of the disconnected stores, separated by commas. They are not reported
/// as a region's `down_peers`, because client-go would then ignore such a peer even while it leads.
#[doc(hidden)]
pub const DOWN_STORES: &str = "tinykv-down-stores";

/// The change feed of a store.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/cdcpb.rs"]
pub mod cdcpb;
/// The replica consistency check.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/checkpb.rs"]
pub mod checkpb;
/// Requests of SQL layers.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/coprocessor.rs"]
pub mod coprocessor;
/// The chain of waiting transactions that a deadlock error carries.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/deadlock.rs"]
pub mod deadlock;
/// Region errors.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/errorpb.rs"]
pub mod errorpb;
/// What the scheduler serves of etcd's protocol.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/etcdserverpb.rs"]
pub mod etcdserverpb;
/// The fields and numbers that were added to released messages and enums.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/extpb.rs"]
pub mod extpb;
/// How stores and schedulers agree on the features of the cluster.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/featurepb.rs"]
pub mod featurepb;
/// The stores' health reports, and the cluster's problems.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/healthpb.rs"]
pub mod healthpb;
/// The keyspaces of API V2.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/keyspacepb.rs"]
pub mod keyspacepb;
/// Requests and answers of the key-value commands.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/kvrpcpb.rs"]
pub mod kvrpcpb;
/// Schedulers among themselves.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/memberpb.rs"]
pub mod memberpb;
/// The scheduler's key-value storage, as PD's client reaches it.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/meta_storagepb.rs"]
pub mod meta_storagepb;
/// Stores, regions, peers and epochs.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/metapb.rs"]
pub mod metapb;
/// Orders of people for the scheduler.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/operatorpb.rs"]
pub mod operatorpb;
/// The scheduler's service.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/pdpb.rs"]
pub mod pdpb;
/// Commands that travel through the Raft log.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/raft_cmdpb.rs"]
pub mod raft_cmdpb;
/// What stores send each other around Raft, and what they keep on disk per region.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/raft_serverpb.rs"]
pub mod raft_serverpb;
/// Input and output of rebuilding a scheduler's data directory.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/recoverypb.rs"]
pub mod recoverypb;
/// Resource groups.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/resource_manager.rs"]
pub mod resource_manager;
/// The service of a store.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/tikvpb.rs"]
pub mod tikvpb;
/// What TinySQL says to a store in other words than official clients.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/tinykvpb.rs"]
pub mod tinykvpb;
/// The plans of SQL layers.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/tipb.rs"]
pub mod tipb;
/// Elections, as etcd serves them.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/v3electionpb.rs"]
pub mod v3electionpb;
/// Locks, as etcd serves them.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/v3lockpb.rs"]
pub mod v3lockpb;

#[cfg(test)]
mod tests;

/// The `caller_component` of a `GetMembers` request with which the store `sender_id` shows that it reaches a scheduler.
pub const STORE_COMPONENT: &str = "tinykv-store";
