//! The functions by their numbers in `tipb.ScalarFuncSig`.
//!
//! Null is "nobody knows": what depends on it is null as well, unless the other side decides alone.

use std::borrow::Cow;

use super::comparisons::{Comparison, one_of, orders, texts};
use super::numbers::{Arithmetic, minus};
use crate::batch::{Column, Kind, Type};
use crate::datum::Datum;
use crate::error::Result;

/// What is compared, added or chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Function {
    Compare(Comparison, Kind),
    /// The same for equality, but nulls are equal.
    Same(Kind),
    Arithmetic(Arithmetic, Kind),
    Minus(Kind),
    And,
    Or,
    Xor,
    Not,
    IsNull,
    /// Whether a condition holds, or whether it does not. A null may stay one.
    Is {
        truth: bool,
        or_null: bool,
    },
    /// The first is one of the others.
    In(Kind),
    /// The first that is not null.
    Coalesce(Kind),
    /// The second if the first is true, else the third.
    If(Kind),
    /// The one behind the first condition that is true, else the last one if it has no condition.
    Case(Kind),
    Length,
    /// -1, 0 or 1.
    Order,
}

/// What a function is given: a column, and its type.
pub(super) type Given<'a> = (Cow<'a, Column>, Type);

/// The kind of values that the last digit of a number stands for: integers, numbers with a fraction, exact ones, texts, times, durations.
fn kind(digit: i32) -> Option<Kind> {
    [Kind::Int, Kind::Real, Kind::Decimal, Kind::Text, Kind::Int, Kind::Int].get(usize::try_from(digit).ok()?).copied()
}

impl Function {
    /// `None` for numbers that this store does not know, and for too few or too many arguments.
    pub(super) fn new(number: i32, arguments: usize) -> Option<Self> {
        use Arithmetic::{Divided, Minus, Plus, Times};
        use Comparison::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual, NotEqual};
        let comparisons = [Less, LessOrEqual, Greater, GreaterOrEqual, Equal, NotEqual];
        let (function, takes) = match number {
            100..=159 => (Self::Compare(comparisons[(number as usize - 100) / 10], kind(number % 10)?), 2..=2),
            160..=169 => (Self::Same(kind(number - 160)?), 2..=2),
            200 => (Self::Arithmetic(Plus, Kind::Real), 2..=2),
            201 => (Self::Arithmetic(Plus, Kind::Decimal), 2..=2),
            203 => (Self::Arithmetic(Plus, Kind::Int), 2..=2),
            204 => (Self::Arithmetic(Minus, Kind::Real), 2..=2),
            205 => (Self::Arithmetic(Minus, Kind::Decimal), 2..=2),
            207 => (Self::Arithmetic(Minus, Kind::Int), 2..=2),
            208 => (Self::Arithmetic(Times, Kind::Real), 2..=2),
            209 => (Self::Arithmetic(Times, Kind::Decimal), 2..=2),
            210 | 218 => (Self::Arithmetic(Times, Kind::Int), 2..=2),
            211 => (Self::Arithmetic(Divided, Kind::Real), 2..=2),
            3101 => (Self::And, 2..=2),
            3102 => (Self::Or, 2..=2),
            3103 => (Self::Xor, 2..=2),
            3104..=3106 => (Self::Not, 1..=1),
            3108 => (Self::Minus(Kind::Int), 1..=1),
            3109 => (Self::Minus(Kind::Real), 1..=1),
            3110 => (Self::Minus(Kind::Decimal), 1..=1),
            3111..=3117 => (Self::IsNull, 1..=1),
            3122..=3127 => (Self::Is { truth: number < 3125, or_null: false }, 1..=1),
            3142..=3147 => (Self::Is { truth: number < 3145, or_null: true }, 1..=1),
            4001..=4006 => (Self::In(kind(number - 4001)?), 1..=usize::MAX),
            4101..=4106 => (Self::Coalesce(kind(number - 4101)?), 2..=2),
            4107..=4112 => (Self::If(kind(number - 4107)?), 3..=3),
            4201..=4206 => (Self::Coalesce(kind(number - 4201)?), 1..=usize::MAX),
            4208..=4213 => (Self::Case(kind(number - 4208)?), 1..=usize::MAX),
            7029 => (Self::Length, 1..=1),
            7052 => (Self::Order, 2..=2),
            _ => return None,
        };
        takes.contains(&arguments).then_some(function)
    }

    /// What it comes to.
    pub(super) fn gives(self) -> Kind {
        match self {
            Self::Arithmetic(_, kind) | Self::Minus(kind) => kind,
            Self::Coalesce(kind) | Self::If(kind) | Self::Case(kind) => kind,
            _ => Kind::Int,
        }
    }

    /// The type of its result. Integer arithmetic on an unsigned argument is unsigned, as in TiKV.
    pub(super) fn result_type(self, declared: Option<Type>, mut arguments: impl Iterator<Item = Type>) -> Type {
        let inherits = matches!(self, Self::Arithmetic(_, Kind::Int));
        let is_unsigned = declared.is_some_and(|of| of.is_unsigned) || inherits && arguments.any(|of| of.is_unsigned);
        Type { kind: self.gives(), is_unsigned }
    }

    /// Whether it compares text, or gives text that a later step may compare.
    pub(super) fn uses_collation(self) -> bool {
        use Kind::Text;
        matches!(self, Self::Compare(_, Text) | Self::Same(Text) | Self::In(Text) | Self::Order) || self.gives() == Text
    }

    /// Whether it uses an argument as a truth value.
    pub(super) fn is_condition(self, place: usize, arguments: usize) -> bool {
        match self {
            Self::And | Self::Or | Self::Xor | Self::Not | Self::Is { .. } => true,
            Self::If(_) | Self::Case(_) => place.is_multiple_of(2) && place + 1 < arguments,
            _ => false,
        }
    }

    pub(super) fn compute(self, given: &[Given<'_>], gives: Type, rows: usize) -> Result<Column> {
        let is_null = |place: usize, row: usize| given[place].0.is_null(row);
        let is_true = |place: usize, row: usize| given[place].0.is_true(row);
        let known = |place: usize, row: usize| (!is_null(place, row)).then(|| is_true(place, row));
        let each = |truth: &dyn Fn(usize) -> Option<bool>| {
            Column::Int((0..rows).map(|row| truth(row).map(i64::from)).collect())
        };
        Ok(match self {
            Self::Compare(comparison, kind) => {
                let orders = orders(kind, &given[0], &given[1])?.into_iter();
                Column::Int(orders.map(|order| Some(i64::from(comparison.holds(order?)))).collect())
            }
            Self::Same(kind) => {
                let orders = orders(kind, &given[0], &given[1])?;
                each(&|row| Some(orders[row].map_or(is_null(0, row) && is_null(1, row), |order| order.is_eq())))
            }
            Self::Order => {
                let orders = orders(Kind::Text, &given[0], &given[1])?;
                Column::Int(orders.into_iter().map(|order| Some(order? as i64)).collect())
            }
            Self::Arithmetic(what, kind) => what.compute(kind, &given[0], &given[1], gives)?,
            Self::Minus(kind) => minus(kind, &given[0], gives)?,
            Self::And | Self::Or => {
                let decides = self == Self::Or;
                each(&|row| match (known(0, row), known(1, row)) {
                    (Some(one), _) | (_, Some(one)) if one == decides => Some(decides),
                    (Some(_), Some(_)) => Some(!decides),
                    _ => None,
                })
            }
            Self::Xor => each(&|row| Some(known(0, row)? != known(1, row)?)),
            Self::Not => each(&|row| Some(!known(0, row)?)),
            Self::IsNull => each(&|row| Some(is_null(0, row))),
            Self::Is { truth, or_null } => each(&|row| match known(0, row) {
                None if or_null => None,
                known => Some(known == Some(truth)),
            }),
            Self::In(kind) => one_of(kind, given, rows)?,
            Self::Coalesce(_) => {
                chosen(given, gives, rows, |row| (0..given.len()).find(|place| !is_null(*place, row)))?
            }
            Self::If(_) => chosen(given, gives, rows, |row| Some(if is_true(0, row) { 1 } else { 2 }))?,
            Self::Case(_) => {
                let otherwise = (given.len() % 2 == 1).then_some(given.len() - 1);
                let holds = |row| (0..given.len() / 2).map(|pair| 2 * pair).find(|place| is_true(*place, row));
                chosen(given, gives, rows, |row| holds(row).map(|place| place + 1).or(otherwise))?
            }
            Self::Length => {
                Column::Int(texts(&given[0].0)?.iter().map(|text| Some(text.as_ref()?.len() as i64)).collect())
            }
        })
    }
}

/// For each row the value of one of the columns, or null.
fn chosen(given: &[Given<'_>], gives: Type, rows: usize, which: impl Fn(usize) -> Option<usize>) -> Result<Column> {
    let mut column = Column::new(gives.kind);
    for row in 0..rows {
        let value = which(row).map(|place| given[place].0.get(row, given[place].1));
        column.push(value.unwrap_or(Datum::Null))?;
    }
    Ok(column)
}
