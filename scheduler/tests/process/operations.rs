//! What an operator's tools rely on: the probes, JSON logs, and log rotation.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

use super::group::{Group, browse, wait_until};
use super::{BufReader, Process, program, run};

/// Waits until `path` responds with this status, and a body that starts with `text`.
async fn wait_for(address: &str, path: &str, status: u16, text: &str) {
    wait_until(&format!("{status} {text} from {path}"), async || {
        let (head, body) = browse(address, path).await?;
        (head.starts_with(&format!("HTTP/1.1 {status}")) && body.starts_with(text)).then_some(())
    })
    .await;
}

/// Starts a scheduler without waiting for it.
fn spawn(data_dir: &Path, args: &[&str]) -> Process {
    let address = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let mut command = Command::new(program());
    command.args(["--addr", &address]).args(args).arg("--data-dir").arg(data_dir);
    let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
    Process { stderr: BufReader::new(child.stderr.take().unwrap()), child, address }
}

#[tokio::test]
async fn a_scheduler_is_ready_while_its_group_has_a_leader() {
    let mut group = Group::start().await;
    for address in &group.addresses {
        wait_for(address, "/ready", 200, "ready").await;
    }
    let leader = group.leader().await;
    (1..3).for_each(|offset| group.kill((leader + offset) % 3));
    wait_for(&group.addresses[leader], "/ready", 503, "no leader").await;
    wait_for(&group.addresses[leader], "/health", 200, "ok").await;
}

#[tokio::test]
async fn a_scheduler_that_waits_to_join_is_alive_and_survives_sighup() {
    let (folder, silent) = (tempfile::tempdir().unwrap(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let process = spawn(folder.path(), &["--join", &silent.local_addr().unwrap().to_string()]);
    wait_for(&process.address, "/health", 200, "ok").await;
    process.signal("-HUP");
    wait_for(&process.address, "/ready", 503, "starting").await;
    assert_eq!(process.stop("-TERM").0, Some(0));
}

#[tokio::test]
async fn a_scheduler_with_its_own_cluster_says_that_it_ignores_join() {
    let folder = tempfile::tempdir().unwrap();
    let [intact, stray, log] = ["intact", "stray", "log"].map(|name| folder.path().join(name));
    let intact = Process::start(&intact);
    drop(Process::start(&stray));
    let stray = spawn(&stray, &["--join", &intact.address, "--log-file", log.to_str().unwrap()]);
    for text in ["ignoring a --join address", "move its data directory aside", intact.address.as_str()] {
        wait_until(text, async || fs::read_to_string(&log).ok()?.find(text)).await;
    }
    assert_eq!(stray.stop("-TERM").0, Some(0));
}

#[tokio::test]
async fn sighup_continues_a_json_log_in_a_new_file() {
    let folder = tempfile::tempdir().unwrap();
    let [config, log, rotated, data] = ["config.toml", "log", "log.1", "data"].map(|name| folder.path().join(name));
    let printed = run(&["--log-format", "json", "--log-file", log.to_str().unwrap(), "--print-config"]);
    fs::write(&config, printed.stdout).unwrap();
    let process = spawn(&data, &["--config", config.to_str().unwrap()]);
    let logged = async |word| wait_until(word, async || fs::read_to_string(&log).ok()?.find(word)).await;
    logged("serving").await;
    fs::rename(&log, &rotated).unwrap();
    process.signal("-HUP");
    logged("reopened").await;
    assert_eq!(process.stop("-TERM"), (Some(0), String::new()));
    let records = |file: &Path| -> Vec<Value> {
        fs::read_to_string(file).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    };
    assert_eq!(records(&rotated)[0]["message"], "starting");
    assert_eq!(records(&log).last().unwrap()["message"], "stopped");
}
