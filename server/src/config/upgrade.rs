//! Keeps the configuration files of the first release loadable.
//!
//! That release accepted any entry size below the message size, and had no memory quotas. [`adjust_sizes`] moves such
//! sizes to the nearest valid values. It changes nothing in a file that is valid as written, and leaves a file that no
//! release accepted for [`Config::validate`] to reject.

use super::validate::{ENTRIES_PER_QUOTA, MESSAGE_ROOM, MIN_MESSAGE, largest_entry};
use super::{ByteSize, Config};

/// `--print-config` omits an unlimited `storage.max-response-size`, because no earlier release accepts the value 0.
pub(super) fn is_unlimited(size: &ByteSize) -> bool {
    size.0 == 0
}

/// Adjusts `config`, which was read from `file`. Returns one warning for each changed key.
pub(super) fn adjust_sizes(config: &mut Config, file: &toml::Table) -> Vec<String> {
    let (server, entry) = (&mut config.server, &mut config.raftstore.max_entry_size);
    let message = &mut server.grpc_max_message_size;
    let is_set = |key: &&str| file.get("server").is_some_and(|table| table.get(key).is_some());
    let quotas = [
        ("request-memory", &mut server.request_memory),
        ("response-memory", &mut server.answer_memory),
        ("feed-memory", &mut server.feed_memory),
    ];
    let first_release_accepted = (64 << 10..=1 << 30).contains(&message.0)
        && (1 << 10..=1 << 29).contains(&entry.0)
        && entry.0 < message.0
        && !quotas.iter().map(|(key, _)| key).any(is_set)
        && !is_set(&"answer-memory");
    if !first_release_accepted {
        return Vec::new();
    }

    let mut warnings = Vec::new();
    let mut set = |key: &str, size: &mut ByteSize, bytes: u64, reason: &str| {
        if size.0 != bytes {
            warnings.push(format!("{key}: using {} instead of {size}, {reason}", ByteSize(bytes)));
            *size = ByteSize(bytes);
        }
    };
    let entry_bytes = entry.0.min(largest_entry());
    set("raftstore.max-entry-size", entry, entry_bytes, "because a larger entry cannot be replicated");
    let reason = "to fit raftstore.max-entry-size";
    let message_bytes = message.0.max(entry_bytes + MESSAGE_ROOM).max(MIN_MESSAGE);
    set("server.grpc-max-message-size", message, message_bytes, reason);
    for (key, quota) in quotas {
        let quota_bytes = quota.0.max(entry_bytes * ENTRIES_PER_QUOTA);
        set(&format!("server.{key}"), quota, quota_bytes, reason);
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Settings, tests::parse};

    fn sizes(message: &str, entry: &str) -> String {
        format!("[server]\ngrpc-max-message-size = {message:?}\n[raftstore]\nmax-entry-size = {entry:?}\n")
    }

    #[test]
    fn the_file_that_the_first_release_printed_keeps_every_value() {
        let printed = include_str!("../../../tests/released/97be2a8/tinykv-server.toml");
        let (Settings { config, .. }, warnings) = Settings::parse(printed).unwrap();
        config.validate().unwrap();
        assert_eq!(warnings, [""; 0]);
        assert_eq!(config.storage.max_response_size, ByteSize::kib(4032));
        let now: toml::Table = toml::from_str(&Settings::from(config.clone()).to_toml()).unwrap();
        for (section, keys) in toml::from_str::<toml::Table>(printed).unwrap() {
            for (key, value) in keys.as_table().unwrap() {
                assert_eq!(now[&section].get(key), Some(value), "{section}.{key}");
            }
        }
    }

    #[test]
    fn the_response_limit_is_off_by_default_and_has_a_range() {
        assert!(!Settings::default().to_toml().contains("max-response-size"));
        let error = parse("storage.max-response-size = 1").unwrap().validate().unwrap_err();
        assert!(error.to_string().contains("storage.max-response-size"), "{error}");
    }

    #[test]
    fn sizes_of_the_first_release_are_adjusted_with_warnings() {
        for (message, entry, expected, changed_keys) in [
            ("64KiB", "32KiB", ["2MiB", "32KiB", "64MiB"], 1),
            ("8193KiB", "8MiB", ["9MiB", "8MiB", "64MiB"], 1),
            ("32MiB", "20MiB", ["32MiB", "20MiB", "80MiB"], 2),
            ("1GiB", "512MiB", ["1GiB", "32MiB", "128MiB"], 4),
        ] {
            let (Settings { config, .. }, warnings) = Settings::parse(&sizes(message, entry)).unwrap();
            config.validate().unwrap();
            let server = &config.server;
            let used = [server.grpc_max_message_size, config.raftstore.max_entry_size, server.request_memory];
            assert_eq!(used.map(|size| size.to_string()), expected);
            assert_eq!(warnings.len(), changed_keys, "{warnings:?}");
        }
    }

    #[test]
    fn sizes_that_no_release_accepted_are_rejected() {
        let small_quota = "server.request-memory = \"1MiB\"".to_owned();
        for text in [sizes("8MiB", "8MiB"), sizes("63KiB", "32KiB"), sizes("1GiB", "513MiB"), small_quota] {
            assert!(parse(&text).unwrap().validate().is_err(), "{text}");
        }
        for key in ["response-memory", "answer-memory"] {
            assert!(parse(&format!("server.{key} = \"1MiB\"")).unwrap().validate().is_err(), "{key}");
        }
    }
}
