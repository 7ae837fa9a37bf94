//! Transactional data is taken back to an earlier moment, also by who comes after somebody who has stopped in the middle.

use std::time::Duration;

use proto::kvrpcpb::PrepareFlashbackToVersionRequest;
use serde_json::json;
use storage::codec::encode_bytes;
use test_cluster::clients::{begin, optimistic};
use test_cluster::ctl::{ctl, run, run_json};
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, TIMEOUT, rpc};
use tikv_client::TimestampExt;

use crate::transactions::key;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn data_goes_back_and_a_region_that_was_left_closed_opens_again() {
    let mut cluster = Cluster::start_with_stable_leaders().await;
    let client = cluster.txn_client().await;
    run(&cluster, &["txn", "put", "a", "first"]);
    let version: u64 = run(&cluster, &["txn", "put", "b", "first"]).trim().parse().expect("a timestamp");
    run(&cluster, &["region", "split", "--txn", "b"]);
    let between = run(&cluster, &["txn", "put", "a", "second"]);
    for name in ["b", "c"] {
        run(&cluster, &["txn", "put", name, "second"]);
    }
    let mut open = begin(&client).await;
    open.put(key("a"), b"late".to_vec()).await.expect("put");
    let second = client.current_timestamp().await.expect("timestamp");

    // Somebody closes the region of b, and is gone.
    let bound = encode_bytes(b"b");
    let located = cluster.locate(&bound).await;
    let request = PrepareFlashbackToVersionRequest {
        context: Some(located.context()),
        start_ts: second.version(),
        version,
        ..Default::default()
    };
    let mut store = rpc::store_client(&located.address).await.expect("the leader answers");
    let answer = store.kv_prepare_flashback_to_version(request).await.expect("prepare").into_inner();
    assert_eq!((answer.region_error, answer.error), (None, String::new()));
    let killed = cluster.number_of(&located.address);
    cluster.kill_store(killed);
    wait_until("another leader to know that the region is closed", TIMEOUT, || async {
        let told = String::from_utf8_lossy(&ctl(&cluster, &["--timeout", "2", "txn", "get", "b"]).stderr).into_owned();
        if told.contains("a flashback with start_ts") { Ok(()) } else { Err(told) }
    })
    .await;
    cluster.start_store(killed);
    wait_until("the scheduler to know it, too", TIMEOUT, || async {
        let is_known = cluster.regions().await.iter().any(|(region, _)| region.is_in_flashback);
        if is_known { Ok(()) } else { Err("all regions are open".to_owned()) }
    })
    .await;
    // It had asked for the old versions to be kept, as the tool does.
    let scheduler = cluster.scheduler_client().await;
    let hold = scheduler.update_service_safe_point("tinykv_flashback ..", version, 600).await;
    assert!(hold.expect("a response") <= version, "the service safe point is accepted");
    let version = &version.to_string();
    // Its region has keys on both sides of c.
    for other in [&[between.trim()][..], &["0s"], &[version, "", "b"], &[version, "", "c"]] {
        let refused = ctl(&cluster, &[&["txn", "flashback"], other].concat());
        let reason = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert!(!refused.status.success() && reason.contains("is incomplete"), "{other:?}: {reason}");
    }

    run(&cluster, &["txn", "flashback", version]);
    assert_eq!(
        run_json(&cluster, &["txn", "scan"]),
        json!([{ "key": "a", "value": "first" }, { "key": "b", "value": "first" }])
    );
    let mut before = client.snapshot(second, optimistic());
    assert_eq!(before.get(key("c")).await.expect("get"), Some(b"second".to_vec()), "nothing is lost");
    open.commit().await.expect_err("its key was written since it began");
    run(&cluster, &["txn", "put", "b", "third"]);
    cluster.assert_running();
}

/// That region's end decodes to the empty key, which elsewhere means that there is no end.
#[tokio::test(flavor = "multi_thread")]
async fn a_region_that_ends_at_the_empty_key_does_not_end_a_walk() {
    let cluster = Cluster::start().await;
    run(&cluster, &["region", "split", "--txn", ""]);
    let version = run(&cluster, &["txn", "put", "a", "old"]);
    for range in [&[][..], &["a", "b"]] {
        run(&cluster, &["txn", "put", "a", "new"]);
        run(&cluster, &[&["txn", "flashback", version.trim()], range].concat());
        assert_eq!(run(&cluster, &["txn", "get", "a"]), "old\n", "{range:?}");
    }
    let client = cluster.client().await;
    let mut open = client.transactions().begin(client::Mode::PESSIMISTIC).await.expect("begin");
    open.lock(["a"]).await.expect("lock");
    assert_eq!(client.maintenance().resolve_locks(.., open.start_ts(), Duration::ZERO).await.expect("resolve"), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_unit_and_a_reversed_range_are_refused() {
    let cluster = Cluster::start().await;
    for (command, cause) in [(&["txn", "flashback", "5"][..], "add a unit"), (&["raw", "scan", "z", "a"], "reversed")] {
        let refused = ctl(&cluster, command);
        let reason = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert!(!refused.status.success() && reason.contains(cause), "{command:?}: {reason}");
    }
}
