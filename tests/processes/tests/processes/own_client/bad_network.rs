//! A call takes effect at most once, and its error tells whether it may have.

use std::time::Duration;

use client::{CallError, Client, Mode, Security};
use futures_util::future::try_join_all;
use proto::kvrpcpb::SplitRegionRequest;
use proto::operatorpb::{AddOperatorRequest, OperatorKind};
use proto::pdpb::OperatorStatus;
use test_cluster::proxy::Direction;
use test_cluster::wait::{retry, wait_until};
use test_cluster::{Cluster, Member, Options, TIMEOUT};

use super::{one_store, pairs, served};

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_put_does_not_overwrite_a_later_one() {
    let cluster = Cluster::start_with_proxies(one_store()).await;
    let (raw, proxy) = (cluster.client().await.raw(), cluster.proxy(Member::Store(0)));
    raw.put("k", "first").await.unwrap();
    proxy.hold(Direction::Requests);
    raw.put("k", "old").await.unwrap();
    cluster.client().await.raw().put("k", "new").await.unwrap();

    let puts = served(&cluster, "RawPut").await;
    proxy.release();
    wait_until("the delayed put to be served", TIMEOUT, || async {
        if served(&cluster, "RawPut").await > puts { Ok(()) } else { Err("not yet".to_owned()) }
    })
    .await;
    assert_eq!(raw.get("k").await.unwrap(), Some("new".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_swap_whose_response_is_lost_reports_its_success_after_a_restart() {
    let mut cluster = Cluster::start_with_proxies(one_store()).await;
    let raw = cluster.client().await.raw();
    assert!(raw.compare_and_swap("owner", None, "nobody").await.unwrap().is_done);
    cluster.proxy(Member::Store(0)).hold(Direction::Responses);
    let swap = tokio::spawn(async move { raw.compare_and_swap("owner", Some("nobody".into()), "me").await });

    let other = cluster.client().await.raw();
    wait_until("the swap to be applied", TIMEOUT, || async {
        let undone = other.compare_and_swap("owner", Some("me".into()), "nobody").await.unwrap();
        if undone.is_done { Ok(()) } else { Err(format!("{undone:?}")) }
    })
    .await;
    cluster.kill_store(0);
    cluster.start_store(0);
    assert!(swap.await.unwrap().unwrap().is_done);
    assert_eq!(other.get("owner").await.unwrap(), Some("nobody".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_was_never_sent_is_not_undetermined() {
    let mut cluster = Cluster::start_with(one_store()).await;
    cluster.kill_store(0);
    let client = Client::with_scheduler(cluster.scheduler_client().await, Security::default(), Duration::from_secs(3));
    let (raw, transactions) = (client.raw(), client.transactions());
    let errors =
        tokio::join!(raw.put("k", "v"), transactions.transact(Mode::OPTIMISTIC, |txn| Box::pin(txn.put("k", "v"))));
    assert!(matches!(errors, (Err(CallError::TimedOut { .. }), Err(CallError::TimedOut { .. }))), "{errors:?}");
    assert!(format!("{errors:?}").contains(cluster.store_addr(0)), "{errors:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn writes_that_exhaust_the_request_quota_are_retried() {
    let cluster = Cluster::start_with(one_store().store_config("server.request-memory = \"32MiB\"")).await;
    let (raw, value) = (cluster.client().await.raw(), bytes::Bytes::from(vec![7; 7 << 20]));
    try_join_all((0..8).map(|key| raw.put(key.to_string(), value.clone()))).await.unwrap();
    assert!(cluster.counter(0, "requests_rejected").await > 0, "the writes must exceed the quota");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_split_whose_response_is_lost_happens_once_and_succeeds() {
    let cluster = Cluster::start_with_proxies(one_store()).await;
    let client = cluster.client().await;
    client.raw().batch_put(pairs(0..1000)).await.unwrap();
    for split_keys in [vec!["5".into()], Vec::new()] {
        let regions = cluster.regions().await.len();
        // It opens the connection that the split uses.
        client.mvcc_info("k".into()).await.unwrap();
        cluster.proxy(Member::Store(0)).hold(Direction::Responses);
        let parts = client.split_region(b"", &SplitRegionRequest { split_keys, ..Default::default() }).await.unwrap();
        assert_eq!((parts.len(), cluster.regions().await.len()), (2, regions + 1));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn administrative_calls_whose_responses_are_lost_succeed() {
    let cluster = Cluster::start_with_proxies(Options::default().stores(4).schedulers(3)).await;
    let (client, leader) = (cluster.client().await, cluster.leading_scheduler().await);
    let lossy = || {
        cluster.proxy(Member::Scheduler(leader)).hold(Direction::Responses);
        client.scheduler()
    };
    let split = SplitRegionRequest { split_keys: vec!["m".into()], ..Default::default() };
    let parts = client.split_region(b"", &split).await.unwrap();
    retry("the merge to start", || {
        cluster.proxy(Member::Scheduler(leader)).lose_response_with("merge into");
        client.scheduler().merge_regions(parts[0].id, parts[1].id)
    })
    .await;
    retry("the merge", || async { if cluster.regions().await.len() == 2 { Ok(()) } else { Err("not yet") } }).await;

    let region = cluster.locate(b"").await.region;
    let stores = client.scheduler().get_all_stores().await.unwrap();
    let spare = stores.iter().find(|store| region.peers.iter().all(|peer| peer.store_id != store.id)).unwrap().id;
    let (kind, store_id) = (OperatorKind::MovePeer as i32, region.peers[0].store_id);
    let request = AddOperatorRequest { header: None, region_id: region.id, kind, store_id, to_store_id: spare };
    let description = lossy().add_operator(request.clone()).await.unwrap();
    assert_eq!(client.scheduler().get_operator(region.id).await.unwrap().0, description);
    wait_until("the move", TIMEOUT, || async {
        let (_, status) = client.scheduler().get_operator(region.id).await.unwrap();
        if status == OperatorStatus::Success { Ok(()) } else { Err(format!("{status:?}")) }
    })
    .await;
    client.scheduler().add_operator(request.clone()).await.unwrap_err();

    let reserved = AddOperatorRequest { region_id: cluster.regions().await[1].0.id, ..request.clone() };
    client.scheduler().add_operator(reserved).await.unwrap();
    retry("an empty store", || async {
        let mut peers = cluster.regions().await.into_iter().flat_map(|(region, _)| region.peers);
        if peers.all(|peer| peer.store_id != store_id) { Ok(()) } else { Err("not yet") }
    })
    .await;

    client.scheduler().remove_store(spare, false, false).await.unwrap();
    lossy().keep_store(spare).await.unwrap();
    assert_eq!(retry("the empty store to report", || lossy().remove_store(store_id, false, false)).await, 0);

    assert_eq!(lossy().create_keyspace("shop", Default::default(), None).await.unwrap().name, "shop");

    let region_id = cluster.locate(b"").await.region.id;
    let removal = AddOperatorRequest { region_id, kind: OperatorKind::RemovePeer as i32, store_id: spare, ..request };
    let description = lossy().add_operator(removal).await.unwrap();
    assert_eq!(client.scheduler().get_operator(region_id).await.unwrap().0, description);

    let (members, leading) = client.scheduler().get_members().await.unwrap();
    let follower = members.iter().find(|member| member.member_id != leading.as_ref().unwrap().member_id).unwrap();
    lossy().remove_scheduler(follower.member_id).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_split_or_a_replacement_whose_response_is_lost_starts_one_operator() {
    let cluster = Cluster::start_with_proxies(Options::default()).await;
    let client = cluster.client().await;
    client.raw().batch_put(pairs(0..1000)).await.unwrap();
    for (kind, words) in [(OperatorKind::ReplacePeer, "replace the peer"), (OperatorKind::Split, "split the region")] {
        let region = cluster.locate(b"0").await.region;
        let (region_id, store_id) = (region.id, region.peers[2].store_id);
        let request = AddOperatorRequest { region_id, kind: kind as i32, store_id, ..Default::default() };
        let scheduler = client.scheduler();
        cluster.proxy(Member::Scheduler(0)).lose_response_with(words);
        let description = scheduler.add_operator(request).await.unwrap();
        let mut started = scheduler.list_operators().await.unwrap();
        started.retain(|operator| operator.description == description);
        assert_eq!(started.len(), 1, "{started:?}");
        wait_until("the operator's end", TIMEOUT, || async {
            let (_, status) = scheduler.get_operator(region_id).await.unwrap();
            if status == OperatorStatus::Success { Ok(()) } else { Err(format!("{status:?}")) }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_keyspace_creation_outlasts_the_schedulers_wait() {
    let mut cluster = Cluster::start_with(one_store()).await;
    test_cluster::ctl::create_keyspace(&cluster, "first").await;
    let scheduler = cluster.scheduler_client().await;
    cluster.kill_store(0);
    let creation = tokio::spawn(async move { scheduler.create_keyspace("shop", Default::default(), None).await });
    let impatient = test_cluster::ctl::ctl(&cluster, &["--timeout", "5", "keyspace", "create", "other"]);
    assert!(String::from_utf8_lossy(&impatient.stderr).contains("is still being created"), "{impatient:?}");
    cluster.start_store(0);
    assert_eq!(creation.await.unwrap().unwrap().name, "shop");

    let scheduler = cluster.scheduler_client().await;
    cluster.kill_scheduler();
    let error = scheduler.create_keyspace("late", Default::default(), None).await.unwrap_err().to_string();
    assert!(error.contains("may still take effect"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_transactions_heartbeats_overtake_its_clients_upload() {
    let cluster = Cluster::start_with_proxies(one_store()).await;
    cluster.proxy(Member::Store(0)).slow_down(128 << 10, Duration::ZERO);
    let client = cluster.client().await;
    let mut txn = client.transactions().begin(Mode::PESSIMISTIC).await.unwrap();
    txn.put("k", "v").await.unwrap();
    let (raw, before) = (client.raw(), served(&cluster, "KvTxnHeartBeat").await);
    let heartbeats = retry("three heartbeats", || async {
        if served(&cluster, "KvTxnHeartBeat").await >= before + 3 { Ok(()) } else { Err("not yet") }
    });
    tokio::select! {
        ended = raw.batch_put((0..16).map(|key| (key.to_string(), vec![0; 256 << 10]))) => panic!("{ended:?}"),
        () = heartbeats => {}
    }
}
