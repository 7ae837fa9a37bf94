//! The row format: the value of a row's key-value pair, which holds its columns by id.
//!
//! | Bytes | Content |
//! |---|---|
//! | 1 | the version, 128 |
//! | 1 | flags; bit 0 marks a large row |
//! | 2 and 2 | the number of columns with a value, and of NULL columns |
//! | 1 each, in a large row 4 | the sorted ids of the columns with a value, then the sorted ids of the NULL columns |
//! | 2 each, in a large row 4 | the end offset of each value |
//! | the rest | the values |
//!
//! Numbers are little-endian. An integer value takes 1, 2, 4 or 8 bytes. The older row format is a list of ids and
//! values instead.

use bytes::Bytes;

use crate::batch::{Kind, Type};
use crate::datum::{self, Datum, ordered_real};
use crate::decimal::Decimal;
use crate::error::{Error, Result};

const VERSION: u8 = 128;

/// The result of looking up a column in a row.
#[derive(Clone, Debug, PartialEq)]
pub enum Found {
    /// The column's value, which may be NULL.
    Value(Datum),
    /// The row does not have the column: it was written before the column was added.
    Absent,
}

/// A parsed row, in either format.
pub enum Row<'a> {
    /// The current format, with a table of ids and offsets.
    Table(Table<'a>),
    /// The older format.
    List(Vec<(i64, Datum)>),
}

/// The sections of a row in the current format.
pub struct Table<'a> {
    /// The bytes of one id, and of one end offset.
    widths: (usize, usize),
    /// The number of columns with a value.
    non_null: usize,
    /// The number of NULL columns.
    nulls: usize,
    ids: &'a [u8],
    ends: &'a [u8],
    values: &'a [u8],
}

/// Decodes an unsigned integer of 1, 2, 4 or 8 bytes. Each width compiles to one load, unlike a loop over the bytes.
#[inline]
fn little_endian(bytes: &[u8]) -> u64 {
    match *bytes {
        [a] => a.into(),
        [a, b] => u16::from_le_bytes([a, b]).into(),
        [a, b, c, d] => u32::from_le_bytes([a, b, c, d]).into(),
        _ => u64::from_le_bytes(bytes.try_into().expect("invariant: the caller has checked the width")),
    }
}

impl<'a> Row<'a> {
    /// Splits a stored row into its sections.
    ///
    /// # Errors
    /// [`Error::Malformed`].
    #[inline]
    pub fn parse(value: &'a [u8]) -> Result<Self> {
        let too_short = || Error::malformed("truncated row");
        let [VERSION, flags, counts @ ..] = value else { return Self::parse_list(value) };
        let (counts, rest) = counts.split_at_checked(4).ok_or_else(too_short)?;
        let widths = if flags & 1 == 1 { (4, 4) } else { (1, 2) };
        let (non_null, nulls) = (little_endian(&counts[..2]) as usize, little_endian(&counts[2..]) as usize);
        let (ids, rest) = rest.split_at_checked((non_null + nulls) * widths.0).ok_or_else(too_short)?;
        let (ends, values) = rest.split_at_checked(non_null * widths.1).ok_or_else(too_short)?;
        Ok(Self::Table(Table { widths, non_null, nulls, ids, ends, values }))
    }

    fn parse_list(mut value: &[u8]) -> Result<Self> {
        let mut list = Vec::new();
        // A row without columns is a single NULL.
        while !value.is_empty() && value != [0] {
            let Datum::Int(id) = datum::decode(&mut value)? else { return Err(Error::malformed("a column has no id")) };
            list.push((id, datum::decode(&mut value)?));
        }
        Ok(Self::List(list))
    }

    /// Looks up the column `id`, whose type is `of`.
    ///
    /// # Errors
    /// [`Error::Malformed`].
    #[inline]
    pub fn get(&self, id: i64, of: Type) -> Result<Found> {
        match self {
            Self::Table(table) => table.get(id, of),
            Self::List(list) => {
                let found = list.iter().find(|(other, _)| *other == id);
                Ok(found.map_or(Found::Absent, |(_, value)| Found::Value(value.clone())))
            }
        }
    }
}

impl Table<'_> {
    #[inline]
    fn get(&self, id: i64, of: Type) -> Result<Found> {
        // lab:begin 5 row::get  hint="the column's decoded value, Datum::Null for a NULL column, or Absent for any other id; offsets outside the row are an error, not a panic"
        let Ok(id) = u64::try_from(id) else { return Ok(Found::Absent) };
        if let Some(position) = self.find(id, 0, self.non_null) {
            let end = |position: usize| little_endian(&self.ends[position * self.widths.1..][..self.widths.1]) as usize;
            let begin = if position == 0 { 0 } else { end(position - 1) };
            let value = self.values.get(begin..end(position)).ok_or_else(|| Error::malformed("truncated row"))?;
            return decode_value(value, of).map(Found::Value);
        }
        let is_null = self.find(id, self.non_null, self.non_null + self.nulls).is_some();
        Ok(if is_null { Found::Value(Datum::Null) } else { Found::Absent })
        // lab:end
    }

    /// Returns the position of `id` among the positions `low..high`, whose ids must be sorted.
    #[inline]
    fn find(&self, id: u64, low: usize, high: usize) -> Option<usize> {
        let found = match self.widths.0 {
            1 => self.ids[low..high].binary_search(&u8::try_from(id).ok()?),
            _ => self.ids.as_chunks::<4>().0[low..high].binary_search_by_key(&id, |id| little_endian(id)),
        };
        found.ok().map(|position| low + position)
    }
}

#[inline]
fn decode_value(value: &[u8], of: Type) -> Result<Datum> {
    let wrong = || Error::malformed(format!("invalid {} value of length {}", of.kind.name(), value.len()));
    Ok(match of.kind {
        Kind::Text => Datum::Text(Bytes::copy_from_slice(value)),
        Kind::Json => Datum::Json(Bytes::copy_from_slice(value)),
        Kind::Decimal => Datum::Decimal(Box::new(Decimal::read(&mut &value[..])?)),
        Kind::Real => Datum::Real(ordered_real(value.try_into().map_err(|_| wrong())?)),
        Kind::Int if !matches!(value.len(), 1 | 2 | 4 | 8) => return Err(wrong()),
        Kind::Int if of.is_unsigned => Datum::Uint(little_endian(value)),
        Kind::Int => {
            let unused = 64 - 8 * value.len();
            Datum::Int((little_endian(value) << unused) as i64 >> unused)
        }
    })
}

/// Encodes a row as SQL servers do.
pub fn write(mut columns: Vec<(u32, Datum)>) -> Vec<u8> {
    columns.sort_by_key(|(id, value)| (*value == Datum::Null, *id));
    let (mut ends, mut values) = (Vec::new(), Vec::new());
    for (_, value) in columns.iter().filter(|(_, value)| *value != Datum::Null) {
        match value {
            Datum::Null => {}
            Datum::Int(value) => values.extend_from_slice(
                &value.to_le_bytes()[..width(|bytes| {
                    let unused = 64 - 8 * bytes;
                    value << unused >> unused == *value
                })],
            ),
            Datum::Uint(value) => {
                values
                    .extend_from_slice(&value.to_le_bytes()[..width(|bytes| bytes == 8 || value >> (8 * bytes) == 0)]);
            }
            Datum::Real(value) => values.extend_from_slice(&datum::real_to_ordered(*value)),
            Datum::Decimal(value) => value.write(&mut values),
            Datum::Text(text) | Datum::Json(text) => values.extend_from_slice(text),
        }
        ends.push(values.len());
    }
    let is_large = values.len() > usize::from(u16::MAX) || columns.iter().any(|(id, _)| *id > u32::from(u8::MAX));
    let mut row = vec![VERSION, u8::from(is_large)];
    row.extend_from_slice(&(ends.len() as u16).to_le_bytes());
    row.extend_from_slice(&((columns.len() - ends.len()) as u16).to_le_bytes());
    let widths = if is_large { (4, 4) } else { (1, 2) };
    columns.iter().for_each(|(id, _)| row.extend_from_slice(&id.to_le_bytes()[..widths.0]));
    ends.iter().for_each(|end| row.extend_from_slice(&(*end as u32).to_le_bytes()[..widths.1]));
    row.extend(values);
    row
}

/// The fewest bytes that an integer fits into.
fn width(fits: impl Fn(usize) -> bool) -> usize {
    [1, 2, 4].into_iter().find(|bytes| fits(*bytes)).unwrap_or(8)
}

#[cfg(test)]
mod tests;
