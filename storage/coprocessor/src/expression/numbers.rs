//! Arithmetic. What does not fit into its type is an error of the statement.

use std::borrow::Cow;

use super::functions::Given;
use super::{mismatch, nulls};
use crate::batch::{Column, Kind, Type};
use crate::decimal::Decimal;
use crate::error::{Error, Result};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Arithmetic {
    Plus,
    Minus,
    Times,
    Divided,
}

impl Arithmetic {
    pub(super) fn compute(self, kind: Kind, one: &Given<'_>, other: &Given<'_>, gives: Type) -> Result<Column> {
        let ((one, of_one), (other, of_other)) = (one, other);
        Ok(match kind {
            Kind::Int => {
                let compute =
                    |one: &i64, other: &i64| self.whole(exact(*one, *of_one), exact(*other, *of_other), gives);
                Column::Int(pairs(&ints(one)?, &ints(other)?, compute)?)
            }
            Kind::Real => Column::Real(pairs(&reals(one, *of_one)?, &reals(other, *of_other)?, |one, other| {
                self.with_fraction(*one, *other)
            })?),
            Kind::Decimal => {
                let (one, other) = (decimals(one, *of_one)?, decimals(other, *of_other)?);
                Column::Decimal(pairs(&one, &other, |one, other| self.with_places(one, other))?)
            }
            Kind::Text | Kind::Json => return Err(mismatch(Kind::Real)),
        })
    }

    fn sign(self) -> char {
        match self {
            Self::Plus => '+',
            Self::Minus => '-',
            Self::Times => '*',
            Self::Divided => '/',
        }
    }

    fn whole(self, one: i128, other: i128, gives: Type) -> Result<Option<i64>> {
        let value = match self {
            Self::Plus => one + other,
            Self::Minus => one - other,
            // The product of two unsigned integers may exceed an i128. Saturated, it still fits no result type.
            Self::Times => one.saturating_mul(other),
            Self::Divided => return Err(mismatch(Kind::Real)),
        };
        fitting(value, gives, || format!("({one} {} {other})", self.sign())).map(Some)
    }

    fn with_fraction(self, one: f64, other: f64) -> Result<Option<f64>> {
        let value = match self {
            Self::Plus => one + other,
            Self::Minus => one - other,
            Self::Times => one * other,
            Self::Divided if other == 0.0 => return Ok(None),
            Self::Divided => one / other,
        };
        match value.is_finite() {
            true => Ok(Some(value)),
            false => Err(Error::out_of_range("DOUBLE", &format!("({one} {} {other})", self.sign()))),
        }
    }

    fn with_places(self, one: &Decimal, other: &Decimal) -> Result<Option<Decimal>> {
        let value = match self {
            Self::Plus => one.plus(other),
            Self::Minus => one.plus(&-*other),
            Self::Times => one.times(other),
            Self::Divided => return Err(mismatch(Kind::Real)),
        };
        let too_large = || Error::out_of_range("DECIMAL", &format!("({one} {} {other})", self.sign()));
        value.ok_or_else(too_large).map(Some)
    }
}

/// The numbers with the other sign.
pub(super) fn minus(kind: Kind, (column, of): &Given<'_>, gives: Type) -> Result<Column> {
    Ok(match kind {
        Kind::Real => Column::Real(reals(column, *of)?.iter().map(|value| value.map(|value| -value)).collect()),
        Kind::Decimal => {
            Column::Decimal(decimals(column, *of)?.iter().map(|value| value.map(|value| -value)).collect())
        }
        _ => {
            let minus = |value: i64| fitting(-exact(value, *of), gives, || "minus".to_owned());
            let values = ints(column)?;
            Column::Int(values.iter().map(|value| value.map(minus).transpose()).collect::<Result<_>>()?)
        }
    })
}

/// Null if one of the two is.
fn pairs<T>(
    one: &[Option<T>],
    other: &[Option<T>],
    compute: impl Fn(&T, &T) -> Result<Option<T>>,
) -> Result<Vec<Option<T>>> {
    let both = one.iter().zip(other);
    both.map(|(one, other)| one.as_ref().zip(other.as_ref()).map_or(Ok(None), |(one, other)| compute(one, other)))
        .collect()
}

/// An integer as it is meant.
pub(super) fn exact(value: i64, of: Type) -> i128 {
    if of.is_unsigned { i128::from(value as u64) } else { i128::from(value) }
}

/// The reverse, if it fits.
fn fitting(value: i128, of: Type, what: impl Fn() -> String) -> Result<i64> {
    let (fits, kind) = match of.is_unsigned {
        true => (u64::try_from(value).ok().map(|value| value as i64), "BIGINT UNSIGNED"),
        false => (i64::try_from(value).ok(), "BIGINT"),
    };
    fits.ok_or_else(|| Error::out_of_range(kind, &what()))
}

pub(super) fn ints(column: &Column) -> Result<Cow<'_, [Option<i64>]>> {
    if let Column::Int(values) = column { Ok(Cow::Borrowed(values)) } else { nulls(column, Kind::Int) }
}

/// Numbers with a fraction, which integers become.
pub(super) fn reals(column: &Column, of: Type) -> Result<Cow<'_, [Option<f64>]>> {
    match column {
        Column::Real(values) => Ok(Cow::Borrowed(values)),
        Column::Int(values) => {
            let real = |value: i64| if of.is_unsigned { value as u64 as f64 } else { value as f64 };
            Ok(Cow::Owned(values.iter().map(|value| value.map(real)).collect()))
        }
        _ => nulls(column, Kind::Real),
    }
}

/// Exact numbers, which integers become.
pub(super) fn decimals(column: &Column, of: Type) -> Result<Cow<'_, [Option<Decimal>]>> {
    match column {
        Column::Decimal(values) => Ok(Cow::Borrowed(values)),
        Column::Int(values) => {
            let decimal = |value: i64| Decimal::new(exact(value, of), 0);
            Ok(Cow::Owned(values.iter().map(|value| value.map(decimal)).collect()))
        }
        _ => nulls(column, Kind::Decimal),
    }
}
