//! `SplitRegions` with raw keys: what is ordered, what is rejected, and when the scheduler responds.

use std::time::Duration;

use bytes::Bytes;
use proto::featurepb::StoreReport;
use proto::pdpb::{RegionHeartbeatRequest, SplitRegionsRequest};
use storage::codec::encode_bytes;
use tonic::Request;

use crate::common::*;

/// Raises the cluster format, which allows exact splits in a cluster without transactional data.
pub(crate) async fn allow_exact_splits(scheduler: &TestScheduler) {
    let client = scheduler.scheduler_client().await;
    for store_id in 1..=3 {
        let report = StoreReport { store_id, format: proto::format::CURRENT, ..Default::default() };
        client.report_store(report).await.unwrap();
    }
}

fn request(key: impl Into<Bytes>) -> Request<SplitRegionsRequest> {
    let split_keys = vec![key.into()];
    Request::new(SplitRegionsRequest { header: header(), split_keys, ..Default::default() })
}

#[tokio::test]
async fn a_key_that_cannot_be_a_boundary_is_rejected_with_the_remedy() {
    let scheduler = TestScheduler::bootstrapped().await;
    let mut client = scheduler.client().await;
    let header = client.split_regions(request("article:5")).await.unwrap().into_inner().header;
    assert!(header.unwrap().error.unwrap().message.contains("tinykv-ctl scheduler set exact-raw-splits on"));

    allow_exact_splits(&scheduler).await;
    let version = [encode_bytes(b"a"), vec![1]].concat();
    let header = client.split_regions(request(version)).await.unwrap().into_inner().header;
    assert!(header.unwrap().error.unwrap().message.contains("versions"));
}

#[tokio::test]
#[ignore = "slow: make test-all PARTS=ci"]
async fn an_order_is_repeated_and_the_response_comes_before_the_deadline() {
    let encoding = storage::boundary::before_raw_prefix(b"d").unwrap();
    let check = async |is_exact: bool, key: &'static str, boundary: Bytes| {
        let scheduler = TestScheduler::bootstrapped().await;
        if is_exact {
            allow_exact_splits(&scheduler).await;
        }
        let stores = scheduler.scheduler_client().await;
        let (heartbeats, mut orders) = stores.region_heartbeats();
        assert!(heartbeats.send(RegionHeartbeatRequest { header: None, ..heartbeat(region(1, ("", "m"), 1), 1) }));
        assert_eq!(orders.recv().await.unwrap().split_region, None);

        // Below the scheduler's own limit, so that this deadline ends the wait.
        let mut request = request(key);
        request.set_timeout(Duration::from_secs(9));
        let response = scheduler.client().await.split_regions(request).await.unwrap().into_inner();
        assert_eq!((response.header.unwrap().error, response.finished_percentage), (None, 0));
        for _ in 0..2 {
            assert_eq!(orders.recv().await.unwrap().split_region.unwrap().keys, std::slice::from_ref(&boundary));
        }
    };
    tokio::join!(check(true, "article:5", "article:5".into()), check(false, "d", encoding));
}
