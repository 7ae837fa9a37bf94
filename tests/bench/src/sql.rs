//! What a store's part of a query costs, on one thread, over RocksDB, without a network: `make bench-sql`.
//!
//! A million rows of about 100 bytes, compacted and in the cache. The processor time of the thread counts, and the best round of three: what disturbs one
//! makes it slower, never faster.
//!
//! Environment: `ROWS` (1000000).

use std::time::Duration;

use bytes::Bytes;
use coprocessor::datum::{Datum, encode_ordered, int_to_ordered};
use coprocessor::{Dag, row};
use prost::Message;
use proto::coprocessor::{KeyRange, Request};
use proto::kvrpcpb::{CommitRequest, Context, GetRequest, Mutation, PrewriteRequest};
use proto::tipb::{
    Aggregation, ByItem, ColumnInfo, DagRequest, ExecType, Executor, Expr, ExprType, FieldType, IndexScan,
    SelectResponse, Selection, TableScan, TopN,
};
use storage::mvcc::Key;
use storage::raw::{Limits, Unlimited};
use storage::txn::TxnStore;
use storage::{Cf, Cursor, Reader, RocksEngine, RocksOptions, Standalone};

use crate::common::report::{Goal, Report};
use crate::common::{servers, settings};

/// Rows of a transaction while the table is filled.
const BATCH: i64 = 1000;
const ROUNDS: usize = 3;
const LOOKUPS: i64 = 20_000;
/// Rows of one request, when an index has named many.
const TOGETHER: usize = 100;
/// MySQL's numbers of types and of `<` for integers.
const INT: i32 = 8;
const TEXT: i32 = 253;
const LESS: i32 = 100;
/// Later than all that is written.
const NOW: u64 = 1 << 60;

type Store = TxnStore<Standalone<RocksEngine>>;

pub async fn run() -> Result<(), Box<dyn std::error::Error>> {
    let rows: i64 = settings::variable("ROWS", 1_000_000);
    let folder = tempfile::tempdir_in(servers::parent())?;
    let engine = RocksEngine::open(folder.path(), RocksOptions { block_cache_bytes: 1 << 30, ..RocksOptions::kv() })?;
    let store = TxnStore::new(Standalone::new(engine.clone()), Limits::default());
    fill(&store, rows).await;
    engine.flush()?;
    Cf::ALL.into_iter().try_for_each(|cf| engine.compact(cf))?;
    let plans = queries().map(|(name, rest)| (name, plan([vec![table_scan()], rest].concat())));
    let (mut walk, mut best) = (Duration::MAX, plans.each_ref().map(|_| Duration::MAX));
    for _ in 0..=ROUNDS {
        walk = walk.min(walk_over_rows(&engine)?);
        for ((_, plan), best) in plans.iter().zip(&mut best) {
            let begin = processor_time()?;
            ask(&store, plan, vec![range(b"_r", &[], &[0xff])]).await;
            *best = (processor_time()? - begin).min(*best);
        }
    }
    let mut report = Report::default();
    let times = plans.iter().map(|(name, _)| *name).zip(best);
    for (name, time) in [("baseline: RocksDB iteration", walk)].into_iter().chain(times) {
        report.push(name, rows as f64 / time.as_secs_f64() / 1e6, "M rows/s", Goal::None);
    }
    compare_lookups(&mut report, &store, rows).await?;
    report.finish("sql");
    Ok(())
}

/// What no query can do without.
fn walk_over_rows(engine: &RocksEngine) -> Result<Duration, Box<dyn std::error::Error>> {
    let begin = processor_time()?;
    let mut cursor = engine.cursor(Cf::Write, Some(&Key::bound(&table_key(b"_r", &[]))), None)?;
    cursor.seek_to_first();
    while cursor.valid() {
        std::hint::black_box((cursor.key(), cursor.value()));
        cursor.next();
    }
    cursor.status()?;
    Ok(processor_time()? - begin)
}

/// Processor time of this thread so far.
fn processor_time() -> Result<Duration, std::io::Error> {
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat")?;
    let nanos = stat.split(' ').next().and_then(|nanos| nanos.parse().ok());
    nanos.map(Duration::from_nanos).ok_or_else(|| std::io::Error::other("the kernel does not report CPU time"))
}

fn table_key(kind: &[u8], rest: &[u8]) -> Vec<u8> {
    [b"t", &int_to_ordered(1)[..], kind, rest].concat()
}

fn range(kind: &[u8], start: &[u8], end: &[u8]) -> KeyRange {
    KeyRange { start: table_key(kind, start).into(), end: table_key(kind, end).into() }
}

fn row_range(handle: i64) -> KeyRange {
    range(b"_r", &int_to_ordered(handle), &int_to_ordered(handle + 1))
}

fn row_key(handle: i64) -> Bytes {
    table_key(b"_r", &int_to_ordered(handle)).into()
}

/// The key of a unique index of column 2, without the index's number.
fn entry(value: i64) -> Vec<u8> {
    let mut key = int_to_ordered(1).to_vec();
    encode_ordered(&Datum::Int(value), &mut key);
    key
}

/// Handle, one of a hundred groups, another unique number, a text.
async fn fill(store: &Store, rows: i64) {
    let put = |key: Bytes, value: Bytes| Mutation { key, value, ..Default::default() };
    for first in (0..rows).step_by(BATCH as usize) {
        let row = |handle: i64| {
            let columns = vec![
                (1, Datum::Int(handle % 100)),
                (2, Datum::Int(rows - handle)),
                (3, Datum::Text(Bytes::from_static(&[b'x'; 70]))),
            ];
            let entry = table_key(b"_i", &entry(rows - handle));
            [put(row_key(handle), row::write(columns).into()), put(entry.into(), handle.to_be_bytes().to_vec().into())]
        };
        let mutations: Vec<_> = (first..(first + BATCH).min(rows)).flat_map(row).collect();
        let keys: Vec<_> = mutations.iter().map(|mutation| mutation.key.clone()).collect();
        let start_version = 2 * first as u64 + 1;
        let primary_lock = keys[0].clone();
        let prewrite = PrewriteRequest { mutations, primary_lock, start_version, ..Default::default() };
        let prewritten = store.run(&Context::default(), prewrite, &Unlimited).await;
        assert!(prewritten.errors.is_empty(), "{:?}", prewritten.errors);
        let commit = CommitRequest { keys, start_version, commit_version: start_version + 1, ..Default::default() };
        let committed = store.run(&Context::default(), commit, &Unlimited).await;
        assert_eq!(committed.error, None);
    }
}

fn column(column_id: i64, tp: i32) -> ColumnInfo {
    ColumnInfo { column_id, tp, pk_handle: column_id == -1, ..Default::default() }
}

fn table_scan() -> Executor {
    let columns = vec![column(-1, INT), column(1, INT), column(2, INT), column(3, TEXT)];
    let tbl_scan = Some(TableScan { table_id: 1, columns, desc: false });
    Executor { tp: ExecType::TypeTableScan as i32, tbl_scan, ..Default::default() }
}

fn expr(tp: ExprType, value: i64) -> Expr {
    let val = int_to_ordered(value).to_vec().into();
    Expr { tp: tp as i32, val, ..Default::default() }
}

fn call(tp: ExprType, sig: i32, children: Vec<Expr>) -> Expr {
    let field_type = Some(FieldType { tp: INT, ..Default::default() });
    Expr { tp: tp as i32, sig, children, field_type, ..Default::default() }
}

/// What follows the scan.
fn queries() -> [(&'static str, Vec<Executor>); 3] {
    let column = |place| expr(ExprType::ColumnRef, place);
    let conditions = vec![call(ExprType::ScalarFunc, LESS, vec![column(1), expr(ExprType::Int64, 1)])];
    let filter = Executor {
        tp: ExecType::TypeSelection as i32,
        selection: Some(Selection { conditions }),
        ..Default::default()
    };
    let aggregation = Aggregation {
        agg_func: vec![call(ExprType::Sum, 0, vec![column(2)])],
        group_by: vec![column(1)],
        ..Default::default()
    };
    let sum = Executor { tp: ExecType::TypeAggregation as i32, aggregation: Some(aggregation), ..Default::default() };
    let order_by = vec![ByItem { expr: Some(column(2)), desc: false }];
    let top_n = Some(TopN { order_by, limit: 10 });
    let top_n = Executor { tp: ExecType::TypeTopN as i32, top_n, ..Default::default() };
    [
        ("filter, 1 % selectivity", vec![filter]),
        ("SUM with GROUP BY, 100 groups", vec![sum]),
        ("ORDER BY with LIMIT 10", vec![top_n]),
    ]
}

/// A plan as it comes over the wire.
fn plan(executors: Vec<Executor>) -> Bytes {
    DagRequest { executors, output_offsets: vec![0], ..Default::default() }.encode_to_vec().into()
}

async fn ask(store: &Store, plan: &Bytes, ranges: Vec<KeyRange>) -> SelectResponse {
    let data = plan.clone();
    let request = Request { tp: 103, data, ranges, start_ts: NOW, ..Default::default() };
    let answer = store.run(&Context::default(), Dag(request), &Unlimited).await;
    assert_eq!((answer.locked, &answer.other_error[..]), (None, ""));
    let answer = SelectResponse::decode(answer.data).expect("an answer to a plan");
    assert!(answer.error.is_none() && !answer.chunks.is_empty(), "{answer:?}");
    answer
}

/// A row by an index takes two requests. So do two gets, which find the same.
async fn compare_lookups(report: &mut Report, store: &Store, rows: i64) -> Result<(), Box<dyn std::error::Error>> {
    let columns = vec![column(2, INT), column(-1, INT)];
    let idx_scan = Some(IndexScan { table_id: 1, index_id: 1, columns, unique: true, desc: false });
    let by_index = plan(vec![Executor { tp: ExecType::TypeIndexScan as i32, idx_scan, ..Default::default() }]);
    let by_handle = plan(vec![table_scan()]);
    let [mut lookups, mut gets, mut together] = [Duration::MAX; 3];
    for _ in 0..ROUNDS {
        let begin = processor_time()?;
        for number in 0..LOOKUPS {
            let value = number * 7919 % rows + 1;
            ask(store, &by_index, vec![range(b"_i", &entry(value), &entry(value + 1))]).await;
            ask(store, &by_handle, vec![row_range(rows - value)]).await;
        }
        let between = processor_time()?;
        for number in 0..LOOKUPS {
            let value = number * 7919 % rows + 1;
            for key in [table_key(b"_i", &entry(value)).into(), row_key(rows - value)] {
                let get = GetRequest { key, version: NOW, ..Default::default() };
                assert!(!store.run(&Context::default(), get, &Unlimited).await.not_found);
            }
        }
        let after = processor_time()?;
        for first in (0..LOOKUPS).step_by(TOGETHER) {
            let handles = (first..first + TOGETHER as i64).map(|number| number * 7919 % rows);
            ask(store, &by_handle, handles.map(row_range).collect()).await;
        }
        (lookups, gets) = (lookups.min(between - begin), gets.min(after - between));
        together = together.min(processor_time()? - after);
    }
    let micros = |time: Duration| time.as_secs_f64() * 1e6 / LOOKUPS as f64;
    report.push("index lookup of one row", micros(lookups), "µs", Goal::None);
    report.push("index lookup, to two gets", micros(lookups) / micros(gets), "", Goal::None);
    report.push(&format!("batch of {TOGETHER} rows by handle"), micros(together), "µs per row", Goal::None);
    Ok(())
}
