//! The first of three schedulers loses its disk and starts without `--join`, which creates a second cluster.

#![expect(clippy::disallowed_methods, reason = "a client with default limits must be served")]

use client::{Client, SchedulerClient};
use proto::etcdserverpb::MemberListRequest;
use proto::etcdserverpb::cluster_client::ClusterClient;
use slog::{Discard, Logger, o};
use test_cluster::ctl::{ctl, run};
use test_cluster::process::{Process, scheduler_binary};
use test_cluster::wait::{wait_true, wait_until};
use test_cluster::{Cluster, Options, TIMEOUT, rpc};

fn log() -> Logger {
    Logger::root(Discard, o!())
}

/// Schedulers join as learners, which could not elect a successor to the first.
async fn wait_for_three_voters(address: &str) {
    wait_until("three voters", TIMEOUT, || async {
        let mut etcd = ClusterClient::connect(format!("http://{address}")).await.map_err(|error| error.to_string())?;
        let list = etcd.member_list(MemberListRequest::default()).await.map_err(|error| error.to_string())?;
        let voters = list.get_ref().members.iter().filter(|member| !member.is_learner).count();
        if voters == 3 { Ok(()) } else { Err(format!("{list:?}")) }
    })
    .await;
}

fn wipe_first(cluster: &mut Cluster) {
    cluster.kill_scheduler();
    std::fs::remove_dir_all(cluster.scheduler_dir(0)).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn stores_and_clients_ignore_it_and_the_tool_names_it() {
    let mut cluster = Cluster::prepare(Options::default().schedulers(3).stores(4));
    for number in 0..3 {
        cluster.start_scheduler_number(number).await;
    }
    (0..3).for_each(|number| cluster.start_store(number));
    wait_true("a commit", TIMEOUT, || ctl(&cluster, &["txn", "put", "k", "1"]).status.success()).await;
    let addresses = cluster.scheduler_addrs();
    for address in &addresses {
        wait_for_three_voters(address).await;
    }
    let id = rpc::cluster_id(&addresses[0]).await.unwrap();
    wipe_first(&mut cluster);
    cluster.start_scheduler().await;
    let stray_id = rpc::cluster_id(&addresses[0]).await.unwrap();
    assert_ne!(stray_id, id);

    // The first of these meets the election.
    for _ in 0..12 {
        assert_eq!(SchedulerClient::connect(addresses.clone(), log()).await.unwrap().cluster_id(), id);
    }
    // Like a running client whose leader was wiped, this one sends its first request to the first address.
    let running = || SchedulerClient::unconnected(addresses.clone(), id, log()).unwrap();
    running().tso(1).await.unwrap();
    assert!(running().is_bootstrapped().await.unwrap());
    assert_eq!(running().get_members().await.unwrap().0.len(), 3);
    running().etcd_put("key".into(), "value".into()).await.unwrap();
    let intact = SchedulerClient::connect(addresses[1..].to_vec(), log()).await.unwrap();
    assert_eq!(intact.etcd_get("key".into()).await.unwrap().unwrap(), "value");
    let report = format!("{} belongs to cluster {stray_id}", addresses[0]);
    let status = String::from_utf8(ctl(&cluster, &["status"]).stdout).unwrap();
    assert!(status.contains(&report) && status.contains("--join"), "{status}");
    let health = ctl(&cluster, &["--json", "health"]);
    assert!(!health.status.success() && String::from_utf8_lossy(&health.stdout).contains(&report), "{health:?}");

    // While only the wiped scheduler runs, an old store starts, and a new store and a client wait.
    (1..3).for_each(|number| cluster.kill_scheduler_number(number));
    cluster.kill_store(0);
    cluster.start_store(0);
    cluster.start_store(3);
    wait_true("the old store", TIMEOUT, || cluster.store_log(0).contains("starting without the scheduler")).await;
    wait_true("the new store", TIMEOUT, || cluster.store_log(3).contains("has an empty cluster")).await;
    assert!(Client::connect(addresses.clone(), log()).await.is_err_and(|error| error.is_retryable()));
    for number in 1..3 {
        cluster.start_scheduler_number(number).await;
    }
    let stores = || String::from_utf8(ctl(&cluster, &["store", "list"]).stdout).unwrap();
    wait_true("the new store to join", TIMEOUT, || stores().contains(cluster.store_addr(3))).await;
    wait_true("a commit", TIMEOUT, || ctl(&cluster, &["txn", "put", "k", "2"]).status.success()).await;
    cluster.assert_running();

    wipe_first(&mut cluster);
    let args = [cluster.scheduler_args(0), vec!["--join".to_owned(), addresses[1].clone()]].concat();
    let _rejoined = Process::spawn("rejoined", &scheduler_binary(), &args, &cluster.folder().join("rejoined.log"));
    let alone = SchedulerClient::connect_within(vec![addresses[0].clone()], TIMEOUT, log()).await.unwrap();
    assert_eq!((alone.cluster_id(), alone.foreign_endpoints().await), (id, Vec::new()));
    assert_eq!(run(&cluster, &["txn", "get", "k"]), "2\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_single_scheduler_with_data_wins_over_an_empty_and_a_silent_one() {
    let (cluster, mut empty) = (Cluster::start().await, Cluster::prepare(Options::default()));
    empty.start_scheduler().await;
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let addresses = [empty.scheduler_addr(), &silent.local_addr().unwrap().to_string(), cluster.scheduler_addr()]
        .map(str::to_owned);
    let client = Client::connect(addresses.to_vec(), log()).await.unwrap();
    assert_eq!(Ok(client.scheduler().cluster_id()), rpc::cluster_id(cluster.scheduler_addr()).await);
}
