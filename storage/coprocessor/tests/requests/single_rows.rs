//! Rows that are asked for one by one, as after a look into an index, over a store with transactions.

use coprocessor::datum::{Datum, encode_ordered, int_to_ordered};
use coprocessor::{Dag, row, run};
use prost::Message;
use proto::coprocessor::{KeyRange, Request, Response};
use proto::kvrpcpb::{CommitRequest, Context, Mutation, Op, PrewriteRequest};
use proto::tipb::{ColumnInfo, DagRequest, ExecType, Executor, IndexScan, Limit, SelectResponse, TableScan};
use storage::raw::{Limits, Unlimited};
use storage::txn::TxnStore;
use storage::{MemEngine, Standalone};

use super::support::{Table, plan, ranges, rows, table_scan};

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
fn a_scan_reads_no_rows_past_its_limit() {
    let table: Vec<_> = (0..100).map(|handle| vec![Datum::Int(handle)]).collect();
    let limit = Executor { tp: ExecType::TypeLimit as i32, limit: Some(Limit { limit: 3 }), ..Default::default() };
    let request = DagRequest { collect_execution_summaries: true, ..plan(vec![table_scan(false), limit], &[0]) };
    let response = run(&request, ranges(&[]), &Table::of(&table), |_| Ok(())).unwrap();
    assert_eq!(response.execution_summaries[0].num_produced_rows, Some(3));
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

#[test]
fn only_a_whole_key_of_a_unique_index_names_a_single_row() {
    let key = |values: &[Datum]| {
        let mut key = [b"t", &int_to_ordered(1)[..], b"_i", &int_to_ordered(1)].concat();
        values.iter().for_each(|value| encode_ordered(value, &mut key));
        key
    };
    let (one, null) = (Datum::Int(1), Datum::Null);
    // With a null the handle is part of the key.
    let entries = [
        (key(&[one.clone(), null.clone(), Datum::Int(8)]), b"0".to_vec()),
        (key(&[one.clone(), null.clone(), Datum::Int(9)]), b"0".to_vec()),
        (key(&[one.clone(), one.clone()]), 7_u64.to_be_bytes().to_vec()),
    ];
    let table = Table::of_pairs(entries);
    let column = |column_id| ColumnInfo { column_id, tp: INT, ..Default::default() };
    let idx_scan = Some(IndexScan { columns: [1, 2, -1].map(column).into(), unique: true, ..Default::default() });
    let by_index = plan(vec![Executor { tp: ExecType::TypeIndexScan as i32, idx_scan, ..Default::default() }], &[2]);
    for (values, handles) in
        [(vec![one.clone(); 2], &[7][..]), (vec![one.clone(), null], &[8, 9]), (vec![one], &[8, 9, 7])]
    {
        let (start, mut end) = (key(&values).into(), key(&values));
        *end.last_mut().unwrap() += 1;
        let answer = run(&by_index, vec![KeyRange { start, end: end.into() }], &table, |_| Ok(())).unwrap();
        assert_eq!(
            rows(&answer, 1).concat(),
            handles.iter().copied().map(Datum::Int).collect::<Vec<_>>(),
            "{values:?}"
        );
    }
}
