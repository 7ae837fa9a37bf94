//! Configuration of a store: one TOML file, with command-line flags on top.
//!
//! Every field has a default, so an empty file is a valid configuration. Unknown fields are refused, because a misspelt
//! name that is silently ignored is found only when it hurts. [`Config::validate`] runs after the flags have been put on
//! top and names the key and the remedy in each message.
//!
//! # Adding a key
//!
//! A store is started with [`Settings`]. [`Config`] and its sections are released and exhaustive, so a new key goes
//! into a non-exhaustive section, such as [`RocksDbConfig`]:
//!
//! 1. Add the field, its default and its check in the section's file.
//! 2. For a new section, add a field to both structs in `settings.rs`, and call its check in [`Settings::parse`].
//! 3. Run `UPDATE_GOLDENFILES=1 make test TEST=manual::`, which copies its doc comment into the manual.

mod cgroup;
mod memory;
mod rocksdb;
mod settings;
mod slow_log;
mod units;
mod upgrade;
mod validate;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use security::Settings as SecuritySettings;
use serde::{Deserialize, Serialize};

pub use rocksdb::RocksDbConfig;
pub use settings::Settings;
pub use slow_log::SlowLogConfig;
pub use units::{ByteSize, Millis};

/// The sections that cannot gain keys. [`Settings`] is the whole configuration.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "settings::File")]
pub struct Config {
    /// Addresses, threads and limits of the gRPC server.
    pub server: ServerConfig,
    /// Where log lines go, and which.
    pub log: LogConfig,
    /// Data folder, caches, limits of keys and values.
    pub storage: StorageConfig,
    /// Raft timing, queues and threads.
    pub raftstore: RaftstoreConfig,
    /// Removal of old versions of transactional data.
    pub gc: GcConfig,
    /// Where the scheduler is.
    pub scheduler: SchedulerConfig,
    /// Certificates, and who may reach the store without them.
    pub security: SecuritySettings,
}

/// Addresses, threads and limits of the gRPC server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct ServerConfig {
    /// Listen address for clients and other stores.
    pub addr: String,
    /// Address that others connect to; empty means `server.addr`.
    pub advertise_addr: String,
    /// Address of the HTTP status port; empty disables it. A wildcard host is advertised as the store's host.
    pub status_addr: String,
    /// Threads of the async runtime that serves gRPC. Range: 1 to 1024.
    pub grpc_threads: usize,
    /// Concurrent requests (HTTP/2 streams) per connection. Range: 1 to 2^20.
    pub grpc_concurrent_streams: u32,
    /// Largest message accepted from a client or a store. Range: 2MiB to 1GiB.
    pub grpc_max_message_size: ByteSize,
    /// HTTP/2 flow-control window per stream; raise it for distant stores. Range: 64KiB to under 2GiB.
    pub grpc_stream_window: ByteSize,
    /// HTTP/2 window per connection, which bounds a client's unread bytes in the store. Range: 64KiB to under 2GiB.
    pub grpc_connection_window: ByteSize,
    /// Concurrent commands per `BatchCommands` stream; further ones wait. Range: 1 to 2^20.
    pub batch_concurrency: usize,
    /// Quota for client requests, from their first byte until they complete. Range: 1MiB to 1TiB.
    pub request_memory: ByteSize,
    /// Quota for responses that are not yet written to a socket. Range: 1MiB to 8GiB.
    #[serde(rename = "response-memory", alias = "answer-memory")]
    pub answer_memory: ByteSize,
    /// Quota for change feed events that are not yet sent. Range: 1MiB to 1TiB.
    pub feed_memory: ByteSize,
    /// How long a graceful shutdown waits for running requests.
    pub stop_timeout: Millis,
    /// Location labels, such as `{ zone = "a" }`.
    pub labels: BTreeMap<String, String>,
}

impl Default for ServerConfig {
    fn default() -> Self {
        Self {
            addr: "127.0.0.1:20160".to_owned(),
            advertise_addr: String::new(),
            status_addr: "127.0.0.1:20180".to_owned(),
            grpc_threads: 2,
            grpc_concurrent_streams: 1024,
            grpc_max_message_size: ByteSize::mib(16),
            grpc_stream_window: ByteSize::kib(512),
            grpc_connection_window: ByteSize::mib(1),
            batch_concurrency: 1024,
            request_memory: ByteSize::mib(64),
            answer_memory: ByteSize::mib(96),
            feed_memory: ByteSize::mib(64),
            stop_timeout: Millis(5_000),
            labels: BTreeMap::new(),
        }
    }
}

impl ServerConfig {
    /// The address that others use to reach this store.
    pub fn public_addr(&self) -> &str {
        if self.advertise_addr.is_empty() { &self.addr } else { &self.advertise_addr }
    }

    /// The address that others use to reach the status port.
    pub(crate) fn public_status_addr(&self) -> String {
        match (self.status_addr.parse::<SocketAddr>(), self.public_addr().rsplit_once(':')) {
            (Ok(status), Some((host, _))) if status.ip().is_unspecified() => format!("{host}:{}", status.port()),
            _ => self.status_addr.clone(),
        }
    }
}

/// Where log lines go, and which.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "logging::Section")]
pub struct LogConfig {
    /// `trace`, `debug`, `info`, `warning`, `error` or `critical`.
    pub level: String,
    /// File that lines are appended to; empty = standard error.
    pub file: PathBuf,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self { level: "info".to_owned(), file: PathBuf::new() }
    }
}

/// Data folder, caches, limits of keys and values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct StorageConfig {
    /// Data directory; created if missing, and locked by one process.
    pub data_dir: PathBuf,
    /// RocksDB block cache of the KV engine, shared by its column families. Range: 1MiB to 1TiB.
    pub block_cache: ByteSize,
    /// Memtable size per column family. Range: 1MiB to 4GiB.
    pub write_buffer: ByteSize,
    /// Free disk space below which the store rejects new data; 0 disables the check. Range: up to 1PiB.
    pub reserve_space: ByteSize,
    /// Longest raw or transactional key; must be below `raftstore.max-entry-size`. Range: 1B to 64KiB.
    pub max_key_size: ByteSize,
    /// Largest `limit` of a raw scan. Range: 1 to 2^20.
    pub max_scan_limit: u32,
    /// Largest response to a raw scan or batch get; with 0, only `server.response-memory` limits it. Range: 0, or 64KiB
    /// to 1GiB.
    #[serde(skip_serializing_if = "upgrade::is_unlimited")]
    pub max_response_size: ByteSize,
}

impl Default for StorageConfig {
    fn default() -> Self {
        Self {
            data_dir: PathBuf::from("tinykv-data"),
            block_cache: ByteSize::mib(64),
            write_buffer: ByteSize::mib(16),
            reserve_space: ByteSize::mib(256),
            max_key_size: ByteSize::kib(8),
            max_scan_limit: 10_240,
            max_response_size: ByteSize(0),
        }
    }
}

/// Raft timing, queues and threads.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct RaftstoreConfig {
    /// Length of a Raft tick. Range: 1ms to 1m.
    pub raft_tick: Millis,
    /// Ticks between a leader's heartbeats. Range: 1 to 1,000.
    pub heartbeat_ticks: usize,
    /// Election timeout in ticks, randomised between this value and twice this value; it adapts to slow disks and
    /// links. Range: three heartbeats to 10,000.
    pub election_ticks: usize,
    /// Time without a write until an idle region hibernates, at least an election timeout; 0 disables hibernation.
    /// Range: up to 24h.
    pub hibernate_after: Millis,
    /// Assumed bound on clock rate error, in percent; 100 disables lease reads. Range: 1 to 100.
    pub max_clock_drift: u32,
    /// Largest write request, which becomes one Raft entry. Range: 1KiB to 32MiB.
    pub max_entry_size: ByteSize,
    /// Quota for in-memory pessimistic locks; 0 replicates every lock. Range: up to 1TiB.
    pub lock_memory: ByteSize,
    /// Messages that may be queued for one region. Range: 16 to 2^24.
    pub mailbox_capacity: usize,
    /// Threads that write the Raft log; 0 is deprecated and acts like 1. Range: 0 or 1.
    pub store_io_threads: usize,
    /// Appends queued per destination store, and as many other Raft messages; Raft resends what is dropped. Range: 16
    /// to 2^24.
    pub send_queue_capacity: usize,
    /// How often a leader checks whether to compact its log. A busy log is also compacted in between, unless this is
    /// above the default. Range: 1ms to 1h.
    pub log_gc_interval: Millis,
    /// Entries that justify a compaction at once; fewer wait for later checks. Range: 1 to 2^32.
    pub log_gc_threshold: u64,
    /// Entries that force a compaction; a lagging follower then needs a snapshot. Range: the threshold to 2^40.
    pub log_gc_count_limit: u64,
    /// Log size that forces a compaction, except during a catch-up. Range: 1KiB to 1TiB.
    pub log_gc_size_limit: ByteSize,
    /// Concurrent snapshot transfers in each direction. Range: 1 to 1024.
    pub snapshot_concurrency: usize,
    /// Bytes per second for all snapshots in each direction; 0 means no limit. Range: 0, or 64KiB to 1TiB.
    pub snapshot_rate: ByteSize,
    /// Threads for background work, such as snapshots and split checks. Range: 1 to 64.
    pub background_threads: usize,
    /// How often a leader checks its region's size. Range: 1ms to 1h.
    pub split_check_interval: Millis,
    /// Size above which a region is split. Range: the split size to 1TiB.
    pub region_max_size: ByteSize,
    /// Approximate size of the resulting regions. Range: 1KiB to 1TiB.
    pub region_split_size: ByteSize,
    /// Key count above which a region is split. Range: the split count to 2^40.
    pub region_max_keys: u64,
    /// Approximate key count of the resulting regions. Range: 2 to 2^40.
    pub region_split_keys: u64,
    /// Time without a leader until a peer checks whether it was removed. Range: 1s to 24h.
    pub max_leader_missing: Millis,
    /// Interval of store heartbeats to the scheduler. Range: 100ms to 1h.
    pub store_heartbeat: Millis,
    /// Interval of region heartbeats while the region is unchanged. Range: 100ms to 1h.
    pub region_heartbeat: Millis,
}

impl Default for RaftstoreConfig {
    fn default() -> Self {
        Self {
            raft_tick: Millis(50),
            heartbeat_ticks: 2,
            election_ticks: 12,
            hibernate_after: Millis(10_000),
            max_clock_drift: 10,
            max_entry_size: ByteSize::mib(8),
            lock_memory: ByteSize::mib(64),
            mailbox_capacity: 4096,
            store_io_threads: 1,
            send_queue_capacity: 8192,
            log_gc_interval: Millis(3_000),
            log_gc_threshold: 50,
            log_gc_count_limit: 73_728,
            log_gc_size_limit: ByteSize::mib(72),
            snapshot_concurrency: 8,
            snapshot_rate: ByteSize::mib(144),
            background_threads: 2,
            split_check_interval: Millis(10_000),
            region_max_size: ByteSize::mib(144),
            region_split_size: ByteSize::mib(96),
            region_max_keys: 1_440_000,
            region_split_keys: 960_000,
            max_leader_missing: Millis(60_000),
            store_heartbeat: Millis(10_000),
            region_heartbeat: Millis(60_000),
        }
    }
}

impl RaftstoreConfig {
    /// The argument of `Router::compact_logs_early`. An operator who lengthens the interval wants logs to be kept.
    pub(crate) fn early_compaction_bytes(&self) -> u64 {
        if self.log_gc_interval.0 <= Self::default().log_gc_interval.0 { 256 << 10 } else { 0 }
    }
}

/// Removal of old versions of transactional data.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct GcConfig {
    /// How long old versions stay readable, and a transaction may run; 0 disables automatic GC. Range: 0, or 1s to 10
    /// years.
    #[serde(rename = "life-time", alias = "keep")]
    pub keep: Millis,
    /// How often a store fetches the safe point, deletes old versions and expired keys, and frees disk space. Range:
    /// 100ms to 24h.
    pub interval: Millis,
    /// Bytes per second that GC scans, and separately the search for expired keys; 0 means no limit. Range: 0, or 64KiB
    /// to 1TiB.
    pub rate: ByteSize,
    /// Pause between two regions that GC wakes. Range: up to 1h.
    pub region_pause: Millis,
}

impl Default for GcConfig {
    fn default() -> Self {
        Self { keep: Millis(600_000), interval: Millis(60_000), rate: ByteSize::mib(16), region_pause: Millis(50) }
    }
}

/// Where the scheduler is.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct SchedulerConfig {
    /// `host:port` of each scheduler.
    pub endpoints: Vec<String>,
}

impl Default for SchedulerConfig {
    fn default() -> Self {
        Self { endpoints: vec!["127.0.0.1:2379".to_owned()] }
    }
}
