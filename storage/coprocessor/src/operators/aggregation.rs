//! Hash aggregation: partial counts, sums, minima and maxima per group. The SQL server combines those of all regions.
//!
//! An output row has the functions' results, followed by the group's key. An empty input has no groups.
//!
//! If the groups exceed [`MEMORY`], the executor returns them and starts new ones. The SQL server combines these as it
//! does those of two regions.

use proto::tipb::{self, Expr, ExprType};
use rustc_hash::FxHashMap;

use super::Operator;
use crate::batch::{Batch, Column, Kind, MEMORY, Type, is_number};
use crate::datum::{self, Datum};
use crate::decimal::Decimal;
use crate::error::{Error, Result};
use crate::expression::{Expression, Scope};

/// A limit on group keys that one batch exceeds only if a plan repeats a column many times.
const MAX_KEY_BYTES: usize = 8 * MEMORY;
/// MySQL's codes for these types.
const ENUM: i32 = 247;
const SET: i32 = 248;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Function {
    Count,
    Sum,
    Min,
    Max,
    First,
}

/// An aggregate function, its argument and its result type. An average is a count and a sum.
struct Aggregate {
    function: Function,
    argument: Expression,
    result_type: Type,
}

/// The partial result of one function for one group. `None` means that it has no value yet.
#[derive(Clone, Debug)]
enum State {
    Count(i64),
    Int(Option<i128>),
    Real(Option<f64>),
    Decimal(Option<Box<Decimal>>),
    Value(Option<Datum>),
}

/// The executor for aggregate functions and `GROUP BY`.
pub struct Aggregation<'a> {
    from: Box<dyn Operator + 'a>,
    functions: Vec<Aggregate>,
    group_by: Vec<Expression>,
}

impl<'a> Aggregation<'a> {
    /// Builds the executor from a plan.
    ///
    /// # Errors
    /// [`Error::Unsupported`] for a function that this store does not implement.
    pub fn new(from: Box<dyn Operator + 'a>, plan: &tipb::Aggregation, scope: Scope<'_>) -> Result<Self> {
        let mut functions = Vec::new();
        for function in &plan.agg_func {
            functions.extend(aggregates(function, scope)?);
        }
        // Equal JSON documents with different encodings form two groups, which the SQL server merges.
        let group_by = plan.group_by.iter().map(|by| Expression::new(by, scope)).collect::<Result<_>>()?;
        Ok(Self { from, functions, group_by })
    }

    /// The types of the output columns.
    pub fn types(&self) -> Vec<Type> {
        self.functions.iter().map(|function| function.result_type).chain(self.group_by.iter().map(|by| by.of)).collect()
    }
}

fn aggregates(expr: &Expr, scope: Scope<'_>) -> Result<Vec<Aggregate>> {
    let unsupported = || Error::Unsupported(format!("aggregates of type {} are not supported", expr.tp));
    let [argument] = &expr.children[..] else { return Err(unsupported()) };
    if expr.has_distinct {
        return Err(Error::Unsupported(
            "DISTINCT aggregates are not supported: the SQL layer must deduplicate across regions".to_owned(),
        ));
    }
    let can_be_added = argument.field_type.as_ref().is_none_or(|field| is_number(field.tp));
    let is_enum_or_set = argument.field_type.as_ref().is_some_and(|field| matches!(field.tp, ENUM | SET));
    let argument = Expression::new(argument, scope)?;
    let count = |argument: Expression| Aggregate { function: Function::Count, argument, result_type: Type::INT };
    // The sum of integers is an integer in TinySQL, and a decimal in TiDB.
    let wanted = expr.field_type.as_ref().and_then(|field| Type::of_field(field).ok());
    let sum = |argument: Expression| {
        let result_type = match argument.of.kind {
            Kind::Int if wanted == Some(Type::DECIMAL) => Type::DECIMAL,
            Kind::Int | Kind::Decimal => argument.of,
            _ => Type::REAL,
        };
        Aggregate { function: Function::Sum, argument, result_type }
    };
    let same = |function, argument: Expression| Aggregate { function, result_type: argument.of, argument };
    Ok(match ExprType::try_from(expr.tp) {
        Ok(ExprType::Sum | ExprType::Avg) if !can_be_added => return Err(unsupported()),
        // MySQL compares these by their names here, and the store has only their numbers.
        Ok(ExprType::Min | ExprType::Max) if is_enum_or_set => {
            return Err(Error::Unsupported("MIN and MAX of an ENUM or a SET are not supported".to_owned()));
        }
        Ok(ExprType::Count) => vec![count(argument)],
        Ok(ExprType::Sum) => vec![sum(argument)],
        Ok(ExprType::Avg) => vec![count(argument.clone()), sum(argument)],
        Ok(ExprType::Min) => vec![same(Function::Min, argument.comparable()?)],
        Ok(ExprType::Max) => vec![same(Function::Max, argument.comparable()?)],
        Ok(ExprType::First) => vec![same(Function::First, argument)],
        _ => return Err(unsupported()),
    })
}

impl Aggregate {
    fn initial_state(&self) -> State {
        match (self.function, self.argument.of.kind) {
            (Function::Count, _) => State::Count(0),
            (Function::Sum, Kind::Int) => State::Int(None),
            (Function::Sum, Kind::Decimal) => State::Decimal(None),
            (Function::Sum, _) => State::Real(None),
            _ => State::Value(None),
        }
    }

    /// Adds one row's value to a group's `state`.
    fn add(&self, state: &mut State, value: Datum) -> Result<()> {
        // lab:begin 5 aggregate::add  hint="the state includes the value; every function but First ignores NULL; a sum stays None until its first value; a decimal overflow is an error"
        match (state, value) {
            // Only `First` keeps a NULL.
            (State::Value(first @ None), value) if self.function == Function::First => *first = Some(value),
            (_, Datum::Null) => {}
            (State::Count(count), _) => *count += 1,
            (State::Int(sum), Datum::Int(value)) => *sum = Some(sum.unwrap_or(0) + i128::from(value)),
            (State::Int(sum), Datum::Uint(value)) => *sum = Some(sum.unwrap_or(0) + i128::from(value)),
            (State::Real(sum), Datum::Real(value)) => *sum = Some(sum.unwrap_or(0.0) + value),
            (State::Decimal(sum @ None), Datum::Decimal(value)) => *sum = Some(value),
            (State::Decimal(Some(sum)), Datum::Decimal(value)) => {
                **sum = sum.plus(&value).ok_or_else(|| Error::out_of_range("DECIMAL", "sum"))?;
            }
            (State::Value(best), value) => {
                let is_better = match (self.function, best.as_ref()) {
                    (Function::Min, Some(best)) => value < *best,
                    (Function::Max, Some(best)) => value > *best,
                    (_, best) => best.is_none(),
                };
                if is_better {
                    *best = Some(value);
                }
            }
            _ => return Err(Error::Unsupported(format!("cannot sum {} values", self.argument.of.kind.name()))),
        }
        Ok(())
        // lab:end
    }
}

impl State {
    fn finish(self, of: Type) -> Result<Datum> {
        let does_not_fit = |_| Error::out_of_range("BIGINT", "sum");
        Ok(match self {
            Self::Count(count) => Datum::Int(count),
            Self::Int(None) | Self::Real(None) | Self::Decimal(None) | Self::Value(None) => Datum::Null,
            Self::Int(Some(sum)) if of.kind == Kind::Decimal => Datum::Decimal(Box::new(Decimal::new(sum, 0))),
            Self::Int(Some(sum)) if of.is_unsigned => Datum::Uint(u64::try_from(sum).map_err(does_not_fit)?),
            Self::Int(Some(sum)) => Datum::Int(i64::try_from(sum).map_err(does_not_fit)?),
            Self::Real(Some(sum)) if !sum.is_finite() => return Err(Error::out_of_range("DOUBLE", "sum")),
            Self::Real(Some(sum)) => Datum::Real(sum),
            Self::Decimal(Some(sum)) => Datum::Decimal(sum),
            Self::Value(Some(value)) => value,
        })
    }
}

impl Operator for Aggregation<'_> {
    fn next_batch(&mut self) -> Result<Option<Batch>> {
        // Maps a group's encoded key to its index in `groups`, which is in order of first appearance.
        let mut indexes: FxHashMap<Vec<u8>, usize> = FxHashMap::default();
        let mut groups: Vec<(Vec<Datum>, Vec<State>)> = Vec::new();
        let (mut name, mut bytes) = (Vec::new(), 0);
        while bytes < MEMORY
            && let Some(batch) = self.from.next_batch()?
        {
            let compute = |of: &Expression| Ok((of.compute(&batch)?, of.of));
            let by = self.group_by.iter().map(compute).collect::<Result<Vec<_>>>()?;
            let values =
                self.functions.iter().map(|function| compute(&function.argument)).collect::<Result<Vec<_>>>()?;
            for row in 0..batch.rows {
                let group_key = || by.iter().map(|(column, of)| column.get(row, *of));
                name.clear();
                for value in group_key() {
                    datum::encode(&value, &mut name);
                    if bytes + name.len() > MAX_KEY_BYTES {
                        return Err(Error::Unsupported(format!("GROUP BY keys exceed {MAX_KEY_BYTES} bytes")));
                    }
                }
                let index = match indexes.get(&name) {
                    Some(index) => *index,
                    None => {
                        let group_key: Vec<Datum> = group_key().collect();
                        bytes += name.len() + group_key.iter().map(Datum::size).sum::<usize>();
                        bytes += self.functions.len() * size_of::<State>();
                        indexes.insert(name.clone(), groups.len());
                        groups.push((group_key, self.functions.iter().map(Aggregate::initial_state).collect()));
                        groups.len() - 1
                    }
                };
                for ((function, (column, of)), state) in self.functions.iter().zip(&values).zip(&mut groups[index].1) {
                    let value = column.get(row, *of);
                    if let (State::Value(_), Datum::Text(text)) = (&*state, &value) {
                        // Any of these strings may be the one that is kept.
                        bytes += text.len();
                    }
                    function.add(state, value)?;
                }
            }
        }
        let types = self.types();
        let mut batch = Batch { columns: types.iter().map(|of| Column::new(of.kind)).collect(), rows: groups.len() };
        for (group_key, states) in groups {
            let results = states.into_iter().zip(&types).map(|(state, of)| state.finish(*of));
            for (column, value) in batch.columns.iter_mut().zip(results.chain(group_key.into_iter().map(Ok))) {
                column.push(value?)?;
            }
        }
        Ok((batch.rows > 0).then_some(batch))
    }
}
