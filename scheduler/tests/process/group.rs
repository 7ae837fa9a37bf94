//! Three schedulers under clients that never stop asking: whoever leads is killed, again and again.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use client::SchedulerClient;
use proto::etcdserverpb::MemberListRequest;
use proto::etcdserverpb::cluster_client::ClusterClient;
use serde_json::Value;
use slog::{Discard, Logger, o};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::program;

/// Generous: test machines are busy.
const BOUND: Duration = Duration::from_secs(60);

pub(super) struct Group {
    folder: TempDir,
    pub addresses: Vec<String>,
    /// Further flags for the schedulers that start from now on.
    pub flags: Vec<String>,
    processes: Vec<Option<Child>>,
}

/// Asks again until something holds.
pub(super) async fn wait_until<T>(what: &str, mut holds: impl AsyncFnMut() -> Option<T>) -> T {
    let end = Instant::now() + BOUND;
    loop {
        if let Some(value) = holds().await {
            return value;
        }
        assert!(Instant::now() < end, "no {what} within {BOUND:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn free_address() -> String {
    std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string()
}

impl Group {
    /// Three schedulers that all vote.
    pub async fn start() -> Self {
        Self::start_with(Vec::new()).await
    }

    pub async fn start_with(flags: Vec<String>) -> Self {
        let mut group = Self::prepare(flags);
        (0..3).for_each(|number| group.run(number));
        group.wait_complete().await;
        group
    }

    /// None of the three runs yet.
    pub fn prepare(flags: Vec<String>) -> Self {
        let addresses = vec![free_address(), free_address(), free_address()];
        Self { folder: tempfile::tempdir().unwrap(), addresses, flags, processes: vec![None, None, None] }
    }

    pub fn data_dir(&self, number: usize) -> PathBuf {
        self.folder.path().join(format!("scheduler-{number}"))
    }

    pub fn run(&mut self, number: usize) {
        let mut command = Command::new(program());
        command.args(["--name", &format!("s{number}"), "--addr", &self.addresses[number], "--data-dir"]);
        command.arg(self.data_dir(number));
        command.arg("--log-file").arg(self.folder.path().join(format!("{number}.log")));
        command.arg("--location-labels=dc,host").args(&self.flags);
        if number > 0 || self.processes.iter().any(Option::is_some) {
            let others = self.addresses.iter().enumerate().filter(|(other, _)| *other != number);
            command.arg("--join").arg(others.map(|(_, address)| address.as_str()).collect::<Vec<_>>().join(","));
        }
        self.processes[number] = Some(command.stderr(Stdio::null()).spawn().unwrap());
    }

    pub fn kill(&mut self, number: usize) {
        let mut process = self.processes[number].take().unwrap();
        process.kill().unwrap();
        process.wait().unwrap();
    }

    pub async fn wait_for_exit(&mut self, number: usize) -> ExitStatus {
        let process = self.processes[number].as_mut().unwrap();
        let status = wait_until("exit", async || process.try_wait().unwrap()).await;
        self.processes[number] = None;
        status
    }

    pub fn terminate(&mut self, number: usize) -> ExitStatus {
        let mut process = self.processes[number].take().unwrap();
        assert!(Command::new("kill").args(["-TERM", &process.id().to_string()]).status().unwrap().success());
        process.wait().unwrap()
    }

    pub async fn client(&self) -> SchedulerClient {
        let logger = Logger::root(Discard, o!());
        SchedulerClient::connect_within(self.addresses.clone(), BOUND, logger).await.unwrap()
    }

    /// The number of the scheduler that leads.
    pub async fn leader(&self) -> usize {
        let client = self.client().await;
        wait_until("leader", async || {
            let (_, leader) = client.get_members().await.ok()?;
            let urls = leader?.client_urls;
            self.addresses
                .iter()
                .position(|address| urls[0].ends_with(address))
                .filter(|at| self.processes[*at].is_some())
        })
        .await
    }

    /// Waits until three members vote, as all of those that run see it.
    pub async fn wait_complete(&self) {
        for address in self
            .addresses
            .iter()
            .enumerate()
            .filter(|(at, _)| self.processes[*at].is_some())
            .map(|(_, address)| address)
        {
            wait_until("three members that vote", async || {
                let mut etcd = ClusterClient::connect(format!("http://{address}")).await.ok()?;
                let members =
                    etcd.member_list(MemberListRequest { linearizable: false }).await.ok()?.into_inner().members;
                (members.len() == 3 && members.iter().all(|member| !member.is_learner)).then_some(())
            })
            .await;
        }
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        for process in self.processes.iter_mut().flatten() {
            // Already gone if a test ended it; then both calls do nothing.
            let _gone = process.kill();
            let _reaped = process.wait();
        }
        if std::thread::panicking() {
            for number in 0..3 {
                let log = std::fs::read_to_string(self.folder.path().join(format!("{number}.log"))).unwrap_or_default();
                let lines: Vec<&str> = log.lines().collect();
                eprintln!("---- scheduler {number} ----\n{}", lines[lines.len().saturating_sub(40)..].join("\n"));
            }
        }
    }
}

#[derive(Default)]
struct Load {
    stop: AtomicBool,
    answers: AtomicU64,
    longest_gap_ms: AtomicU64,
}

/// Takes ids and timestamps without a pause. Returns the ids.
async fn ask(client: SchedulerClient, load: Arc<Load>) -> BTreeSet<u64> {
    let (mut ids, mut last_time, mut last_answer) = (BTreeSet::new(), (0, 0), Instant::now());
    while !load.stop.load(Ordering::Relaxed) {
        // An error is what clients of a cluster without a majority get; they ask again.
        if let Ok(time) = client.tso(1).await {
            assert!((time.physical, time.logical) > last_time, "{time:?} after {last_time:?}");
            last_time = (time.physical, time.logical);
        }
        let Ok(id) = client.alloc_id().await else { continue };
        assert!(ids.insert(id), "the id {id} was given out twice");
        load.longest_gap_ms.fetch_max(last_answer.elapsed().as_millis() as u64, Ordering::Relaxed);
        last_answer = Instant::now();
        load.answers.fetch_add(1, Ordering::Relaxed);
    }
    ids
}

async fn more_answers(load: &Load) {
    let before = load.answers.load(Ordering::Relaxed);
    wait_until("more answers", async || (load.answers.load(Ordering::Relaxed) > before + 20).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn clients_go_on_when_the_leader_is_killed_again_and_again() {
    let mut group = Group::start().await;
    let load = Arc::new(Load::default());
    let mut clients = Vec::new();
    for _ in 0..4 {
        clients.push(tokio::spawn(ask(group.client().await, load.clone())));
    }
    more_answers(&load).await;
    for round in 0..6 {
        let leader = group.leader().await;
        load.longest_gap_ms.store(0, Ordering::Relaxed);
        // Every third one stops in order.
        match round % 3 {
            2 => assert!(group.terminate(leader).success()),
            _ => group.kill(leader),
        }
        more_answers(&load).await;
        eprintln!(
            "round {round}: scheduler {leader} was gone, clients waited {} ms",
            load.longest_gap_ms.load(Ordering::Relaxed)
        );
        group.run(leader);
        group.wait_complete().await;
    }
    load.stop.store(true, Ordering::Relaxed);
    let mut all = BTreeSet::new();
    for client in clients {
        for id in client.await.unwrap() {
            assert!(all.insert(id), "two clients have the id {id}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=placement"]
async fn schedulers_come_back_without_their_disks_and_go_for_good() {
    let mut group = Group::start().await;
    let client = group.client().await;
    let id = client.alloc_id().await.unwrap();
    for number in 0..3 {
        group.kill(number);
        std::fs::remove_dir_all(group.data_dir(number)).unwrap();
        // Its address is that of a member that is gone.
        group.run(number);
        group.wait_complete().await;
    }
    assert!(client.alloc_id().await.unwrap() > id);

    let leader = group.leader().await;
    let (members, _) = client.get_members().await.unwrap();
    let url = format!("http://{}", group.addresses[leader]);
    let going = members.iter().find(|member| member.client_urls[0] == url).unwrap().member_id;
    client.remove_scheduler(going).await.unwrap();
    assert_eq!(group.wait_for_exit(leader).await.code(), Some(1));
    assert_eq!(client.get_members().await.unwrap().0.len(), 2);
    assert!(client.alloc_id().await.unwrap() > id);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=placement"]
async fn schedulers_find_each_other_at_new_addresses() {
    let mut group = Group::start().await;
    let id = group.client().await.alloc_id().await.unwrap();
    (0..3).for_each(|number| group.kill(number));
    // One takes the old address of another. The first one has no `--join`.
    group.addresses = vec![free_address(), group.addresses[0].clone(), free_address()];
    for number in 0..2 {
        group.run(number);
        wait_until("open port", async || browse(&group.addresses[number], "/health").await).await;
    }
    assert!(group.client().await.alloc_id().await.unwrap() > id, "a bare majority serves");
    group.run(2);
    wait_until("new addresses in the last member's records", async || {
        let (_, status) = browse(&group.addresses[2], "/status").await?;
        [0, 2].iter().all(|number| status.contains(&group.addresses[*number])).then_some(())
    })
    .await;
}

/// Head and body of what a scheduler answers to a browser.
pub(super) async fn browse(address: &str, path: &str) -> Option<(String, String)> {
    let mut stream = TcpStream::connect(address).await.ok()?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.ok()?;
    answer.split_once("\r\n\r\n").map(|(head, body)| (head.to_owned(), body.to_owned()))
}

#[tokio::test(flavor = "multi_thread")]
async fn whichever_scheduler_people_look_at_they_find_the_cluster() {
    let mut group = Group::start().await;
    let leader = group.leader().await;
    let (follower, leading) =
        (group.addresses[(leader + 1) % 3].clone(), format!("http://{}", group.addresses[leader]));
    let status =
        async |address: &str| -> Option<Value> { serde_json::from_str(&browse(address, "/status").await?.1).ok() };
    let told = status(&follower).await.unwrap();
    assert!(told["leads"] == false && told.get("cluster").is_none(), "{told}");
    let leads = told["schedulers"].as_array().unwrap().iter().find(|scheduler| scheduler["leads"] == true);
    assert_eq!(leads.expect("it knows who leads")["url"], leading);
    let (head, _) = browse(&follower, "/pd/api/v1/regions?limit=1").await.unwrap();
    assert!(head.contains("307") && head.contains(&format!("location: {leading}/pd/api/v1/regions?limit=1")), "{head}");
    let (_, config) = browse(&group.addresses[leader], "/pd/api/v1/config/replicate").await.unwrap();
    assert!(config.contains("\"dc,host\""), "{config}");

    group.kill(leader);
    let told = wait_until("another one that tells the cluster", async || {
        for address in &group.addresses {
            let told = status(address).await.filter(|told| told.get("cluster").is_some());
            if told.as_ref().is_some_and(|told| told["cluster"]["problems"][0]["what"].to_string().contains(&leading)) {
                return told;
            }
        }
        None
    })
    .await;
    assert!(told["cluster"]["problems"][0]["remedy"].to_string().contains("Restart it"), "{told}");
}
