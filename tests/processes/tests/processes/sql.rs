//! What a SQL layer asks of a store, by the names that TinySQL uses.

use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use client::Mode;
use coprocessor::datum::{Datum, decode, int_to_ordered};
use coprocessor::row;
use futures_util::TryStreamExt;
use prost::Message;
use proto::coprocessor::{KeyRange, Request, Response};
use proto::kvrpcpb::{GetRequest, Mutation, PrewriteRequest};
use proto::tikvpb::tikv_client::TikvClient;
use proto::tinykvpb::tinykv_client::TinyKvClient;
use proto::tinykvpb::{CheckTxnStatusRequest, CheckTxnStatusResponse};
use proto::tipb::{
    Aggregation, ColumnInfo, DagRequest, ExecType, Executor, Expr, ExprType, FieldType, SelectResponse, Selection,
    TableScan,
};
use storage::mvcc::Key;
use test_cluster::Cluster;
use test_cluster::limits::strict_bound;
use test_cluster::rpc::{Located, split_regions};
use test_cluster::wait::retry;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::{Channel, Endpoint};

const ROWS: i64 = 1000;
/// An integer in a table.
const INT: i32 = 8;
/// `<` of integers.
const LESS: i32 = 100;

fn table(kind: &[u8]) -> Vec<u8> {
    [b"t", &int_to_ordered(42)[..], kind].concat()
}

fn row_key(handle: i64) -> Bytes {
    [&table(b"_r")[..], &int_to_ordered(handle)].concat().into()
}

fn expr(tp: ExprType, val: impl Into<Bytes>) -> Expr {
    Expr { tp: tp as i32, val: val.into(), ..Default::default() }
}

/// `select count(*), sum(c) from t where c < 5`
fn plan() -> DagRequest {
    let column = expr(ExprType::ColumnRef, int_to_ordered(0).to_vec());
    let tbl_scan = TableScan {
        table_id: 42,
        columns: vec![ColumnInfo { column_id: 1, tp: INT, ..Default::default() }],
        ..Default::default()
    };
    let less = Expr {
        tp: ExprType::ScalarFunc as i32,
        sig: LESS,
        children: vec![column.clone(), expr(ExprType::Int64, int_to_ordered(5).to_vec())],
        field_type: Some(FieldType { tp: INT, ..Default::default() }),
        ..Default::default()
    };
    let call = |tp, of| Expr {
        tp: tp as i32,
        children: vec![of],
        field_type: Some(FieldType { tp: INT, ..Default::default() }),
        ..Default::default()
    };
    let agg_func =
        vec![call(ExprType::Count, expr(ExprType::Int64, int_to_ordered(1).to_vec())), call(ExprType::Sum, column)];
    let executor = |tp| Executor { tp: tp as i32, ..Default::default() };
    let executors = vec![
        Executor { tbl_scan: Some(tbl_scan), ..executor(ExecType::TypeTableScan) },
        Executor { selection: Some(Selection { conditions: vec![less] }), ..executor(ExecType::TypeSelection) },
        Executor {
            aggregation: Some(Aggregation { agg_func, ..Default::default() }),
            ..executor(ExecType::TypeAggregation)
        },
    ];
    DagRequest { executors, output_offsets: vec![0, 1], ..Default::default() }
}

/// A connection on which the store's service has its second name.
#[derive(Clone)]
struct Renamed(Channel);

impl Service<http::Request<Body>> for Renamed {
    type Response = <Channel as Service<http::Request<Body>>>::Response;
    type Error = <Channel as Service<http::Request<Body>>>::Error;
    type Future = <Channel as Service<http::Request<Body>>>::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Service::poll_ready(&mut self.0, cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let renamed = request.uri().to_string().replace("/tikvpb.Tikv/", "/tinykvpb.TinyKv/");
        *request.uri_mut() = renamed.parse().expect("a path");
        self.0.call(request)
    }
}

/// The leader of a region.
struct Store {
    located: Located,
    tikv: TikvClient<Renamed>,
    tinykv: TinyKvClient<Channel>,
}

impl Store {
    async fn of(cluster: &Cluster, key: &[u8]) -> Self {
        let located = cluster.locate(Key::new(key).encoded()).await;
        let endpoint = Endpoint::from_shared(format!("http://{}", located.address)).expect("an address");
        let channel = proto::client::connect(endpoint.timeout(strict_bound(10))).await.expect("the store answers");
        Self { located, tikv: TikvClient::new(Renamed(channel.clone())), tinykv: TinyKvClient::new(channel) }
    }

    async fn ask(&mut self, start_ts: u64) -> Response {
        self.send(103, plan().encode_to_vec(), start_ts).await
    }

    async fn send(&mut self, tp: i64, data: Vec<u8>, start_ts: u64) -> Response {
        let request = Request {
            context: Some(self.located.context()),
            tp,
            data: data.into(),
            ranges: vec![KeyRange { start: table(b"_r").into(), end: table(b"_s").into() }],
            start_ts,
        };
        self.tikv.coprocessor(request).await.expect("coprocessor").into_inner()
    }
}

/// Rows, and their sum, of an answer with one row.
fn figures(answer: &Response) -> (i64, i64) {
    assert_eq!((&answer.region_error, &answer.locked, &answer.other_error[..]), (&None, &None, ""));
    let answer = SelectResponse::decode(&answer.data[..]).expect("an answer to a plan");
    assert_eq!(answer.error, None);
    let mut row = &answer.chunks[0].rows_data[..];
    let (Datum::Int(count), Datum::Int(sum)) = (decode(&mut row).expect("a count"), decode(&mut row).expect("a sum"))
    else {
        panic!("{answer:?}")
    };
    (count, sum)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sum_is_gathered_from_all_regions_and_stops_at_a_lock() {
    let cluster = Cluster::start_with_stable_leaders().await;
    let client = cluster.client().await;
    let transactions = client.transactions();
    let mut txn = transactions.begin(Mode::OPTIMISTIC).await.expect("begin");
    for handle in 0..ROWS {
        txn.put(row_key(handle), row::write(vec![(1, Datum::Int(handle % 10))])).await.expect("put");
    }
    txn.commit().await.expect("commit");
    let cuts = [300, 800];
    let bounds = cuts.map(|handle| Key::new(&row_key(handle)).encoded().to_vec());
    retry("the regions to split", || split_regions(cluster.scheduler_addr(), &bounds)).await;

    // The secondary keys are committed in the background, and a query stops at a lock.
    let snapshot = transactions.snapshot().await.expect("a timestamp");
    client.maintenance().resolve_locks(.., snapshot.ts(), Duration::ZERO).await.expect("resolve the locks");
    let all: Vec<_> = snapshot.scan(..).try_collect().await.expect("scan");
    assert_eq!(all.len() as i64, ROWS);
    let now = snapshot.ts();
    let (mut count, mut sum) = (0, 0);
    for handle in [0, 300, 800] {
        let mut store = Store::of(&cluster, &row_key(handle)).await;
        let part = figures(&store.ask(now).await);
        (count, sum) = (count + part.0, sum + part.1);
    }
    assert_eq!((count, sum), (ROWS / 2, ROWS / 10 * (1 + 2 + 3 + 4)));

    a_lock_without_data(&mut Store::of(&cluster, &row_key(300)).await, now).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_with_a_field_that_the_store_lacks_is_refused() {
    let cluster = Cluster::start_with_stable_leaders().await;
    let client = cluster.client().await;
    let snapshot = client.transactions().snapshot().await.expect("a timestamp");
    // The client waits until the region's leader serves reads.
    snapshot.get(row_key(0)).await.expect("get");
    let mut store = Store::of(&cluster, &row_key(0)).await;
    let plan_with = |encoded: &[u8]| [&plan().encode_to_vec(), encoded].concat();
    for (tp, data, name) in [
        // executors { tbl_scan { primary_column_ids: 1 } }
        (103, b"\x12\x04\x12\x02\x20\x01".to_vec(), "TableScan.primary_column_ids"),
        // executors { tp: TypeTopN, topN { partition_by {} } }
        (103, plan_with(b"\x12\x06\x08\x04\x32\x02\x22\x00"), "TopN.partition_by"),
        (103, plan_with(b"\x98\x06\x01"), "unknown field 99 of DAGRequest"),
        // tp: TypeColumn, col_req { primary_column_ids: 1 }
        (104, b"\x08\x01\x32\x02\x38\x01".to_vec(), "AnalyzeColumnsReq.primary_column_ids"),
    ] {
        let response = store.send(tp, data, snapshot.ts()).await;
        assert!(response.other_error.contains(name) && response.data.is_empty(), "{name}: {response:?}");
    }
}

/// TinyKV numbers operations and the fields of a status in its own way.
async fn a_lock_without_data(store: &mut Store, now: u64) {
    const LOCK_IN_TINYKV: i32 = 3;
    let (key, context) = (row_key(300), Some(store.located.context()));
    let prewrite = PrewriteRequest {
        context: context.clone(),
        mutations: vec![Mutation { op: LOCK_IN_TINYKV, key: key.clone(), ..Default::default() }],
        primary_lock: key.clone(),
        start_version: now,
        lock_ttl: 1,
        ..Default::default()
    };
    let answer = store.tinykv.kv_prewrite(prewrite).await.expect("prewrite").into_inner();
    assert_eq!((answer.region_error, answer.errors), (None, Vec::new()));
    // What only locks is in nobody's way.
    assert_eq!(figures(&store.ask(now + 1).await).0, 250);

    let check = |lock_ts, current_ts| CheckTxnStatusRequest {
        context: context.clone(),
        primary_key: key.clone(),
        lock_ts,
        current_ts,
    };
    const TTL_EXPIRED: i32 = 1;
    const NO_LOCK: i32 = 2;
    for (start, action) in [(now, TTL_EXPIRED), (now - 1, NO_LOCK)] {
        let later = now + (10_000 << 18);
        let answer = store.tinykv.kv_check_txn_status(check(start, later)).await.expect("status").into_inner();
        assert_eq!(answer, CheckTxnStatusResponse { action, ..Default::default() });
    }
    let get = GetRequest { context, key, version: now, ..Default::default() };
    let value = store.tikv.kv_get(get).await.expect("get").into_inner().value;
    assert_eq!(value, row::write(vec![(1, Datum::Int(0))]));
}
