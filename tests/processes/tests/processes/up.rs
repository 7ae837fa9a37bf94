//! `tinykv up`: it serves an official client once it says so, keeps its data, restarts stores for a script, and leaves
//! no process behind.

use std::fs;
use std::io::{self, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use test_cluster::ports::free_port;
use test_cluster::process::{Process, command, program};
use test_cluster::wait::{wait_true, wait_until};
use test_cluster::{TIMEOUT, clients};

use crate::command_line::{Run, tinykv};
use crate::everyday_commands::finish;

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

    /// Waits for the line of `--json`.
    async fn report(&self) -> Value {
        self.wait_for("]}\n").await;
        let output = self.output();
        serde_json::from_str(output.lines().find(|line| !line.starts_with("still starting")).unwrap()).unwrap()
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

fn restart_store(data: &Path, id: u64) -> Run {
    finish(command("tinykv").args(["up", "--json", "--restart-store", &id.to_string(), "--data-dir"]).arg(data))
}

fn store_pid(report: &Value, index: usize) -> i32 {
    report["stores"][index]["pid"].as_i64().unwrap() as i32
}

fn assert_ready(store: &Value) {
    let mut stream = TcpStream::connect(store["status_address"].as_str().unwrap()).unwrap();
    stream.write_all(b"GET /ready HTTP/1.0\r\n\r\n").unwrap();
    let response = io::read_to_string(stream).unwrap();
    assert!(response.contains(" 200 OK"), "{store}: {response}");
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
    assert!(data.join("store-2").exists(), "{}", up.output());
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

#[tokio::test(flavor = "multi_thread")]
async fn a_script_finds_kills_and_restarts_stores() {
    let directory = tempfile::tempdir().unwrap();
    // Too long for the address of a Unix socket.
    let data = directory.path().join("long".repeat(30));
    let mut up = Up::spawn(&program("tinykv"), &data, &["--port", "0", "--stores", "4", "--json"]);
    let first = up.report().await;
    let scheduler = first["scheduler"].as_str().unwrap();
    for (index, name) in ["store-1", "store-2", "store-3", "store-4"].into_iter().enumerate() {
        let store = &first["stores"][index];
        assert_eq!(store["data_dir"], data.join(name).to_str().unwrap());
        let kind = fs::read_to_string(data.join(name).join("KIND")).unwrap();
        assert!(kind.ends_with(&format!(" store {}\n", store["id"])), "{kind} {first}");
        assert!(index == 3 || store["id"] == index + 1, "{first}");
        assert_ready(store);
    }
    tinykv(scheduler, &["put", "a", "1"], "").output();
    let restart = |id| serde_json::from_str::<Value>(&restart_store(&data, id).output()).unwrap();

    // The first store to return has no quorum.
    (0..4).for_each(|index| send(store_pid(&first, index), Signal::KILL));
    wait_true("four exits", TIMEOUT, || up.output().matches("has exited").count() == 4).await;
    let partial = restart(2);
    assert!(partial["stores"][0]["pid"].is_null() && is_running(store_pid(&partial, 1)), "{partial}");
    for id in [1, first["stores"][3]["id"].as_u64().unwrap(), 3] {
        restart(id);
    }
    assert_eq!(tinykv(scheduler, &["get", "a"], "").output(), "1\n");

    let last = restart(2);
    assert_ready(&last["stores"][1]);
    assert!(!is_running(store_pid(&partial, 1)));
    assert_eq!(last["stores"][1]["address"], first["stores"][1]["address"]);

    // A failed restart reaches the caller, and the cluster keeps running.
    restart_store(&data, 999).assert_fails_with("use one of [1, 2, 3, ");
    fs::write(data.join("store-1/KIND"), "damaged").unwrap();
    restart_store(&data, 1).assert_fails_with("tinykv-server: ");
    assert!(up.process.terminate(TIMEOUT).await.success() && !up.output().contains("Stopped"), "{}", up.output());
    assert!(!(0..4).any(|index| is_running(store_pid(&last, index))));
    restart_store(&data, 1).assert_fails_with("no `tinykv up` runs");
}

#[tokio::test(flavor = "multi_thread")]
async fn clusters_that_want_the_same_ports_start_together_and_spare_those_of_a_killed_store() {
    let directory = tempfile::tempdir().unwrap();
    let [port, grpc, status] = [(); 3].map(|()| free_port());
    let spawn = |name: &str, flags: &[&str]| {
        let data = directory.path().join(name);
        fs::create_dir(&data).unwrap();
        let layout = serde_json::json!({"port": port, "stores": [{"grpc": grpc, "status": status}]});
        fs::write(data.join("up.json"), layout.to_string()).unwrap();
        (Up::spawn(&program("tinykv"), &data, &[&["--port", "0"], flags].concat()), data)
    };
    let clusters = ["a", "b", "c"].map(|name| spawn(name, &["--json"]));
    for (number, (up, _)) in clusters.iter().enumerate() {
        let report = up.report().await;
        tinykv(report["scheduler"].as_str().unwrap(), &["put", "owner", &number.to_string()], "").output();
        send(store_pid(&report, 0), Signal::KILL);
        up.wait_for("--restart-store 1").await;
    }
    let (late, _) = spawn("late", &[]);
    late.wait_for("The cluster is ready").await;
    for (number, (mut up, data)) in clusters.into_iter().enumerate() {
        let restarted: Value = serde_json::from_str(&restart_store(&data, 1).output()).unwrap();
        // A request whose caller has left kills no store.
        up.process.signal(Signal::STOP);
        UnixStream::connect(data.join(".up.sock")).unwrap().write_all(&1_u64.to_be_bytes()).unwrap();
        up.process.signal(Signal::CONT);
        restart_store(&data, 999).assert_fails_with("use one of");
        assert!(is_running(store_pid(&restarted, 0)));
        let owner = tinykv(up.report().await["scheduler"].as_str().unwrap(), &["get", "owner"], "").output();
        assert_eq!(owner, format!("{number}\n"));
        assert!(up.process.terminate(TIMEOUT).await.success(), "{}", up.output());
    }

    // Without --json, a cluster ends with its last store.
    send(late.members()[1], Signal::KILL);
    late.assert_fails_with("store-1 has exited").await;
}
