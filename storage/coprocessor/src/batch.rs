//! Columns of rows that travel together.

use bytes::Bytes;
use proto::tipb::{ColumnInfo, FieldType};

use crate::datum::Datum;
use crate::decimal::Decimal;
use crate::error::{Error, Result};
use crate::text;

/// Rows that a scan gathers before it hands them on, at the most.
pub const ROWS: usize = 1024;
/// What a value takes in a column, at the most, beside its text.
pub const CELL: usize = size_of::<Option<Decimal>>();
/// Memory of a part of a plan. A batch ends where it would take more, and who gathers rows hands them on.
pub const MEMORY: usize = 8 << 20;

/// The bit of a type's flags that says that its numbers have no sign.
const UNSIGNED: u32 = 32;

/// MySQL's number of `TIMESTAMP`.
pub const TIMESTAMP: i32 = 7;

/// What a column holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Integers, and what is written as one and ordered likewise: dates and times (see [`TIMESTAMP`]), durations, enums, sets and bits.
    Int,
    /// Numbers with a fraction.
    Real,
    /// Exact numbers.
    Decimal,
    /// Text and bytes, compared byte by byte.
    Text,
    /// Documents, which are not looked into.
    Json,
}

impl Kind {
    /// The name in error messages.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Int => "integer",
            Self::Real => "floating-point",
            Self::Decimal => "decimal",
            Self::Text => "string",
            Self::Json => "JSON",
        }
    }
}

/// A column's type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Type {
    /// See [`Kind`].
    pub kind: Kind,
    /// Its integers have no sign.
    pub is_unsigned: bool,
}

impl Type {
    /// Integers with a sign.
    pub const INT: Self = Self { kind: Kind::Int, is_unsigned: false };
    /// Numbers with a fraction.
    pub const REAL: Self = Self { kind: Kind::Real, is_unsigned: false };
    /// Exact numbers.
    pub const DECIMAL: Self = Self { kind: Kind::Decimal, is_unsigned: false };
    /// Text.
    pub const TEXT: Self = Self { kind: Kind::Text, is_unsigned: false };

    /// By MySQL's numbers.
    fn new(tp: i32, flags: u32) -> Result<Self> {
        let (kind, is_unsigned) = match tp {
            // A duration has a sign, whatever its flags say.
            11 => (Kind::Int, false),
            TIMESTAMP | 10 | 12 | 14 | 16 | 247 | 248 => (Kind::Int, true),
            1..=3 | 8 | 9 | 13 => (Kind::Int, flags & UNSIGNED != 0),
            4 | 5 => (Kind::Real, false),
            246 => (Kind::Decimal, false),
            15 | 249..=254 => (Kind::Text, false),
            245 => (Kind::Json, false),
            other => return Err(Error::Unsupported(format!("columns of type {other} are not supported"))),
        };
        Ok(Self { kind, is_unsigned })
    }

    /// A column's.
    pub fn of_column(column: &ColumnInfo) -> Result<Self> {
        Self::new(column.tp, column.flag as u32)
    }

    /// An expression's.
    pub fn of_field(field: &FieldType) -> Result<Self> {
        Self::new(field.tp, field.flag)
    }

    /// The same, if its values are ordered as their bytes are. SQL layers give the orders of text in which they are not, and which their stores must know, numbers
    /// below zero.
    ///
    /// # Errors
    /// [`Error::Unsupported`].
    pub fn bytewise(self, collation: i32) -> Result<Self> {
        const BINARY: i32 = -63;
        match self.kind == Kind::Text && collation < 0 && collation != BINARY {
            true => Err(Error::Unsupported(format!("strings with collation {collation} are not supported"))),
            false => Ok(self),
        }
    }
}

/// Whether a type's integers can be added up.
pub fn is_number(tp: i32) -> bool {
    !matches!(tp, TIMESTAMP | 10..=12 | 14 | 16 | 247 | 248)
}

/// The values of a column, row by row.
#[derive(Clone, Debug, PartialEq)]
pub enum Column {
    /// Integers; those without a sign as the same bits.
    Int(Vec<Option<i64>>),
    /// Numbers with a fraction.
    Real(Vec<Option<f64>>),
    /// Exact numbers.
    Decimal(Vec<Option<Decimal>>),
    /// Text, bytes and documents.
    Text(Vec<Option<Bytes>>),
}

impl Column {
    /// An empty one.
    pub fn new(kind: Kind) -> Self {
        match kind {
            Kind::Int => Self::Int(Vec::new()),
            Kind::Real => Self::Real(Vec::new()),
            Kind::Decimal => Self::Decimal(Vec::new()),
            Kind::Text | Kind::Json => Self::Text(Vec::new()),
        }
    }

    /// The same value in every row.
    pub fn repeated(value: &Datum, kind: Kind, rows: usize) -> Result<Self> {
        let mut one = Self::new(kind);
        one.push(value.clone())?;
        Ok(match one {
            Self::Int(values) => Self::Int(vec![values[0]; rows]),
            Self::Real(values) => Self::Real(vec![values[0]; rows]),
            Self::Decimal(values) => Self::Decimal(vec![values[0]; rows]),
            Self::Text(values) => Self::Text(vec![values[0].clone(); rows]),
        })
    }

    /// Adds a value. Integers become other numbers where those are expected.
    ///
    /// # Errors
    /// [`Error::Malformed`] for any other that does not fit, and for a NaN: SQL has none, and it has no place in an order.
    #[inline(always)] // where it is called the kind of the value is known, and the value stays in registers
    pub fn push(&mut self, value: Datum) -> Result<()> {
        match (self, value) {
            (Self::Int(values), Datum::Null) => values.push(None),
            (Self::Real(values), Datum::Null) => values.push(None),
            (Self::Decimal(values), Datum::Null) => values.push(None),
            (Self::Text(values), Datum::Null) => values.push(None),
            (Self::Int(values), Datum::Int(value)) => values.push(Some(value)),
            (Self::Int(values), Datum::Uint(value)) => values.push(Some(value as i64)),
            (_, Datum::Real(value)) if value.is_nan() => return Err(Error::malformed("a value is not a number")),
            (Self::Real(values), Datum::Real(value)) => values.push(Some(value)),
            (Self::Real(values), Datum::Int(value)) => values.push(Some(value as f64)),
            (Self::Real(values), Datum::Uint(value)) => values.push(Some(value as f64)),
            (Self::Decimal(values), Datum::Decimal(value)) => values.push(Some(*value)),
            (Self::Decimal(values), Datum::Int(value)) => values.push(Some(Decimal::new(value.into(), 0))),
            (Self::Decimal(values), Datum::Uint(value)) => values.push(Some(Decimal::new(value.into(), 0))),
            (Self::Text(values), Datum::Text(value) | Datum::Json(value)) => values.push(Some(value)),
            _ => return Err(Error::malformed("a value does not match the type of its column")),
        }
        Ok(())
    }

    /// The value of a row.
    #[inline]
    pub fn get(&self, row: usize, of: Type) -> Datum {
        match self {
            Self::Int(values) => values[row].map_or(Datum::Null, |value| match of.is_unsigned {
                true => Datum::Uint(value as u64),
                false => Datum::Int(value),
            }),
            Self::Real(values) => values[row].map_or(Datum::Null, Datum::Real),
            Self::Decimal(values) => values[row].map_or(Datum::Null, |value| Datum::Decimal(Box::new(value))),
            Self::Text(values) if of.kind == Kind::Json => values[row].clone().map_or(Datum::Null, Datum::Json),
            Self::Text(values) => values[row].clone().map_or(Datum::Null, Datum::Text),
        }
    }

    /// How many values it has.
    pub fn len(&self) -> usize {
        match self {
            Self::Int(values) => values.len(),
            Self::Real(values) => values.len(),
            Self::Decimal(values) => values.len(),
            Self::Text(values) => values.len(),
        }
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether a row has no value.
    pub fn is_null(&self, row: usize) -> bool {
        match self {
            Self::Int(values) => values[row].is_none(),
            Self::Real(values) => values[row].is_none(),
            Self::Decimal(values) => values[row].is_none(),
            Self::Text(values) => values[row].is_none(),
        }
    }

    /// Whether a condition holds: neither null nor zero. Text counts as the number that it begins with.
    pub fn is_true(&self, row: usize) -> bool {
        match self {
            Self::Int(values) => values[row].is_some_and(|value| value != 0),
            Self::Real(values) => values[row].is_some_and(|value| value != 0.0),
            Self::Decimal(values) => values[row].is_some_and(|value| !value.is_zero()),
            Self::Text(values) => values[row].as_ref().is_some_and(|value| text::to_number(value).0 != 0.0),
        }
    }

    fn retain(&mut self, keep: &[bool]) {
        fn retain<T>(values: &mut Vec<T>, keep: &[bool]) {
            let mut keep = keep.iter();
            values.retain(|_| keep.next().is_some_and(|keep| *keep));
        }
        match self {
            Self::Int(values) => retain(values, keep),
            Self::Real(values) => retain(values, keep),
            Self::Decimal(values) => retain(values, keep),
            Self::Text(values) => retain(values, keep),
        }
    }

    fn truncate(&mut self, rows: usize) {
        match self {
            Self::Int(values) => values.truncate(rows),
            Self::Real(values) => values.truncate(rows),
            Self::Decimal(values) => values.truncate(rows),
            Self::Text(values) => values.truncate(rows),
        }
    }
}

/// Some rows.
#[derive(Clone, Debug, PartialEq)]
pub struct Batch {
    /// All of the same length.
    pub columns: Vec<Column>,
    /// That length. There may be rows without columns: only their number is wanted then.
    pub rows: usize,
}

impl Batch {
    /// Keeps the rows for which `keep` says so.
    pub fn retain(&mut self, keep: &[bool]) {
        self.columns.iter_mut().for_each(|column| column.retain(keep));
        self.rows = keep.iter().filter(|keep| **keep).count();
    }

    /// Keeps the first rows.
    pub fn truncate(&mut self, rows: usize) {
        self.columns.iter_mut().for_each(|column| column.truncate(rows));
        self.rows = self.rows.min(rows);
    }
}
