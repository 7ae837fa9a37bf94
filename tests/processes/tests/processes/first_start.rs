//! `--initial-schedulers`: an empty scheduler creates a cluster only if all others respond that they wait to join.

use std::fs;

use tempfile::TempDir;
use test_cluster::process::{Process, scheduler_binary};
use test_cluster::wait::wait_true;
use test_cluster::{TIMEOUT, ports, rpc};

use crate::bad_start::folder;
use crate::operations::{wait_ready, wait_unready};

struct Group {
    directory: TempDir,
    addresses: [String; 3],
}

impl Group {
    fn new() -> Self {
        Self { directory: folder(), addresses: [(); 3].map(|()| ports::free_address()) }
    }

    fn start(&self, number: usize) -> Process {
        self.start_with(number, &[0, 1, 2], &[])
    }

    fn start_with(&self, number: usize, listed: &[usize], flags: &[String]) -> Process {
        let data = self.directory.path().join(number.to_string());
        let listed: Vec<_> = listed.iter().map(|number| self.addresses[*number].as_str()).collect();
        let own = [
            format!("--addr={}", self.addresses[number]),
            format!("--data-dir={}", data.display()),
            format!("--initial-schedulers={}", listed.join(",")),
        ];
        Process::spawn("scheduler", &scheduler_binary(), &[&own, flags].concat(), &data.with_extension("log"))
    }

    fn log(&self, number: usize) -> String {
        fs::read_to_string(self.directory.path().join(format!("{number}.log"))).expect("read the log")
    }

    async fn wait_logged(&self, number: usize, text: &str) {
        wait_true(text, TIMEOUT, || self.log(number).contains(text)).await;
    }

    /// Waits until scheduler 0 names this one as the first that does not respond.
    async fn wait_missing(&self, number: usize) {
        let reason = format!("cannot tell whether a cluster exists: {}", self.addresses[number]);
        wait_unready(&self.addresses[0], &reason).await;
    }

    async fn cluster_id(&self, number: usize) -> u64 {
        wait_ready(&self.addresses[number]).await;
        rpc::cluster_id(&self.addresses[number]).await.expect("a cluster id")
    }
}

#[tokio::test]
async fn silence_creates_no_cluster_at_the_first_start_or_after_a_lost_directory() {
    let group = Group::new();
    let (first, second) = (group.start(0), group.start(1));
    group.wait_missing(2).await;
    drop(first);
    let first = group.start(0);
    group.wait_missing(2).await;
    let third = group.start(2);
    let cluster = group.cluster_id(0).await;
    assert_eq!([group.cluster_id(1).await, group.cluster_id(2).await], [cluster; 2]);
    // The others can replace scheduler 0 only once both have a vote.
    for target in &group.addresses[1..] {
        let mut transfer = test_cluster::ctl::tool();
        transfer.args(["--scheduler", target, "scheduler", "transfer-leader", target]);
        wait_true("a voter", TIMEOUT, || transfer.output().expect("run tinykv-ctl").status.success()).await;
    }

    drop((first, second, third));
    fs::remove_dir_all(group.directory.path().join("0")).expect("remove the directory");
    let _first = group.start(0);
    group.wait_missing(1).await;
    let _others = (group.start(1), group.start(2));
    assert_eq!(group.cluster_id(0).await, cluster);
}

#[tokio::test]
async fn of_two_schedulers_that_list_themselves_first_neither_creates_until_one_has_join() {
    let group = Group::new();
    let (_first, second) = (group.start_with(0, &[0, 1], &[]), group.start_with(1, &[1, 0], &[]));
    for address in &group.addresses[..2] {
        wait_unready(address, "would create a cluster too").await;
    }
    drop(second);
    let _second = group.start_with(1, &[1, 0], &[format!("--join={}", group.addresses[0])]);
    assert_eq!(group.cluster_id(0).await, group.cluster_id(1).await);
}

#[tokio::test]
async fn with_tls_only_a_trusted_peer_counts_as_empty() {
    let group = Group::new();
    let [trusted, other] = ["trusted", "other"].map(|name| {
        let directory = group.directory.path().join(name);
        security::make::make(&directory, &[], 1).expect("create certificates");
        [("ca", "ca"), ("cert", "scheduler"), ("key", "scheduler-key")]
            .map(|(flag, file)| format!("--{flag}-path={}/{file}.pem", directory.display()))
    });
    let (_first, second) = (group.start_with(0, &[0, 1], &trusted), group.start_with(1, &[0, 1], &other));
    group.wait_logged(0, &format!("{}: invalid peer certificate", group.addresses[1])).await;
    assert!(!group.log(0).contains("serving"));
    drop(second);
    let _second = group.start_with(1, &[0, 1], &trusted);
    group.wait_logged(1, "joining the scheduler group").await;
    group.wait_logged(1, "serving").await;
}
