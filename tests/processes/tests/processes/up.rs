//! `tinykv up`: it serves an official client once it says so, keeps its data, and leaves no process behind.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, Signal, kill_process};
use test_cluster::ports::free_port;
use test_cluster::process::{Process, program};
use test_cluster::wait::{wait_true, wait_until};
use test_cluster::{TIMEOUT, clients};

use crate::command_line::tinykv;

struct Up {
    process: Process,
    output: PathBuf,
}

impl Up {
    fn spawn(program: &Path, data: &Path, flags: &[&str]) -> Self {
        let output = tempfile::NamedTempFile::new_in(data.parent().unwrap()).unwrap().keep().unwrap().1;
        let arguments: Vec<String> =
            [&["up", "--data-dir", data.to_str().unwrap()], flags].concat().into_iter().map(String::from).collect();
        Self { process: Process::spawn("tinykv up", program, &arguments, &output), output }
    }

    async fn start(data: &Path, flags: &[&str]) -> Self {
        let up = Self::spawn(&program("tinykv"), data, flags);
        up.wait_for("The cluster is ready").await;
        up
    }

    fn output(&self) -> String {
        fs::read_to_string(&self.output).unwrap()
    }

    async fn wait_for(&self, text: &str) {
        let printed =
            || async { Some(self.output()).filter(|output| output.contains(text)).ok_or_else(|| self.output()) };
        wait_until(text, TIMEOUT, printed).await;
    }

    /// The scheduler's process id, and then those of the stores.
    fn members(&self) -> Vec<i32> {
        let pid = |rest: &str| rest.split_whitespace().next().unwrap().parse().unwrap();
        self.output().split(" pid ").skip(1).map(pid).collect()
    }

    async fn assert_fails_with(mut self, cause: &str) {
        let status = self.process.wait_end(TIMEOUT).await;
        assert!(status.code() == Some(1) && self.output().contains(cause), "{status}: {}", self.output());
    }
}

fn send(pid: i32, signal: Signal) {
    kill_process(Pid::from_raw(pid).unwrap(), signal).unwrap();
}

/// A zombie has an empty command line.
fn is_running(pid: i32) -> bool {
    fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| !line.is_empty())
}

#[tokio::test(flavor = "multi_thread")]
async fn it_serves_official_clients_keeps_its_data_and_stops_what_it_started() {
    let (directory, port) = (tempfile::tempdir().unwrap(), free_port().to_string());
    let (data, scheduler) = (directory.path().join("my data"), format!("127.0.0.1:{port}"));
    let mut up = Up::start(&data, &["--port", &port]).await;
    let client = clients::txn(vec![scheduler.clone()]).await.unwrap();
    let mut txn = clients::begin(&client).await;
    txn.put("hello".to_owned(), "world".to_owned()).await.unwrap();
    txn.commit().await.unwrap();
    drop(client);

    Up::spawn(&program("tinykv"), &data, &[]).assert_fails_with("another `tinykv up` runs").await;
    let other = directory.path().join("other");
    Up::spawn(&program("tinykv"), &other, &["--port", &port]).assert_fails_with("is in use").await;
    assert!(!other.exists());

    assert_eq!(up.members().len(), 2);
    send(up.process.pid() as i32, Signal::INT);
    assert!(up.process.wait_end(TIMEOUT).await.success(), "{}", up.output());
    assert!(!up.members().into_iter().any(is_running));

    // The port is remembered, and stores can be added.
    let mut up = Up::start(&data, &["--stores", "2"]).await;
    assert_eq!(tinykv(&scheduler, &["get", "hello"], "").output(), "world\n");
    let client = clients::own(vec![scheduler.clone()]).await;
    assert_eq!(client.scheduler().get_cluster_config().await.unwrap().max_peer_count, 2);
    up.process.kill();
    wait_true("the members to stop without their parent", TIMEOUT, || !up.members().into_iter().any(is_running)).await;
    Up::spawn(&program("tinykv"), &data, &["--stores", "1"]).assert_fails_with("on 2 stores").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_stores_outlive_one_of_them_but_not_the_scheduler() {
    let (directory, port) = (tempfile::tempdir().unwrap(), free_port().to_string());
    let (data, scheduler) = (directory.path().join("data"), format!("127.0.0.1:{port}"));
    let up = Up::start(&data, &["--port", &port, "--stores", "3"]).await;
    let members = up.members();
    assert_eq!(up.output().matches("store id ").count(), 3, "{}", up.output());
    tinykv(&scheduler, &["put", "a", "1"], "").output();
    send(members[1], Signal::KILL);
    up.wait_for("store-1 has exited").await;
    assert_eq!(tinykv(&scheduler, &["get", "a"], "").output(), "1\n");
    send(members[0], Signal::KILL);
    up.assert_fails_with("scheduler has exited").await;
    assert!(!members.into_iter().any(is_running));
}

#[tokio::test(flavor = "multi_thread")]
async fn it_says_why_it_cannot_start() {
    let (directory, port) = (tempfile::tempdir().unwrap(), free_port().to_string());
    let data = directory.path().join("data");
    let up = |flags: &[&str]| Up::spawn(&program("tinykv"), &data, &[&["--port", &port], flags].concat());
    up(&["--scheduler", "127.0.0.1:1"]).assert_fails_with("--port").await;

    fs::create_dir(&data).unwrap();
    fs::write(data.join("thesis.tex"), "").unwrap();
    up(&[]).assert_fails_with("is not empty").await;
    assert_eq!(fs::read_dir(&data).unwrap().count(), 1);

    // A store's own error reaches the user.
    fs::rename(data.join("thesis.tex"), data.join("store-1")).unwrap();
    fs::write(data.join("up.json"), format!(r#"{{"port": {port}, "stores": []}}"#)).unwrap();
    up(&[]).assert_fails_with("tinykv-server: ").await;
}
