//! A store's own requests to other stores, while their disks stall.

use proto::kvrpcpb::UnsafeDestroyRangeRequest;

use super::*;
use crate::maintenance::STEP_TIMEOUT;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_range_deletion_outlasts_a_stall_of_the_disks() {
    let cluster = Cluster::start().await;
    commit(&cluster.admin, "a").await;
    assert_eq!(txn_keys(&cluster.admin).await, ["a"]);
    let mut store = cluster.store("client", &cluster.stores[0].addr().to_string()).await;

    cluster.kv_faults.iter().for_each(MemFaults::hang_writes);
    let stall = async {
        tokio::time::sleep(STEP_TIMEOUT + Duration::from_secs(1)).await;
        cluster.kv_faults.iter().for_each(MemFaults::clear);
    };
    let (response, ()) = tokio::join!(store.unsafe_destroy_range(UnsafeDestroyRangeRequest::default()), stall);
    assert_eq!(response.unwrap().into_inner().error, "");
    assert!(txn_keys(&cluster.admin).await.is_empty());
    cluster.stop().await;
}
