//! Three schedulers, three stores, official clients: whoever leads the schedulers is killed, and nobody has to know.

#![expect(clippy::disallowed_methods, reason = "a client with default limits must be served")]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use client::{Mode, SchedulerClient};
use proto::etcdserverpb::{MemberListRequest, cluster_client::ClusterClient};
use slog::{Discard, Logger, o};
use test_cluster::wait::{wait_true, wait_until};
use test_cluster::{Cluster, Options, TIMEOUT, clients};
use tikv_client::{RawClient, TransactionClient};

const ROUNDS: usize = 5;
const CLIENTS: u64 = 4;

#[derive(Default)]
struct Load {
    stop: AtomicBool,
    commits: AtomicU64,
    longest_gap_ms: AtomicU64,
}

/// Adds one to a counter of its own, again and again, each time in a transaction. Returns what was acknowledged, and what may have been made besides.
async fn count(client: TransactionClient, key: String, load: Arc<Load>) -> (u64, u64) {
    let (mut acknowledged, mut unknown, mut last) = (0, 0, Instant::now());
    while !load.stop.load(Ordering::Relaxed) {
        let added = async {
            let mut txn = client.begin_optimistic().await.map_err(|_| false)?;
            let value = txn.get(key.clone()).await;
            let value = value.map(|value| {
                value.map_or(0, |value| String::from_utf8_lossy(&value).parse::<u64>().expect("a number"))
            });
            let put = match value {
                Ok(value) => txn.put(key.clone(), (value + 1).to_string()).await,
                Err(error) => Err(error),
            };
            if put.is_err() {
                drop(txn.rollback().await);
                return Err(false);
            }
            txn.commit().await.map(drop).map_err(|_| true)
        };
        match added.await {
            Ok(()) => {
                acknowledged += 1;
                load.commits.fetch_add(1, Ordering::Relaxed);
                load.longest_gap_ms.fetch_max(last.elapsed().as_millis() as u64, Ordering::Relaxed);
                last = Instant::now();
            }
            Err(may_be_made) => unknown += u64::from(may_be_made),
        }
    }
    (acknowledged, unknown)
}

async fn more_commits(load: &Load) {
    let before = load.commits.load(Ordering::Relaxed);
    wait_until("more transactions", TIMEOUT, || async {
        let now = load.commits.load(Ordering::Relaxed);
        if now > before + 50 { Ok(()) } else { Err(format!("{now} after {before}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn transactions_go_on_when_the_leading_scheduler_is_killed() {
    let mut cluster = Cluster::start_with(Options::default().schedulers(3)).await;
    let load = Arc::new(Load::default());
    let mut clients = Vec::new();
    for number in 0..CLIENTS {
        let client = TransactionClient::new(cluster.scheduler_addrs()).await.expect("connect");
        clients.push(tokio::spawn(count(client, format!("counter-{number}"), load.clone())));
    }
    more_commits(&load).await;
    for round in 0..ROUNDS {
        let leader = cluster.leading_scheduler().await;
        load.longest_gap_ms.store(0, Ordering::Relaxed);
        cluster.kill_scheduler_number(leader);
        more_commits(&load).await;
        let gap = Duration::from_millis(load.longest_gap_ms.load(Ordering::Relaxed));
        eprintln!("round {round}: killed scheduler {leader}, transactions waited {gap:?}");
        cluster.start_scheduler_number(leader).await;
    }
    load.stop.store(true, Ordering::Relaxed);
    let reader = TransactionClient::new(cluster.scheduler_addrs()).await.expect("connect");
    for (number, client) in clients.into_iter().enumerate() {
        let (acknowledged, unknown) = client.await.expect("a client found a contradiction");
        // A commit that was cut off has left its lock, which lives for some seconds.
        let value = wait_until("the counter to be readable", TIMEOUT, || async {
            let mut txn = reader.begin_optimistic().await.map_err(|error| error.to_string())?;
            let value = txn.get(format!("counter-{number}")).await;
            drop(txn.rollback().await);
            value.map_err(|error| error.to_string())?.ok_or_else(|| "it was never counted".to_owned())
        });
        let value: u64 = String::from_utf8_lossy(&value.await).parse().expect("a number");
        assert!((acknowledged..=acknowledged + unknown).contains(&value), "{value}, {acknowledged} + {unknown}");
    }
    // New stores, splits and new clients need the schedulers as well.
    let leader = cluster.leading_scheduler().await;
    cluster.kill_scheduler_number(leader);
    let newcomer = SchedulerClient::connect(cluster.scheduler_addrs(), Logger::root(Discard, o!())).await;
    newcomer.expect("who comes during the election waits for the new leader");
    let client: RawClient = cluster.raw_client_with_defaults().await;
    client.put("after".to_owned(), "all").await.expect("put");
    cluster.wait_serving(TIMEOUT).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn stores_and_clients_follow_schedulers_that_join_later() {
    let mut cluster = Cluster::prepare(Options::default().schedulers(3).configured_schedulers(1));
    cluster.start_scheduler_number(0).await;
    (0..3).for_each(|store| cluster.start_store(store));
    let addresses = cluster.scheduler_addrs();
    let client = clients::own(addresses[..1].to_vec()).await;
    let commit = async || client.transactions().transact(Mode::OPTIMISTIC, |txn| Box::pin(txn.put("k", "v"))).await;
    commit().await.unwrap();

    cluster.start_scheduler_number(1).await;
    cluster.start_scheduler_number(2).await;
    wait_until("three voters", TIMEOUT, || async {
        let mut group = ClusterClient::connect(format!("http://{}", addresses[0])).await.unwrap();
        let listed = group.member_list(MemberListRequest::default()).await.map_err(|status| status.to_string())?;
        let voters = listed.get_ref().members.iter().filter(|member| !member.is_learner).count();
        if voters == 3 { Ok(()) } else { Err(format!("{voters} voters")) }
    })
    .await;
    wait_true("the client and the stores to learn of them", TIMEOUT, || {
        let saved = |store| std::fs::read_to_string(cluster.data_dir(store).join("SCHEDULERS")).unwrap_or_default();
        client.scheduler().addresses().len() == 3 && (0..3).all(|store| saved(store).contains(&addresses[2]))
    })
    .await;
    cluster.kill_scheduler_number(0);
    commit().await.unwrap();

    (0..3).for_each(|store| cluster.kill_store(store));
    (0..3).for_each(|store| cluster.start_store(store));
    commit().await.unwrap();
}
