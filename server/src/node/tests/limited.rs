//! What a certificate that is limited to keyspaces allows, on stores and on the scheduler.

use futures_util::{StreamExt, TryStreamExt, stream};
use prost::Message;
use proto::cdcpb::ChangeDataRequest;
use proto::cdcpb::change_data_request::KvApi;
use proto::codec::{Codec, Incoming, Outgoing};
use proto::keyspacepb::{LoadKeyspaceByIdRequest, LoadKeyspaceRequest};
use proto::kvrpcpb::{RawGetRequest, RawGetResponse, RawPutRequest, UnsafeDestroyRangeRequest};
use proto::pdpb::*;
use proto::tikvpb::BatchCommandsRequest;
use proto::tikvpb::batch_commands_request::{Request as BatchEntry, request::Cmd};
use tonic::{Code, Status};

use super::*;

/// A message as it is on the wire.
struct Encoded(Bytes);

impl Outgoing for Encoded {
    fn write(&self, buffer: &mut tonic::codec::EncodeBuf<'_>) {
        bytes::BufMut::put_slice(buffer, &self.0);
    }
}

impl Incoming for Encoded {
    fn read(bytes: Bytes) -> Result<Self, Status> {
        Ok(Self(bytes))
    }
}

/// Calls a method of any kind with one message, optionally forwarded to `target`. Returns the first response.
async fn call_via(channel: &Channel, target: &str, path: &str, message: impl Message) -> Result<Bytes, Status> {
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await.unwrap();
    // A client keeps its side of a stream open, so the server has to end the call.
    let is_stream = ["BatchCommands", "EventFeed", "QueryRegion"].iter().any(|method| path.ends_with(method));
    let messages = stream::iter([Encoded(message.encode_to_vec().into())]);
    let mut request = tonic::Request::new(messages.chain(stream::pending().take(usize::from(is_stream))));
    request.metadata_mut().insert(proto::FORWARDED_HOST, target.parse().unwrap());
    let first = async {
        let responses = client.streaming(request, path.parse().unwrap(), Codec::<Encoded, Encoded>::default()).await?;
        Ok(responses.into_inner().message().await?.expect("a response or an error").0)
    };
    tokio::time::timeout(PATIENCE, first).await.expect("the server responds")
}

async fn call(channel: &Channel, path: &str, message: impl Message) -> Result<Bytes, Status> {
    call_via(channel, "", path, message).await
}

#[track_caller]
fn assert_denied(result: Result<Bytes, Status>) {
    let status = result.expect_err("the call is denied");
    assert!(status.code() == Code::PermissionDenied && status.message().contains("limited to"), "{status}");
}

const SHOP: &str = "keyspace-shop";

/// A cluster with a certificate for "shop", and a secret key in "bank", where it is also a region boundary.
async fn start(shop_config: &[(&str, &str)]) -> (Cluster, u32, u32) {
    let cluster = Cluster::start().await;
    let (shop, bank) = (cluster.create("shop", shop_config).await, cluster.create("bank", &[]).await);
    make::make_for_keyspaces(cluster.directory.path(), &["shop"], 1).unwrap();
    cluster.admin.in_keyspace_id(Some(bank)).raw().put("secret", "secret").await.unwrap();
    cluster.split(prefixed(Mode::Txn, bank, "secret"), Some(bank)).await;
    (cluster, shop, bank)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_client_can_do_everything_in_its_keyspace() {
    let (cluster, ..) = start(&[]).await;
    let endpoints = Endpoints::new(vec![cluster.scheduler.clone()], security(cluster.directory.path(), SHOP));
    let client = Client::connect_with(endpoints, PATIENCE, log()).await.unwrap();
    let shop = client.in_keyspace("shop").await.unwrap();
    let mut feed = shop.changes(.., shop.transactions().snapshot().await.unwrap().ts(), false);
    let large = Bytes::from(vec![7; 1 << 20]);
    shop.raw().put("k", large.clone()).await.unwrap();
    let pairs: Vec<_> = shop.raw().scan_backwards(..).try_collect().await.unwrap();
    assert!(pairs == [("k".into(), large)]);
    commit(&shop, "t").await;
    assert_eq!((txn_keys(&shop).await, changed_keys(&shop, &mut feed).await), (vec!["t".into()], vec!["t".into()]));
    shop.maintenance().hold("backup", shop.transactions().snapshot().await.unwrap().ts(), PATIENCE).await.unwrap();

    assert!(client.in_keyspace("bank").await.err().unwrap().to_string().contains("limited to"));
    let v1 = tokio::time::timeout(PATIENCE / 2, client.raw().get("k")).await.expect("it is not retried");
    assert!(v1.unwrap_err().to_string().contains("limited to"));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_names_of_other_scopes_barriers_are_hidden() {
    let (cluster, shop, bank) = start(&[("gc_management_type", "keyspace_level")]).await;
    make::make_for_keyspaces(cluster.directory.path(), &["bank"], 1).unwrap();
    let header =
        |caller: &str| Some(RequestHeader { cluster_id: 7, caller_component: caller.into(), ..Default::default() });
    let scope = |keyspace_id| Some(KeyspaceScope { keyspace_id });
    let now = async || cluster.admin.transactions().snapshot().await.unwrap().ts();
    let (barrier_ts, later) = (now().await, now().await);
    cluster.admin.maintenance().hold("secret", barrier_ts, PATIENCE).await.unwrap();
    let global =
        SetGlobalGcBarrierRequest { header: header(""), barrier_id: "secret".into(), barrier_ts, ttl_seconds: 600 };
    call(&cluster.channel("client", &cluster.scheduler).await, "/pdpb.PD/SetGlobalGCBarrier", global).await.unwrap();

    let state = |id, caller: &str, include_global_gc_barriers| GetGcStateRequest {
        header: header(caller),
        keyspace_scope: scope(id),
        include_global_gc_barriers,
        ..Default::default()
    };
    let advance = AdvanceTxnSafePointRequest { header: header(""), keyspace_scope: scope(shop), target: later };
    let service = UpdateServiceSafePointV2Request {
        header: header(""),
        keyspace_id: shop,
        service_id: "gc_worker".into(),
        safe_point: later,
        ttl: i64::MAX,
        ..Default::default()
    };
    for (for_shop, for_bank, is_limited) in [("client", "client", false), (SHOP, "keyspace-bank", true)] {
        let own_gc = &cluster.channel(for_shop, &cluster.scheduler).await;
        let unified = &cluster.channel(for_bank, &cluster.scheduler).await;
        for response in [
            call(unified, "/pdpb.PD/GetGCState", state(bank, "", false)).await,
            call(own_gc, "/pdpb.PD/GetGCState", state(shop, "", true)).await,
            call(own_gc, "/pdpb.PD/GetGCState", state(shop, proto::GC_CALLER_COMPONENT, false)).await,
            call(own_gc, "/pdpb.PD/AdvanceTxnSafePoint", advance.clone()).await,
            call(own_gc, "/pdpb.PD/UpdateServiceSafePointV2", service.clone()).await,
        ] {
            let text = response.unwrap().escape_ascii().to_string();
            assert_eq!((text.contains("secret"), text.contains("(hidden)")), (!is_limited, is_limited), "{text}");
        }
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_denies_everything_outside_the_keyspaces() {
    const GET: &str = "/tikvpb.Tikv/RawGet";
    const BATCH: &str = "/tikvpb.Tikv/BatchCommands";
    let (cluster, shop, bank) = start(&[]).await;
    let get_in = async |id| {
        let key = prefixed(Mode::Raw, id, "secret");
        let (context, leader) = cluster.locate(&key).await;
        (RawGetRequest { context: Some(context), key, ..Default::default() }, leader)
    };
    let batch = |cmd| BatchCommandsRequest {
        requests: vec![BatchEntry { cmd: Some(cmd) }],
        request_ids: vec![1],
        ..Default::default()
    };
    let ((own, own_leader), (foreign, leader)) = (get_in(shop).await, get_in(bank).await);
    let (limited, unlimited) = (cluster.channel(SHOP, &leader).await, cluster.channel("client", &leader).await);
    let read = |response| RawGetResponse::decode(response).unwrap();
    assert_eq!(read(call(&unlimited, GET, foreign.clone()).await.unwrap()).value, "secret");

    // Directly, and through every store, which would forward with its own certificate.
    let (context, own_context) = (foreign.context.clone().unwrap(), own.context.clone().unwrap());
    let v1 = RawGetRequest { context: Some(Context { api_version: 0, ..own_context.clone() }), ..own.clone() };
    let put = RawPutRequest { context: Some(context.clone()), key: foreign.key.clone(), ..Default::default() };
    let proxies = cluster.stores.iter().map(|store| (store.addr().to_string(), leader.as_str()));
    for (address, target) in proxies.chain([(leader.clone(), "")]) {
        let channel = cluster.channel(SHOP, &address).await;
        assert_denied(call_via(&channel, target, GET, foreign.clone()).await);
        assert_denied(call_via(&channel, target, GET, v1.clone()).await);
        assert_denied(call_via(&channel, target, BATCH, batch(Cmd::RawPut(put.clone()))).await);
        // A store forwards only to stores that it has heard of.
        let allowed = eventually(async || call_via(&channel, &own_leader, GET, own.clone()).await).await;
        assert!(read(allowed).not_found);
        call_via(&channel, &own_leader, BATCH, batch(Cmd::RawGet(own.clone()))).await.unwrap();
    }
    assert_eq!(read(call(&unlimited, GET, foreign.clone()).await.unwrap()).value, "secret");

    // A write id repeats its command's member without a context, which no other member may do.
    let own_put =
        Cmd::RawPut(RawPutRequest { context: own.context.clone(), key: own.key.clone(), ..Default::default() });
    let followed_by = |cmd| {
        let entry = [own_put.clone(), cmd].map(|cmd| BatchEntry { cmd: Some(cmd) }.encode_to_vec()).concat();
        proto::Extended { base: entry, extra: BatchCommandsRequest { request_ids: vec![1], ..Default::default() } }
    };
    call(&limited, BATCH, followed_by(Cmd::RawPut(Default::default()))).await.unwrap();
    assert_denied(call(&limited, BATCH, followed_by(Cmd::RawDelete(Default::default()))).await);
    assert_denied(call(&limited, BATCH, followed_by(Cmd::RawPut(put))).await);

    // The caller's own mark on another keyspace's region passes the guard, and reveals nothing.
    let (region, region_leader) = cluster.locate(&prefixed(Mode::Txn, bank, "secret")).await;
    let forged = Context { region_epoch: own_context.region_epoch, ..region.clone() };
    let at_region = cluster.channel(SHOP, &region_leader).await;
    let error = read(call(&at_region, GET, RawGetRequest { context: Some(forged), ..own.clone() }).await.unwrap());
    assert_eq!(error.region_error.unwrap().epoch_not_match.unwrap().current_regions, []);
    let feed = |region_epoch, kv_api: KvApi| ChangeDataRequest {
        region_id: region.region_id,
        region_epoch,
        kv_api: kv_api as i32,
        ..Default::default()
    };
    const FEED: &str = "/cdcpb.ChangeData/EventFeed";
    let event = call(&at_region, FEED, feed(own_context.region_epoch, KvApi::TxnKv)).await.unwrap();
    let event = format!("{:?}", proto::cdcpb::ChangeDataEvent::decode(event).unwrap());
    assert!(event.contains("current_regions: []"), "{event}");
    assert_denied(call(&at_region, FEED, feed(region.region_epoch, KvApi::TxnKv)).await);
    assert_denied(call(&at_region, FEED, feed(own_context.region_epoch, KvApi::TiDb)).await);

    const DESTROY: &str = "/tikvpb.Tikv/UnsafeDestroyRange";
    let destroy = |context, id| UnsafeDestroyRangeRequest {
        context,
        start_key: prefixed(Mode::Txn, id, ""),
        end_key: prefixed(Mode::Txn, id + 1, ""),
    };
    assert_eq!(call(&limited, DESTROY, destroy(own.context.clone(), shop)).await.unwrap(), "");
    assert_denied(call(&limited, DESTROY, destroy(own.context.clone(), bank)).await);
    assert_denied(call(&limited, DESTROY, destroy(None, shop)).await);
    for path in ["/tinykvpb.TinyKv/KvGet", "/tikvpb.Tikv/SplitRegion", "/tikvpb.Tikv/Raft"] {
        assert_denied(call(&limited, path, own.clone()).await);
    }
    let import = call(&unlimited, "/import_sstpb.ImportSST/SwitchMode", ()).await.unwrap_err();
    assert!(import.code() == Code::Unimplemented && import.message().contains("ImportSST/SwitchMode is not supported"));
    let status_port = cluster.stores[0].status_addr().unwrap().to_string();
    assert_eq!(cluster.get(SHOP, &status_port, "/status").await.0, 403);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_scheduler_denies_what_a_client_of_the_keyspaces_does_not_need() {
    let (cluster, shop, bank) = start(&[("gc_management_type", "keyspace_level")]).await;
    make::make_for_keyspaces(cluster.directory.path(), &["bank"], 1).unwrap();
    let limited = &cluster.channel(SHOP, &cluster.scheduler).await;
    let header = || Some(RequestHeader { cluster_id: 7, ..Default::default() });
    let scope = |keyspace_id| Some(KeyspaceScope { keyspace_id });
    let barrier = |id| SetGcBarrierRequest {
        header: header(),
        keyspace_scope: scope(id),
        barrier_id: "b".into(),
        barrier_ts: 1,
        ttl_seconds: 60,
    };
    let etcd_read = |key: String| proto::etcdserverpb::RangeRequest { key: key.into(), ..Default::default() };
    for (id, name) in [(shop, "shop"), (bank, "bank")] {
        let (start_key, end_key) = Mode::Txn.bounds(id);
        let region_id = cluster.locate(&Mode::Txn.prefix(id)).await.0.region_id;
        let get = GetRegionRequest { header: header(), region_key: start_key.clone(), ..Default::default() };
        let by_id = GetRegionByIdRequest { header: header(), region_id, ..Default::default() };
        let query = QueryRegionRequest { header: header(), keys: vec![start_key.clone()], ..Default::default() };
        let ranges = vec![KeyRange { start_key: start_key.clone(), end_key: end_key.clone() }];
        let batch_scan = BatchScanRegionsRequest { header: header(), ranges, ..Default::default() };
        let scan = ScanRegionsRequest { header: header(), start_key, end_key, ..Default::default() };
        let load = LoadKeyspaceRequest { header: header(), name: name.to_owned(), ..Default::default() };
        let load_id = LoadKeyspaceByIdRequest { header: header(), id, ..Default::default() };
        let state = GetGcStateRequest { header: header(), keyspace_scope: scope(id), ..Default::default() };
        let update = UpdateGcSafePointV2Request { header: header(), keyspace_id: id, ..Default::default() };
        let saved = etcd_read(format!("/keyspaces/tidb/{id}/tidb/store/gcworker/saved_safe_point"));
        for (number, result) in [
            call(limited, "/pdpb.PD/GetRegion", get).await,
            call(limited, "/pdpb.PD/GetRegionByID", by_id).await,
            call(limited, "/pdpb.PD/QueryRegion", query).await,
            call(limited, "/pdpb.PD/BatchScanRegions", batch_scan).await,
            call(limited, "/pdpb.PD/ScanRegions", scan).await,
            call(limited, "/keyspacepb.Keyspace/LoadKeyspace", load).await,
            call(limited, "/keyspacepb.Keyspace/LoadKeyspaceByID", load_id).await,
            call(limited, "/pdpb.PD/GetGCState", state).await,
            call(limited, "/pdpb.PD/SetGCBarrier", barrier(id)).await,
            call(limited, "/pdpb.PD/UpdateGCSafePointV2", update).await,
            call(limited, "/etcdserverpb.KV/Range", saved).await,
        ]
        .into_iter()
        .enumerate()
        {
            let expected = (id == bank).then_some(Code::PermissionDenied);
            assert_eq!(result.as_ref().err().map(Status::code), expected, "call {number} for {name}: {result:?}");
        }
    }

    let (start_key, end_key) = (Mode::Txn.bounds(shop).0, Mode::Txn.bounds(bank).1);
    let into_bank = ScanRegionsRequest { header: header(), start_key, end_key, ..Default::default() };
    assert_denied(call(limited, "/pdpb.PD/ScanRegions", into_bank).await);
    let only_header = || GetRegionRequest { header: header(), ..Default::default() };
    for path in [
        "/pdpb.PD/GetRegion",
        "/schedulerpb.Scheduler/GetRegion",
        "/pdpb.PD/GetGCState",
        "/pdpb.PD/UpdateGCSafePoint",
        "/pdpb.PD/UpdateServiceGCSafePoint",
        "/pdpb.PD/SetGlobalGCBarrier",
        "/pdpb.PD/GetAllKeyspacesGCStates",
        "/pdpb.PD/GetOperator",
        "/keyspacepb.Keyspace/GetAllKeyspaces",
        "/etcdserverpb.KV/Put",
    ] {
        assert_denied(call(limited, path, only_header()).await);
    }
    let host_mapping = etcd_read("/client/url-mapping".to_owned());
    call(limited, "/etcdserverpb.KV/Range", host_mapping.clone()).await.unwrap();
    let onwards = proto::etcdserverpb::RangeRequest { range_end: "\0".into(), ..host_mapping };
    assert_denied(call(limited, "/etcdserverpb.KV/Range", onwards).await);
    assert_denied(call(limited, "/etcdserverpb.KV/Range", etcd_read("/other".to_owned())).await);
    // "bank" has unified GC, so its barrier would be the cluster's.
    let unified = cluster.channel("keyspace-bank", &cluster.scheduler).await;
    assert_denied(call(&unified, "/pdpb.PD/SetGCBarrier", barrier(bank)).await);
    for (certificate, status) in [("client", 200), (SHOP, 403)] {
        assert_eq!(cluster.get(certificate, &cluster.scheduler, "/").await.0, status);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_client_reaches_only_the_etcd_keys_of_its_own_backups() {
    use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, TxnRequest};
    use proto::{BACKUP_RECORD_PREFIX, RANGE_DELETION_PREFIX, RESTORE_MARKER_PREFIX};
    const RANGE: &str = "/etcdserverpb.KV/Range";
    const PUT: &str = "/etcdserverpb.KV/Put";
    let (cluster, shop, bank) = start(&[]).await;
    let (limited, admin) = (&cluster.channel(SHOP, &cluster.scheduler).await, cluster.admin.scheduler());

    let read = |key: Bytes| RangeRequest { key, ..Default::default() };
    let deletion = |scope: &str| Bytes::from(format!("{RANGE_DELETION_PREFIX}{scope}"));
    let own = deletion(&shop.to_string());
    admin.etcd_put(own.clone(), "announced".into()).await.unwrap();
    let found = RangeResponse::decode(call(limited, RANGE, read(own.clone())).await.unwrap()).unwrap();
    assert_eq!(found.kvs[0].value, "announced");
    let other_ids = [bank.to_string(), "999".into(), format!("0{shop}"), format!("+{shop}"), format!("{shop}/")];
    for scope in other_ids.iter().map(String::as_str).chain(["v1", ""]) {
        assert_denied(call(limited, RANGE, read(deletion(scope))).await);
        assert_denied(call(limited, RANGE, read(deletion(&format!("ranges/{scope}")))).await);
    }
    let in_shop = cluster.admin.in_keyspace_id(Some(shop));
    commit(&in_shop, "t").await;
    in_shop.maintenance().destroy_range(..).await.unwrap();
    let ranges = call(limited, RANGE, read(deletion(&format!("ranges/{shop}")))).await.unwrap();
    assert_eq!(RangeResponse::decode(ranges).unwrap().kvs.len(), 1);
    assert_denied(call(limited, RANGE, RangeRequest { range_end: "\0".into(), ..read(own.clone()) }).await);
    let watch = proto::meta_storagepb::WatchRequest { key: own.clone(), ..Default::default() };
    assert_denied(call(limited, "/meta_storagepb.MetaStorage/Watch", watch).await);

    let record = |suffix: &str| PutRequest {
        key: format!("{BACKUP_RECORD_PREFIX}{suffix}").into(),
        value: "1700000000".into(),
        ..Default::default()
    };
    let [scheduled, manual] = ["scheduled", "manual"].map(|kind| record(&format!("{kind}/keyspace/{shop}")));
    let longest = PutRequest { value: format!("{:020}", 1_700_000_000).into(), ..manual };
    for allowed in [&scheduled, &longest] {
        call(limited, PUT, allowed.clone()).await.unwrap();
        assert_eq!(admin.etcd_get(allowed.key.clone()).await.unwrap(), Some(allowed.value.clone()));
    }
    let pruning = |scope: &str| PutRequest { value: "failed s3://b".into(), ..record(&format!("pruning/{scope}")) };
    for (scope, is_own) in
        [(format!("keyspace/{shop}"), true), (format!("keyspace/{bank}"), false), ("v1".into(), false)]
    {
        let delete = DeleteRangeRequest { key: pruning(&scope).key, ..Default::default() };
        let all = DeleteRangeRequest { range_end: "\0".into(), ..delete.clone() };
        assert_eq!(call(limited, PUT, pruning(&scope)).await.is_ok(), is_own);
        assert_eq!(call(limited, RANGE, read(delete.key.clone())).await.is_ok(), is_own);
        assert_eq!(call(limited, "/etcdserverpb.KV/DeleteRange", delete).await.is_ok(), is_own);
        assert_denied(call(limited, "/etcdserverpb.KV/DeleteRange", all).await);
    }
    let mut denied = vec![
        PutRequest { value: format!("failed {:201}", "").into(), ..pruning(&format!("keyspace/{shop}")) },
        PutRequest { lease: 1, ..scheduled.clone() },
        PutRequest { prev_kv: true, ..scheduled.clone() },
        PutRequest { ignore_lease: true, ..scheduled.clone() },
        PutRequest { ignore_value: true, ..scheduled.clone() },
        PutRequest { key: own, ..scheduled.clone() },
        PutRequest { key: format!("{RESTORE_MARKER_PREFIX}{shop}").into(), ..scheduled.clone() },
    ];
    let values = ["", "-1", "now", "000000000000000000001", "18446744073709551615"];
    denied.extend(values.map(|value| PutRequest { value: value.into(), ..scheduled.clone() }));
    denied.extend(["scheduled/cluster", "manual/v1", &format!("hourly/keyspace/{shop}")].map(record));
    denied.extend(other_ids.iter().map(|id| record(&format!("scheduled/keyspace/{id}"))));
    let before = admin.etcd_snapshot().await.unwrap();
    for request in denied {
        assert_denied(call(limited, PUT, request).await);
    }
    assert_denied(call(limited, RANGE, read(scheduled.key.clone())).await);
    let delete = DeleteRangeRequest { key: scheduled.key, ..Default::default() };
    assert_denied(call(limited, "/etcdserverpb.KV/DeleteRange", delete).await);
    assert_denied(call(limited, "/etcdserverpb.KV/Txn", TxnRequest::default()).await);
    assert_eq!(admin.etcd_snapshot().await.unwrap(), before);
    cluster.stop().await;
}
