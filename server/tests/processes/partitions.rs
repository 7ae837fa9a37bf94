//! Partial partitions between the schedulers and stores or clients, with default settings.

use std::time::{Duration, Instant};

use client::SchedulerClient;
use proto::kvrpcpb::{GetRequest, Mutation, Op, PrewriteRequest};
use slog::{Discard, Logger, o};
use storage::mvcc::{Key, physical, timestamp};

use crate::cluster::rpc::Located;
use crate::cluster::wait::wait_until;
use crate::cluster::{Cluster, Options, START_BOUND, rpc};

/// How soon after a cut a region with a connected majority must serve.
const BOUND: Duration = Duration::from_secs(15);
/// A store accepts timestamps up to 3 s after its own last one without asking the scheduler. Only later ones show the effect of a cut.
const UNCHECKED_MS: u64 = 3_500;
/// A request to a store without timestamps waits for seconds, so a client retries after this time.
const ATTEMPT: Duration = Duration::from_secs(1);
const KEY: &[u8] = b"partitioned";

async fn scheduler(cluster: &Cluster) -> SchedulerClient {
    let connected = SchedulerClient::connect(cluster.scheduler_addrs(), Logger::root(Discard, o!())).await;
    connected.expect("connect to the schedulers")
}

async fn now(scheduler: &SchedulerClient) -> Result<u64, String> {
    let taken = scheduler.tso(1).await.map_err(|error| error.to_string())?;
    Ok(timestamp(taken.physical as u64, taken.logical as u64))
}

/// The key's region and leader, as the schedulers know them.
async fn locate(scheduler: &SchedulerClient) -> Result<Located, String> {
    let known = scheduler.get_region(Key::new(KEY).encoded()).await.map_err(|error| error.to_string())?;
    let (region, leader) = known.and_then(|known| known.region.zip(known.leader)).ok_or("no known leader")?;
    let address = scheduler.get_store(leader.store_id).await.map_err(|error| error.to_string())?.address;
    Ok(Located { region, leader, address })
}

/// Checks that a client with a cached leader is not stuck there: the store serves it, or returns a region error.
async fn serves_or_redirects(cached: &Located, scheduler: &SchedulerClient) -> Result<(), String> {
    let version = now(scheduler).await?;
    let get = GetRequest { context: Some(cached.context()), key: KEY.into(), version, ..Default::default() };
    let mut store = rpc::store_client(&cached.address).await?;
    let read = store.kv_get(get).await.map_err(|status| status.to_string())?.into_inner();
    read.error.map_or(Ok(()), |error| Err(format!("{error:?}")))
}

/// Commits a transaction, reads it back and makes a raw write, as a new client would. Returns the transaction's start timestamp.
async fn serve(scheduler: &SchedulerClient) -> Result<u64, String> {
    let located = locate(scheduler).await?;
    let mut store = rpc::store_client(&located.address).await?;
    let start_version = now(scheduler).await?;
    let value = start_version.to_string();
    let prewrite = PrewriteRequest {
        context: Some(located.context()),
        mutations: vec![Mutation {
            op: Op::Put as i32,
            key: KEY.into(),
            value: value.clone().into(),
            ..Default::default()
        }],
        primary_lock: KEY.into(),
        start_version,
        try_one_pc: true,
        ..Default::default()
    };
    let written = store.kv_prewrite(prewrite).await.map_err(|status| status.to_string())?.into_inner();
    if written.one_pc_commit_ts == 0 {
        return Err(format!("{written:?}"));
    }
    let version = now(scheduler).await?;
    let get = GetRequest { context: Some(located.context()), key: KEY.into(), version, ..Default::default() };
    let read = store.kv_get(get).await.map_err(|status| status.to_string())?.into_inner();
    if read.value != value {
        return Err(format!("{read:?}"));
    }
    rpc::put_at_any(&[(located.address.clone(), located.context())], KEY, b"raw").await?;
    Ok(start_version)
}

/// Waits until the cluster serves a transaction that began well after this call.
async fn wait_served(what: &str, bound: Duration, scheduler: &SchedulerClient) {
    let (began, first) = (Instant::now(), now(scheduler).await.expect("a timestamp"));
    wait_until(what, bound.saturating_sub(began.elapsed()), || async {
        let served = tokio::time::timeout(ATTEMPT, serve(scheduler)).await.map_err(|_| "no response")??;
        let is_late_enough = physical(served) > physical(first) + UNCHECKED_MS;
        is_late_enough.then_some(()).ok_or_else(|| "served only right after the cut".to_owned())
    })
    .await;
    eprintln!("{what}: served after {:?}", began.elapsed());
}

async fn start() -> (Cluster, SchedulerClient) {
    let cluster = Cluster::start_with_proxies(Options { schedulers: 3, ..Options::default() }).await;
    let scheduler = scheduler(&cluster).await;
    wait_served("transactions before the cut", START_BOUND, &scheduler).await;
    (cluster, scheduler)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_cut_off_from_the_schedulers_stops_no_region() {
    let (cluster, scheduler) = start().await;
    let victim = cluster.leader_store(Key::new(KEY).encoded()).await;
    let cached = locate(&scheduler).await.expect("a leader");
    (0..3).for_each(|number| cluster.cut_off(number, &[victim]));
    wait_served("transactions while their leader's store is cut off", BOUND, &scheduler).await;
    assert_ne!(cluster.leader_store(Key::new(KEY).encoded()).await, victim);
    serves_or_redirects(&cached, &scheduler).await.expect("a response from the former leader");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduler_leader_cut_off_from_the_stores_stops_no_transaction() {
    let (cluster, scheduler) = start().await;
    let victim = cluster.leading_scheduler().await;
    cluster.cut_off(victim, &[0, 1, 2]);
    wait_served("transactions while the scheduler leader is cut off", BOUND, &scheduler).await;
    assert_ne!(cluster.leading_scheduler().await, victim);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_reaches_only_scheduler_followers_is_served() {
    let (cluster, _scheduler) = start().await;
    let connected = crate::own_client::connect(&cluster).await;
    connected.transactions().snapshot().await.expect("a timestamp from the leader");
    cluster.cut_off_clients(cluster.leading_scheduler().await);
    let write = async |client: client::Client| {
        let mut txn = client.transactions().begin(client::Mode::PESSIMISTIC).await?;
        txn.put(KEY, "written").await?;
        txn.commit().await
    };
    // Each call fails after 20 s by itself.
    write(connected).await.expect("a client that was connected commits");
    write(crate::own_client::connect(&cluster).await).await.expect("a new client commits");
}

#[tokio::test(flavor = "multi_thread")]
async fn ids_survive_two_dead_stores_and_a_scheduler_election() {
    let mut cluster = Cluster::start_with(Options { stores: 5, schedulers: 3, ..Options::default() }).await;
    let scheduler = scheduler(&cluster).await;
    wait_served("transactions before the failures", START_BOUND, &scheduler).await;
    cluster.kill_store(3);
    cluster.kill_store(4);
    let leader = cluster.leading_scheduler().await;
    cluster.kill_scheduler_number(leader);
    wait_until("a new id", BOUND, || async { scheduler.alloc_id().await.map_err(|error| error.to_string()) }).await;
}
