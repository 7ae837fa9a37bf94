//! A store with the smallest caches and quotas still serves the largest documented values and responses.

use proto::kvrpcpb::RawScanRequest;
use test_cluster::process::command;
use test_cluster::{Cluster, Member, Options, rpc};

const VARIABLE: &str = "TINYKV_MEMORY_LIMIT";

#[test]
fn the_limit_shows_in_the_configuration_and_is_checked() {
    let print = |limit| command("tinykv-server").arg("--print-config").env(VARIABLE, limit).output().unwrap();
    assert!(String::from_utf8_lossy(&print("512MiB").stdout).contains("block-cache = \"21MiB\""));
    for output in ["much", "512", "0"].map(print) {
        assert!(output.status.code() == Some(2) && String::from_utf8_lossy(&output.stderr).contains(VARIABLE));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn the_size_limits_hold_with_the_smallest_quotas() {
    let mut cluster = Cluster::prepare(Options::default().stable_leaders());
    (0..3).for_each(|number| cluster.set_env(Member::Store(number), VARIABLE, "256MiB".into()));
    cluster.start_members().await;
    let (client, value) = (cluster.client().await, vec![7; (8 << 20) - (64 << 10)]);
    for number in 0..6 {
        client.raw().put(format!("key{number}"), value.clone()).await.expect("put");
    }
    let leader = cluster.locate(b"key0").await;
    let scan =
        RawScanRequest { context: Some(leader.context()), start_key: "key".into(), limit: 6, ..Default::default() };
    let mut store = rpc::store_client(&leader.address).await.expect("connect").max_decoding_message_size(48 << 20);
    let response = store.raw_scan(scan).await.expect("scan").into_inner();
    assert_eq!(response.kvs.iter().filter(|pair| pair.value == value).count(), 6, "{:?}", response.region_error);
    cluster.wait_equal_applied(test_cluster::TIMEOUT).await;
    assert!(cluster.store_log(0).contains("the memory limit is too low"));
}
