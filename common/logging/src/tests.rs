//! Tests of a whole log, on real files.

use std::fs;

use serde_json::{Value, json};
use slog::{debug, info, warn};

use super::*;

const AWKWARD: &str = "a \"quote\", a \\, a\nnewline, \r\0\x1b[31m and Zoë";

fn logged(format: Format, write: impl FnOnce(&Logger)) -> String {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("new/store.log");
    write(&Log::open(Level::Info, &file, format).unwrap().into_logger());
    fs::read_to_string(file).unwrap()
}

#[test]
fn a_text_record_is_one_line_with_an_rfc_3339_time() {
    let text = logged(Format::Text, |log| {
        debug!(log, "below the level");
        info!(log.new(o!("region" => 4)), "split"; "first" => 1, "key" => "a\nb\x1b");
    });
    let (time, rest) = text.split_once(' ').unwrap();
    humantime::parse_rfc3339(time).unwrap();
    assert_eq!(rest, "INFO split, region: 4, first: 1, key: a\\nb\\u{1b}\n");
}

#[test]
fn a_json_record_is_one_object_whatever_its_values_hold() {
    let text = logged(Format::Json, |log| {
        warn!(log.new(o!("region" => 4, "peer" => 5)), "{AWKWARD}"; "key" => %AWKWARD, "id" => u64::MAX,
            "rate" => f64::NAN, "leader" => None::<u64>, "new" => true, "level" => 3, "region" => 4, "peer" => 6);
    });
    assert_eq!((text.lines().count(), text.matches("\"region").count()), (1, 1), "{text}");
    let record: Value = serde_json::from_str(&text).unwrap();
    humantime::parse_rfc3339(record["time"].as_str().unwrap()).unwrap();
    let expected = json!({
        "time": record["time"], "level": "warning", "message": AWKWARD, "region": 4, "peer": 5, "key": AWKWARD,
        "id": u64::MAX, "rate": null, "leader": null, "new": true, "level_": 3, "peer_": 6,
    });
    assert_eq!(record, expected);
}

#[test]
fn a_file_that_cannot_be_reopened_stays_in_use() {
    let directory = tempfile::tempdir().unwrap();
    let (file, rotated) = (directory.path().join("log"), directory.path().join("log.1"));
    let log = Log::open(Level::Info, &file, Format::Text).unwrap();
    fs::rename(&file, &rotated).unwrap();
    fs::create_dir(&file).unwrap();
    reopen(&log.output, &log.logger);
    drop(log);
    assert!(fs::read_to_string(rotated).unwrap().contains("ERRO cannot reopen the log file"));
}

#[test]
fn a_logger_that_outlives_its_log_discards_records() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("log");
    let logger = Log::open(Level::Info, &file, Format::Text).unwrap().logger();
    info!(logger, "too late");
    assert_eq!(fs::read_to_string(file).unwrap(), "");
}

#[test]
fn a_repeated_warning_is_suppressed_without_hiding_other_lines() {
    let text = logged(Format::Text, |log| {
        for number in 0..=40 {
            warn!(log.new(o!("region" => number / 40)), "disk full"; "error" => format!("{number}.log"));
            warn!(log, #UNLIMITED, "slow request");
            info!(log, "split");
        }
    });
    assert_eq!(["disk full", "slow request", "split"].map(|message| text.matches(message).count()), [4, 41, 41]);
    assert!(text.contains("disk full, region: 1, error: 40.log, suppressed: 37\n"), "{text}");
}
