//! Rows that are asked for one by one, as after a look into an index, over a store with transactions.

use coprocessor::Dag;
use coprocessor::datum::{Datum, int_to_ordered};
use coprocessor::row;
use prost::Message;
use proto::coprocessor::{KeyRange, Request, Response};
use proto::kvrpcpb::{CommitRequest, Context, Mutation, Op, PrewriteRequest};
use proto::tipb::{ColumnInfo, DagRequest, ExecType, Executor, SelectResponse, TableScan};
use storage::raw::{Limits, Unlimited};
use storage::txn::TxnStore;
use storage::{MemEngine, Standalone};

type Store = TxnStore<Standalone<MemEngine>>;

const INT: i32 = 8;

fn key(handle: i64) -> Vec<u8> {
    [b"t", &int_to_ordered(1)[..], b"_r", &int_to_ordered(handle)].concat()
}

fn prewrite(store: &Store, handles: &[i64], start_version: u64) {
    let value = row::write(vec![(1, Datum::Int(7))]);
    let mutation = |handle: &i64| Mutation {
        op: Op::Put as i32,
        key: key(*handle).into(),
        value: value.clone().into(),
        ..Default::default()
    };
    let mutations = handles.iter().map(mutation).collect();
    let primary_lock = key(handles[0]).into();
    let request = PrewriteRequest { mutations, primary_lock, start_version, lock_ttl: 1000, ..Default::default() };
    assert_eq!(pollster::block_on(store.run(&Context::default(), request, &Unlimited)).errors, []);
}

/// The handles of the rows in these ranges.
fn ask(store: &Store, ranges: &[(i64, i64)], desc: bool) -> Result<Vec<u8>, Box<Response>> {
    let columns = vec![ColumnInfo { column_id: -1, tp: INT, pk_handle: true, ..Default::default() }];
    let tbl_scan = Some(TableScan { table_id: 1, columns, desc });
    let executors = vec![Executor { tp: ExecType::TypeTableScan as i32, tbl_scan, ..Default::default() }];
    let data = DagRequest { executors, output_offsets: vec![0], ..Default::default() }.encode_to_vec().into();
    let range = |(start, end): &(i64, i64)| KeyRange { start: key(*start).into(), end: key(*end).into() };
    let request =
        Request { tp: 103, data, ranges: ranges.iter().map(range).collect(), start_ts: 10, ..Default::default() };
    let answer = pollster::block_on(store.run(&Context::default(), Dag(request), &Unlimited));
    if answer.locked.is_some() {
        return Err(Box::new(answer));
    }
    let answer = SelectResponse::decode(answer.data).expect("an answer to a plan");
    Ok(answer.chunks.iter().flat_map(|chunk| chunk.rows_data.to_vec()).collect())
}

#[test]
fn rows_that_are_asked_for_one_by_one_are_those_of_the_whole_range() {
    let store = Store::new(Standalone::new(MemEngine::new()), Limits::default());
    let there = [-1, 0, 255, 256];
    prewrite(&store, &there, 2);
    let keys = there.iter().map(|handle| key(*handle).into()).collect();
    let commit = CommitRequest { keys, start_version: 2, commit_version: 3, ..Default::default() };
    assert_eq!(pollster::block_on(store.run(&Context::default(), commit, &Unlimited)).error, None);
    for desc in [false, true] {
        let single: Vec<_> = (-3..300).map(|handle| (handle, handle + 1)).collect();
        let rows = ask(&store, &single, desc).expect("nothing is locked");
        assert!(!rows.is_empty());
        assert_eq!(rows, ask(&store, &[(-3, 300)], desc).expect("nothing is locked"));
    }

    prewrite(&store, &[5], 4);
    let lock = |ranges| ask(&store, ranges, false).expect_err("it is locked").locked;
    assert_eq!(lock(&[(5, 6)]), lock(&[(0, 100)]));
    assert_eq!(ask(&store, &[(4, 5)], false), Ok(Vec::new()));
}
