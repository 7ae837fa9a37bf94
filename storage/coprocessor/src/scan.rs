//! Tables and indices: which keys are theirs, and what columns stand in them.
//!
//! | key | value |
//! |---|---|
//! | `t{table}_r{handle}` | the row |
//! | `t{table}_i{index}{columns}{handle}` | nothing that is needed |
//! | `t{table}_i{index}{columns}` of a unique index | the handle |
//!
//! The numbers in braces are eight bytes each, the columns are datums, all of them ordered.

use std::borrow::Cow;
use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use proto::coprocessor::KeyRange;
use proto::tipb::{ColumnInfo, IndexScan, TableScan};

use crate::batch::{Batch, Column, MEMORY, ROWS, Type};
use crate::datum::{self, Datum, ordered_int};
use crate::error::{Error, Result};
use crate::operators::Operator;
use crate::row::{Found, Row};

/// `t`, the table's id, `_r` or `_i`.
const PREFIX: usize = 1 + 8 + 2;
/// The id of the column that stands for the handle.
const HANDLE: i64 = -1;
/// The longest index value in the original format. Longer ones do not begin with the handle.
const PLAIN_INDEX_VALUE: usize = 9;

/// Whether a column is the row's handle.
///
/// # Errors
/// [`Error::Unsupported`] for the other negative ids: they stand for values outside the row, such as a partition id.
fn is_handle(column: &ColumnInfo) -> Result<bool> {
    match column.column_id {
        id if id < HANDLE => Err(Error::Unsupported(format!(
            "ColumnInfo.column_id = {id} is not supported: the only virtual column here is -1, the handle"
        ))),
        id => Ok(column.pk_handle || id == HANDLE),
    }
}

/// The part of an index's key that has the columns, and the handle if there is one.
///
/// # Errors
/// [`Error::Malformed`] for any other key.
pub(crate) fn index_columns(key: &[u8]) -> Result<&[u8]> {
    match key.split_at_checked(PREFIX + 8) {
        Some((prefix, columns)) if prefix[PREFIX - 1] == b'i' => Ok(columns),
        _ => Err(Error::malformed("an index range contains a non-index key")),
    }
}

/// Whether a range ends with the next key of the same length, which is how SQL layers ask for the keys that begin with its first one.
fn is_of_one_prefix(KeyRange { start, end }: &KeyRange) -> bool {
    let Some(last) = start.iter().rposition(|byte| *byte != u8::MAX) else { return false };
    let is_next = |rest: &[u8]| rest[0] == start[last] + 1 && rest[1..].iter().all(|byte| *byte == 0);
    start.len() == end.len() && start[..last] == end[..last] && is_next(&end[last..])
}

/// Everything as of one timestamp.
pub trait Source {
    /// The pairs of a range.
    type Pairs<'a>: Pairs
    where
        Self: 'a;

    /// Begins to read a range, from its end if `reverse`.
    ///
    /// # Errors
    /// The store's own trouble.
    fn pairs(&self, range: &KeyRange, reverse: bool) -> Result<Self::Pairs<'_>>;

    /// The value of one key, which is found sooner than a range is opened.
    ///
    /// # Errors
    /// As [`Pairs::next_pair`].
    fn get(&self, key: &Bytes) -> Result<Option<Bytes>>;
}

/// A key and its value.
pub type Pair<'a> = (&'a [u8], Cow<'a, [u8]>);

/// Pairs in order.
pub trait Pairs {
    /// The next one.
    ///
    /// # Errors
    /// [`Error::Locked`], and the store's own trouble.
    fn next_pair(&mut self) -> Result<Option<Pair<'_>>>;
}

/// Where a column of a scan comes from.
enum From {
    Handle,
    /// The row, or what rows have that are older than the column.
    Row(i64, Datum),
    /// The place in an index.
    Key,
}

/// See the module.
pub struct Scan<'a, S: Source> {
    source: &'a S,
    ranges: VecDeque<KeyRange>,
    reverse: bool,
    open: Option<S::Pairs<'a>>,
    columns: Vec<(From, Type)>,
    /// Whether its keys are those of a unique index.
    is_unique: bool,
    /// Rows of a batch.
    rows: usize,
}

impl<'a, S: Source> Scan<'a, S> {
    /// Rows of a table.
    ///
    /// # Errors
    /// [`Error::Unsupported`] for columns of types that this store does not know; [`Error::Malformed`] if one is there twice, as each would
    /// take its own memory.
    pub fn table(source: &'a S, ranges: Vec<KeyRange>, scan: &TableScan) -> Result<Self> {
        let mut ids = BTreeSet::new();
        if !scan.columns.iter().all(|column| ids.insert(column.column_id)) {
            return Err(Error::malformed("duplicate column in a scan"));
        }
        let column = |column: &ColumnInfo| {
            let of = Type::of_column(column)?;
            let default = match &column.default_val[..] {
                [] => Datum::Null,
                mut written => datum::decode(&mut written)?,
            };
            Ok((if is_handle(column)? { From::Handle } else { From::Row(column.column_id, default) }, of))
        };
        Ok(Self::new(source, ranges, scan.desc, scan.columns.iter().map(column).collect::<Result<_>>()?))
    }

    /// Entries of an index.
    ///
    /// # Errors
    /// [`Error::Unsupported`] for columns of types that this store does not know, and texts of which the key has only what orders them.
    pub fn index(source: &'a S, ranges: Vec<KeyRange>, scan: &IndexScan) -> Result<Self> {
        let column = |column: &ColumnInfo| {
            let of = Type::of_column(column)?.bytewise(column.collation)?;
            Ok((if is_handle(column)? { From::Handle } else { From::Key }, of))
        };
        let columns = scan.columns.iter().map(column).collect::<Result<_>>()?;
        Ok(Self { is_unique: scan.unique, ..Self::new(source, ranges, scan.desc, columns) })
    }

    fn new(source: &'a S, ranges: Vec<KeyRange>, reverse: bool, columns: Vec<(From, Type)>) -> Self {
        let mut ranges = VecDeque::from(ranges);
        if reverse {
            ranges.make_contiguous().reverse();
        }
        Self { source, ranges, reverse, open: None, columns, is_unique: false, rows: ROWS }
    }

    /// The same with smaller batches.
    pub fn with_rows(self, rows: usize) -> Self {
        Self { rows, ..self }
    }

    /// The types of its columns.
    pub fn types(&self) -> Vec<Type> {
        self.columns.iter().map(|(_, of)| *of).collect()
    }

    /// Whether no other key begins with this one: it has a handle, or all columns of a unique index. Any number of rows may have a null there.
    fn is_whole(&self, key: &[u8]) -> bool {
        match key.get(PREFIX - 1..) {
            Some([b'r', handle @ ..]) => handle.len() == 8,
            _ if self.is_unique => index_columns(key).is_ok_and(|mut rest| {
                let mut columns = self.columns.iter().filter(|(from, _)| matches!(from, From::Key));
                columns.all(|_| datum::decode(&mut rest).is_ok_and(|value| value != Datum::Null)) && rest.is_empty()
            }),
            _ => false,
        }
    }
}

/// Adds what a pair says to the columns of a batch.
fn read(columns: &[(From, Type)], key: &[u8], value: &[u8], batch: &mut Batch) -> Result<()> {
    let (row, mut rest) = match key.get(PREFIX - 1..) {
        Some([b'r', handle @ ..]) if handle.len() == 8 => (Some(Row::parse(value)?), handle),
        Some([b'r', ..]) => {
            return Err(Error::Unsupported(
                "rows with a clustered key that is not one integer are not supported".into(),
            ));
        }
        _ => (None, index_columns(key)?),
    };
    for ((from, of), column) in columns.iter().zip(&mut batch.columns) {
        let value = match (from, &row) {
            (From::Row(id, default), Some(row)) => match row.get(*id, *of)? {
                Found::Value(value) => value,
                Found::Absent => default.clone(),
            },
            (From::Handle, Some(_)) => Datum::Int(ordered_int(datum::eight(&mut rest)?)),
            // Behind the columns; in a unique index it is the value.
            (From::Handle, None) if rest.is_empty() => {
                if value.len() > PLAIN_INDEX_VALUE {
                    return Err(Error::Unsupported("index values in the extended format are not supported".into()));
                }
                Datum::Int(u64::from_be_bytes(datum::eight(&mut &*value)?) as i64)
            }
            (From::Handle | From::Key, None) => datum::decode(&mut rest)?,
            (From::Key, Some(_)) | (From::Row(..), None) => {
                return Err(Error::malformed("row key in an index scan, or index key in a table scan"));
            }
        };
        column.push(value)?;
    }
    batch.rows += 1;
    Ok(())
}

impl<S: Source> Operator for Scan<'_, S> {
    fn next_batch(&mut self) -> Result<Option<Batch>> {
        let mut batch = Batch { columns: self.columns.iter().map(|(_, of)| Column::new(of.kind)).collect(), rows: 0 };
        let mut bytes = 0;
        while batch.rows < self.rows && bytes < MEMORY {
            let Some(pairs) = &mut self.open else {
                let Some(range) = self.ranges.pop_front() else { break };
                if !(is_of_one_prefix(&range) && self.is_whole(&range.start)) {
                    self.open = Some(self.source.pairs(&range, self.reverse)?);
                } else if let Some(value) = self.source.get(&range.start)? {
                    bytes += range.start.len() + value.len();
                    read(&self.columns, &range.start, &value, &mut batch)?;
                }
                continue;
            };
            match pairs.next_pair()? {
                Some((key, value)) => {
                    bytes += key.len() + value.len();
                    read(&self.columns, key, &value, &mut batch)?;
                }
                None => self.open = None,
            }
        }
        Ok((batch.rows > 0).then_some(batch))
    }
}
