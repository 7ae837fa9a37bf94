//! Calls of every method with some fields changed: each gets an answer, time goes on, and no id is given out twice.

use fuzz::proptest::prelude::*;
use fuzz::{Edits, rpc::call};
use prost::Message;
use proto::etcdserverpb::compare::TargetUnion;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest, MemberListRequest,
    PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use proto::pdpb::*;
use tokio::runtime::Runtime;
use tonic::transport::Endpoint;

use crate::common::*;

/// Compares, writes and deletes.
fn txn(key: &bytes::Bytes) -> TxnRequest {
    let put = Request::RequestPut(PutRequest { key: key.clone(), value: "v".into(), lease: 1, ..Default::default() });
    let delete = DeleteRangeRequest { key: "a".into(), range_end: "b".into(), prev_kv: true };
    let compare = Compare { key: key.clone(), target_union: Some(TargetUnion::Version(1)), ..Default::default() };
    TxnRequest {
        compare: vec![compare],
        success: vec![RequestOp { request: Some(put) }],
        failure: vec![RequestOp { request: Some(Request::RequestDeleteRange(delete)) }],
    }
}

/// A call of every method of `pdpb.PD`, and some of the other services, as a well-behaved caller makes it.
fn calls() -> Vec<(&'static str, Vec<u8>)> {
    let (header, region, key) = (header(), region(1, ("", "m"), 1), bytes::Bytes::from("k"));
    let stats = StoreStats { store_id: 3, capacity: 100, available: 50, largest_id: 30, ..Default::default() };
    let beat = RegionHeartbeatRequest { approximate_size: 7, ..heartbeat(region.clone(), 1) };
    let split = |id: u64| SplitId { new_region_id: id, new_peer_ids: vec![id + 1, id + 2, id + 3] };
    let mut parts = vec![crate::common::region(50, ("", "c"), 2), crate::common::region(1, ("c", "m"), 2)];
    parts[0].peers.iter_mut().zip(split(50).new_peer_ids).for_each(|(peer, id)| peer.id = id);
    vec![
        ("PD/Tso", TsoRequest { header: header.clone(), count: 10, ..Default::default() }.encode_to_vec()),
        ("PD/GetMinTS", GetMinTsRequest { header: header.clone() }.encode_to_vec()),
        ("PD/GetMembers", GetMembersRequest { header: header.clone() }.encode_to_vec()),
        ("PD/AllocID", AllocIdRequest { header: header.clone(), count: 3 }.encode_to_vec()),
        ("PD/GetStore", GetStoreRequest { header: header.clone(), store_id: 2 }.encode_to_vec()),
        ("PD/PutStore", PutStoreRequest { header: header.clone(), store: Some(store(2)) }.encode_to_vec()),
        (
            "PD/GetAllStores",
            GetAllStoresRequest { header: header.clone(), exclude_tombstone_stores: true }.encode_to_vec(),
        ),
        ("PD/StoreHeartbeat", StoreHeartbeatRequest { header: header.clone(), stats: Some(stats) }.encode_to_vec()),
        ("PD/RegionHeartbeat", beat.encode_to_vec()),
        (
            "PD/GetRegion",
            GetRegionRequest { header: header.clone(), region_key: key.clone(), ..Default::default() }.encode_to_vec(),
        ),
        (
            "PD/GetPrevRegion",
            GetRegionRequest { header: header.clone(), region_key: key.clone(), ..Default::default() }.encode_to_vec(),
        ),
        (
            "PD/GetRegionByID",
            GetRegionByIdRequest { header: header.clone(), region_id: 1, ..Default::default() }.encode_to_vec(),
        ),
        (
            "PD/ScanRegions",
            ScanRegionsRequest { header: header.clone(), start_key: key.clone(), limit: 3, ..Default::default() }
                .encode_to_vec(),
        ),
        (
            "PD/AskBatchSplit",
            AskBatchSplitRequest {
                header: header.clone(),
                region: Some(region.clone()),
                split_count: 1,
                ..Default::default()
            }
            .encode_to_vec(),
        ),
        ("PD/ReportBatchSplit", ReportBatchSplitRequest { header: header.clone(), regions: parts }.encode_to_vec()),
        (
            "PD/Bootstrap",
            BootstrapRequest {
                header: header.clone(),
                store: Some(store(1)),
                regions: vec![region],
                ..Default::default()
            }
            .encode_to_vec(),
        ),
        ("PD/UpdateGCSafePoint", UpdateGcSafePointRequest { header: header.clone(), safe_point: 7 }.encode_to_vec()),
        (
            "PD/UpdateServiceGCSafePoint",
            UpdateServiceGcSafePointRequest {
                header: header.clone(),
                service_id: "backup".into(),
                ttl: 60,
                safe_point: 9,
            }
            .encode_to_vec(),
        ),
        (
            "PD/QueryRegion",
            QueryRegionRequest {
                keys: vec![key.clone()],
                prev_keys: vec!["z".into()],
                ids: vec![1],
                ..Default::default()
            }
            .encode_to_vec(),
        ),
        (
            "PD/SetExternalTimestamp",
            SetExternalTimestampRequest { header: header.clone(), timestamp: 7 }.encode_to_vec(),
        ),
        ("PD/GetOperator", GetOperatorRequest { header, region_id: 1 }.encode_to_vec()),
        ("/etcdserverpb.KV/Range", RangeRequest { key: key.clone(), limit: 3, ..Default::default() }.encode_to_vec()),
        ("/etcdserverpb.KV/Txn", txn(&key).encode_to_vec()),
        ("/etcdserverpb.KV/Compact", CompactionRequest { revision: 2, physical: true }.encode_to_vec()),
        ("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest { id: 1, ttl: 5 }.encode_to_vec()),
        ("/etcdserverpb.Lease/LeaseKeepAlive", LeaseKeepAliveRequest { id: 1 }.encode_to_vec()),
        ("/etcdserverpb.Cluster/MemberList", MemberListRequest::default().encode_to_vec()),
        ("/grpc.health.v1.Health/Check", vec![10, 1, b'x']),
    ]
}

#[test]
#[ignore = "slow: make test-all PARTS=ci"]
fn whatever_is_called_there_is_an_answer_and_ids_and_time_go_on() {
    let runtime = Runtime::new().unwrap();
    let scheduler = runtime.block_on(TestScheduler::bootstrapped());
    let endpoint = Endpoint::from_shared(format!("http://{}", scheduler.address)).unwrap();
    let (channel, honest) =
        runtime.block_on(async { (proto::client::connect(endpoint).await.unwrap(), scheduler.client().await) });
    let next = || {
        runtime.block_on(async {
            let request = AllocIdRequest { header: header(), count: 1 };
            let id = honest.clone().alloc_id(request).await.unwrap().into_inner().id;
            let time = honest.clone().get_min_ts(GetMinTsRequest { header: header() }).await;
            let time = time.unwrap().into_inner().timestamp.unwrap();
            (id, (time.physical, time.logical))
        })
    };
    let last = std::cell::Cell::new(next());
    let methods: Vec<usize> = (0..calls().len()).collect();
    let outcome =
        fuzz::runner(600, file!()).run(&(prop::sample::select(methods), any::<Edits>()), |(method, edits)| {
            let (method, valid) = &calls()[method];
            let path = if method.starts_with('/') { (*method).to_owned() } else { format!("/pdpb.{method}") };
            // Errors are answers, too.
            drop(runtime.block_on(call(&mut channel.clone(), &path, &edits.of_encoded(valid))));
            let (before, now) = (last.replace(next()), last.get());
            prop_assert!(before.0 < now.0, "id {} after {}", now.0, before.0);
            prop_assert!(before.1 < now.1, "time {:?} after {:?}", now.1, before.1);
            Ok(())
        });
    outcome.unwrap_or_else(|failure| panic!("{failure}"));
    drop((channel, honest));
    runtime.block_on(scheduler.stop());
}
