//! A keyspace that the scheduler knows only from the marks of its regions.

use futures_util::{StreamExt, stream};
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{GetGcStateRequest, KeyspaceScope, RegionHeartbeatRequest, RequestHeader};
use tonic::Code;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_call_for_a_keyspace_that_has_lost_its_name_can_be_retried() {
    const ID: u32 = 9;
    let cluster = Cluster::start().await;
    cluster.create("bank", &[]).await;
    make::make_for_keyspaces(cluster.directory.path(), &["shop"], 1).unwrap();
    let scheduler = cluster.admin.scheduler();
    // The scheduler meets a mark without a record, as it does after a recovery.
    let (start_key, end_key) = Mode::Txn.bounds(ID);
    let found = eventually(async || scheduler.get_region(&start_key).await.unwrap().ok_or("no region")).await;
    let mut region = proto::metapb::Region { start_key, end_key, ..found.region.unwrap() };
    region.region_epoch.as_mut().unwrap().version = proto::EpochVersion::new(100).with_keyspace(ID).get();
    let header = Some(RequestHeader { cluster_id: scheduler.cluster_id(), ..Default::default() });
    let (leader, region) = (Some(region.peers[0]), Some(region));
    let heartbeat = RegionHeartbeatRequest { header: header.clone(), region, leader, term: 100, ..Default::default() };
    let mut store = PdClient::new(cluster.channel("store", &cluster.scheduler).await);
    let _responses = store.region_heartbeat(stream::iter([heartbeat]).chain(stream::pending())).await.unwrap();
    eventually(async || scheduler.txn_safe_point(Some(ID)).await).await;

    let keyspace_scope = Some(KeyspaceScope { keyspace_id: ID });
    let request = GetGcStateRequest { header, keyspace_scope, ..Default::default() };
    let limited = cluster.channel("keyspace-shop", &cluster.scheduler).await;
    let status = PdClient::new(limited).get_gc_state(request).await.unwrap_err();
    assert!(status.code() == Code::Unavailable && status.message().contains("keyspace restore 9"), "{status}");
    cluster.stop().await;
}
