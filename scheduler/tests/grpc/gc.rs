//! PD's GC state calls over gRPC, as client-go sends them.

use std::time::Duration;

use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::kv_client::KvClient;
use proto::keyspace::NULL_ID;
use proto::pdpb::*;
use serde_json::{Value, json};

use crate::common::*;
use crate::keyspaces::{call, send, with_stores};

/// A cluster with the unified keyspace 1, and the keyspace 2 that has its own GC.
async fn with_keyspaces() -> TestScheduler {
    let (scheduler, _) = with_stores().await;
    for gc_type in ["unified", "keyspace_level"] {
        let keyspace = json!({ "name": gc_type, "config": { "gc_management_type": gc_type } });
        assert_eq!(call(&scheduler, "POST", "", keyspace).await.0, 200);
    }
    scheduler
}

fn scope(keyspace_id: u32) -> Option<KeyspaceScope> {
    Some(KeyspaceScope { keyspace_id })
}

async fn advance_txn(scheduler: &TestScheduler, keyspace_id: u32, target: u64) -> AdvanceTxnSafePointResponse {
    let request = AdvanceTxnSafePointRequest { header: header(), keyspace_scope: scope(keyspace_id), target };
    scheduler.client().await.advance_txn_safe_point(request).await.unwrap().into_inner()
}

async fn state(scheduler: &TestScheduler, request: GetGcStateRequest) -> GetGcStateResponse {
    scheduler.client().await.get_gc_state(request).await.unwrap().into_inner()
}

fn rejection(header: Option<ResponseHeader>) -> String {
    header.unwrap().error.expect("the request is rejected").message
}

#[tokio::test]
async fn txn_safe_points_can_be_read_under_their_etcd_keys() {
    let scheduler = with_keyspaces().await;
    assert_eq!(advance_txn(&scheduler, NULL_ID, 1).await.new_txn_safe_point, 1);
    assert_eq!(advance_txn(&scheduler, 2, 2).await.new_txn_safe_point, 2);
    assert!(rejection(advance_txn(&scheduler, 1, 3).await.header).contains("ErrGCOnInvalidKeyspace"));
    assert!(rejection(advance_txn(&scheduler, 2, u64::MAX).await.header).contains("in the future"));

    let mut etcd = KvClient::connect(format!("http://{}", scheduler.address)).await.unwrap();
    for (prefix, value) in
        [("", Some("1")), ("/keyspaces/tidb/2", Some("2")), ("/keyspaces/tidb/9", None), ("/a", None)]
    {
        let key = format!("{prefix}/tidb/store/gcworker/saved_safe_point");
        let found = etcd.range(RangeRequest { key: key.clone().into(), ..Default::default() }).await.unwrap();
        let found = found.into_inner().kvs.pop().map(|kv| (kv.key, kv.value));
        assert_eq!(found, value.map(|value| (key.into(), value.into())));
    }
}

#[tokio::test]
async fn barriers_are_listed_and_named_as_blockers() {
    let scheduler = with_keyspaces().await;
    let mut client = scheduler.client().await;
    let (barrier_id, ttl_seconds) = ("backup".to_owned(), i64::MAX);
    let own =
        SetGcBarrierRequest { header: header(), keyspace_scope: scope(2), barrier_id, barrier_ts: 5, ttl_seconds };
    let own = client.set_gc_barrier(own).await.unwrap().into_inner().new_barrier_info.unwrap();
    let global = SetGlobalGcBarrierRequest { header: header(), barrier_id: "all".into(), barrier_ts: 7, ttl_seconds };
    let global = client.set_global_gc_barrier(global).await.unwrap().into_inner().new_barrier_info.unwrap();
    let blocked = advance_txn(&scheduler, 2, 9).await;
    assert_eq!((blocked.new_txn_safe_point, &*blocked.blocker_description), (5, "GC barrier backup at timestamp 5"));

    let request =
        GetGcStateRequest { keyspace_scope: scope(2), include_global_gc_barriers: true, ..Default::default() };
    let seen = state(&scheduler, request).await;
    let expected = GcState {
        keyspace_scope: scope(2),
        is_keyspace_level_gc: true,
        txn_safe_point: 5,
        gc_safe_point: 0,
        gc_barriers: vec![own.clone()],
    };
    assert_eq!(seen.gc_state.as_ref(), Some(&expected), "gc_worker is no barrier");
    let all = client.get_all_keyspaces_gc_states(GetAllKeyspacesGcStatesRequest::default()).await.unwrap().into_inner();
    assert_eq!(Vec::from_iter(all.gc_states.iter().map(|state| state.keyspace_scope)), [NULL_ID, 1, 2].map(scope));
    assert_eq!((&all.gc_states[2], &all.global_gc_barriers), (&expected, &vec![global.clone()]));
    assert_eq!(seen.global_gc_barriers.unwrap().barriers, all.global_gc_barriers);

    let delete = DeleteGcBarrierRequest { header: header(), keyspace_scope: scope(2), barrier_id: "backup".into() };
    assert_eq!(client.delete_gc_barrier(delete).await.unwrap().into_inner().deleted_barrier_info, Some(own));
    assert_eq!(advance_txn(&scheduler, 2, 9).await.new_txn_safe_point, 7);
    let delete = DeleteGlobalGcBarrierRequest { header: header(), barrier_id: "all".into() };
    assert_eq!(client.delete_global_gc_barrier(delete).await.unwrap().into_inner().deleted_barrier_info, Some(global));
    let advance = AdvanceGcSafePointRequest { header: header(), keyspace_scope: scope(2), target: 6 };
    assert_eq!(client.advance_gc_safe_point(advance).await.unwrap().into_inner().new_gc_safe_point, 6);
}

#[tokio::test]
async fn an_application_sees_its_safe_point_before_the_stores_apply_it() {
    let scheduler = with_keyspaces().await;
    let client = scheduler.scheduler_client().await;
    assert_eq!(client.update_gc_safe_point(100).await.unwrap(), 100);
    assert_eq!(client.get_gc_safe_point().await.unwrap(), 100);
    let page: Value =
        serde_json::from_str(&send(&scheduler, "GET", "/pd/api/v1/gc/safepoint", "", "").await.1).unwrap();
    assert_eq!(page["gc_safe_point"], 100);
    assert_eq!(client.get_gc_state().await.unwrap().gc_barriers[0].barrier_id, "gc_worker", "for the released ctl");

    let caller_component = proto::GC_CALLER_COMPONENT.to_owned();
    let request = GetGcStateRequest {
        header: Some(RequestHeader { caller_component, ..Default::default() }),
        ..Default::default()
    };
    let for_stores = state(&scheduler, request).await.gc_state.unwrap();
    assert_eq!((for_stores.gc_safe_point, for_stores.txn_safe_point), (0, 100));
}

#[tokio::test]
async fn the_v2_calls_reach_a_keyspace() {
    let scheduler = with_keyspaces().await;
    let mut client = scheduler.client().await;
    let service_id = "cdc".into();
    let hold =
        UpdateServiceSafePointV2Request { keyspace_id: 2, service_id, safe_point: 5, ttl: 60, ..Default::default() };
    assert_eq!(client.update_service_safe_point_v2(hold).await.unwrap().into_inner().min_safe_point, 0);
    let update = UpdateGcSafePointV2Request { keyspace_id: 2, safe_point: 9, ..Default::default() };
    assert_eq!(client.update_gc_safe_point_v2(update.clone()).await.unwrap().into_inner().new_safe_point, 5);
    assert_eq!(scheduler.scheduler_client().await.get_gc_safe_point().await.unwrap(), 0);
    let v3 = UpdateGcSafePointV2Request { keyspace_identity: "identity".into(), ..update };
    assert!(rejection(client.update_gc_safe_point_v2(v3).await.unwrap().into_inner().header).contains("API V3"));
}

#[tokio::test]
async fn our_client_holds_gc_back_in_its_own_keyspace() {
    let scheduler = with_keyspaces().await;
    let client = client::Client::connect_with(vec![scheduler.address.clone()], BOUND, logger()).await.unwrap();
    let (unified, minute) = (client.in_keyspace_id(Some(1)).maintenance(), Duration::from_secs(60));
    unified.hold("feed", 0, minute).await.unwrap();
    client.scheduler().set_gc_barrier(Some(1), "operator", 40, minute).await.unwrap();
    assert_eq!(client.scheduler().update_gc_safe_point(100).await.unwrap(), 100);
    let collection = unified.collect_garbage(100, Duration::ZERO).await.unwrap();
    assert_eq!((collection.safe_point, collection.held_back_by.as_deref()), (0, Some("feed")));

    unified.release("feed").await.unwrap();
    assert!(unified.hold("feed", 39, minute).await.unwrap_err().to_string().contains("below the GC safe point 40"));
    let listed = client.scheduler().list_safe_points().await.unwrap();
    let listed = Vec::from_iter(listed.iter().map(|it| (it.keyspace, it.is_unified, it.safe_point, it.target)));
    assert_eq!(listed, [(None, false, 0, 100), (Some(1), true, 0, 40), (Some(2), false, 0, 0)]);
}
