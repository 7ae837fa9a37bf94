//! Functions of columns: the conditions of a filter, what is added up, what rows are ordered by.
//!
//! An expression is built once from the plan, and then computed for a batch at a time, column by column.

mod comparisons;
mod functions;
mod numbers;

use std::borrow::Cow;

use proto::tipb::{Expr, ExprType};

use self::comparisons::texts;
use self::functions::Function;
use self::numbers::ints;
use crate::batch::{Batch, Column, Kind, TIMESTAMP, Type};
use crate::datum::{self, Datum};
use crate::decimal::Decimal;
use crate::error::{Error, Result};
use crate::zone::Zone;
use crate::{flags, text};

/// What an expression can refer to.
#[derive(Clone, Copy, Debug)]
pub struct Scope<'a> {
    /// The types of the columns.
    pub columns: &'a [Type],
    /// The user's, if it is known here.
    pub zone: Option<Zone>,
}

/// See the module.
#[derive(Clone, Debug)]
pub struct Expression {
    node: Node,
    /// What it comes to.
    pub of: Type,
}

#[derive(Clone, Debug)]
enum Node {
    Constant(Datum),
    Column(usize),
    Function(Function, Vec<Expression>),
    /// A timestamp as the user's clock shows it.
    Local(Zone, Box<Expression>),
    /// Text that fails the statement unless all of it is a number.
    NumericText(Box<Expression>),
}

impl Expression {
    /// Out of a plan.
    ///
    /// # Errors
    /// [`Error::Unsupported`] for functions that this store does not know, [`Error::Malformed`].
    pub fn new(expr: &Expr, scope: Scope<'_>) -> Result<Self> {
        let kind = ExprType::try_from(expr.tp).map_err(|_| unsupported(expr))?;
        let mut bytes = &expr.val[..];
        let constant = |value: Datum, of| Ok(Self { node: Node::Constant(value), of });
        match kind {
            ExprType::Null => {
                let of = expr.field_type.as_ref().and_then(|field| Type::of_field(field).ok());
                constant(Datum::Null, of.unwrap_or(Type::INT))
            }
            ExprType::Int64 => constant(Datum::Int(datum::ordered_int(datum::eight(&mut bytes)?)), Type::INT),
            ExprType::Uint64 | ExprType::MysqlTime => constant(
                Datum::Uint(u64::from_be_bytes(datum::eight(&mut bytes)?)),
                Type { is_unsigned: true, ..Type::INT },
            ),
            ExprType::Float32 | ExprType::Float64 => {
                constant(Datum::Real(datum::ordered_real(datum::eight(&mut bytes)?)), Type::REAL)
            }
            ExprType::MysqlDecimal => constant(Datum::Decimal(Box::new(Decimal::read(&mut bytes)?)), Type::DECIMAL),
            ExprType::MysqlDuration => constant(Datum::Int(datum::ordered_int(datum::eight(&mut bytes)?)), Type::INT),
            ExprType::String | ExprType::Bytes => constant(Datum::Text(expr.val.clone()), Type::TEXT),
            ExprType::ColumnRef => {
                let place = usize::try_from(datum::ordered_int(datum::eight(&mut bytes)?)).ok();
                let found = place.and_then(|place| Some((place, *scope.columns.get(place)?)));
                let (place, of) = found.ok_or_else(|| Error::malformed("column reference is out of range"))?;
                let collation = expr.field_type.as_ref().map_or(0, |field| field.collate);
                Ok(Self { node: Node::Column(place), of: of.bytewise(collation)? })
            }
            ExprType::ScalarFunc => {
                let inner = expr.children.iter().map(|child| Self::new(child, scope)).collect::<Result<Vec<_>>>()?;
                let inner = if mixes_clocks(expr) { on_one_clock(expr, inner, scope)? } else { inner };
                let function = Function::new(expr.sig, inner.len()).ok_or_else(|| unsupported(expr))?;
                let wanted = expr.field_type.as_ref().and_then(|field| Type::of_field(field).ok());
                let of = function.result_type(wanted, inner.iter().map(|inner| inner.of));
                if function.uses_collation() {
                    Type::TEXT.bytewise(expr.field_type.as_ref().map_or(0, |field| field.collate))?;
                }
                let is_condition = |place: &usize| function.is_condition(*place, inner.len());
                (0..inner.len()).filter(is_condition).try_for_each(|place| inner[place].check_condition())?;
                Ok(Self { node: Node::Function(function, inner), of })
            }
            ExprType::Count | ExprType::Sum | ExprType::Avg | ExprType::Min | ExprType::Max | ExprType::First => {
                Err(Error::malformed("aggregate function in a scalar expression"))
            }
        }
    }

    /// The same, if its values have an order here.
    ///
    /// # Errors
    /// [`Error::Unsupported`].
    pub fn comparable(self) -> Result<Self> {
        match self.of.kind {
            Kind::Json => Err(not_compared()),
            _ => Ok(self),
        }
    }

    /// The same as a filter's condition, in a statement with these `DAGRequest.flags`.
    pub(crate) fn into_condition(self, flags: u64) -> Result<Self> {
        self.check_condition()?;
        Ok(match self.of.kind == Kind::Text && flags::truncation_fails(flags) {
            true => Self { of: self.of, node: Node::NumericText(Box::new(self)) },
            false => self,
        })
    }

    fn check_condition(&self) -> Result<()> {
        match self.of.kind {
            Kind::Json => Err(Error::Unsupported("a JSON document as a condition is not supported".to_owned())),
            _ => Ok(()),
        }
    }

    /// Its value in every row.
    ///
    /// # Errors
    /// [`Error::Statement`], such as for a sum that does not fit.
    pub fn compute<'a>(&self, batch: &'a Batch) -> Result<Cow<'a, Column>> {
        match &self.node {
            Node::Constant(value) => Column::repeated(value, self.of.kind, batch.rows).map(Cow::Owned),
            Node::Column(place) => Ok(Cow::Borrowed(&batch.columns[*place])),
            Node::Function(function, inner) => {
                let given =
                    inner.iter().map(|inner| Ok((inner.compute(batch)?, inner.of))).collect::<Result<Vec<_>>>()?;
                function.compute(&given, self.of, batch.rows).map(Cow::Owned)
            }
            Node::Local(zone, timestamp) => {
                let local = |value: i64| zone.local(value as u64) as i64;
                let timestamps = timestamp.compute(batch)?;
                let values = ints(&timestamps)?.iter().map(|value| value.map(local)).collect();
                Ok(Cow::Owned(Column::Int(values)))
            }
            Node::NumericText(inner) => {
                let column = inner.compute(batch)?;
                if let Some(truncated) = texts(&column)?.iter().flatten().find(|value| !text::to_number(value).1) {
                    return Err(Error::truncated(truncated));
                }
                Ok(column)
            }
        }
    }
}

fn is_timestamp(expr: &Expr) -> bool {
    expr.field_type.as_ref().is_some_and(|field| field.tp == TIMESTAMP)
}

/// Whether a function is given timestamps and other times, and does not make a timestamp of them.
fn mixes_clocks(expr: &Expr) -> bool {
    let is_mixed = expr.children.iter().any(is_timestamp) && !expr.children.iter().all(is_timestamp);
    is_mixed && !is_timestamp(expr)
}

/// What a function is given, all of it as the user's clock shows it.
fn on_one_clock(expr: &Expr, given: Vec<Expression>, scope: Scope<'_>) -> Result<Vec<Expression>> {
    let unknown = || Error::Unsupported("cannot compare times: unknown time zone".to_owned());
    let zone = scope.zone.ok_or_else(unknown)?;
    let local = |(expr, given): (&Expr, Expression)| match is_timestamp(expr) {
        true => Expression { of: given.of, node: Node::Local(zone, Box::new(given)) },
        false => given,
    };
    Ok(expr.children.iter().zip(given).map(local).collect())
}

fn not_compared() -> Error {
    Error::Unsupported("comparing JSON documents is not supported".to_owned())
}

fn unsupported(expr: &Expr) -> Error {
    Error::Unsupported(format!("expressions of type {} with function {} are not supported", expr.tp, expr.sig))
}

/// A column of another kind is of use only if nothing is in it: a null may stand anywhere.
fn nulls<T: Clone>(column: &Column, wanted: Kind) -> Result<Cow<'static, [Option<T>]>> {
    let rows = column.len();
    if (0..rows).all(|row| column.is_null(row)) { Ok(Cow::Owned(vec![None; rows])) } else { Err(mismatch(wanted)) }
}

fn mismatch(wanted: Kind) -> Error {
    Error::malformed(format!("wrong argument type: the function expects {} values", wanted.name()))
}
