//! Keys and values that a SQL layer could have written, and a reader who asks for them as one does: with a plan, for the rows of a table.

use bytes::Bytes;
use coprocessor::datum::{self, Datum, int_to_ordered};
use coprocessor::{Dag, row};
use prost::Message;
use proto::coprocessor::{KeyRange, Request};
use proto::kvrpcpb::{KeyError, KvPair};
use proto::metapb::Region;
use proto::tipb::{ColumnInfo, DagRequest, ExecType, Executor, SelectResponse, TableScan};
use storage::mvcc::Key;

use super::port::Step;
use super::reads::{Values, span};
use super::transaction::Transaction;
use crate::rng::SeededRng;

/// The table's id is a word, and its handles are digits, so that people can read the keys.
const TABLE: &str = "tworkload_r";
/// A request that carries a plan.
const PLAN: i64 = 103;
/// The handle, and the only column that rows have.
const COLUMNS: [(i64, i32); 2] = [(-1, 8), (1, 253)];

/// The key of a row.
pub fn key(number: usize) -> Bytes {
    format!("{TABLE}{number:08x}").into()
}

/// One of the keys that a workload may have.
pub(super) fn any_key(rng: &mut SeededRng) -> Bytes {
    key(rng.below(12) as usize)
}

/// A query for all rows of a region, without a timestamp.
pub(super) fn of_all_rows() -> Request {
    let ranges = vec![KeyRange::default()];
    Request { tp: PLAN, data: plan(false).encode_to_vec().into(), ranges, ..Default::default() }
}

/// A row with this text.
pub fn row_of(text: impl Into<Bytes>) -> Bytes {
    row::write(vec![(1, Datum::Text(text.into()))]).into()
}

fn plan(desc: bool) -> DagRequest {
    let columns = COLUMNS.map(|(column_id, tp)| ColumnInfo { column_id, tp, ..Default::default() }).to_vec();
    let tbl_scan = Some(TableScan { columns, desc, ..Default::default() });
    let scan = Executor { tp: ExecType::TypeTableScan as i32, tbl_scan, ..Default::default() };
    DagRequest { executors: vec![scan], output_offsets: vec![0, 1], ..Default::default() }
}

/// The pairs that the rows of an answer were made of.
fn pairs(data: &[u8]) -> Vec<KvPair> {
    let answer = SelectResponse::decode(data).expect("invariant T-READ: cannot decode the response to a query");
    assert!(answer.error.is_none(), "invariant T-READ: a query fails: {:?}", answer.error);
    let (mut values, mut pairs) = (Vec::new(), Vec::new());
    for chunk in &answer.chunks {
        let mut rest = &chunk.rows_data[..];
        while !rest.is_empty() {
            values.push(datum::decode(&mut rest).expect("invariant T-READ: cannot decode the rows of a query"));
        }
    }
    for row in values.chunks(COLUMNS.len()) {
        let [Datum::Int(handle), Datum::Text(text)] = row else {
            panic!("invariant T-READ: expected a row with an integer and a string: {row:?}")
        };
        let key = [TABLE.as_bytes(), &int_to_ordered(*handle)].concat().into();
        pairs.push(KvPair { key, value: row_of(text.clone()), ..Default::default() });
    }
    pairs
}

/// Where a user's keys in a region end, if not before `end`.
pub(super) fn end_in(region: &Region, end: &Bytes) -> Bytes {
    match &region.end_key {
        bound if bound.is_empty() || *bound >= *Key::new(end).encoded() => end.clone(),
        bound => Key::from_encoded(bound).to_user().expect("invariant: bounds of regions are encoded"),
    }
}

impl Transaction<'_> {
    /// Asks for the rows between these keys.
    pub(super) async fn query(&mut self, keys: &[Bytes]) -> Step<Values> {
        let Some((mut start, end)) = span(keys) else { return Ok(Values::new()) };
        let (mut found, mut is_retry) = (Vec::new(), false);
        while start < end {
            let region = self.port.region_of(&start).await?;
            let next = end_in(&region, &end);
            let request = Request {
                context: self.context(),
                tp: PLAN,
                data: plan(self.port.rng.chance(500)).encode_to_vec().into(),
                ranges: vec![KeyRange { start: start.clone(), end: next.clone() }],
                start_ts: self.start_ts,
            };
            let answer = self.port.send(&region, Dag(request), std::mem::replace(&mut is_retry, true)).await?;
            let Some(answer) = answer else { continue };
            if answer.locked.is_some() {
                self.clear(KeyError { locked: answer.locked, ..Default::default() }).await?;
                continue;
            }
            assert_eq!(answer.other_error, "", "invariant T-READ: a query failed");
            self.port.env().counters().queried += 1;
            found.extend(pairs(&answer.data));
            start = next;
        }
        self.sort(keys, found).await
    }
}
