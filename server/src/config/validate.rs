//! Checks of a configuration. Each message names the key as it stands in the file, the value, and what to write instead.

use super::{ByteSize, Config, Millis};
use crate::logging::parse_level;
use crate::transport::QUEUE_BYTES;
use crate::{Error, Result};

const MIB: u64 = 1 << 20;
/// What a message holds beside its entries: their framing, the region's range, who sends and who receives.
pub(super) const MESSAGE_ROOM: u64 = MIB;
/// The smallest `server.grpc-max-message-size`.
pub(super) const MIN_MESSAGE: u64 = 2 * MIB;
/// How many entries of the largest size each memory quota must hold.
pub(super) const ENTRIES_PER_QUOTA: u64 = 4;

/// The largest `raftstore.max-entry-size`: two such entries fit into each queue on the way to a follower.
pub(super) fn largest_entry() -> u64 {
    raftstore::Config::default().max_uncommitted_bytes.min(QUEUE_BYTES as u64) / 2
}

impl Config {
    /// Checks every value; call it once the flags have been put on top of the file.
    ///
    /// # Errors
    /// [`Error::Config`] naming the first wrong key and the remedy.
    pub fn validate(&self) -> Result<()> {
        self.validate_server()?;
        self.validate_log()?;
        self.validate_storage()?;
        self.validate_raftstore()?;
        self.validate_gc()?;
        self.validate_scheduler()?;
        let server = &self.server;
        Ok(self.security.check(&[("server.addr", &server.addr), ("server.status-addr", &server.status_addr)])?)
    }

    fn validate_server(&self) -> Result<()> {
        let server = &self.server;
        address("server.addr", &server.addr)?;
        if !server.advertise_addr.is_empty() {
            address("server.advertise-addr", &server.advertise_addr)?;
        }
        let public = server.public_addr();
        if public.starts_with("0.0.0.0:") || public.starts_with("[::]:") {
            return wrong(
                "server.advertise-addr",
                &format!("clients and other stores cannot connect to `{public}`; set it to an address they can reach"),
            );
        }
        if !server.status_addr.is_empty() {
            address("server.status-addr", &server.status_addr)?;
            if server.status_addr == server.addr && !server.addr.ends_with(":0") {
                return wrong("server.status-addr", "must differ from server.addr; choose another port");
            }
        }
        if let Some((key, _)) = server.labels.iter().find(|(key, value)| key.is_empty() || value.is_empty()) {
            return wrong(
                "server.labels",
                &format!("the label `{key}` has an empty name or value; write for example zone = \"a\""),
            );
        }
        // The scheduler would reject these only after the store has created its data directory.
        let is_long = |(key, value): (&String, &String)| key.len().max(value.len()) > 256;
        if server.labels.len() > 64 || server.labels.iter().any(is_long) {
            return wrong(
                "server.labels",
                "a store has at most 64 labels, each with a name and value of up to 256 bytes",
            );
        }
        range("server.grpc-threads", server.grpc_threads as u64, 1, 1024)?;
        range("server.grpc-concurrent-streams", u64::from(server.grpc_concurrent_streams), 1, 1 << 20)?;
        size("server.grpc-max-message-size", server.grpc_max_message_size, MIN_MESSAGE, 1 << 30)?;
        size("server.grpc-stream-window", server.grpc_stream_window, 64 << 10, (1 << 31) - 1)?;
        size("server.grpc-connection-window", server.grpc_connection_window, 64 << 10, (1 << 31) - 1)?;
        range("server.batch-concurrency", server.batch_concurrency as u64, 1, 1 << 20)?;
        size("server.request-memory", server.request_memory, 1 << 20, 1 << 40)?;
        // Half of it may be one answer; gRPC has no message of more than 4 GiB.
        size("server.response-memory", server.answer_memory, 1 << 20, 8 << 30)?;
        size("server.feed-memory", server.feed_memory, 1 << 20, 1 << 40)
    }

    fn validate_log(&self) -> Result<()> {
        if parse_level(&self.log.level).is_none() {
            return wrong(
                "log.level",
                &format!("`{}` is not a log level; use trace, debug, info, warning, error or critical", self.log.level),
            );
        }
        Ok(())
    }

    fn validate_storage(&self) -> Result<()> {
        let storage = &self.storage;
        if storage.data_dir.as_os_str().is_empty() {
            return wrong("storage.data-dir", "must not be empty; set it to a directory, or pass --data-dir");
        }
        size("storage.block-cache", storage.block_cache, MIB, 1 << 40)?;
        size("storage.write-buffer", storage.write_buffer, MIB, 1 << 32)?;
        size("storage.reserve-space", storage.reserve_space, 0, 1 << 50)?;
        size("storage.max-key-size", storage.max_key_size, 1, 64 << 10)?;
        if storage.max_response_size.0 != 0 {
            size("storage.max-response-size", storage.max_response_size, 64 << 10, 1 << 30)?;
        }
        range("storage.max-scan-limit", u64::from(storage.max_scan_limit), 1, 1 << 20)
    }

    fn validate_raftstore(&self) -> Result<()> {
        let raft = &self.raftstore;
        millis("raftstore.raft-tick", raft.raft_tick, 1, 60_000)?;
        range("raftstore.heartbeat-ticks", raft.heartbeat_ticks as u64, 1, 1_000)?;
        if raft.election_ticks < raft.heartbeat_ticks.saturating_mul(3) || raft.election_ticks > 10_000 {
            return wrong(
                "raftstore.election-ticks",
                &format!(
                    "{} is out of range; use {} to 10000. It must be at least three times raftstore.heartbeat-ticks \
                     ({}), so that one lost heartbeat does not trigger an election",
                    raft.election_ticks,
                    raft.heartbeat_ticks.saturating_mul(3),
                    raft.heartbeat_ticks
                ),
            );
        }
        millis("raftstore.hibernate-after", raft.hibernate_after, 0, 86_400_000)?;
        range("raftstore.max-clock-drift", u64::from(raft.max_clock_drift), 1, 100)?;
        self.validate_entry_size()?;
        if self.storage.max_key_size.0 >= raft.max_entry_size.0 {
            return wrong("storage.max-key-size", "must be smaller than raftstore.max-entry-size");
        }
        size("raftstore.lock-memory", raft.lock_memory, 0, 1 << 40)?;
        range("raftstore.mailbox-capacity", raft.mailbox_capacity as u64, 16, 1 << 24)?;
        range("raftstore.store-io-threads", raft.store_io_threads as u64, 0, 1)?;
        range("raftstore.send-queue-capacity", raft.send_queue_capacity as u64, 16, 1 << 24)?;
        millis("raftstore.log-gc-interval", raft.log_gc_interval, 1, 3_600_000)?;
        range("raftstore.log-gc-threshold", raft.log_gc_threshold, 1, 1 << 32)?;
        range("raftstore.log-gc-count-limit", raft.log_gc_count_limit, raft.log_gc_threshold, 1 << 40)?;
        size("raftstore.log-gc-size-limit", raft.log_gc_size_limit, 1 << 10, 1 << 40)?;
        range("raftstore.snapshot-concurrency", raft.snapshot_concurrency as u64, 1, 1_024)?;
        if raft.snapshot_rate.0 != 0 {
            size("raftstore.snapshot-rate", raft.snapshot_rate, 64 << 10, 1 << 40)?;
        }
        range("raftstore.background-threads", raft.background_threads as u64, 1, 64)?;
        millis("raftstore.split-check-interval", raft.split_check_interval, 1, 3_600_000)?;
        size("raftstore.region-split-size", raft.region_split_size, 1 << 10, 1 << 40)?;
        size("raftstore.region-max-size", raft.region_max_size, raft.region_split_size.0, 1 << 40)?;
        range("raftstore.region-split-keys", raft.region_split_keys, 2, 1 << 40)?;
        range("raftstore.region-max-keys", raft.region_max_keys, raft.region_split_keys, 1 << 40)?;
        millis("raftstore.max-leader-missing", raft.max_leader_missing, 1_000, 86_400_000)?;
        millis("raftstore.store-heartbeat", raft.store_heartbeat, 100, 3_600_000)?;
        millis("raftstore.region-heartbeat", raft.region_heartbeat, 100, 3_600_000)
    }

    /// An entry has to get everywhere: from the client into the log, to the other stores, and back to clients as an answer.
    fn validate_entry_size(&self) -> Result<()> {
        let entry = self.raftstore.max_entry_size;
        size("raftstore.max-entry-size", entry, 1 << 10, largest_entry())?;
        let message = self.server.grpc_max_message_size;
        if entry.0 + MESSAGE_ROOM > message.0 {
            let needed = ByteSize(entry.0 + MESSAGE_ROOM);
            return wrong(
                "raftstore.max-entry-size",
                &format!(
                    "an entry of {entry} needs a message of {needed}, but server.grpc-max-message-size is {message}; \
                     raise the message size or lower the entry size"
                ),
            );
        }
        let shared = [
            ("server.request-memory", self.server.request_memory),
            ("server.response-memory", self.server.answer_memory),
            ("server.feed-memory", self.server.feed_memory),
        ];
        for (key, memory) in shared {
            if entry.0 * ENTRIES_PER_QUOTA > memory.0 {
                return wrong(
                    key,
                    &format!("{memory} is too small; use at least four times raftstore.max-entry-size ({entry})"),
                );
            }
        }
        Ok(())
    }

    fn validate_gc(&self) -> Result<()> {
        let gc = &self.gc;
        millis("gc.interval", gc.interval, 100, 86_400_000)?;
        millis("gc.region-pause", gc.region_pause, 0, 3_600_000)?;
        if gc.keep.0 != 0 {
            millis("gc.life-time", gc.keep, 1_000, 315_360_000_000)?;
        }
        if gc.rate.0 != 0 {
            size("gc.rate", gc.rate, 64 << 10, 1 << 40)?;
        }
        Ok(())
    }

    fn validate_scheduler(&self) -> Result<()> {
        if self.scheduler.endpoints.is_empty() {
            return wrong("scheduler.endpoints", "must not be empty; list at least one host:port, or pass --scheduler");
        }
        self.scheduler.endpoints.iter().try_for_each(|endpoint| address("scheduler.endpoints", endpoint))
    }
}

fn wrong<T>(key: &str, what: &str) -> Result<T> {
    Err(Error::Config(format!("{key}: {what}")))
}

/// `host:port` with a host that is not empty and a port that fits.
fn address(key: &str, text: &str) -> Result<()> {
    let valid = text.rsplit_once(':').is_some_and(|(host, port)| {
        let bracketed = host.starts_with('[') && host.ends_with(']');
        !host.is_empty() && !host.contains('/') && (bracketed || !host.contains(':')) && port.parse::<u16>().is_ok()
    });
    if valid {
        Ok(())
    } else {
        wrong(key, &format!("`{text}` is not an address; write host:port, such as 127.0.0.1:20160"))
    }
}

fn range(key: &str, value: u64, low: u64, high: u64) -> Result<()> {
    if (low..=high).contains(&value) {
        Ok(())
    } else {
        wrong(key, &format!("{value} is out of range; use {low} to {high}"))
    }
}

fn size(key: &str, value: ByteSize, low: u64, high: u64) -> Result<()> {
    if (low..=high).contains(&value.0) {
        Ok(())
    } else {
        wrong(key, &format!("{value} is out of range; use {} to {}", ByteSize(low), ByteSize(high)))
    }
}

fn millis(key: &str, value: Millis, low: u64, high: u64) -> Result<()> {
    if (low..=high).contains(&value.0) {
        Ok(())
    } else {
        wrong(key, &format!("{value} is out of range; use {} to {}", Millis(low), Millis(high)))
    }
}
