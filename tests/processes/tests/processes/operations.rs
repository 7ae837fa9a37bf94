//! What an operator's tools rely on: the probes of a store, JSON logs, and log rotation.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use test_cluster::process::{Process, server_binary};
use test_cluster::status::{http_get, http_response, positions};
use test_cluster::wait::{wait_true, wait_until};
use test_cluster::{Cluster, Options, TIMEOUT, ports};

use crate::bad_start::folder;

pub(crate) async fn wait_ready(status_addr: &str) {
    assert_eq!(wait_until("readiness", TIMEOUT, || http_get(status_addr, "/ready")).await, "ready\n");
}

/// Waits until the store is alive but not ready, for this reason.
pub(crate) async fn wait_unready(status_addr: &str, reason: &str) {
    wait_until(reason, TIMEOUT, || async {
        let (status, body) = http_response(status_addr, "/ready").await?;
        (status.starts_with("HTTP/1.1 503") && body.contains(reason)).then_some(()).ok_or(format!("{status}: {body}"))
    })
    .await;
    assert_eq!(http_get(status_addr, "/health").await.as_deref(), Ok("ok\n"));
}

fn hang_up(pid: u32) {
    kill_process(Pid::from_raw(pid as i32).expect("a process id"), Signal::HUP).expect("send SIGHUP");
}

fn standalone_args(directory: &Path, status_addr: &str, more: &[&str]) -> Vec<String> {
    let data = directory.join("data").display().to_string();
    let args = ["--standalone", "--addr", "127.0.0.1:0", "--status-addr", status_addr, "--data-dir", &data];
    args.iter().chain(more).map(|arg| arg.to_string()).collect()
}

/// The messages of a JSON log.
fn messages(file: &Path) -> Vec<String> {
    let message = |line: &str| {
        let record: Value = serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
        record["message"].as_str().expect("a message").to_owned()
    };
    fs::read_to_string(file).expect("read the log").lines().map(message).collect()
}

#[tokio::test]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_store_says_why_it_is_not_ready_and_stays_ready_when_others_fail() {
    let mut cluster = Cluster::prepare(Options::default());
    let status = cluster.status_addr(0).to_owned();
    cluster.start_store(0);
    wait_unready(&status, "not registered").await;
    hang_up(cluster.store_pid(0).expect("the store runs"));
    cluster.start_scheduler().await;
    wait_unready(&status, "as many stores as max-replicas").await;
    (1..3).for_each(|number| cluster.start_store(number));
    for number in 0..3 {
        wait_ready(cluster.status_addr(number)).await;
    }

    cluster.kill_scheduler();
    (1..3).for_each(|number| cluster.kill_store(number));
    assert_eq!(http_get(&status, "/ready").await.as_deref(), Ok("ready\n"));

    // After a restart it needs a quorum, but no scheduler.
    cluster.kill_store(0);
    cluster.start_store(0);
    wait_unready(&status, "replicas without a leader").await;
    cluster.start_store(1);
    wait_ready(&status).await;
    for line in cluster.store_log(0).lines() {
        assert!(!["Some(", "Ok(", " { "].iter().any(|debug| line.contains(debug)), "debug output: {line}");
    }
}

#[tokio::test]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_restarted_store_is_ready_only_when_it_has_caught_up() {
    // The missed entries are compacted, and the snapshot that replaces them takes about two seconds.
    let config =
        "[raftstore]\nlog-gc-interval = '50ms'\nlog-gc-threshold = 1\nlog-gc-count-limit = 2\nsnapshot-rate = '64KB'";
    let mut cluster = Cluster::start_with(Options::default().store_config(config)).await;
    cluster.stop_store(2).await;
    let client = cluster.raw_client().await;
    let mut random = 1_u64;
    for key in 0..40 {
        let incompressible = (0..4096).map(|_| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (random >> 56) as u8
        });
        client.put(format!("key{key}"), Vec::from_iter(incompressible)).await.expect("put");
    }
    let written = positions(cluster.status_addr(0)).await.expect("the positions of a running store");
    cluster.start_store(2);
    wait_ready(cluster.status_addr(2)).await;
    let restarted = positions(cluster.status_addr(2)).await.expect("the positions of a ready store");
    assert!(!written.is_empty());
    for (region, position) in written {
        assert!(restarted[&region].applied >= position.applied, "region {region} lags in a ready store");
    }
}

#[tokio::test]
async fn sighup_continues_a_json_log_in_a_new_file() {
    let (directory, status) = (folder(), ports::free_address());
    let [log, rotated, stderr] = ["store.log", "store.log.1", "stderr"].map(|name| directory.path().join(name));
    let flags = ["--log-format", "json", "--log-file", log.to_str().expect("UTF-8")];
    let args = standalone_args(directory.path(), &status, &flags);
    let mut store = Process::spawn("store", &server_binary(), &args, &stderr);
    wait_ready(&status).await;
    wait_true("the log", TIMEOUT, || fs::read_to_string(&log).is_ok_and(|text| text.contains("serving"))).await;
    fs::rename(&log, &rotated).expect("rotate");
    hang_up(store.pid());
    wait_true("a new log", TIMEOUT, || fs::read_to_string(&log).is_ok_and(|text| text.contains("reopened"))).await;

    // The ports are taken, so a second store fails.
    let args = standalone_args(directory.path(), &status, &flags[..2]);
    assert_eq!(Process::spawn("second", &server_binary(), &args, &stderr).wait_end(TIMEOUT).await.code(), Some(1));
    assert!(messages(&stderr).last().expect("an error").contains(&status));

    assert!(store.terminate(TIMEOUT).await.success());
    assert_eq!(messages(&rotated), ["starting", "sized for the memory limit", "serving"]);
    assert_eq!(messages(&log).last().expect("a record"), "stopped");
}

#[tokio::test]
async fn a_full_log_disk_and_a_closed_pipe_end_nothing() {
    let (directory, status) = (folder(), ports::free_address());
    let args = standalone_args(directory.path(), &status, &[]);
    let mut store = Process::spawn("store", &server_binary(), &args, Path::new("/dev/full"));
    wait_ready(&status).await;
    hang_up(store.pid());

    // The ports are taken, so a second store logs and prints an error. A panic would exit with 101.
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let second = Command::new(server_binary()).args(&args).stdin(Stdio::null()).stderr(writer).status();
    assert_eq!(second.expect("run a store").code(), Some(1));
    assert!(store.terminate(TIMEOUT).await.success());
}
