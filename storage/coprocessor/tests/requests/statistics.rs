//! What `ANALYZE TABLE` hears of a table and an index.

use super::support::*;
use coprocessor::datum::{Datum, encode};
use coprocessor::statistics::analyze;
use prost::Message;
use proto::tipb::{
    AnalyzeColumnsReq, AnalyzeColumnsResp, AnalyzeIndexReq, AnalyzeIndexResp, AnalyzeReq, AnalyzeType, ColumnInfo,
};

fn written(value: &Datum) -> Vec<u8> {
    let mut out = Vec::new();
    encode(value, &mut out);
    out
}

#[test]
fn columns_are_counted_and_handles_lie_in_buckets() {
    let row =
        |handle: i64| vec![Datum::Int(handle), if handle % 4 == 0 { Datum::Null } else { Datum::Int(handle % 4) }];
    let table: Vec<_> = (0..1000).map(row).collect();
    let column = |column_id, pk_handle| ColumnInfo { column_id, tp: 8, pk_handle, ..Default::default() };
    let request = AnalyzeColumnsReq {
        bucket_size: 16,
        sample_size: 100,
        sketch_size: 50,
        cmsketch_depth: 5,
        cmsketch_width: 2048,
        columns_info: vec![column(9, true), column(1, false)],
    };
    let request = AnalyzeReq { tp: AnalyzeType::TypeColumn as i32, col_req: Some(request), ..Default::default() };
    let answer = analyze(&request, ranges(&[300]), &Table::of(&table), |_| Ok(())).unwrap();
    let AnalyzeColumnsResp { collectors, pk_hist } = AnalyzeColumnsResp::decode(answer).unwrap();

    let histogram = pk_hist.unwrap();
    assert_eq!((histogram.ndv, histogram.buckets.last().unwrap().count), (1000, 1000));
    assert_eq!(histogram.buckets[0].lower_bound, written(&Datum::Int(0)));
    assert!((9..=16).contains(&histogram.buckets.len()));

    let [column] = &collectors[..] else { panic!("{} columns", collectors.len()) };
    assert_eq!((column.count, column.null_count, column.samples.len()), (750, 250, 100));
    assert_eq!(column.fm_sketch.as_ref().unwrap().hashset.len(), 3);
    for value in 1..4 {
        let share = column.samples.iter().filter(|sample| **sample == written(&Datum::Int(value))).count();
        assert!((15..55).contains(&share), "{value} is a third of all, and {share} of 100 samples");
    }
}

#[test]
fn an_index_is_read_in_order() {
    let entries: Vec<_> = (0..100).map(|handle| (Datum::Int(handle / 10), handle)).collect();
    let request = AnalyzeIndexReq { bucket_size: 256, num_columns: 1, ..Default::default() };
    let request = AnalyzeReq { tp: AnalyzeType::TypeIndex as i32, idx_req: Some(request), ..Default::default() };
    let answer = analyze(&request, vec![Table::index_range()], &Table::index(&entries, false), |_| Ok(())).unwrap();
    let AnalyzeIndexResp { hist, cms } = AnalyzeIndexResp::decode(answer).unwrap();
    let histogram = hist.unwrap();
    assert_eq!((histogram.ndv, histogram.buckets.len(), cms), (10, 10, None));
    assert!(histogram.buckets.iter().all(|bucket| bucket.repeats == 10));

    let rows = analyze(&request, ranges(&[]), &Table::of(&[vec![Datum::Int(1)]]), |_| Ok(())).unwrap_err();
    assert!(rows.to_string().contains("non-index key"), "{rows}");
}
