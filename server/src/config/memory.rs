//! Sizes the default caches, memtables and quotas to the process's memory limit, once, when the settings are loaded.
//!
//! Invariants: a key that the file sets is never changed, and the largest request, response and change event still fit.
//! `server.response-memory` therefore keeps its default, because it determines the largest response.

use super::validate::ENTRIES_PER_QUOTA;
use super::{ByteSize, Config, cgroup};
use crate::{Error, Result};

const VARIABLE: &str = "TINYKV_MEMORY_LIMIT";
/// The limit that the unchanged defaults suit.
const BASELINE: ByteSize = ByteSize::mib(1024);
/// What does not shrink: code, stacks, the Raft engine, and buffers for the largest messages.
const FIXED: ByteSize = ByteSize::mib(256);
const SMALLEST_PERCENT: u64 = 25;
/// A connection gets half of a quota, and a message grows when it is decoded.
const MESSAGES_PER_QUOTA: u64 = 3;

/// The memory that a store may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemoryLimit(ByteSize);

impl MemoryLimit {
    /// The limit from the environment, or else from the cgroups.
    pub(super) fn of_process() -> Result<Option<Self>> {
        let Some(text) = std::env::var_os(VARIABLE).filter(|text| !text.is_empty()) else {
            return Ok(Self::of_cgroups(cgroup::Limits::of_process()));
        };
        match text.to_string_lossy().parse() {
            Ok(size) if size >= ByteSize::mib(1) => Ok(Some(Self(size))),
            _ => Err(Error::Config(format!("{VARIABLE}: {text:?} is not a memory limit; write a size such as 2GiB"))),
        }
    }

    /// Other services share an ancestor's limit, so it never enlarges the defaults.
    fn of_cgroups(cgroup::Limits { own, inherited }: cgroup::Limits) -> Option<Self> {
        let inherited = inherited.filter(|inherited| *inherited < own.unwrap_or(BASELINE.0));
        inherited.or(own).map(|bytes| Self(ByteSize(bytes)))
    }

    /// The share of its default that a cache or quota keeps.
    pub(crate) fn percent(self) -> u64 {
        let spare = self.0.clamp(FIXED, BASELINE).0 - FIXED.0;
        (spare * 100 / (BASELINE.0 - FIXED.0)).max(SMALLEST_PERCENT)
    }

    /// Adjusts the keys of `config` that `file` does not set.
    pub(super) fn size_defaults(self, config: &mut Config, file: &toml::Table) {
        let Config { server, storage, raftstore, .. } = config;
        let messages = server.grpc_max_message_size.0.saturating_mul(MESSAGES_PER_QUOTA);
        let smallest_quota = messages.max(raftstore.max_entry_size.0.saturating_mul(ENTRIES_PER_QUOTA));
        let surplus_mib = (self.0.0.clamp(BASELINE.0, 1 << 40) - BASELINE.0) >> 20;
        for (section, key, size, floor, added_mib) in [
            ("storage", "block-cache", &mut storage.block_cache, 0, surplus_mib / 3),
            ("storage", "write-buffer", &mut storage.write_buffer, 0, 0),
            ("raftstore", "lock-memory", &mut raftstore.lock_memory, 0, 0),
            ("server", "request-memory", &mut server.request_memory, smallest_quota, 0),
            ("server", "feed-memory", &mut server.feed_memory, smallest_quota, 0),
        ] {
            if file.get(section).and_then(|table| table.get(key)).is_none() {
                let scaled = ByteSize::mib((size.0 >> 20) * self.percent() / 100 + added_mib);
                *size = scaled.max(ByteSize(floor.min(size.0)));
            }
        }
    }
}

#[cfg(feature = "rocksdb")]
impl super::Settings {
    /// Logs the limit, and warns if it is too small for these settings.
    pub(crate) fn log_memory_limit(&self, log: &slog::Logger) {
        const MINIMUM: ByteSize = ByteSize::mib(512);
        let (Some(MemoryLimit(limit)), storage) = (self.memory_limit, &self.config.storage) else { return };
        slog::info!(log, "sized for the memory limit"; "limit" => %limit, "block_cache" => %storage.block_cache,
            "write_buffer" => %storage.write_buffer);
        let needed = MINIMUM.max(ByteSize(FIXED.0 + storage.block_cache.0 + 3 * storage.write_buffer.0));
        if limit < needed {
            slog::warn!(log, "the memory limit is too low, so the store may be killed under load; raise it";
                "limit" => %limit, "needed" => %needed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Settings;

    /// In MiB: the block cache, the memtable, and the quotas for locks, requests, feeds and responses.
    fn sizes(limit_mib: u64, file: &str) -> [u64; 6] {
        let config = Settings::parse_within(file, Some(MemoryLimit(ByteSize::mib(limit_mib)))).unwrap().0.config;
        config.validate().unwrap();
        let Config { server, storage, raftstore, .. } = config;
        let (cache, memtable, locks) = (storage.block_cache, storage.write_buffer, raftstore.lock_memory);
        [cache, memtable, locks, server.request_memory, server.feed_memory, server.answer_memory].map(|it| it.0 >> 20)
    }

    #[test]
    fn the_defaults_follow_the_limit() {
        assert_eq!(sizes(1, ""), [16, 4, 16, 48, 48, 96]);
        assert_eq!(sizes(512, ""), [21, 5, 21, 48, 48, 96]);
        assert_eq!(sizes(4096, ""), [1088, 16, 64, 64, 64, 96]);
        assert_eq!(sizes(u64::MAX >> 20, ""), sizes(1 << 20, ""));
        assert_eq!(Settings::parse_within("", Some(MemoryLimit(BASELINE))).unwrap().0.config, Config::default());
    }

    #[test]
    fn explicit_keys_win_and_larger_entries_keep_their_quotas() {
        for limit in [256, 4096] {
            assert_eq!(sizes(limit, &Settings::default().to_toml()), sizes(1024, ""));
        }
        assert_eq!(sizes(512, "storage.block-cache = '64MiB'")[..2], [64, 5]);
        let large = "server.grpc-max-message-size = '33MiB'\nraftstore.max-entry-size = '32MiB'";
        assert_eq!(sizes(256, large)[3..], [128; 3]);
    }

    #[test]
    fn an_inherited_limit_only_lowers() {
        let limit = |own, inherited| MemoryLimit::of_cgroups(cgroup::Limits { own, inherited }).map(|it| it.0.0);
        let [small, large, huge] = [1 << 29, 1 << 32, 1 << 34].map(Some);
        assert_eq!([limit(None, None), limit(None, large), limit(None, small)], [None, None, small]);
        assert_eq!([limit(large, None), limit(large, huge), limit(huge, large)], [large; 3]);
    }
}
