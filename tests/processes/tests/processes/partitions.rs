//! Partial partitions between schedulers, stores and clients, with default settings.

#![expect(clippy::disallowed_methods, reason = "a client with default limits must be served")]

use std::time::{Duration, Instant};

use client::SchedulerClient;
use proto::kvrpcpb::{GetRequest, Mutation, Op, PrewriteRequest, RawGetRequest, SplitRegionRequest};
use server::ctl::Ctl;
use slog::{Discard, Logger, o};
use storage::mvcc::{Key, physical, timestamp};
use test_cluster::rpc::Located;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT, rpc};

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
    Ok(Located::new(region, leader, address))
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
    serve_at(&locate(scheduler).await?, scheduler).await
}

/// The same at a known leader.
async fn serve_at(located: &Located, scheduler: &SchedulerClient) -> Result<u64, String> {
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
    wait_served_by(what, bound, scheduler, || serve(scheduler)).await;
}

async fn wait_served_by<F>(what: &str, bound: Duration, scheduler: &SchedulerClient, serve: impl Fn() -> F)
where
    F: Future<Output = Result<u64, String>>,
{
    let (began, first) = (Instant::now(), now(scheduler).await.expect("a timestamp"));
    wait_until(what, bound.saturating_sub(began.elapsed()), || async {
        let served = tokio::time::timeout(ATTEMPT, serve()).await.map_err(|_| "no response")??;
        let is_late_enough = physical(served) > physical(first) + UNCHECKED_MS;
        is_late_enough.then_some(()).ok_or_else(|| "served only right after the cut".to_owned())
    })
    .await;
    eprintln!("{what}: served after {:?}", began.elapsed());
}

async fn start() -> (Cluster, SchedulerClient) {
    let cluster = Cluster::start_with_proxies(Options::default().schedulers(3)).await;
    let scheduler = scheduler(&cluster).await;
    wait_served("transactions before the cut", TIMEOUT, &scheduler).await;
    (cluster, scheduler)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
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
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_scheduler_leader_cut_off_from_the_stores_stops_no_transaction() {
    let (cluster, scheduler) = start().await;
    let victim = cluster.leading_scheduler().await;
    cluster.cut_off(victim, &[0, 1, 2]);
    wait_served("transactions while the scheduler leader is cut off", BOUND, &scheduler).await;
    assert_ne!(cluster.leading_scheduler().await, victim);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_client_that_reaches_only_scheduler_followers_is_served() {
    let (cluster, _scheduler) = start().await;
    let connected = crate::own_client::connect_with_defaults(&cluster).await;
    connected.transactions().snapshot().await.expect("a timestamp from the leader");
    cluster.cut_off_clients(cluster.leading_scheduler().await);
    let write = async |client: client::Client| {
        let mut txn = client.transactions().begin(client::Mode::PESSIMISTIC).await?;
        txn.put(KEY, "written").await?;
        txn.commit().await
    };
    // Each call fails after 20 s by itself.
    let began = Instant::now();
    write(connected).await.expect("a client that was connected commits");
    eprintln!("transactions through a scheduler follower: served after {:?}", began.elapsed());
    write(crate::own_client::connect_with_defaults(&cluster).await).await.expect("a new client commits");
    let ctl = Ctl::connect(cluster.scheduler_addrs(), &Default::default()).await.expect("tinykv-ctl connects");
    ctl.put(KEY.into(), "raw".into(), 0).await.expect("tinykv-ctl writes");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_region_whose_stores_reach_only_scheduler_followers_is_served() {
    let cluster = Cluster::start_with_proxies(Options::default().stores(7).schedulers(3)).await;
    let scheduler = scheduler(&cluster).await;
    wait_served("transactions before the cut", TIMEOUT, &scheduler).await;
    let (located, mut replicas) = (locate(&scheduler).await.expect("a leader"), Vec::new());
    for peer in &located.region.peers {
        replicas.push(cluster.number_of(&scheduler.get_store(peer.store_id).await.expect("a store").address));
    }
    // The other stores reach only the leader, and are enough to keep the leadership there.
    let (leader, others) =
        (cluster.leading_scheduler().await, Vec::from_iter((0..7).filter(|n| !replicas.contains(n))));
    assert!(others.len() > replicas.len(), "{replicas:?}");
    (0..3).for_each(|number| cluster.cut_off(number, if number == leader { &replicas } else { &others }));
    // The scheduler gets no heartbeats from these stores, and stops naming a leader.
    let serve = || serve_at(&located, &scheduler);
    wait_served_by("transactions with timestamps through a follower", BOUND, &scheduler, serve).await;
    let mut txn = crate::own_client::connect_with_defaults(&cluster)
        .await
        .transactions()
        .begin(client::Mode::PESSIMISTIC)
        .await
        .unwrap();
    txn.put(KEY, "written").await.unwrap();
    txn.commit().await.expect("a new client commits");
    assert_eq!(cluster.leading_scheduler().await, leader);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_client_cut_off_from_a_leader_that_others_use_is_served() {
    let (mut cluster, scheduler) = start().await;
    let (client, located) =
        (crate::own_client::connect_with_defaults(&cluster).await, locate(&scheduler).await.expect("a leader"));
    let victim = cluster.number_of(&located.address);
    let mut feed = client.changes(.., now(&scheduler).await.expect("a timestamp"), false);
    let write = async |value: &'static str| {
        let mut txn = client.transactions().begin(client::Mode::PESSIMISTIC).await?;
        txn.put(KEY, value).await?;
        txn.commit().await
    };
    write("direct").await.expect("a commit before the cut");
    // Its requests keep the leadership where it is.
    let other_client = [(cluster.store_addr_behind_proxy(victim).to_owned(), located.context())];
    let other_client = async {
        loop {
            rpc::put_at_any(&other_client, b"partitioned, other", b"").await.expect("the leader stays");
        }
    };
    cluster.cut_clients_from_store(victim, true);
    let served = async {
        let began = Instant::now();
        let attempt = || async { write("forwarded").await.map_err(|error| error.to_string()) };
        wait_until("a commit through another store", BOUND, attempt).await;
        eprintln!("transactions through another store: served after {:?}", began.elapsed());
        assert!(
            client.raw().compare_and_swap("partitioned, swapped", None, "new").await.expect("a unary call").is_done
        );
        let is_forwarded = |change: &client::Change| change.value.as_deref() == Some(b"forwarded");
        while !feed.next().await.expect("changes").changes.iter().any(is_forwarded) {}
    };
    tokio::select! {
        () = other_client => {}
        served = tokio::time::timeout(TIMEOUT, served) => served.expect("the feed delivers the commit"),
    }
    // Forwarded streams do not hold up a store that stops, and the client finds another route.
    let follower = (victim + 1) % 3;
    assert!(cluster.stop_store(follower).await.success());
    assert!(!cluster.store_log(follower).contains("aborting running requests"));
    let attempt = || async { write("again").await.map_err(|error| error.to_string()) };
    wait_until("a commit after a forwarding store has stopped", BOUND, attempt).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_store_forwards_only_a_clients_methods_and_only_to_stores() {
    fn to<T>(target: &str, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.metadata_mut().insert(proto::FORWARDED_HOST, target.parse().unwrap());
        request
    }
    let cluster = Cluster::start().await;
    let located = cluster.locate(KEY).await;
    let follower = cluster.store_addr((cluster.number_of(&located.address) + 1) % 3);
    let mut follower = rpc::store_client(follower).await.unwrap();
    let get = RawGetRequest { context: Some(located.context()), key: KEY.into(), ..Default::default() };
    assert!(follower.raw_get(get.clone()).await.unwrap().into_inner().region_error.is_some());
    let forwarded = follower.raw_get(to(&located.address, get.clone())).await.unwrap().into_inner();
    assert!(forwarded.not_found && forwarded.region_error.is_none(), "{forwarded:?}");

    let rejected = follower.raw_get(to(&cluster.scheduler_addrs()[0], get)).await.unwrap_err();
    assert!(rejected.message().contains("no known store has that address"), "{rejected}");
    let rejected = follower.split_region(to(&located.address, SplitRegionRequest::default())).await.unwrap_err();
    assert!(rejected.message().contains("SplitRegion is not forwarded"), "{rejected}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn ids_survive_two_dead_stores_and_a_scheduler_election() {
    let mut cluster = Cluster::start_with(Options::default().stores(5).schedulers(3)).await;
    let scheduler = scheduler(&cluster).await;
    wait_served("transactions before the failures", TIMEOUT, &scheduler).await;
    cluster.kill_store(3);
    cluster.kill_store(4);
    let leader = cluster.leading_scheduler().await;
    cluster.kill_scheduler_number(leader);
    wait_until("a new id", BOUND, || async { scheduler.alloc_id().await.map_err(|error| error.to_string()) }).await;
}
