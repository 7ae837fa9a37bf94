//! Project 5: what a store does with rows before it sends them.

use std::cell::Cell;

use bytes::Bytes;
use coprocessor::batch::{ROWS, Type};
use coprocessor::datum::Datum;
use coprocessor::decimal::Decimal;
use coprocessor::row::{self, Found, Row};
use coprocessor::{Error, Pair, Pairs, Result, Source, run};
use proto::coprocessor::KeyRange;
use proto::tipb::{ByItem, ExecType, Executor, ExprType, Limit, SelectResponse, Selection, TopN};

use super::support::*;

/// The function "less than" of integers.
const LESS: i32 = 100;
/// The sum of two integers.
const PLUS: i32 = 203;
/// MySQL's error code for an overflow.
const OUT_OF_RANGE: i32 = 1690;

/// A handle, an integer, a number, a text.
fn record(handle: i64, int: Option<i64>, name: &str) -> Vec<Datum> {
    vec![Datum::Int(handle), int.map_or(Datum::Null, Datum::Int), Datum::Null, Datum::Text(name.to_owned().into())]
}

/// Runs `executors` on a scan of the table, and requests the first `columns` columns.
fn execute(table: &[Vec<Datum>], executors: Vec<Executor>, columns: u32) -> Result<SelectResponse> {
    let mut request = plan([vec![table_scan(false)], executors].concat(), &Vec::from_iter(0..columns));
    request.collect_execution_summaries = true;
    run(&request, ranges(&[]), &Table::of(table), |_| Ok(()))
}

/// The rows of a plan that must succeed.
fn answer(table: &[Vec<Datum>], executors: Vec<Executor>, columns: u32) -> Vec<Vec<Datum>> {
    rows(&execute(table, executors, columns).unwrap(), columns as usize)
}

fn handles(rows: Vec<Vec<Datum>>) -> Vec<i64> {
    let handle = |row: Vec<Datum>| if let Datum::Int(handle) = row[0] { handle } else { panic!("{row:?}") };
    rows.into_iter().map(handle).collect()
}

fn less_than(bound: i64) -> Executor {
    selection(vec![call(LESS, [column(1), int(bound)])])
}

fn selection(conditions: Vec<Expr>) -> Executor {
    let selection = Some(Selection { conditions });
    Executor { tp: ExecType::TypeSelection as i32, selection, ..Default::default() }
}

fn limit(limit: u64) -> Executor {
    Executor { tp: ExecType::TypeLimit as i32, limit: Some(Limit { limit }), ..Default::default() }
}

fn top_n(limit: u64, order: impl Into<Vec<(usize, bool)>>) -> Executor {
    let by = |(place, desc)| ByItem { expr: Some(column(place)), desc };
    let top_n = Some(TopN { order_by: order.into().into_iter().map(by).collect(), limit });
    Executor { tp: ExecType::TypeTopN as i32, top_n, ..Default::default() }
}

#[test]
fn selection_5() {
    let table = [record(1, Some(5), ""), record(2, Some(9), ""), record(3, None, ""), record(4, Some(-5), "")];
    assert_eq!(handles(answer(&table, vec![less_than(6)], 1)), [1, 4], "null is less than nothing");
    assert_eq!(handles(answer(&table, vec![less_than(6), less_than(0)], 1)), [4]);
    let between = selection(vec![call(LESS, [int(0), column(1)]), call(LESS, [column(1), int(6)])]);
    assert_eq!(handles(answer(&table, vec![between], 1)), [1], "a row must satisfy both conditions");
}

#[test]
fn selection_goes_on_5() {
    let last = 3 * ROWS as i64;
    let table: Vec<_> = (0..=last).map(|handle| record(handle, Some(last - handle), "")).collect();
    assert_eq!(handles(answer(&table, vec![less_than(1)], 1)), [last]);
    let batches = execute(&table, vec![less_than(1)], 1).unwrap().execution_summaries[1].num_iterations;
    assert_eq!(batches, Some(1), "one matching row is one batch: a selection must not return empty batches");
}

#[test]
fn limit_5() {
    let table: Vec<_> = (0..3 * ROWS as i64).map(|handle| record(handle, None, "")).collect();
    for wanted in [0, 1, ROWS, ROWS + 1, 2 * ROWS] {
        let found = handles(answer(&table, vec![limit(wanted as u64)], 1));
        assert_eq!(found, (0..wanted as i64).collect::<Vec<_>>());
    }
    assert_eq!(answer(&table, vec![limit(u64::MAX)], 1).len(), table.len());
}

#[test]
fn top_n_5() {
    let table = [record(1, Some(5), "b"), record(2, None, "a"), record(3, Some(7), "b"), record(4, Some(5), "a")];
    let found = |limit, order: &[(usize, bool)]| handles(answer(&table, vec![top_n(limit, order)], 1));
    assert_eq!(found(3, &[(1, false)]), [2, 1, 4], "null comes first, and equal rows stay as they came");
    assert_eq!(found(9, &[(1, true)]), [3, 1, 4, 2]);
    assert_eq!(found(9, &[(3, false), (1, true)]), [4, 2, 3, 1], "the second one counts where the first are equal");
}

#[test]
fn aggregation_5() {
    let table = [record(1, Some(5), "b"), record(2, None, "a"), record(3, Some(7), "b"), record(4, Some(5), "b")];
    let functions = [
        aggregate(ExprType::Count, column(1)),
        aggregate(ExprType::Sum, column(1)),
        aggregate(ExprType::Min, column(1)),
        aggregate(ExprType::Max, column(1)),
    ];
    let found = answer(&table, vec![aggregation(functions, [column(3)])], 5);
    let text = |name: &'static str| Datum::Text(name.into());
    let of_b = [3, 17, 5, 7].map(Datum::Int).into_iter().chain([text("b")]).collect::<Vec<_>>();
    let of_a = vec![Datum::Int(0), Datum::Null, Datum::Null, Datum::Null, text("a")];
    assert_eq!(found, [of_b, of_a], "nulls do not count, and the sum of nothing is null");
}

#[test]
fn first_row_5() {
    let table = [record(1, None, ""), record(2, Some(3), "")];
    let found = answer(&table, vec![aggregation([aggregate(ExprType::First, column(1))], [])], 1);
    assert_eq!(found, [[Datum::Null]], "the first one counts, also if it is null");
}

#[test]
fn row_5() {
    let value = |value: i64| Found::Value(Datum::Int(value));
    // Ids that do not fit into a byte make the row a large one.
    for id in [7, 700] {
        let written =
            row::write(vec![(id, Datum::Int(-300)), (3, Datum::Null), (5, Datum::Int(1)), (2, Datum::Int(9))]);
        let row = Row::parse(&written).unwrap();
        let found = [2, 3, 4, 5, id.into(), i64::from(id) + 1, -2].map(|id| row.get(id, Type::INT).unwrap());
        let expected =
            [value(9), Found::Value(Datum::Null), Found::Absent, value(1), value(-300), Found::Absent, Found::Absent];
        assert_eq!(found, expected, "id {id}");
    }
    let written = row::write(vec![(1, Datum::Text(vec![b'x'; 70_000].into())), (2, Datum::Int(9))]);
    assert_eq!(Row::parse(&written).unwrap().get(2, Type::INT).unwrap(), value(9), "an offset above 65,535");
}

#[test]
fn row_malformed_5() {
    for (start, end) in [(1, 3), (2, 1)] {
        // Columns 1 and 2, their end offsets, and two bytes of values.
        let written = [0x80, 0, 2, 0, 0, 0, 1, 2, start, 0, end, 0, b'a', b'b'];
        let found = Row::parse(&written).unwrap().get(2, Type::TEXT);
        assert!(matches!(found, Err(Error::Malformed(_))), "the offsets {start}..{end} in two bytes gave {found:?}");
    }
}

#[test]
fn sum_types_5() {
    let table = [record(1, None, ""), record(2, None, ""), record(3, None, "")];
    for (value, expected, case) in [
        (uint(7), Datum::Uint(21), "the unsigned integer 7"),
        (real(1.5), Datum::Real(4.5), "the float 1.5"),
        (decimal(125, 2), Datum::Decimal(Box::new(Decimal::new(375, 2))), "the decimal 1.25"),
    ] {
        let found = answer(&table, vec![aggregation([aggregate(ExprType::Sum, value)], [])], 1);
        assert!(found == [[expected.clone()]], "the SUM of three times {case} is {expected:?}, not {found:?}");
    }
    let sum = |value| answer(&table[..1], vec![aggregation([aggregate(ExprType::Sum, value)], [])], 1);
    assert_eq!(sum(uint(u64::MAX)), [[Datum::Uint(u64::MAX)]], "an unsigned integer can exceed i64::MAX");
    assert_eq!(sum(column(2)), [[Datum::Null]], "the SUM of a float column with only NULL is NULL");
}

#[test]
fn sum_errors_5() {
    let table = [record(1, None, "a"), record(2, None, "b")];
    let sum = |value| execute(&table, vec![aggregation([aggregate(ExprType::Sum, value)], [])], 1);
    // Doubling ends at a decimal that cannot be added to itself.
    let huge = std::iter::successors(Some(Decimal::new(1, 0)), |value| value.plus(value)).last().unwrap();
    let mut encoded = Vec::new();
    huge.write(&mut encoded);
    let error = sum(Expr { val: encoded.into(), ..decimal(0, 0) }).unwrap().error;
    assert_eq!(error.map(|error| error.code), Some(OUT_OF_RANGE), "a decimal overflow must fail with out_of_range");
    let found = sum(column(3));
    assert!(matches!(found, Err(Error::Unsupported(_))), "a SUM of text is unsupported, but gave {found:?}");
}

#[test]
fn executor_errors_5() {
    let overflow = || selection(vec![call(PLUS, [column(1), int(1)])]);
    for (executors, rule) in [
        (vec![overflow()], "a selection must return the error of a condition"),
        (vec![overflow(), less_than(0)], "a selection must return the error of its input"),
        (vec![overflow(), limit(1)], "a limit must return the error of its input"),
    ] {
        let error = execute(&[record(1, Some(i64::MAX), "")], executors, 1).unwrap().error;
        assert_eq!(error.map(|error| error.code), Some(OUT_OF_RANGE), "{rule}");
    }
}

#[test]
fn aggregates_around_null_5() {
    let of = |function, values: [Option<i64>; 3]| {
        let table: Vec<_> = (1..).zip(values).map(|(handle, value)| record(handle, value, "")).collect();
        answer(&table, vec![aggregation([aggregate(function, column(1))], [])], 1)
    };
    let (null_first, null_second) = ([None, Some(3), Some(5)], [Some(3), None, Some(5)]);
    assert_eq!(of(ExprType::Min, null_first), [[Datum::Int(3)]], "MIN must ignore a NULL in the first row");
    assert_eq!(of(ExprType::Max, null_first), [[Datum::Int(5)]], "MAX must ignore a NULL in the first row");
    assert_eq!(of(ExprType::First, null_second), [[Datum::Int(3)]], "FIRST must keep the first row's value");
    assert_eq!(of(ExprType::Sum, null_second), [[Datum::Int(8)]], "SUM must ignore a NULL between two values");
    assert_eq!(of(ExprType::Min, [Some(5), None, Some(3)]), [[Datum::Int(3)]], "MIN must take a later, smaller value");
}

/// A table, or a range of it, with a count of the rows that were read.
struct Counted<'a, T>(T, &'a Cell<usize>);

impl Source for Counted<'_, Table> {
    type Pairs<'a>
        = Counted<'a, <Table as Source>::Pairs<'a>>
    where
        Self: 'a;

    fn pairs(&self, range: &KeyRange, reverse: bool) -> Result<Self::Pairs<'_>> {
        Ok(Counted(self.0.pairs(range, reverse)?, self.1))
    }

    fn get(&self, key: &Bytes) -> Result<Option<Bytes>> {
        self.0.get(key)
    }
}

impl<T: Pairs> Pairs for Counted<'_, T> {
    fn next_pair(&mut self) -> Result<Option<Pair<'_>>> {
        self.1.set(self.1.get() + 1);
        self.0.next_pair()
    }
}

#[test]
fn limit_stops_reading_5() {
    let table: Vec<_> = (0..4 * ROWS as i64).map(|handle| record(handle, Some(0), "")).collect();
    let read = Cell::new(0);
    let mut request = plan(vec![table_scan(false), less_than(1), limit(1)], &[0]);
    request.collect_execution_summaries = true;
    let response = run(&request, ranges(&[]), &Counted(Table::of(&table), &read), |_| Ok(())).unwrap();
    assert_eq!(handles(rows(&response, 1)), [0], "a limit of 1 must return the first row");
    assert!(
        read.get() < table.len(),
        "a limit of 1 read all {} rows of the table: it must stop reading its input when it is reached",
        table.len()
    );
    let batches = response.execution_summaries[1].num_iterations;
    assert_eq!(batches, Some(1), "a limit of 1 must take only one batch from its input");
}
