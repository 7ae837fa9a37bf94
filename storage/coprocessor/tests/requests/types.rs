//! The types that TiDB has beyond those of TinySQL: what a store does with them is what a plain loop over the rows does.

use std::cmp::Ordering;

use super::support::*;
use coprocessor::datum::Datum;
use coprocessor::decimal::Decimal;
use coprocessor::run;
use proptest::prelude::*;
use proto::tipb::{ColumnInfo, ExecType, Executor, ExprType, FieldType, Selection};

/// Decimals, dates with time, durations, enums.
const TYPES: [i32; 4] = [246, 12, 11, 247];
const PLACES: u8 = 2;

fn exact(units: i128, places: u8) -> Datum {
    Datum::Decimal(Box::new(Decimal::new(units, places)))
}

/// A handle, and a value of each of [`TYPES`].
type Row = (i64, Option<i64>, Option<u64>, Option<i64>, u64);

fn any_table() -> impl Strategy<Value = Vec<Row>> {
    let row = (
        prop::option::weighted(0.8, -500i64..500),
        prop::option::weighted(0.8, (1u64 << 60)..(1 << 60) + 9),
        prop::option::weighted(0.8, -5i64..5),
        1u64..4,
    );
    let rows = prop::collection::btree_map(-99i64..99, row, 0..40);
    rows.prop_map(|rows| rows.into_iter().map(|(handle, (a, b, c, d))| (handle, a, b, c, d)).collect())
}

fn stored(&(handle, units, time, duration, item): &Row) -> Vec<Datum> {
    vec![
        Datum::Int(handle),
        units.map_or(Datum::Null, |units| exact(units.into(), PLACES)),
        time.map_or(Datum::Null, Datum::Uint),
        duration.map_or(Datum::Null, Datum::Int),
        Datum::Uint(item),
    ]
}

fn selection(condition: Expr) -> Executor {
    let selection = Some(Selection { conditions: vec![condition] });
    Executor { tp: ExecType::TypeSelection as i32, selection, ..Default::default() }
}

fn holds(comparison: i32, order: Ordering) -> bool {
    [order.is_lt(), order.is_le(), order.is_gt(), order.is_ge(), order.is_eq(), order.is_ne()][comparison as usize]
}

proptest! {
    #[test]
    fn they_are_compared(table in any_table(), comparison in 0i32..6, which in 1usize..4, bound in -4i64..5) {
        // The bound has another number of places than the column.
        let (digit, constant) = match which {
            1 => (2, decimal((bound * 1000).into(), 3)),
            2 => (4, time((1 << 60) + bound.unsigned_abs())),
            _ => (5, duration(bound)),
        };
        let order = |row: &Row| match which {
            1 => row.1.map(|units| units.cmp(&(bound * 100))),
            2 => row.2.map(|time| time.cmp(&((1 << 60) + bound.unsigned_abs()))),
            _ => row.3.map(|duration| duration.cmp(&bound)),
        };
        let passes = |row: &&Row| order(row).is_some_and(|order| holds(comparison, order));
        let executors = vec![scan_of(&TYPES, false), selection(call(100 + 10 * comparison + digit, [column(which), constant]))];
        let pairs = Table::of(&table.iter().map(stored).collect::<Vec<_>>());
        let answer = run(&plan(executors, &[0, 1, 2, 3, 4]), ranges(&[]), &pairs, |_| Ok(())).unwrap();
        prop_assert_eq!(rows(&answer, 5), table.iter().filter(passes).map(stored).collect::<Vec<_>>());
    }

    #[test]
    fn they_are_added_up_in_groups(table in any_table()) {
        let functions = [
            typed(246, aggregate(ExprType::Sum, column(1))),
            // TiDB adds integers up to a decimal, too.
            typed(246, aggregate(ExprType::Sum, column(0))),
            aggregate(ExprType::Max, column(2)),
            aggregate(ExprType::Min, column(3)),
        ];
        let executors = vec![scan_of(&TYPES, false), aggregation(functions, [column(4)])];
        let pairs = Table::of(&table.iter().map(stored).collect::<Vec<_>>());
        let answer = run(&plan(executors, &[4, 0, 1, 2, 3]), ranges(&[]), &pairs, |_| Ok(())).unwrap();
        let mut found = rows(&answer, 5);
        found.sort_by(|one, other| one.partial_cmp(other).unwrap());
        let expected = (1..4).filter_map(|item| {
            let group: Vec<&Row> = table.iter().filter(|row| row.4 == item).collect();
            let sum = group.iter().filter_map(|row| row.1).reduce(|one, other| one + other);
            let handles: i64 = group.iter().map(|row| row.0).sum();
            (!group.is_empty()).then(|| vec![
                Datum::Uint(item),
                sum.map_or(Datum::Null, |sum| exact(sum.into(), PLACES)),
                exact(handles.into(), 0),
                group.iter().filter_map(|row| row.2).max().map_or(Datum::Null, Datum::Uint),
                group.iter().filter_map(|row| row.3).min().map_or(Datum::Null, Datum::Int),
            ])
        });
        prop_assert_eq!(found, expected.collect::<Vec<_>>());
    }
}

#[test]
fn functions_do_what_mysql_says() {
    let largest = || decimal(10i128.pow(38), 0);
    let table = [
        (call(201, [decimal(15, 1), decimal(-225, 2)]), Ok(exact(-75, 2))),
        (call(205, [decimal(1, 0), int(3)]), Ok(exact(-2, 0))),
        (call(209, [decimal(15, 1), decimal(15, 1)]), Ok(exact(225, 2))),
        (call(209, [call(209, [largest(), largest()]), largest()]), Err(1690)),
        (call(3110, [decimal(15, 1)]), Ok(exact(-15, 1))),
        (call(3105, [decimal(0, 3)]), Ok(Datum::Int(1))),
        (call(3103, [int(1), null()]), Ok(Datum::Null)),
        (call(3103, [int(1), int(0)]), Ok(Datum::Int(1))),
        (call(160, [null(), null()]), Ok(Datum::Int(1))),
        (call(160, [null(), int(0)]), Ok(Datum::Int(0))),
        (call(3122, [null()]), Ok(Datum::Int(0))),
        (call(3142, [null()]), Ok(Datum::Null)),
        (call(3125, [int(0)]), Ok(Datum::Int(1))),
        (call(3146, [real(0.5)]), Ok(Datum::Int(0))),
        (call(4201, [null(), null(), int(5), int(6)]), Ok(Datum::Int(5))),
        (call(4210, [int(0), decimal(1, 0), int(1), decimal(2, 0)]), Ok(exact(2, 0))),
        (call(4208, [null(), int(1), int(9)]), Ok(Datum::Int(9))),
        (call(4208, [null(), int(1)]), Ok(Datum::Null)),
        (call(4003, [decimal(10, 1), decimal(1, 0)]), Ok(Datum::Int(1))),
        (typed(12, call(4111, [int(1), time(77), time(78)])), Ok(Datum::Uint(77))),
    ];
    for (expr, expected) in table {
        assert_eq!(compute(expr.clone()), expected, "{expr:?}");
    }
}

fn refusal(columns: &[i32], executor: Executor) -> String {
    let plan = plan(vec![scan_of(columns, false), executor], &[0]);
    run(&plan, ranges(&[]), &Table::of(&[]), |_| Ok(())).map_or_else(|error| error.to_string(), |_| String::new())
}

/// 4 March 2020, at this hour.
fn at(hour: u64) -> u64 {
    ((((2020 * 13 + 3) << 5 | 4) << 5) | hour) << 36
}

#[test]
fn timestamps_compare_with_other_times_on_the_users_clock() {
    // A timestamp, and a date with time that is never converted.
    let table = Table::of(
        &(9..15)
            .map(|hour| vec![Datum::Int(hour), Datum::Uint(at(hour as u64)), Datum::Uint(at(12))])
            .collect::<Vec<_>>(),
    );
    let timestamp = || typed(7, column(1));
    let found = |condition: Expr, zone: &str| {
        let mut plan = plan(vec![scan_of(&[7, 12], false), selection(condition)], &[0]);
        plan.time_zone_name = zone.to_owned();
        run(&plan, ranges(&[]), &table, |_| Ok(()))
            .map(|answer| rows(&answer, 1).len())
            .map_err(|error| error.to_string())
    };
    for other in [time(at(12)), typed(12, column(2))] {
        assert_eq!(found(call(104, [timestamp(), other.clone()]), "UTC"), Ok(3), "9, 10 and 11 o'clock");
        assert_eq!(found(call(104, [timestamp(), other.clone()]), "Europe/Berlin"), Ok(2));
        assert!(found(call(104, [timestamp(), other]), "System").is_err_and(|why| why.contains("time zone")));
    }
    let stored = typed(7, time(at(12)));
    assert_eq!(found(call(104, [timestamp(), stored]), "System"), Ok(3), "both are in UTC");
}

#[test]
fn what_has_no_order_here_is_not_compared() {
    let collated = |collate| {
        let field_type = Some(FieldType { tp: 253, collate, ..Default::default() });
        selection(call(143, [Expr { field_type, ..column(1) }, text("a")]))
    };
    assert_eq!(refusal(&[253], collated(-63)), "");
    assert!(refusal(&[253], collated(-45)).contains("collation -45"));
    assert!(refusal(&[245], aggregation([aggregate(ExprType::Max, column(1))], [])).contains("JSON"));
    let sum_of_times = aggregation([aggregate(ExprType::Sum, typed(12, column(1)))], []);
    assert!(refusal(&[12], sum_of_times).contains("aggregates of type 3002"));
    let mut index = index_scan();
    index.idx_scan.as_mut().unwrap().columns[0] =
        ColumnInfo { column_id: 3, tp: 253, collation: -46, ..Default::default() };
    let refused = run(&plan(vec![index], &[0]), vec![Table::index_range()], &Table::of(&[]), |_| Ok(())).unwrap_err();
    assert!(refused.to_string().contains("collation -46"), "the key has only what orders the text");
}

#[test]
fn each_executor_tells_how_many_rows_it_has_handed_on() {
    let table = Table::of(&(0..10).map(|handle| vec![Datum::Int(handle)]).collect::<Vec<_>>());
    let mut plan = plan(vec![scan_of(&[], false), selection(call(100, [column(0), int(3)]))], &[0]);
    let summaries = |plan: &_| run(plan, ranges(&[]), &table, |_| Ok(())).unwrap().execution_summaries;
    assert!(summaries(&plan).is_empty(), "nobody has asked");
    plan.collect_execution_summaries = true;
    let rows: Vec<_> = summaries(&plan).iter().map(|summary| summary.num_produced_rows).collect();
    assert_eq!(rows, [Some(10), Some(3)]);
}

#[test]
fn documents_are_handed_on() {
    let document = Datum::Json(b"\x04\x01".as_slice().into());
    let pairs = Table::of(&[vec![Datum::Int(1), document]]);
    let grouped = aggregation([], [column(1)]);
    for (executors, place) in [(vec![scan_of(&[245], false)], 1), (vec![scan_of(&[245], false), grouped], 0)] {
        let answer = run(&plan(executors, &[place]), ranges(&[]), &pairs, |_| Ok(())).unwrap();
        assert_eq!(answer.chunks[0].rows_data, b"\x0a\x04\x01".as_slice());
    }
}

#[test]
fn what_is_not_a_number_is_refused_before_anything_is_ordered() {
    let row =
        |handle| vec![Datum::Int(handle), Datum::Null, Datum::Real(if handle % 3 == 0 { -f64::NAN } else { 1.0 })];
    let table = Table::of(&(0..50).map(row).collect::<Vec<_>>());
    let refused = run(&plan(vec![table_scan(false)], &[0]), ranges(&[]), &table, |_| Ok(())).unwrap_err();
    assert!(refused.to_string().contains("not a number"), "{refused}");
}
