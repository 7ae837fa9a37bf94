//! What a plan can make a store hold: no more than there is room for in its answer, and a few megabytes beside it.

use std::cell::Cell;
use std::collections::BTreeMap;

use super::support::*;
use coprocessor::batch::MEMORY;
use coprocessor::datum::Datum;
use coprocessor::{Error, run};
use proto::tipb::{ByItem, ExecType, Executor, ExprType, Limit, TopN};

const TEXT: usize = 200 << 10;
const ROWS: i64 = 120;

/// Rows with large texts, of which each stands in two rows that are far from each other.
fn table() -> Table {
    let text = |handle: i64| Datum::Text(format!("{:02}", handle % (ROWS / 2)).repeat(TEXT / 2).into());
    let row = |handle| vec![Datum::Int(handle), Datum::Int(1), Datum::Null, text(handle)];
    Table::of(&(0..ROWS).map(row).collect::<Vec<_>>())
}

#[test]
fn a_row_is_no_larger_than_there_is_room_for() {
    let (room, taken) = (4 << 20, Cell::new(0));
    let take = |bytes| {
        taken.set(taken.get() + bytes);
        if taken.get() > room { Err(Error::Storage(storage::Error::ResponseTooLarge { max: room })) } else { Ok(()) }
    };
    let refused = run(&plan(vec![table_scan(false)], &[3; 10_000]), ranges(&[]), &table(), take).unwrap_err();
    assert!(matches!(refused, Error::Storage(storage::Error::ResponseTooLarge { .. })), "{refused}");
    assert!(taken.get() < room + 2 * TEXT, "{} bytes were put together", taken.get());
}

#[test]
fn a_column_is_read_once() {
    let mut scan = table_scan(false);
    let columns = &mut scan.tbl_scan.as_mut().unwrap().columns;
    columns.push(columns[3].clone());
    let refused = run(&plan(vec![scan], &[0]), ranges(&[]), &table(), |_| Ok(())).unwrap_err();
    assert!(refused.to_string().contains("duplicate column"), "{refused}");
}

#[test]
fn groups_that_do_not_fit_are_handed_on_and_begin_anew() {
    let groups = aggregation([aggregate(ExprType::Sum, column(1))], [column(3)]);
    let answer = run(&plan(vec![table_scan(false), groups], &[0, 1]), ranges(&[]), &table(), |_| Ok(())).unwrap();
    let found = rows(&answer, 2);
    assert!(found.len() > ROWS as usize / 2 && found.len() <= ROWS as usize, "{} groups", found.len());
    let mut sums = BTreeMap::new();
    for row in found {
        let [Datum::Int(sum), Datum::Text(text)] = &row[..] else { panic!("{row:?}") };
        *sums.entry(text.clone()).or_insert(0) += sum;
    }
    assert!(sums.len() == ROWS as usize / 2 && sums.values().all(|sum| *sum == 2), "the SQL layer adds them up");
}

#[test]
fn a_group_is_not_named_by_a_column_again_and_again() {
    let groups = aggregation([], vec![column(3); 10_000]);
    let refused = run(&plan(vec![table_scan(false), groups], &[0]), ranges(&[]), &table(), |_| Ok(())).unwrap_err();
    assert!(refused.to_string().contains("GROUP BY keys exceed"), "{refused}");
}

#[test]
fn first_rows_that_do_not_fit_are_handed_on_in_parts() {
    const { assert!(ROWS as usize * TEXT > 2 * MEMORY) };
    let first = |limit| {
        let order_by = vec![ByItem { expr: Some(column(0)), desc: true }];
        let top_n = Some(TopN { order_by, limit });
        let first = Executor { tp: ExecType::TypeTopN as i32, top_n, ..Default::default() };
        let answer = run(&plan(vec![table_scan(false), first], &[0]), ranges(&[]), &table(), |_| Ok(())).unwrap();
        rows(&answer, 1).into_iter().map(|mut row| row.remove(0)).collect::<Vec<_>>()
    };
    assert_eq!(first(2), [Datum::Int(ROWS - 1), Datum::Int(ROWS - 2)]);
    let all = first(u64::MAX);
    assert_eq!(all.len(), ROWS as usize);
    assert_ne!(all[0], Datum::Int(ROWS - 1), "the last rows came after the first part");
}

#[test]
fn a_plan_is_no_longer_than_there_is_stack_for() {
    let limit = Executor { tp: ExecType::TypeLimit as i32, limit: Some(Limit { limit: 1 }), ..Default::default() };
    let steps = [vec![table_scan(false)], vec![limit; 50_000]].concat();
    let refused = run(&plan(steps, &[0]), ranges(&[]), &Table::of(&[]), |_| Ok(())).unwrap_err();
    assert!(refused.to_string().contains("more than 64 executors"), "{refused}");
}
