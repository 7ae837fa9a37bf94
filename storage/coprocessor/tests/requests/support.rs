//! Tables in memory, and plans as a SQL layer writes them.

use std::collections::BTreeMap;

use bytes::Bytes;
use coprocessor::datum::{self, Datum, encode_ordered, int_to_ordered};
use coprocessor::decimal::Decimal;
use coprocessor::{Pair, Pairs, Result, Source, row, run};
use proto::coprocessor::KeyRange;
pub use proto::tipb::Expr;
use proto::tipb::{
    Aggregation, ColumnInfo, DagRequest, ExecType, Executor, ExprType, FieldType, IndexScan, SelectResponse, TableScan,
};

const TABLE: i64 = 42;
const INDEX: i64 = 3;

fn prefix(kind: &[u8]) -> Vec<u8> {
    [b"t", &int_to_ordered(TABLE)[..], kind].concat()
}

fn row_key(handle: i64) -> Bytes {
    [&prefix(b"_r")[..], &int_to_ordered(handle)].concat().into()
}

/// Pairs as a store has them.
pub struct Table(BTreeMap<Bytes, Bytes>);

impl Table {
    /// Rows that begin with their handle.
    pub fn of(rows: &[Vec<Datum>]) -> Self {
        let pair = |row: &Vec<Datum>| {
            let Datum::Int(handle) = row[0] else { panic!("a row begins with its handle") };
            let columns = row[1..].iter().cloned().zip(1..).map(|(value, id)| (id, value)).collect();
            (row_key(handle), row::write(columns).into())
        };
        Self(rows.iter().map(pair).collect())
    }

    /// An index over one column. Where there may be several equal ones, the handle stands in the key.
    pub fn index(entries: &[(Datum, i64)], unique: bool) -> Self {
        let pair = |(value, handle): &(Datum, i64)| {
            let mut key = [&prefix(b"_i")[..], &int_to_ordered(INDEX)].concat();
            encode_ordered(value, &mut key);
            if unique && *value != Datum::Null {
                return (key.into(), Bytes::copy_from_slice(&handle.to_be_bytes()));
            }
            encode_ordered(&Datum::Int(*handle), &mut key);
            (key.into(), Bytes::from_static(b"0"))
        };
        Self(entries.iter().map(pair).collect())
    }

    pub fn of_pairs(pairs: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>) -> Self {
        Self(pairs.into_iter().map(|(key, value)| (key.into(), value.into())).collect())
    }

    pub fn index_range() -> KeyRange {
        KeyRange { start: prefix(b"_i").into(), end: prefix(b"_j").into() }
    }
}

impl Source for Table {
    type Pairs<'a> = Found<'a>;

    fn pairs(&self, range: &KeyRange, reverse: bool) -> Result<Found<'_>> {
        let mut found: Vec<_> = self.0.range(range.start.clone()..range.end.clone()).collect();
        // The next one is taken from the end.
        if !reverse {
            found.reverse();
        }
        Ok(Found(found))
    }

    fn get(&self, key: &Bytes) -> Result<Option<Bytes>> {
        Ok(self.0.get(key).cloned())
    }
}

pub struct Found<'a>(Vec<(&'a Bytes, &'a Bytes)>);

impl Pairs for Found<'_> {
    fn next_pair(&mut self) -> Result<Option<Pair<'_>>> {
        Ok(self.0.pop().map(|(key, value)| (&key[..], value[..].into())))
    }
}

/// The whole table, cut at some handles.
pub fn ranges(cuts: &[i64]) -> Vec<KeyRange> {
    let mut bounds: Vec<Bytes> = cuts.iter().map(|handle| row_key(*handle)).collect();
    bounds.extend([prefix(b"_r").into(), prefix(b"_s").into()]);
    bounds.sort();
    bounds.windows(2).map(|pair| KeyRange { start: pair[0].clone(), end: pair[1].clone() }).collect()
}

pub fn plan(executors: Vec<Executor>, output_offsets: &[u32]) -> DagRequest {
    DagRequest { executors, output_offsets: output_offsets.to_vec(), ..Default::default() }
}

/// The handle, an integer, a double, a text.
pub fn table_scan(desc: bool) -> Executor {
    scan_of(&[8, 5, 253], desc)
}

/// The handle, and columns of these types.
pub fn scan_of(types: &[i32], desc: bool) -> Executor {
    let column = |column_id, tp| ColumnInfo { column_id, tp, ..Default::default() };
    let columns = [(-1, 8)].into_iter().chain((1..).zip(types.iter().copied()));
    let columns = columns.map(|(column_id, tp)| column(column_id, tp)).collect();
    let tbl_scan = Some(TableScan { table_id: TABLE, columns, desc });
    Executor { tp: ExecType::TypeTableScan as i32, tbl_scan, ..Default::default() }
}

pub fn index_scan() -> Executor {
    let column = |column_id, tp| ColumnInfo { column_id, tp, ..Default::default() };
    let columns = vec![column(3, 253), column(-1, 8)];
    let idx_scan = Some(IndexScan { table_id: TABLE, index_id: INDEX, columns, ..Default::default() });
    Executor { tp: ExecType::TypeIndexScan as i32, idx_scan, ..Default::default() }
}

pub fn aggregation(functions: impl Into<Vec<Expr>>, group_by: impl Into<Vec<Expr>>) -> Executor {
    let aggregation = Aggregation { agg_func: functions.into(), group_by: group_by.into(), streamed: false };
    Executor { tp: ExecType::TypeAggregation as i32, aggregation: Some(aggregation), ..Default::default() }
}

fn expr(tp: ExprType, val: impl Into<Bytes>) -> Expr {
    Expr { tp: tp as i32, val: val.into(), ..Default::default() }
}

pub fn int(value: i64) -> Expr {
    expr(ExprType::Int64, int_to_ordered(value).to_vec())
}

pub fn uint(value: u64) -> Expr {
    expr(ExprType::Uint64, value.to_be_bytes().to_vec())
}

pub fn real(value: f64) -> Expr {
    expr(ExprType::Float64, datum::real_to_ordered(value).to_vec())
}

pub fn text(value: &str) -> Expr {
    expr(ExprType::String, value.as_bytes().to_vec())
}

pub fn null() -> Expr {
    expr(ExprType::Null, Bytes::new())
}

/// So many units of the last place.
pub fn decimal(units: i128, places: u8) -> Expr {
    let mut written = Vec::new();
    Decimal::new(units, places).write(&mut written);
    expr(ExprType::MysqlDecimal, written)
}

/// A date and time as SQL layers pack it.
pub fn time(packed: u64) -> Expr {
    typed(12, expr(ExprType::MysqlTime, packed.to_be_bytes().to_vec()))
}

pub fn duration(nanoseconds: i64) -> Expr {
    expr(ExprType::MysqlDuration, int_to_ordered(nanoseconds).to_vec())
}

/// An expression with MySQL's number of its type.
pub fn typed(tp: i32, expr: Expr) -> Expr {
    Expr { field_type: Some(FieldType { tp, ..Default::default() }), ..expr }
}

pub fn column(place: usize) -> Expr {
    expr(ExprType::ColumnRef, int_to_ordered(place as i64).to_vec())
}

pub fn call(sig: i32, children: impl Into<Vec<Expr>>) -> Expr {
    Expr { tp: ExprType::ScalarFunc as i32, sig, children: children.into(), ..Default::default() }
}

pub fn aggregate(tp: ExprType, of: Expr) -> Expr {
    let field_type = Some(FieldType { tp: 8, ..Default::default() });
    Expr { tp: tp as i32, children: vec![of], field_type, ..Default::default() }
}

/// What a function of constants comes to, or MySQL's number of its error.
pub fn compute(expr: Expr) -> Result<Datum, i32> {
    let executors = vec![table_scan(false), aggregation([aggregate(ExprType::First, expr)], [])];
    let answer = run(&plan(executors, &[0]), ranges(&[]), &Table::of(&[vec![Datum::Int(1)]]), |_| Ok(())).unwrap();
    answer.error.as_ref().map_or_else(|| Ok(rows(&answer, 1)[0][0].clone()), |error| Err(error.code))
}

/// The rows of an answer with so many columns.
pub fn rows(answer: &SelectResponse, columns: usize) -> Vec<Vec<Datum>> {
    assert_eq!(answer.error, None);
    let mut values = Vec::new();
    for chunk in &answer.chunks {
        let mut rest = &chunk.rows_data[..];
        while !rest.is_empty() {
            values.push(datum::decode(&mut rest).unwrap());
        }
    }
    values.chunks(columns).map(<[Datum]>::to_vec).collect()
}
