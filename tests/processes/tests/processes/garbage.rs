//! What was replaced goes by itself when nobody may read it any more, and so do transactions that are too old.

use proto::kvrpcpb::{Context, UnsafeDestroyRangeRequest};
use serde_json::json;
use storage::mvcc::timestamp;
use test_cluster::clients::{begin, begin_pessimistic, optimistic};
use test_cluster::ctl::{ctl, run, run_json};
use test_cluster::status::http_get;
use test_cluster::wait::{retry, wait_until};
use test_cluster::{Cluster, Options, TIMEOUT, rpc};

use crate::transactions::key;

/// Holds the safe point, so that a transaction may take longer than the GC life time.
async fn pause_gc(cluster: &Cluster) -> client::SafePointHold {
    let client = cluster.client().await;
    retry("a hold on the safe point", || async {
        let now = client.transactions().snapshot().await?.ts();
        client.hold_safe_point("test", now, TIMEOUT).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn old_versions_and_old_transactions_go_by_themselves() {
    let store_config = "[gc]\ninterval = \"200ms\"\nlife-time = \"1s\"\n";
    let mut cluster = Cluster::start_with(Options::default().stable_leaders().store_config(store_config)).await;
    let client = cluster.txn_client().await;
    let pause = pause_gc(&cluster).await;
    let before = client.current_timestamp().await.expect("timestamp");
    for value in ["first", "second", "third"] {
        run(&cluster, &["txn", "put", "a", value]);
    }
    let mut open = begin_pessimistic(&client).await;
    open.get_for_update(key("b")).await.expect("lock");
    assert!(run(&cluster, &["txn", "lock", "list"]).contains("pessimistic"));

    pause.release().await.expect("release");
    wait_until("the old versions and the lock to go", TIMEOUT, || async {
        let (versions, locks) = (run(&cluster, &["txn", "mvcc", "a"]), run(&cluster, &["txn", "lock", "list"]));
        let is_clean = versions.lines().count() == 2 && versions.ends_with("put third\n") && locks.lines().count() == 1;
        if is_clean { Ok(()) } else { Err(versions + &locks) }
    })
    .await;
    // GC removes locks before it publishes the safe point, and an earlier round may have removed the versions.
    wait_until("the store to learn a safe point after the transaction's start", TIMEOUT, || async {
        let read = format!("{:?}", client.snapshot(open.start_timestamp(), optimistic()).get(key("a")).await);
        if read.contains("GC life time is shorter") { Ok(()) } else { Err(read) }
    })
    .await;
    let _pause = pause_gc(&cluster).await;
    // It asks for its lock once more.
    open.put(key("b"), b"late".to_vec()).await.expect_err("the transaction is over");
    assert_eq!(run_json(&cluster, &["txn", "scan"]), json!([{ "key": "a", "value": "third" }]));
    let error = client.snapshot(before, optimistic()).get(key("a")).await.expect_err("that may be gone");
    assert!(format!("{error:?}").contains("GC life time is shorter"), "{error:?}");
    assert_eq!(begin(&client).await.get(key("a")).await.expect("get"), Some(b"third".to_vec()));
    cluster.assert_running();
}

#[tokio::test(flavor = "multi_thread")]
async fn who_collects_garbage_keeps_none_in_its_own_name() {
    let mut cluster = Cluster::start().await;
    let scheduler = cluster.scheduler_client().await;
    run(&cluster, &["gc", "run", "--keep", "0s"]);
    let safe_point = scheduler.get_gc_safe_point().await.expect("the safe point");
    scheduler.update_service_safe_point("backup", safe_point, 600).await.expect("a wish");
    // Now it cannot go on, and must not leave a wish behind that holds back others.
    run(&cluster, &["gc", "run", "--keep", "0s"]);
    let wishes = scheduler.get_gc_state().await.expect("the wishes").gc_barriers;
    assert_eq!(wishes.into_iter().map(|wish| wish.barrier_id).collect::<Vec<_>>(), ["backup"]);
    cluster.assert_running();
}

/// Otherwise it would answer from a region that another store has swept.
#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_takes_long_to_move_the_safe_point_learns_that_somebody_else_has() {
    let store_config = "[gc]\ninterval = \"200ms\"\nlife-time = \"1s\"\nregion-pause = \"60m\"\n";
    let mut cluster = Cluster::start_with(Options::default().store_config(store_config)).await;
    let client = cluster.txn_client().await;
    wait_until("the leader of the first region to begin", TIMEOUT, || async {
        let state = run(&cluster, &["gc", "status"]);
        if state.contains("tinykv_gc") { Ok(()) } else { Err(state) }
    })
    .await;
    let before = client.current_timestamp().await.expect("timestamp");
    wait_until("a reader of the first region to be too old", TIMEOUT, || async {
        run(&cluster, &["gc", "run", "--keep", "0s"]);
        let mut snapshot = client.snapshot(before.clone(), optimistic());
        let answer = format!("{:?}", snapshot.get(key("a")).await);
        if answer.contains("GC life time is shorter") { Ok(()) } else { Err(answer) }
    })
    .await;
    cluster.assert_running();
}

/// JuiceFS advances the safe point itself, three hours behind, and registers no service safe point.
#[tokio::test(flavor = "multi_thread")]
async fn stores_do_not_pass_an_application_until_an_operator_removes_its_safe_point() {
    let store_config = "[gc]\ninterval = \"200ms\"\nlife-time = \"1s\"\n";
    let mut cluster = Cluster::start_with(Options::default().store_config(store_config)).await;
    let client = cluster.client().await;
    let (scheduler, dump) = (client.scheduler(), client.transactions().snapshot().await.expect("snapshot"));
    scheduler.update_gc_safe_point(dump.ts() - timestamp(3 * 3_600_000, 0)).await.expect("the application's GC");
    let stopped_at = scheduler.get_gc_safe_point().await.expect("the safe point");

    let told = run(&cluster, &["gc", "run", "--keep", "0s"]);
    assert!(told.contains("`gc_worker` holds the safe point back"), "{told}");
    assert_eq!(scheduler.get_gc_safe_point().await.expect("the safe point"), stopped_at);
    let listed = http_get(&cluster.scheduler_addrs()[0], "/pd/api/v1/gc/safepoint").await.expect("the route");
    let listed: serde_json::Value = serde_json::from_str(&listed).expect("JSON");
    assert_eq!(listed["gc_safe_point"], stopped_at);
    assert_eq!(listed["service_gc_safe_points"][0]["service_id"], "gc_worker");

    let unknown = ctl(&cluster, &["gc", "remove", "gc-worker"]);
    let reason = String::from_utf8_lossy(&unknown.stderr);
    assert!(!unknown.status.success() && reason.contains("no service safe point `gc-worker`"), "{reason}");
    run(&cluster, &["gc", "remove", "gc_worker"]);
    wait_until("the stores to advance the safe point", TIMEOUT, || async {
        let safe_point = scheduler.get_gc_safe_point().await.expect("the safe point");
        if safe_point > dump.ts() { Ok(()) } else { Err(run(&cluster, &["gc", "status"])) }
    })
    .await;
    assert!(!run(&cluster, &["gc", "status"]).contains("gc_worker"), "the stores are no application");
    cluster.assert_running();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_feed_holds_the_safe_point_and_a_named_one_keeps_it() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let since = client.transactions().snapshot().await.expect("snapshot").ts();
    run(&cluster, &["txn", "put", "a", "first"]);
    let collect = || run_json(&cluster, &["gc", "run", "--keep", "0s"])["safe_point"].as_u64().expect("a safe point");

    let mut unnamed = client.changes(.., since, false);
    unnamed.next().await.expect("a batch");
    assert_eq!(collect(), since);
    let mut mirror = client.named_changes("mirror", .., since, false);
    mirror.next().await.expect("a batch");
    unnamed.close().await;
    mirror.close().await;
    assert_eq!(collect(), since);

    let mut resumed = client.named_changes("mirror", .., since, false);
    while resumed.next().await.expect("the changes were kept").changes.is_empty() {}
    resumed.close().await;
    run(&cluster, &["gc", "remove", "tinykv_feed_mirror"]);
    assert!(collect() > since, "the unnamed feed has released its safe point");
    let error = client.named_changes("mirror", .., since, false).next().await.expect_err("too old");
    assert!(error.to_string().contains("below the GC safe point"), "{error}");
    cluster.assert_running();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_destroys_a_range_in_all_regions_but_not_for_another_cluster() {
    let mut cluster = Cluster::start().await;
    for name in ["a", "b", "c", "d"] {
        run(&cluster, &["txn", "put", name, "1"]);
    }
    run(&cluster, &["region", "split", "--txn", "c"]);
    let mut store = rpc::store_client(&cluster.locate(b"").await.address).await.expect("the store answers");
    let keys = || run_json(&cluster, &["txn", "scan", "--keys-only"]).as_array().expect("a list").len();
    let request = UnsafeDestroyRangeRequest { context: None, start_key: "b".into(), end_key: "d".into() };

    let context = Some(Context { cluster_id: 1, ..Default::default() });
    let foreign = store.unsafe_destroy_range(UnsafeDestroyRangeRequest { context, ..request.clone() }).await;
    assert!(foreign.expect("a response").into_inner().error.contains("cluster"));
    assert_eq!(keys(), 4);

    assert_eq!(store.unsafe_destroy_range(request).await.expect("a response").into_inner().error, "");
    assert_eq!(
        run_json(&cluster, &["txn", "scan"]),
        json!([{ "key": "a", "value": "1" }, { "key": "d", "value": "1" }])
    );
    cluster.assert_running();
}
