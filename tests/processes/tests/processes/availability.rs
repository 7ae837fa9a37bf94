//! A cluster of real processes goes on: after the loss of a leader, after an orderly stop, without its scheduler.
//!
//! The bounds are generous because these are tests, not measurements; the times are printed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use test_cluster::limits::{retry_if_relaxed, strict_bound};
use test_cluster::status::positions;
use test_cluster::wait::{retry, wait_true, wait_until};
use test_cluster::{Cluster, TIMEOUT, rpc};
use tikv_client::RawClient;

#[tokio::test(flavor = "multi_thread")]
async fn writes_succeed_again_after_the_leader_is_killed() {
    let mut cluster = Cluster::start().await;
    let client = cluster.raw_client().await;
    for round in 0..3 {
        let key = format!("availability/{round}").into_bytes();
        client.put(key.clone(), b"before".to_vec()).await.expect("put");
        let leader = cluster.leader_store(&key).await;
        let killed = Instant::now();
        cluster.kill_store(leader);
        wait_until("a write to succeed without the old leader", strict_bound(20), || async {
            client.put(key.clone(), b"after".to_vec()).await.map_err(|error| error.to_string())
        })
        .await;
        eprintln!("round {round}: writes succeed again {:?} after SIGKILL of the leader", killed.elapsed());
        assert_eq!(client.get(key).await.expect("get"), Some(b"after".to_vec()));
        cluster.start_store(leader);
        cluster.wait_serving(TIMEOUT).await;
        cluster.wait_equal_applied(TIMEOUT).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn an_orderly_stop_keeps_data_and_exits_with_0() {
    let mut cluster = Cluster::start().await;
    let client = cluster.raw_client().await;
    for n in 0..500u32 {
        client.put(format!("stop/{n:04}").into_bytes(), n.to_be_bytes().to_vec()).await.expect("put");
    }
    for store in 0..cluster.store_count() {
        let started = Instant::now();
        let status = cluster.stop_store(store).await;
        assert!(status.success(), "store {store}: {status}");
        eprintln!("store {store} stopped in {:?}", started.elapsed());
    }
    let status = cluster.stop_scheduler().await;
    assert!(status.success(), "scheduler: {status}");

    let started = Instant::now();
    cluster.start_scheduler().await;
    for store in 0..cluster.store_count() {
        cluster.start_store(store);
    }
    cluster.wait_serving(TIMEOUT).await;
    eprintln!("the whole cluster serves again after {:?}", started.elapsed());
    let client = cluster.raw_client().await;
    let found = retry_if_relaxed("a scan", || client.scan(b"stop/".to_vec()..b"stop0".to_vec(), 1000)).await;
    assert_eq!(found.len(), 500);
    for (n, pair) in found.iter().enumerate() {
        assert_eq!(pair.value(), &(n as u32).to_be_bytes().to_vec());
    }
}

/// The stores that follow never come to their election timeout: the one that stops tells another one to lead.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
#[expect(clippy::disallowed_methods, reason = "a client with default limits must be served")]
async fn an_orderly_stop_of_the_leader_costs_no_write_and_no_election_timeout() {
    let mut cluster = Cluster::start().await;
    let client = cluster.raw_client_with_defaults().await;
    let stop = Arc::new(AtomicBool::new(false));
    let written = Arc::new(AtomicU64::new(0));
    let writer = tokio::spawn(write_until(client.clone(), stop.clone(), written.clone()));
    for round in 0..3 {
        let goal = written.load(Ordering::SeqCst) + 200;
        wait_true("writes before the stop", strict_bound(20), || written.load(Ordering::SeqCst) >= goal).await;
        let leader = cluster.leader_store(b"scheduler/").await;
        let ordered = |cluster: &Cluster| {
            let others = (0..cluster.store_count()).filter(|store| *store != leader);
            others
                .map(|store| cluster.store_log(store).matches("starting an election on MsgTimeoutNow").count())
                .sum::<usize>()
        };
        let (before, started) = (ordered(&cluster), Instant::now());
        let status = cluster.stop_store(leader).await;
        assert!(status.success(), "store {leader}: {status}");
        eprintln!("round {round}: the leader stopped in {:?}", started.elapsed());
        assert!(ordered(&cluster) > before, "nobody was told to lead before store {leader} stopped");
        let goal = written.load(Ordering::SeqCst) + 200;
        wait_true("writes after the stop", strict_bound(20), || written.load(Ordering::SeqCst) >= goal).await;
        cluster.start_store(leader);
        cluster.wait_serving(TIMEOUT).await;
        wait_replicated(&cluster, leader).await;
    }
    stop.store(true, Ordering::SeqCst);
    let slowest = writer.await.expect("no write may fail because a store is stopped in order");
    eprintln!("the slowest of {} writes took {slowest:?}", written.load(Ordering::SeqCst));
}

/// Waits until a store that has come back has applied what any store had committed by now.
async fn wait_replicated(cluster: &Cluster, store: usize) {
    let other = cluster.status_addr((store + 1) % cluster.store_count());
    let goals = wait_until("a status", TIMEOUT, || positions(other)).await;
    wait_until(&format!("store {store} to catch up"), TIMEOUT, || async {
        let now = positions(cluster.status_addr(store)).await?;
        let behind = goals.iter().find(|(region, goal)| now.get(region).is_none_or(|at| at.applied < goal.commit));
        behind.map_or(Ok(()), |(region, goal)| Err(format!("region {region}: {:?} of {goal:?}", now.get(region))))
    })
    .await;
}

/// Whoever restarts, dies or votes: nobody needs the scheduler for an election, or for a start.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn elections_and_restarts_do_not_wait_for_the_scheduler() {
    let mut cluster = Cluster::start().await;
    let peers = retry("the region's peers", || rpc::peers_of(cluster.scheduler_addr(), b"scheduler/")).await;
    let leader = cluster.leader_store(b"scheduler/").await;
    let follower = (leader + 1) % cluster.store_count();
    cluster.kill_store(follower);
    cluster.start_store(follower);
    cluster.wait_serving(TIMEOUT).await;
    // It leads again perhaps; what matters is that the one which was restarted has to find the third one.
    let leader = cluster.leader_store(b"scheduler/").await;
    let follower = if leader == follower { (leader + 1) % cluster.store_count() } else { follower };
    cluster.kill_scheduler();
    cluster.kill_store(leader);
    let write = |value: &'static str| {
        let peers = peers.clone();
        async move {
            wait_until(&format!("a write of {value:?} without the scheduler"), strict_bound(20), || {
                rpc::put_at_any(&peers, b"scheduler/away", value.as_bytes())
            })
            .await;
        }
    };
    write("after the leader's death").await;
    cluster.start_store(leader);
    cluster.kill_store(follower);
    write("with the old leader back").await;
    for store in (0..cluster.store_count()).filter(|store| *store != follower) {
        cluster.kill_store(store);
    }
    (0..cluster.store_count()).for_each(|store| cluster.start_store(store));
    write("after a restart of all stores").await;
    // They are heard of as soon as it is back.
    cluster.start_scheduler().await;
    cluster.wait_serving(TIMEOUT).await;
    let client = cluster.raw_client().await;
    let found = client.get(b"scheduler/away".to_vec()).await.expect("get");
    assert_eq!(found.as_deref(), Some(&b"after a restart of all stores"[..]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn writes_go_on_while_the_scheduler_is_away() {
    let mut cluster = Cluster::start().await;
    let client = cluster.raw_client().await;
    client.put(b"scheduler/0".to_vec(), b"0".to_vec()).await.expect("put, which fills the client's region cache");
    let id = retry("the cluster id", || rpc::cluster_id(cluster.scheduler_addr())).await;

    let stop = Arc::new(AtomicBool::new(false));
    let written = Arc::new(AtomicU64::new(0));
    let writer = tokio::spawn(write_until(client.clone(), stop.clone(), written.clone()));
    let more = |count: u64| {
        let (written, from) = (written.clone(), written.load(Ordering::SeqCst));
        async move {
            let what = format!("{count} more writes after {from}");
            wait_true(&what, strict_bound(20), || written.load(Ordering::SeqCst) >= from + count).await;
        }
    };
    more(100).await;
    cluster.kill_scheduler();
    more(300).await;
    cluster.start_scheduler().await;
    more(300).await;
    assert_eq!(cluster.scheduler_client().await.cluster_id(), id, "the cluster keeps its id");
    cluster.wait_serving(TIMEOUT).await;
    stop.store(true, Ordering::SeqCst);
    writer.await.expect("no write may fail while the scheduler is away");
    let late = cluster.raw_client().await;
    let total = written.load(Ordering::SeqCst);
    for n in [1, total / 2, total] {
        let found = late.get(format!("scheduler/{n}").into_bytes()).await.expect("get");
        assert_eq!(found, Some(n.to_string().into_bytes()));
    }
}

/// Writes one key after the other until told to stop; counts what was acknowledged. Returns the longest time that a write has taken.
async fn write_until(client: RawClient, stop: Arc<AtomicBool>, written: Arc<AtomicU64>) -> Duration {
    let (mut n, mut slowest) = (0u64, Duration::ZERO);
    while !stop.load(Ordering::SeqCst) {
        n += 1;
        let started = Instant::now();
        client.put(format!("scheduler/{n}").into_bytes(), n.to_string().into_bytes()).await.expect("put");
        slowest = slowest.max(started.elapsed());
        written.store(n, Ordering::SeqCst);
    }
    slowest
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
#[expect(clippy::disallowed_methods, reason = "the write without a quorum must give up")]
async fn two_stores_down_means_no_writes_and_one_back_means_writes() {
    let mut cluster = Cluster::start().await;
    let client = cluster.raw_client_with_defaults().await;
    client.put(b"quorum/a".to_vec(), b"1".to_vec()).await.expect("put");
    let leader = cluster.leader_store(b"quorum/").await;
    let (first, second) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.kill_store(first);
    cluster.kill_store(second);
    let lonely = tokio::time::timeout(Duration::from_secs(3), client.put(b"quorum/b".to_vec(), b"2".to_vec())).await;
    assert!(!matches!(lonely, Ok(Ok(()))), "one store of three acknowledged a write");
    cluster.start_store(first);
    wait_until("a write to succeed with two stores", strict_bound(20), || async {
        client.put(b"quorum/c".to_vec(), b"3".to_vec()).await.map_err(|error| error.to_string())
    })
    .await;
    assert_eq!(client.get(b"quorum/a".to_vec()).await.expect("get"), Some(b"1".to_vec()));
}
