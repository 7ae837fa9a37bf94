//! Every message of a request is checked, at any depth, and the schema agrees with the manual.

use proptest::prelude::*;
use prost::encoding::{bytes as bytes_field, uint64};

use super::*;

const START_TS: u64 = 7;

fn varint(number: u32, value: u64) -> Vec<u8> {
    let mut encoded = Vec::new();
    uint64::encode(number, &value, &mut encoded);
    encoded
}

/// `inner` as the message at the end of a path of field numbers.
fn nested(path: &[u32], inner: Vec<u8>) -> Vec<u8> {
    path.iter().rev().fold(inner, |inner, number| {
        let mut encoded = Vec::new();
        bytes_field::encode(*number, &inner, &mut encoded);
        encoded
    })
}

/// Every message below `schema` with the path to it, once for each field that leads there.
fn messages(schema: &'static Schema, path: &[u32], is_recursive: bool) -> Vec<(&'static Schema, Vec<u32>)> {
    let mut found = vec![(schema, path.to_vec())];
    for (number, _, rule) in schema.fields {
        if let (Rule::Nested(inner), false) = (rule, is_recursive) {
            found.extend(messages(inner, &[path, &[*number]].concat(), inner.name == schema.name));
        }
    }
    found
}

fn refusal(data: &[u8]) -> String {
    decode_plan(data, START_TS).unwrap_err().to_string()
}

#[test]
fn fields_that_change_the_rows_are_refused_by_name() {
    let cases = [
        (nested(&[2, 2], varint(4, 1)), "TableScan.primary_column_ids"),
        (nested(&[2, 2, 4], vec![1, 2]), "TableScan.primary_column_ids"),
        (nested(&[2, 2], varint(4, 0)), "TableScan.primary_column_ids"),
        (nested(&[2, 3], varint(6, 1)), "IndexScan.primary_column_ids"),
        (nested(&[2, 2, 10], Vec::new()), "TableScan.pushed_down_filter_conditions"),
        (nested(&[2, 6, 4], Vec::new()), "TopN.partition_by"),
        (nested(&[2, 7, 3], Vec::new()), "Limit.partition_by"),
        (nested(&[2, 13], Vec::new()), "Executor.Projection"),
        (nested(&[2], varint(25, 3)), "Executor.parent_idx"),
        (nested(&[2, 2, 2], varint(22, 1)), "ColumnInfo.array = 1"),
        (nested(&[2, 5, 2], varint(9, 1)), "Expr.aggFuncMode = 1"),
        (nested(&[17], Vec::new()), "DAGRequest.root_executor"),
        (varint(4, 1 << 20 | 32), "DAGRequest.flags with the bits 0x100000"),
    ];
    for (data, name) in cases {
        assert!(refusal(&data).starts_with(&format!("{name} is not supported")), "{name}: {}", refusal(&data));
    }
    for (data, name) in [(varint(7, 1), "primary_column_ids"), (varint(8, 2), "version = 2")] {
        let refused = decode_analyze(&nested(&[6], data), START_TS).unwrap_err().to_string();
        assert!(refused.starts_with(&format!("AnalyzeColumnsReq.{name}")), "{refused}");
    }
}

#[test]
fn a_future_field_is_refused_in_every_message() {
    for root in [&DAG_REQUEST, &ANALYZE_REQUEST] {
        for (schema, path) in messages(root, &[], false) {
            for field in [varint(99, 0), varint(99, 1), nested(&[99], Vec::new())] {
                let refused = check(root, &nested(&path, field), 0).unwrap_err().to_string();
                assert!(refused.contains(&format!("unknown field 99 of {} ", schema.name)), "{path:?}: {refused}");
            }
        }
    }
}

/// Go's generated code encodes a non-nullable field even when it is zero.
#[test]
fn what_tinysql_and_tidb_4_add_to_a_plan_is_accepted() {
    let zeros = |numbers: &[u32]| numbers.iter().flat_map(|number| varint(*number, 0)).collect::<Vec<u8>>();
    let column = nested(&[2], [zeros(&[1, 2, 3, 4, 5, 6, 21]), nested(&[7], b"in".to_vec())].concat());
    let scan = [zeros(&[1]), nested(&[2], [zeros(&[1, 3, 5]), column].concat()), nested(&[10], Vec::new())].concat();
    let field_type = nested(&[5], [zeros(&[1, 2, 3, 4, 5]), nested(&[6], b"utf8mb4".to_vec())].concat());
    let selection = [varint(1, 2), nested(&[4, 1], [zeros(&[1, 4, 7]), field_type].concat())].concat();
    let settings = [varint(4, 482), varint(6, 1), varint(7, 64), varint(8, 1), nested(&[14], zeros(&[1]))].concat();
    let plan = decode_plan(&[nested(&[2], scan), nested(&[2], selection), settings].concat(), START_TS).unwrap();
    assert_eq!((plan.executors.len(), plan.flags), (2, 482));

    let index = nested(&[5], [varint(1, 256), varint(2, 1), zeros(&[5, 6])].concat());
    let analyze = decode_analyze(&[zeros(&[1, 4]), varint(3, 1), index].concat(), START_TS).unwrap();
    assert_eq!(analyze.idx_req.unwrap().bucket_size, 256);
}

#[test]
fn a_timestamp_in_the_plan_alone_is_refused() {
    assert!(decode_plan(&varint(1, 5), 0).unwrap_err().to_string().contains("DAGRequest.start_ts_fallback"));
    assert!(decode_analyze(&varint(2, 5), 0).unwrap_err().to_string().contains("AnalyzeReq.start_ts_fallback"));
    decode_plan(&varint(1, 5), START_TS).unwrap();
    decode_analyze(&varint(2, 5), START_TS).unwrap();
}

#[test]
fn sql_mode_is_refused_only_where_a_division_by_zero_must_fail() {
    let (select, delete, strict) = (varint(4, 32), varint(4, 16), varint(9, 1 << 21 | 1 << 26));
    let division = nested(&[2, 4, 1, 3], varint(4, 211));
    assert!(refusal(&[&delete[..], &strict, &division].concat()).contains("DAGRequest.sql_mode"));
    decode_plan(&[&select[..], &strict, &division].concat(), START_TS).unwrap();
    decode_plan(&[&delete[..], &division].concat(), START_TS).unwrap();
    decode_plan(&[delete, strict].concat(), START_TS).unwrap();
}

#[test]
fn deep_nesting_is_an_error_and_no_stack_overflow() {
    let path = [&[2, 4, 1][..], &[3; 5000]].concat();
    assert!(refusal(&nested(&path, Vec::new())).contains("nested more than 100 deep"));
}

#[test]
fn the_manual_gives_every_field_the_rule_that_it_has() {
    let page = include_str!("../../../../docs/reference/compatibility/queries.md");
    for (schema, _) in [&DAG_REQUEST, &ANALYZE_REQUEST].into_iter().flat_map(|root| messages(root, &[], false)) {
        let row = page.lines().find(|line| line.starts_with(&format!("| `{}` |", schema.name))).expect(schema.name);
        let cells: Vec<&str> = row.split('|').skip(2).collect();
        for (_, field, rule) in schema.fields {
            let column = match rule {
                Rule::Honoured | Rule::Nested(_) => 0,
                Rule::Ignored => 1,
                Rule::Only(_) | Rule::Refused => 2,
            };
            assert!(cells[column].contains(&format!("`{field}`")), "{}.{field} is not in column {column}", schema.name);
        }
    }
}

proptest! {
    #[test]
    fn noise_is_an_error_and_no_panic(noise in prop::collection::vec(any::<u8>(), 0..40)) {
        for path in [&[][..], &[2], &[2, 2], &[2, 4, 1]] {
            let data = nested(path, noise.clone());
            if let Ok(plan) = decode_plan(&data, START_TS) {
                prop_assert_eq!(plan, DagRequest::decode(&data[..]).unwrap());
            }
        }
    }
}
