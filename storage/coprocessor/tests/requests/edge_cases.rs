//! Values and plans at the limits of what the store supports give the rows that MySQL gives, or an error.

use coprocessor::datum::{self, Datum, int_to_ordered};
use coprocessor::{row, run};
use proptest::prelude::*;
use proto::coprocessor::KeyRange;
use proto::tipb::{DagRequest, ExecType, Executor, ExprType, FieldType, SelectResponse, Selection};

use super::support::*;

const OUT_OF_RANGE: i32 = 1690;
const TRUNCATED: i32 = 1292;
const TRUNCATE_AS_WARNING: u64 = 2;

fn filter(condition: Expr) -> Executor {
    let selection = Some(Selection { conditions: vec![condition] });
    Executor { tp: ExecType::TypeSelection as i32, selection, ..Default::default() }
}

/// A table with one column beside the handle.
fn table_of(values: impl IntoIterator<Item = Datum>) -> Table {
    Table::of(&(0..).zip(values).map(|(handle, value)| vec![Datum::Int(handle), value]).collect::<Vec<_>>())
}

/// Runs a plan over all keys.
fn query(plan: &DagRequest, table: &Table) -> Result<SelectResponse, String> {
    run(plan, vec![KeyRange { start: "t".into(), end: "u".into() }], table, |_| Ok(())).map_err(|why| why.to_string())
}

fn refusal(executors: Vec<Executor>, table: &Table) -> String {
    query(&plan(executors, &[0]), table).unwrap_err()
}

fn key(kind: &[u8], rest: &[u8]) -> Vec<u8> {
    [b"t", &int_to_ordered(42)[..], kind, rest].concat()
}

fn any_integer() -> impl Strategy<Value = (Expr, i128, bool)> {
    let signed = prop_oneof![any::<i64>(), -2i64..3, Just(i64::MIN), Just(i64::MAX)];
    let unsigned = prop_oneof![any::<u64>(), 0u64..3, Just(1 << 63), Just(u64::MAX)];
    prop_oneof![
        signed.prop_map(|value| (int(value), value.into(), false)),
        unsigned.prop_map(|value| (uint(value), value.into(), true)),
    ]
}

proptest! {
    #[test]
    fn integer_arithmetic_is_exact_or_out_of_range(left in any_integer(), right in any_integer()) {
        let ((left, a, is_left_unsigned), (right, b, is_right_unsigned)) = (left, right);
        for (sig, exact) in [(203, a.checked_add(b)), (207, a.checked_sub(b)), (210, a.checked_mul(b))] {
            let expected = match is_left_unsigned || is_right_unsigned {
                true => exact.and_then(|exact| exact.try_into().ok()).map(Datum::Uint),
                false => exact.and_then(|exact| exact.try_into().ok()).map(Datum::Int),
            };
            prop_assert_eq!(compute(call(sig, [left.clone(), right.clone()])), expected.ok_or(OUT_OF_RANGE));
        }
    }
}

#[test]
fn the_product_of_the_largest_unsigned_integers_is_out_of_range() {
    assert_eq!(compute(call(218, [uint(u64::MAX), uint(u64::MAX)])), Err(OUT_OF_RANGE));
}

#[test]
fn a_large_unsigned_result_does_not_turn_negative() {
    let difference = typed(8, call(207, [uint(u64::MAX), uint(0)]));
    assert_eq!(compute(call(100, [difference, int(0)])), Ok(Datum::Int(0)));
}

fn sum(tp: i32, table: &Table) -> SelectResponse {
    let sum = aggregation([typed(tp, aggregate(ExprType::Sum, column(1)))], []);
    query(&plan(vec![scan_of(&[tp], false), sum], &[0]), table).unwrap()
}

#[test]
fn a_sum_of_doubles_that_overflows_is_out_of_range() {
    let response = sum(5, &table_of([Datum::Real(f64::MAX), Datum::Real(f64::MAX)]));
    assert_eq!(response.error.map(|error| error.code), Some(OUT_OF_RANGE));
}

#[test]
fn a_sum_of_decimals_may_have_more_digits_than_a_column() {
    let nines = [&[6, 65, 0, 0x80 | 99][..], &999_999_999u32.to_be_bytes().repeat(7)].concat();
    let nines = datum::decode(&mut &nines[..]).unwrap();
    let found = rows(&sum(246, &table_of([nines.clone(), nines])), 1);
    let Datum::Decimal(total) = &found[0][0] else { panic!("{found:?}") };
    assert_eq!(total.to_string(), format!("1{}8", "9".repeat(64)));
}

#[test]
fn text_as_a_condition_is_the_number_that_it_begins_with() {
    let kept = |texts: &[&'static str], flags| {
        let table = table_of(texts.iter().map(|text| Datum::Text((*text).into())).chain([Datum::Null]));
        let plan = DagRequest { flags, ..plan(vec![scan_of(&[15], false), filter(column(1))], &[0]) };
        let response = query(&plan, &table).unwrap();
        response.error.as_ref().map_or_else(|| Ok(rows(&response, 1).concat()), |error| Err(error.code))
    };
    assert_eq!(kept(&["1", "0", "", " -0.5 ", "0.0"], 0), Ok(vec![Datum::Int(0), Datum::Int(3)]));
    assert_eq!(kept(&["x", "2x"], TRUNCATE_AS_WARNING), Ok(vec![Datum::Int(1)]));
    assert_eq!(kept(&["2x"], 0), Err(TRUNCATED), "a write in strict mode must not take the row");
    assert_eq!(compute(call(3104, [text("1")])), Ok(Datum::Int(0)));
    assert_eq!(compute(call(4107, [text("1"), int(5), int(6)])), Ok(Datum::Int(5)));
}

#[test]
fn json_as_a_condition_is_refused() {
    let conditions = [column(1), call(3104, [column(1)]), call(4208, [int(0), int(1), column(1), int(2)])];
    for condition in conditions {
        let refused = refusal(vec![scan_of(&[245], false), filter(condition)], &table_of([]));
        assert!(refused.contains("JSON document as a condition"), "{refused}");
    }
}

#[test]
fn a_row_of_format_1_may_have_json_columns() {
    let documents: [&[u8]; 8] = [
        b"\x04\x01",
        b"\x09\x07\0\0\0\0\0\0\0",
        b"\x0c\x02hi",
        b"\x0d\xfc\x01x",
        b"\x0e\0\0\0\0\0\0\0\0",
        b"\x11\0\0\0\0\0\0\0\0\x06\0\0\0",
        b"\x01\0\0\0\0\x08\0\0\0",
        b"\x03\x01\0\0\0\x0d\0\0\0\x04\x01\0\0\0",
    ];
    let both = plan(vec![scan_of(&[245, 8], false)], &[1, 2]);
    let table = |row: Vec<u8>| Table::of_pairs([(key(b"_r", &int_to_ordered(1)), row)]);
    for document in documents {
        // Column 1 is the document, and column 2 is 7.
        let found = query(&both, &table([b"\x08\x02\x0a", document, b"\x08\x04\x08\x0e"].concat())).unwrap();
        assert_eq!(rows(&found, 2), [[Datum::Json(document.into()), Datum::Int(7)]]);
        for cut in 0..document.len() {
            let refused = query(&both, &table([b"\x08\x02\x0a", &document[..cut]].concat())).unwrap_err();
            assert!(refused.contains("truncated"), "{document:?} cut at {cut}: {refused}");
        }
    }
}

#[test]
fn virtual_columns_other_than_the_handle_are_refused() {
    for column_id in [-2, -3, -5] {
        let (mut table, mut index) = (table_scan(false), index_scan());
        table.tbl_scan.as_mut().unwrap().columns[1].column_id = column_id;
        index.idx_scan.as_mut().unwrap().columns[1].column_id = column_id;
        for scan in [table, index] {
            let refused = refusal(vec![scan], &table_of([]));
            assert!(refused.contains(&format!("column_id = {column_id}")), "{refused}");
        }
    }
}

#[test]
fn rows_with_a_clustered_key_are_refused() {
    let mut handle = Vec::new();
    [1, 2].into_iter().for_each(|value| datum::encode_ordered(&Datum::Int(value), &mut handle));
    let table = Table::of_pairs([(key(b"_r", &handle), row::write(vec![(3, Datum::Int(7))]))]);
    assert!(refusal(vec![scan_of(&[8, 8, 8], false)], &table).contains("clustered key"));
}

#[test]
fn a_handle_is_not_read_from_an_extended_index_value() {
    let mut entry = int_to_ordered(3).to_vec();
    datum::encode_ordered(&Datum::Text("a".into()), &mut entry);
    // The length of the tail, a partition's id, and then the handle.
    let value = [&[8, 126][..], &int_to_ordered(5), &7u64.to_be_bytes()].concat();
    let index = Table::of_pairs([(key(b"_i", &entry), value)]);
    assert!(refusal(vec![index_scan()], &index).contains("extended format"));
}

#[test]
fn the_collation_of_a_comparison_counts_too() {
    let field_type = Some(FieldType { tp: 8, collate: -45, ..Default::default() });
    let equal = Expr { field_type, ..call(143, [column(1), text("a")]) };
    assert!(refusal(vec![scan_of(&[15], false), filter(equal)], &table_of([])).contains("collation -45"));
}

#[test]
fn the_extremes_of_enums_are_refused() {
    let max = aggregation([aggregate(ExprType::Max, typed(247, column(1)))], []);
    assert!(refusal(vec![scan_of(&[247], false), max], &table_of([])).contains("ENUM"));
}
