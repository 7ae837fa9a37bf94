//! A method, field or value that the scheduler cannot honour is refused by name. See `docs/reference/compatibility`.

use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{AlarmRequest, Compare, PutRequest, RangeRequest, RequestOp, TxnRequest};
use proto::metapb::{Store, StoreLabel};
use proto::pdpb::*;
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

use crate::common::*;

async fn channel(scheduler: &TestScheduler) -> Channel {
    proto::client::connect(Endpoint::from_shared(format!("http://{}", scheduler.address)).unwrap()).await.unwrap()
}

fn refusal(header: Option<ResponseHeader>) -> String {
    header.unwrap().error.expect("the request is refused").message
}

fn put() -> RequestOp {
    RequestOp { request: Some(Request::RequestPut(PutRequest { key: "k".into(), ..Default::default() })) }
}

#[tokio::test]
async fn methods_that_are_not_served_fail_with_their_name() {
    let scheduler = TestScheduler::bootstrapped().await;
    let mut channel = channel(&scheduler).await;
    for path in [
        "/pdpb.PD/SyncRegions",
        "/pdpb.PD/GetGCSafePointV2",
        "/pdpb.PD/WatchGCSafePointV2",
        "/tsopb.TSO/Tso",
        "/keyspacepb.Keyspace/LookupKeyspace",
        "/etcdserverpb.KV/RangeStream",
        "/etcdserverpb.Cluster/MemberAdd",
    ] {
        let refused = fuzz::rpc::call(&mut channel, path, &[]).await.unwrap_err();
        assert!(refused.code() == Code::Unimplemented && refused.message().contains(path), "{path}: {refused}");
    }
}

#[tokio::test]
async fn a_tiflash_store_is_refused() {
    let scheduler = TestScheduler::start().await;
    let mut client = scheduler.client().await;
    let store = Some(Store { labels: vec![StoreLabel { key: "engine".into(), value: "tiflash".into() }], ..store(1) });
    let put = client.put_store(PutStoreRequest { header: header(), store: store.clone() }).await.unwrap();
    assert!(refusal(put.into_inner().header).contains("engine=tiflash"));
    let bootstrap = BootstrapRequest { header: header(), store, region: None, regions: first_regions() };
    assert!(refusal(client.bootstrap(bootstrap).await.unwrap().into_inner().header).contains("engine=tiflash"));
}

#[tokio::test]
async fn a_batch_scan_of_unordered_ranges_is_refused() {
    let scheduler = TestScheduler::bootstrapped().await;
    let range = |(start, end): (&'static str, &'static str)| KeyRange { start_key: start.into(), end_key: end.into() };
    let ranges = [("x", "y"), ("a", "b")].map(range).to_vec();
    let request = BatchScanRegionsRequest { header: header(), ranges, ..Default::default() };
    let response = scheduler.client().await.batch_scan_regions(request).await.unwrap();
    assert!(refusal(response.into_inner().header).contains("out of order"));
}

#[tokio::test]
async fn a_region_to_scatter_may_be_named_by_its_metadata() {
    let scheduler = TestScheduler::bootstrapped().await;
    let request = ScatterRegionRequest { header: header(), region: first_regions().pop(), ..Default::default() };
    let response = scheduler.client().await.scatter_region(request).await.unwrap().into_inner();
    assert_eq!((response.header.unwrap().error, response.finished_percentage), (None, 100));
}

#[tokio::test]
async fn the_query_counts_of_a_heartbeat_do_not_overflow() {
    let scheduler = TestScheduler::bootstrapped().await;
    let query_stats = Some(QueryStats { get: u64::MAX, scan: 1, put: u64::MAX, delete: 1, ..Default::default() });
    let stats = Some(StoreStats { store_id: 1, interval: Some(Default::default()), query_stats, ..Default::default() });
    let response = scheduler.client().await.store_heartbeat(StoreHeartbeatRequest { header: header(), stats }).await;
    assert_eq!(response.unwrap().into_inner().header.unwrap().error, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_with_an_unknown_part_changes_nothing() {
    let scheduler = TestScheduler::start().await;
    let mut kv = KvClient::new(channel(&scheduler).await);
    let comparing = |result, target| {
        let compare = vec![Compare { key: "k".into(), result, target, ..Default::default() }];
        TxnRequest { compare, success: vec![put()], failure: vec![put()] }
    };
    let doing = |success| TxnRequest { success, ..Default::default() };
    for (request, words) in [
        (comparing(9, 0), "Compare.result = 9"),
        (doing(vec![RequestOp { request: Some(Request::RequestTxn(comparing(0, 9))) }]), "Compare.target = 9"),
        (doing(vec![put(), RequestOp { request: None }]), "etcdserver: key not found"),
    ] {
        let refused = kv.txn(request).await.unwrap_err();
        assert!(refused.code() == Code::InvalidArgument && refused.message().contains(words), "{refused}");
    }
    assert_eq!(kv.range(RangeRequest { key: "k".into(), ..Default::default() }).await.unwrap().into_inner().count, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_comparison_reads_only_the_operand_of_its_target() {
    let scheduler = TestScheduler::start().await;
    let (target, target_union) = (CompareTarget::Mod as i32, Some(TargetUnion::Version(5)));
    let compare = vec![Compare { key: "absent".into(), target, target_union, ..Default::default() }];
    let response = KvClient::new(channel(&scheduler).await).txn(TxnRequest { compare, ..Default::default() }).await;
    assert!(response.unwrap().into_inner().succeeded, "etcd compares the revision with 0");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alarm_cannot_be_raised() {
    let scheduler = TestScheduler::start().await;
    let mut maintenance = MaintenanceClient::new(channel(&scheduler).await);
    let alarm = |action: AlarmAction| AlarmRequest { action: action as i32, ..Default::default() };
    assert!(
        maintenance.alarm(alarm(AlarmAction::Activate)).await.unwrap_err().message().contains("AlarmRequest.action")
    );
    assert_eq!(maintenance.alarm(alarm(AlarmAction::Deactivate)).await.unwrap().into_inner().alarms, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_safe_points_key_honours_the_options_of_a_read() {
    let scheduler = TestScheduler::bootstrapped().await;
    let update = UpdateGcSafePointRequest { header: header(), safe_point: 9 };
    assert_eq!(scheduler.client().await.update_gc_safe_point(update).await.unwrap().into_inner().new_safe_point, 9);
    let mut kv = KvClient::new(channel(&scheduler).await);
    for serializable in [false, true] {
        let key = "/tidb/store/gcworker/saved_safe_point".into();
        let read = RangeRequest { key, serializable, ..Default::default() };
        for (request, count, values) in [
            (read.clone(), 1, vec!["9"]),
            (RangeRequest { keys_only: true, ..read.clone() }, 1, vec![""]),
            (RangeRequest { count_only: true, ..read.clone() }, 1, vec![]),
            (RangeRequest { min_mod_revision: 2, ..read.clone() }, 1, vec![]),
            (RangeRequest { revision: 1, ..read.clone() }, 0, vec![]),
        ] {
            let response = kv.range(request.clone()).await.unwrap().into_inner();
            assert_eq!(response.count, count, "{request:?}");
            assert_eq!(response.kvs.into_iter().map(|kv| kv.value).collect::<Vec<_>>(), values, "{request:?}");
        }
    }
}
