//! Runs `tinykv-ctl` against a cluster.

use std::process::{Command, Output};
use std::time::Instant;

use crate::process::program;
use crate::{Cluster, TIMEOUT};

/// How the tool reports that one of its own time limits, a few seconds each, has passed.
const TIMED_OUT: [&str; 3] = ["the request timed out", "deadline exceeded", "no response from the scheduler within"];

/// Runs a command once. It may fail.
pub fn ctl(cluster: &Cluster, arguments: &[&str]) -> Output {
    Command::new(program("tinykv-ctl"))
        .args(["--scheduler", &cluster.scheduler_addrs().join(",")])
        .args(arguments)
        .output()
        .expect("run tinykv-ctl")
}

/// The standard output of a command that must succeed. The tool's time limits are fixed, so a command that timed out is
/// repeated for up to [`TIMEOUT`].
#[track_caller]
pub fn run(cluster: &Cluster, arguments: &[&str]) -> String {
    let started = Instant::now();
    loop {
        let output = ctl(cluster, arguments);
        if output.status.success() {
            return String::from_utf8(output.stdout).expect("the tool prints text");
        }
        let error = String::from_utf8_lossy(&output.stderr);
        let timed_out = TIMED_OUT.iter().any(|words| error.contains(words));
        assert!(timed_out && started.elapsed() < TIMEOUT, "{arguments:?}: {output:?}");
        eprintln!("repeating {arguments:?}: {error}");
    }
}

/// Like [`run`], with `--json`.
#[track_caller]
pub fn run_json(cluster: &Cluster, arguments: &[&str]) -> serde_json::Value {
    let text = run(cluster, &[&["--json"], arguments].concat());
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{arguments:?}: {error}: {text}"))
}
