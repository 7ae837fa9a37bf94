//! How the values of columns compare, row by row. Nobody knows how a null does.

use std::borrow::Cow;
use std::cmp::Ordering;

use bytes::Bytes;

use super::functions::Given;
use super::numbers::{decimals, exact, ints, reals};
use super::{not_compared, nulls};
use crate::batch::{Column, Kind};
use crate::error::Result;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Equal,
    NotEqual,
}

impl Comparison {
    pub(super) fn holds(self, order: Ordering) -> bool {
        match self {
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
        }
    }
}

pub(super) fn texts(column: &Column) -> Result<Cow<'_, [Option<Bytes>]>> {
    if let Column::Text(values) = column { Ok(Cow::Borrowed(values)) } else { nulls(column, Kind::Text) }
}

pub(super) fn orders(kind: Kind, one: &Given<'_>, other: &Given<'_>) -> Result<Vec<Option<Ordering>>> {
    fn each<T>(
        one: &[Option<T>],
        other: &[Option<T>],
        order: impl Fn(&T, &T) -> Option<Ordering>,
    ) -> Vec<Option<Ordering>> {
        one.iter().zip(other).map(|(one, other)| order(one.as_ref()?, other.as_ref()?)).collect()
    }
    let ((one, of_one), (other, of_other)) = (one, other);
    Ok(match kind {
        Kind::Int if of_one.is_unsigned || of_other.is_unsigned => {
            let order = |one: &i64, other: &i64| Some(exact(*one, *of_one).cmp(&exact(*other, *of_other)));
            each(&ints(one)?, &ints(other)?, order)
        }
        Kind::Int => each(&ints(one)?, &ints(other)?, |one, other| Some(one.cmp(other))),
        Kind::Real => each(&reals(one, *of_one)?, &reals(other, *of_other)?, f64::partial_cmp),
        Kind::Decimal => {
            each(&decimals(one, *of_one)?, &decimals(other, *of_other)?, |one, other| Some(one.cmp(other)))
        }
        Kind::Text => each(&texts(one)?, &texts(other)?, |one, other| Some(one.cmp(other))),
        Kind::Json => return Err(not_compared()),
    })
}

/// Whether the first is one of the others. Null if none of them is equal and one is null.
pub(super) fn one_of(kind: Kind, given: &[Given<'_>], rows: usize) -> Result<Column> {
    let mut found = vec![Some(0); rows];
    for other in &given[1..] {
        for (found, order) in found.iter_mut().zip(orders(kind, &given[0], other)?) {
            match order {
                Some(Ordering::Equal) => *found = Some(1),
                None if *found == Some(0) => *found = None,
                _ => {}
            }
        }
    }
    // Nothing is known of a null.
    for row in (0..rows).filter(|row| given[0].0.is_null(*row)) {
        found[row] = None;
    }
    Ok(Column::Int(found))
}
