//! The two compatibility promises, checked against the records in `tests/released`: programs written for a release keep
//! working, and its data opens.

mod data;
mod grpc;
mod interfaces;
mod rolling;
mod versions;

use std::path::{Path, PathBuf};

/// Configuration keys that have a new name: the program, the released name, and the name that `--print-config` prints.
pub const RENAMED_KEYS: [(&str, &str, &str); 4] = [
    ("tinykv-server", "server.answer-memory", "server.response-memory"),
    ("tinykv-server", "gc.keep", "gc.life-time"),
    ("tinykv-scheduler", "schedule.replicas-at-a-time", "schedule.max-concurrent-replica-moves"),
    ("tinykv-scheduler", "schedule.leaders-at-a-time", "schedule.max-concurrent-leader-transfers"),
];

fn root() -> PathBuf {
    Path::new("../..").canonicalize().expect("tests run in the directory of their package")
}

fn record(name: &str) -> PathBuf {
    root().join("tests/released").join(name)
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
