//! Plans over random tables give what a plain loop over their rows gives, however the regions cut the table.

use super::support::*;
use coprocessor::datum::Datum;
use coprocessor::run;
use proptest::prelude::*;
use proto::tipb::{ExecType, Executor, ExprType, Limit, Selection, TopN};

/// Whether a row passes, by the meaning of SQL: `None` is "nobody knows".
#[derive(Clone, Debug)]
enum Condition {
    /// Column 1 is less than this.
    Less(i64),
    /// Column 2 is at least this.
    AtLeast(f64),
    /// Column 3 is one of two.
    In(&'static str, &'static str),
    IsNull(usize),
    Not(Box<Condition>),
    And(Box<Condition>, Box<Condition>),
    Or(Box<Condition>, Box<Condition>),
}

impl Condition {
    fn holds(&self, row: &[Datum]) -> Option<bool> {
        match self {
            Self::Less(bound) => {
                if let Datum::Int(value) = row[1] {
                    Some(value < *bound)
                } else {
                    None
                }
            }
            Self::AtLeast(bound) => {
                if let Datum::Real(value) = row[2] {
                    Some(value >= *bound)
                } else {
                    None
                }
            }
            Self::In(one, other) => match &row[3] {
                Datum::Text(text) => Some(text == one.as_bytes() || text == other.as_bytes()),
                _ => None,
            },
            Self::IsNull(column) => Some(row[*column] == Datum::Null),
            Self::Not(inner) => inner.holds(row).map(|holds| !holds),
            Self::And(one, other) => match (one.holds(row), other.holds(row)) {
                (Some(false), _) | (_, Some(false)) => Some(false),
                (one, other) => one.zip(other).map(|_| true),
            },
            Self::Or(one, other) => match (one.holds(row), other.holds(row)) {
                (Some(true), _) | (_, Some(true)) => Some(true),
                (one, other) => one.zip(other).map(|_| false),
            },
        }
    }

    fn to_expr(&self) -> Expr {
        match self {
            Self::Less(bound) => call(100, [column(1), int(*bound)]),
            Self::AtLeast(bound) => call(131, [column(2), real(*bound)]),
            Self::In(one, other) => call(4004, [column(3), text(one), text(other)]),
            Self::IsNull(place) => call([3116, 3116, 3113, 3114][*place], [column(*place)]),
            Self::Not(inner) => call(3104, [inner.to_expr()]),
            Self::And(one, other) => call(3101, [one.to_expr(), other.to_expr()]),
            Self::Or(one, other) => call(3102, [one.to_expr(), other.to_expr()]),
        }
    }
}

fn any_condition() -> impl Strategy<Value = Condition> {
    let leaf = prop_oneof![
        (-5i64..5).prop_map(Condition::Less),
        (-3..3i32).prop_map(|bound| Condition::AtLeast(f64::from(bound) / 2.0)),
        Just(Condition::In("a", "bb")),
        (1usize..4).prop_map(Condition::IsNull),
    ];
    leaf.prop_recursive(3, 8, 2, |inner| {
        let pair = || (inner.clone(), inner.clone());
        prop_oneof![
            inner.clone().prop_map(|one| Condition::Not(Box::new(one))),
            pair().prop_map(|(one, other)| Condition::And(Box::new(one), Box::new(other))),
            pair().prop_map(|(one, other)| Condition::Or(Box::new(one), Box::new(other))),
        ]
    })
}

/// A handle, an integer, a number with a fraction, a text.
fn any_table() -> impl Strategy<Value = Vec<Vec<Datum>>> {
    let row = (
        prop::option::weighted(0.8, -6i64..6),
        prop::option::weighted(0.8, -4i32..4),
        prop::option::weighted(0.8, "[ab]{0,2}"),
    );
    prop::collection::btree_map(-1000i64..1000, row, 0..60).prop_map(|rows| {
        let value = |handle, (int, real, text): (Option<i64>, Option<i32>, Option<String>)| {
            vec![
                Datum::Int(handle),
                int.map_or(Datum::Null, Datum::Int),
                real.map_or(Datum::Null, |real| Datum::Real(f64::from(real) / 2.0)),
                text.map_or(Datum::Null, |text| Datum::Text(text.into())),
            ]
        };
        rows.into_iter().map(|(handle, row)| value(handle, row)).collect()
    })
}

fn selection(condition: &Condition) -> Executor {
    let selection = Some(Selection { conditions: vec![condition.to_expr()] });
    Executor { tp: ExecType::TypeSelection as i32, selection, ..Default::default() }
}

proptest! {
    #[test]
    fn filters_pass_the_rows_for_which_they_hold(
        table in any_table(), condition in any_condition(), desc in any::<bool>(), limit in prop::option::of(0u64..20), cuts in prop::collection::vec(-1000i64..1000, 0..3),
    ) {
        let mut executors = vec![table_scan(desc), selection(&condition)];
        if let Some(limit) = limit {
            executors.push(Executor { tp: ExecType::TypeLimit as i32, limit: Some(Limit { limit }), ..Default::default() });
        }
        let mut expected: Vec<_> = table.iter().filter(|row| condition.holds(row) == Some(true)).cloned().collect();
        if desc {
            expected.reverse();
        }
        expected.truncate(limit.map_or(usize::MAX, |limit| limit as usize));
        let found = rows(&run(&plan(executors, &[0, 1, 2, 3]), ranges(&cuts), &Table::of(&table), |_| Ok(())).unwrap(), 4);
        prop_assert_eq!(found, expected);
    }

    #[test]
    fn the_first_of_an_order(table in any_table(), desc in any::<bool>(), limit in 0u64..12) {
        let by = |expr, desc| proto::tipb::ByItem { expr: Some(expr), desc };
        let top_n = Some(TopN { order_by: vec![by(column(3), desc), by(column(1), false)], limit });
        let executors = vec![table_scan(false), Executor { tp: ExecType::TypeTopN as i32, top_n, ..Default::default() }];
        let mut expected = table.clone();
        expected.sort_by(|one, other| {
            let text = one[3].partial_cmp(&other[3]).unwrap();
            (if desc { text.reverse() } else { text }).then(one[1].partial_cmp(&other[1]).unwrap())
        });
        expected.truncate(limit as usize);
        let found = rows(&run(&plan(executors, &[0, 1, 2, 3]), ranges(&[]), &Table::of(&table), |_| Ok(())).unwrap(), 4);
        prop_assert_eq!(found, expected);
    }

    #[test]
    fn groups_are_summed_up(table in any_table()) {
        let functions = [
            aggregate(ExprType::Count, int(1)),
            aggregate(ExprType::Sum, column(1)),
            aggregate(ExprType::Min, column(2)),
            aggregate(ExprType::Max, column(3)),
            aggregate(ExprType::Avg, column(2)),
        ];
        let executors = vec![table_scan(false), aggregation(functions, [column(3)])];
        let found = rows(&run(&plan(executors, &[0, 1, 2, 3, 4, 5, 6]), ranges(&[]), &Table::of(&table), |_| Ok(())).unwrap(), 7);
        let mut names: Vec<Datum> = Vec::new();
        for row in &table {
            if !names.contains(&row[3]) {
                names.push(row[3].clone());
            }
        }
        let expected: Vec<Vec<Datum>> = names.into_iter().map(|name| {
            let group: Vec<_> = table.iter().filter(|row| row[3] == name).collect();
            let ints: Vec<i64> = group.iter().filter_map(|row| if let Datum::Int(value) = row[1] { Some(value) } else { None }).collect();
            let reals: Vec<f64> = group.iter().filter_map(|row| if let Datum::Real(value) = row[2] { Some(value) } else { None }).collect();
            let real = |value: Option<f64>| value.map_or(Datum::Null, Datum::Real);
            vec![
                Datum::Int(group.len() as i64),
                if ints.is_empty() { Datum::Null } else { Datum::Int(ints.iter().sum()) },
                real(reals.iter().copied().reduce(f64::min)),
                name.clone(),
                Datum::Int(reals.len() as i64),
                real((!reals.is_empty()).then(|| reals.iter().sum())),
                name,
            ]
        }).collect();
        prop_assert_eq!(found, expected);
    }
}

#[test]
fn functions_do_what_mysql_says() {
    let table: [(Expr, Result<Datum, i32>); 22] = [
        (call(203, [int(2), int(3)]), Ok(Datum::Int(5))),
        (call(203, [int(i64::MAX), int(1)]), Err(1690)),
        (call(207, [uint(1), uint(2)]), Err(1690)),
        (call(210, [int(-4), int(3)]), Ok(Datum::Int(-12))),
        (call(200, [real(1.5), int(2)]), Ok(Datum::Real(3.5))),
        (call(211, [real(1.0), real(0.0)]), Ok(Datum::Null)),
        (call(208, [real(1e300), real(1e300)]), Err(1690)),
        (call(3108, [int(i64::MIN)]), Err(1690)),
        (call(100, [int(-1), uint(u64::MAX)]), Ok(Datum::Int(1))),
        (call(140, [int(-1), uint(u64::MAX)]), Ok(Datum::Int(0))),
        (call(140, [null(), int(1)]), Ok(Datum::Null)),
        (call(121, [real(1.5), int(1)]), Ok(Datum::Int(1))),
        (call(3101, [null(), int(0)]), Ok(Datum::Int(0))),
        (call(3102, [null(), int(0)]), Ok(Datum::Null)),
        (call(3106, [real(0.5)]), Ok(Datum::Int(0))),
        (call(4001, [int(3), int(1), null()]), Ok(Datum::Null)),
        (call(4001, [int(3), null(), int(3)]), Ok(Datum::Int(1))),
        (call(4104, [null(), text("x")]), Ok(Datum::Text("x".into()))),
        (call(4107, [int(0), int(1), int(2)]), Ok(Datum::Int(2))),
        (call(7029, [text("äb")]), Ok(Datum::Int(3))),
        (call(7052, [text("a"), text("b")]), Ok(Datum::Int(-1))),
        (call(3114, [text("")]), Ok(Datum::Int(0))),
    ];
    for (expr, expected) in table {
        assert_eq!(compute(expr.clone()), expected, "{expr:?}");
    }
}

#[test]
fn an_index_tells_its_columns_and_the_handle() {
    let entries = [(Datum::Text("b".into()), 7), (Datum::Null, 8)];
    for unique in [false, true] {
        let index = Table::index(&entries, unique);
        let found = run(&plan(vec![index_scan()], &[0, 1]), vec![Table::index_range()], &index, |_| Ok(())).unwrap();
        let expected = [vec![Datum::Null, Datum::Int(8)], vec![Datum::Text("b".into()), Datum::Int(7)]];
        assert_eq!(rows(&found, 2), expected, "unique: {unique}");
    }
}

#[test]
fn what_this_store_does_not_know_is_said() {
    let run =
        |executors| run(&plan(executors, &[0]), ranges(&[]), &Table::of(&[]), |_| Ok(())).unwrap_err().to_string();
    let unknown = Executor { tp: 7, ..Default::default() };
    assert!(run(vec![table_scan(false), unknown.clone()]).contains("executors of type 7"));
    assert!(run(vec![unknown]).contains("executors of type 7"));
    let condition = Executor {
        tp: ExecType::TypeSelection as i32,
        selection: Some(Selection { conditions: vec![call(9999, [int(1)])] }),
        ..Default::default()
    };
    assert!(run(vec![table_scan(false), condition]).contains("function 9999"));
}
