//! Tests of reading, printing and checking a configuration.

use super::*;
use crate::Result;
use fuzz::{bytes_like, proptest::prelude::*};

fn message(result: Result<()>) -> String {
    result.expect_err("must be refused").to_string()
}

pub(super) fn parse(text: &str) -> Result<Config> {
    Settings::parse(text).map(|(settings, _)| settings.config)
}

#[test]
fn defaults_are_valid_and_print_as_they_read() {
    let config = Config::default();
    config.validate().unwrap();
    let printed = Settings::from(config.clone()).to_toml();
    assert!(printed.contains("max-key-size = \"8KiB\""), "{printed}");
    assert!(printed.contains("raft-tick = \"50ms\""), "{printed}");
    assert_eq!(parse(&printed).unwrap(), config);
    assert_eq!(parse("").unwrap(), config);
}

#[test]
fn a_longer_log_gc_interval_disables_early_compaction() {
    let bytes = |interval| {
        parse(&format!("[raftstore]\nlog-gc-interval = \"{interval}\"")).unwrap().raftstore.early_compaction_bytes()
    };
    assert!(bytes("3s") > 0 && bytes("1h") == 0);
}

#[test]
fn sizes_and_durations_take_units_or_plain_numbers() {
    let config = parse(
        "[storage]\nmax-key-size = 4096\nblock-cache = \"1GiB\"\n[raftstore]\nraft-tick = \"1s\"\nstore-heartbeat = 2500\n",
    )
    .unwrap();
    assert_eq!(config.storage.max_key_size, ByteSize::kib(4));
    assert_eq!(config.storage.block_cache, ByteSize::mib(1024));
    assert_eq!(config.raftstore.raft_tick.duration(), std::time::Duration::from_secs(1));
    assert_eq!(config.raftstore.store_heartbeat.to_string(), "2500ms");
    assert_eq!(ByteSize(0).to_string(), "0B");
    assert_eq!(ByteSize(1025).to_string(), "1025B");
}

#[test]
fn sizes_and_durations_take_the_spellings_of_tikv() {
    let size = |text: &str| text.parse::<ByteSize>().ok().map(|size| size.0);
    let sizes = ["1GB", "1.5GiB", "512 mb", "4K", "2TB", "1PiB", "0.1KB", ".5M", "0KB"];
    assert_eq!(sizes.map(size), [1 << 30, 3 << 29, 1 << 29, 4096, 2 << 40, 1 << 50, 102, 1 << 19, 0].map(Some));
    assert_eq!(["", "GB", ".", "1.2.3GB", "1,5GB", "-1GB", "0.5B", "16384PB", "1GB1"].map(size), [None; 9]);

    let millis = |text: &str| text.parse::<Millis>().ok().map(|millis| millis.0);
    let durations = ["1d", "1h30m", "1.5h", "0.5s", "1m 5s20ms", "10 s", "2000us", "0s", "18446744073709551615ms"];
    assert_eq!(
        durations.map(millis),
        [86_400_000, 5_400_000, 5_400_000, 500, 65_020, 10_000, 2, 0, u64::MAX].map(Some)
    );
    assert_eq!(["", "h", "1h30", "-1s", "500us", "10M", "1GB", "999999999999999d"].map(millis), [None; 8]);
}

#[test]
fn unknown_fields_and_wrong_types_are_refused() {
    for (text, word) in [
        ("[server]\nadress = \"a:1\"", "adress"),
        ("[raft]\nx = 1", "raft"),
        ("[storage]\nmax-key-size = \"8 apples\"", "8 apples"),
        ("[storage]\nmax-key-size = -1", "negative"),
        ("[server]\naddr = 5", "addr"),
        ("not toml", "not toml"),
    ] {
        let error = parse(text).expect_err(text).to_string();
        assert!(error.contains(word), "{text}: {error}");
    }
}

#[test]
fn earlier_key_names_are_aliases() {
    let config = parse("server.answer-memory = \"200MiB\"\ngc.keep = \"3h\"").unwrap();
    assert_eq!((config.server.answer_memory, config.gc.keep), (ByteSize::mib(200), Millis(3 * 3_600_000)));
    assert_eq!(parse("server.response-memory = \"200MiB\"\ngc.life-time = \"3h\"").unwrap(), config);
    let printed = Settings::from(config.clone()).to_toml();
    assert!(printed.contains("response-memory = \"200MiB\"") && printed.contains("life-time = \"3h\""), "{printed}");
    let error = parse("gc.keep = \"1h\"\ngc.life-time = \"3h\"").unwrap_err().to_string();
    assert!(error.contains("duplicate field `life-time`"), "{error}");
}

#[test]
fn a_missing_file_is_named() {
    let error = Settings::from_file(std::path::Path::new("/nonexistent/tinykv.toml")).unwrap_err().to_string();
    assert!(error.contains("/nonexistent/tinykv.toml"), "{error}");
}

#[test]
fn every_wrong_value_names_its_key() {
    type Change = fn(&mut Config);
    let table: [(&str, Change); 45] = [
        ("server.addr", |c| c.server.addr = "nonsense".into()),
        ("server.addr", |c| c.server.addr = "host:99999".into()),
        ("server.addr", |c| c.server.addr = "http://127.0.0.1:1".into()),
        ("server.advertise-addr", |c| c.server.addr = "0.0.0.0:20160".into()),
        ("server.labels", |c| drop(c.server.labels.insert("zone".into(), String::new()))),
        ("server.labels", |c| drop(c.server.labels.insert("zone".into(), "a".repeat(257)))),
        ("server.labels", |c| c.server.labels.extend((0..65).map(|n| (n.to_string(), "a".into())))),
        ("server.status-addr", |c| c.server.status_addr = c.server.addr.clone()),
        ("server.grpc-threads", |c| c.server.grpc_threads = 0),
        ("server.grpc-concurrent-streams", |c| c.server.grpc_concurrent_streams = 0),
        ("server.grpc-max-message-size", |c| c.server.grpc_max_message_size = ByteSize(1)),
        ("server.batch-concurrency", |c| c.server.batch_concurrency = 0),
        ("log.level", |c| c.log.level = "loud".into()),
        ("storage.data-dir", |c| c.storage.data_dir = PathBuf::new()),
        ("storage.max-key-size", |c| c.storage.max_key_size = ByteSize(0)),
        ("storage.max-scan-limit", |c| c.storage.max_scan_limit = 0),
        ("raftstore.raft-tick", |c| c.raftstore.raft_tick = Millis(0)),
        ("raftstore.heartbeat-ticks", |c| c.raftstore.heartbeat_ticks = 0),
        ("raftstore.election-ticks", |c| c.raftstore.election_ticks = 2),
        ("raftstore.hibernate-after", |c| c.raftstore.hibernate_after = Millis(u64::MAX)),
        ("raftstore.max-clock-drift", |c| c.raftstore.max_clock_drift = 0),
        ("raftstore.max-entry-size", |c| c.raftstore.max_entry_size = ByteSize::mib(16)),
        ("raftstore.max-entry-size", |c| c.raftstore.max_entry_size = ByteSize(1)),
        ("server.request-memory", |c| c.server.request_memory = ByteSize::mib(31)),
        ("server.response-memory", |c| c.server.answer_memory = ByteSize::mib(31)),
        ("server.feed-memory", |c| c.server.feed_memory = ByteSize::mib(31)),
        ("raftstore.store-io-threads", |c| c.raftstore.store_io_threads = 7),
        ("raftstore.log-gc-interval", |c| c.raftstore.log_gc_interval = Millis(0)),
        ("raftstore.log-gc-threshold", |c| c.raftstore.log_gc_threshold = 0),
        ("raftstore.log-gc-count-limit", |c| c.raftstore.log_gc_count_limit = 1),
        ("raftstore.log-gc-size-limit", |c| c.raftstore.log_gc_size_limit = ByteSize(0)),
        ("raftstore.snapshot-concurrency", |c| c.raftstore.snapshot_concurrency = 0),
        ("raftstore.snapshot-rate", |c| c.raftstore.snapshot_rate = ByteSize(1)),
        ("raftstore.background-threads", |c| c.raftstore.background_threads = 0),
        ("raftstore.max-leader-missing", |c| c.raftstore.max_leader_missing = Millis(0)),
        ("raftstore.split-check-interval", |c| c.raftstore.split_check_interval = Millis(0)),
        ("raftstore.region-split-size", |c| c.raftstore.region_split_size = ByteSize(1)),
        ("raftstore.region-max-size", |c| c.raftstore.region_max_size = ByteSize::mib(95)),
        ("raftstore.region-split-keys", |c| c.raftstore.region_split_keys = 1),
        ("raftstore.region-max-keys", |c| c.raftstore.region_max_keys = 959_999),
        ("scheduler.endpoints", |c| c.scheduler.endpoints.clear()),
        ("scheduler.endpoints", |c| c.scheduler.endpoints = vec!["x".into()]),
        ("server.addr", |c| c.server.addr = "10.0.0.1:20160".into()),
        ("server.status-addr", |c| c.server.status_addr = "0.0.0.0:20180".into()),
        ("cert-path", |c| c.security.ca_path = "ca.pem".into()),
    ];
    for (key, change) in table {
        let mut config = Config::default();
        change(&mut config);
        let message = message(config.validate());
        assert!(message.contains(key), "expected {key} in: {message}");
    }
}

#[test]
fn an_entry_is_as_large_as_all_that_it_passes_allows() {
    let mut config = Config::default();
    config.raftstore.max_entry_size = ByteSize::mib(15);
    config.validate().unwrap();
    config.raftstore.max_entry_size = ByteSize(ByteSize::mib(15).0 + 1);
    assert!(message(config.validate()).contains("server.grpc-max-message-size"));
    config.server.grpc_max_message_size = ByteSize::mib(1024);
    (config.server.request_memory, config.server.answer_memory) = (ByteSize::mib(1024), ByteSize::mib(1024));
    config.server.feed_memory = ByteSize::mib(1024);
    config.raftstore.max_entry_size = ByteSize::mib(32);
    config.validate().unwrap();
    config.raftstore.max_entry_size = ByteSize::mib(33);
    assert!(message(config.validate()).contains("32MiB"));
}

proptest! {
    #![proptest_config(fuzz::cases(300))]

    #[test]
    fn a_damaged_file_is_an_error_with_words_or_a_configuration(
        text in bytes_like(Settings::default().to_toml().into_bytes()),
    ) {
        match parse(&String::from_utf8_lossy(&text)).and_then(|config| config.validate().map(|()| config)) {
            Ok(config) => prop_assert_eq!(parse(&Settings::from(config.clone()).to_toml()).unwrap(), config),
            Err(error) => prop_assert!(!error.to_string().is_empty()),
        }
    }
}

#[test]
fn a_wildcard_status_address_is_advertised_with_the_host_of_the_store() {
    for (advertised, status, expected) in [
        ("store-1:20160", "0.0.0.0:20180", "store-1:20180"),
        ("[fd00::1]:20160", "[::]:20180", "[fd00::1]:20180"),
        ("", "0.0.0.0:20180", "127.0.0.1:20180"),
        ("store-1:20160", "10.0.0.1:20180", "10.0.0.1:20180"),
        ("store-1:20160", "", ""),
    ] {
        let config = parse(&format!("[server]\nadvertise-addr = '{advertised}'\nstatus-addr = '{status}'")).unwrap();
        assert_eq!(config.server.public_status_addr(), expected);
    }
}
