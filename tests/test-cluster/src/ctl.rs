//! Runs `tinykv-ctl` against a cluster.

use std::process::{Command, Output};

use crate::process::command;
use crate::wait::wait_until;
use crate::{Cluster, TIMEOUT, limits};

/// The tool, without a command. Unless [`limits`] are strict, it retries its requests for [`TIMEOUT`].
pub fn tool() -> Command {
    let mut tool = command("tinykv-ctl");
    if !limits::are_strict() {
        tool.args(["--timeout", &TIMEOUT.as_secs().to_string()]);
    }
    tool
}

/// Runs a command that may fail. One that must time out should bring its own `--timeout`.
pub fn ctl(cluster: &Cluster, arguments: &[&str]) -> Output {
    let mut tool = if arguments.contains(&"--timeout") { command("tinykv-ctl") } else { tool() };
    tool.args(["--scheduler", &cluster.scheduler_addrs().join(",")]).args(arguments).output().expect("run tinykv-ctl")
}

/// The standard output of a command that must succeed. It runs once, because a failed command may have taken effect.
#[track_caller]
pub fn run(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = ctl(cluster, arguments);
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    String::from_utf8(output.stdout).expect("the tool prints text")
}

/// Like [`run`], with `--json`.
#[track_caller]
pub fn run_json(cluster: &Cluster, arguments: &[&str]) -> serde_json::Value {
    let text = run(cluster, &[&["--json"], arguments].concat());
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{arguments:?}: {error}: {text}"))
}

/// Creates a keyspace, and waits until it is usable. A creation continues after its command has timed out.
pub async fn create_keyspace(cluster: &Cluster, name: &str) {
    wait_until("a keyspace", TIMEOUT, || async {
        let output = ctl(cluster, &["keyspace", "create", name]);
        let exists = output.status.success() || String::from_utf8_lossy(&output.stderr).contains("already exists");
        exists.then_some(()).ok_or_else(|| format!("{output:?}"))
    })
    .await;
}
