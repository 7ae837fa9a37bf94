//! The client's bulk calls, its safe-point hold and its etcd calls, against a real cluster.

use std::collections::BTreeMap;

use client::bulk::PAGE_BYTES;
use client::{CallError, Mode};
use futures_util::future::try_join_all;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{LeaseGrantRequest, PutRequest};
use tonic::transport::Channel;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn loads_and_pages_cross_regions_and_keep_ttls() {
    let cluster = cluster_of(1).await;
    let client = cluster.client().await;
    let (txn, all) = (client.transactions(), pairs(0..300, "first", 100));
    assert_eq!(client.pre_split_transactional(&[key(100)]).await.expect("split"), 1);
    assert_eq!(client.pre_split_raw(&[key(200), key(100)]).await.expect("split"), 2);
    assert_eq!(txn.first_key(..).await.expect("look"), None);
    assert_eq!(txn.region_ranges(key(0)..key(300)).await.expect("regions").len(), 3);

    load(&client, all.clone()).await;
    let before = txn.snapshot().await.expect("snapshot");
    txn.load([(key(0), Some("lost".into())), (key(0), None), (key(299), None)]).await.expect("delete");
    assert_same(&before.scan_pages(..).try_concat().await.expect("scan"), &all);
    assert_same(&transactional(&client).await, &all[1..299]);
    let mut open = txn.begin(Mode::PESSIMISTIC).await.expect("begin");
    open.lock([key(500)]).await.expect("lock");
    assert_eq!(txn.first_key(key(400)..).await.expect("look"), Some(key(500)));

    assert_eq!(client.raw().first_key(..).await.expect("look"), None);
    let ttl = |number: usize| (!number.is_multiple_of(3)).then_some(number as u64);
    let seconds = |number| ttl(number).map_or(0, |hours| hours * 3600 + 1800);
    let entries = all.iter().cloned().enumerate().map(|(number, (key, value))| (key, value, seconds(number)));
    client.raw().batch_put_with_ttl(entries).await.expect("put");
    assert_same(&raw(&client).await, &all);
    assert_eq!(hours_left(&client).await, Vec::from_iter((0..300).map(ttl)));
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_stay_bounded_when_large_values_follow_small_ones_in_a_keyspace() {
    const LARGE: usize = 300 << 10;
    let cluster = cluster_of(1).await;
    let client = cluster.client().await;
    client.scheduler().create_keyspace("shop", BTreeMap::new(), None).await.expect("create a keyspace");
    let shop = client.in_keyspace("shop").await.expect("open it");
    let all = [pairs(0..20, "small", 20), pairs(20..30, "large", LARGE)].concat();
    load(&shop, all.clone()).await;
    shop.raw().batch_put(all.clone()).await.expect("put");

    let snapshot = shop.transactions().snapshot().await.expect("snapshot");
    let to_pairs = |page: Vec<RawEntry>| page.into_iter().map(|entry| (entry.key, entry.value)).collect();
    let raw_pages = shop.raw().scan_pages(..).map_ok(to_pairs).try_collect().await;
    for pages in [snapshot.scan_pages(..).try_collect().await, raw_pages] {
        let pages: Vec<Vec<Pair>> = pages.expect("scan");
        let largest = pages.iter().map(|page| page.iter().map(|(_, value)| value.len()).sum::<usize>()).max();
        assert!(largest < Some(PAGE_BYTES + LARGE), "{largest:?}");
        assert_same(&pages.concat(), &all);
    }
    assert_eq!(client.raw().first_key(..).await.expect("look"), None, "API V1 does not see the keyspace");
}

/// The safe point after a collection that keeps no history.
async fn collect(client: &Client) -> u64 {
    client.maintenance().collect_garbage(now(client).await, Duration::ZERO).await.expect("collect").safe_point
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_outlives_its_owner_until_it_is_released() {
    let cluster = cluster_of(1).await;
    let client = cluster.client().await;
    let ts = now(&client).await;
    drop(client.hold_safe_point("backup", ts, BOUND).await.expect("hold"));
    assert_eq!(collect(&client).await, ts);

    let resumed = client.hold_safe_point("backup", ts, BOUND).await.expect("hold again");
    resumed.confirm().await.expect("GC has not passed it");
    resumed.release().await.expect("release");
    assert!(collect(&client).await > ts);
    let Err(CallError::Refused(reason)) = client.hold_safe_point("backup", ts, BOUND).await else {
        panic!("a hold below the safe point is not rejected");
    };
    assert!(reason.contains("is below the GC safe point"), "{reason}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_hold_covers_keyspaces_and_is_renewed_past_its_ttl() {
    const TTL: Duration = Duration::from_secs(9);
    let cluster = cluster_of(1).await;
    let client = cluster.client().await;
    let config = [("gc_management_type".to_owned(), "keyspace_level".to_owned())].into();
    client.scheduler().create_keyspace("shop", config, None).await.expect("create a keyspace");
    let shop = client.in_keyspace("shop").await.expect("open it");
    let (earlier, ts) = (now(&client).await, now(&client).await);
    let _hold = client.hold_safe_point("renewed", ts, TTL).await.expect("hold");
    drop(client.hold_safe_point("abandoned", earlier, TTL).await.expect("hold"));
    let safe_point = wait_until("the younger hold to expire", BOUND, || async {
        Some(collect(&shop).await).filter(|safe_point| *safe_point > earlier).ok_or("it is still there".to_owned())
    });
    assert_eq!(safe_point.await, ts);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn etcd_keys_are_read_in_pages_without_the_leased_ones() {
    let cluster = cluster_of(1).await;
    let client = cluster.client().await;
    let (scheduler, all) = (client.scheduler(), pairs(0..1100, "etcd", 10));
    for some in all.chunks(100) {
        try_join_all(some.iter().cloned().map(|(key, value)| scheduler.etcd_put(key, value))).await.expect("put");
    }
    let channel = Channel::from_shared(format!("http://{}", cluster.scheduler_addr())).expect("a URL").connect_lazy();
    let granted = LeaseClient::new(channel.clone()).lease_grant(LeaseGrantRequest { ttl: 600, id: 0 }).await;
    let lease = granted.expect("a lease").into_inner().id;
    KvClient::new(channel).put(PutRequest { key: "leased".into(), lease, ..Default::default() }).await.expect("put");

    assert_eq!(scheduler.etcd_put_if_absent(key(0), "new".into()).await.expect("put"), Some(all[0].1.clone()));
    assert_same(&scheduler.etcd_snapshot().await.expect("read").1, &all);
    scheduler.etcd_delete(key(0)).await.expect("delete");
    assert_eq!(scheduler.etcd_put_if_absent(key(0), "new".into()).await.expect("put"), None);
    assert_eq!(scheduler.etcd_get(key(0)).await.expect("get"), Some("new".into()));
}
