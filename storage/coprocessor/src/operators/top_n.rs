//! The first rows of an order.
//!
//! Where they take more than [`MEMORY`], they are handed on, and the next rows are looked at by themselves. The SQL layer takes the first of all that it
//! gets, as it does with those of several regions.

use std::cmp::Ordering;

use super::Operator;
use crate::batch::{Batch, Column, MEMORY, Type};
use crate::datum::Datum;
use crate::error::Result;
use crate::expression::Expression;

/// The most rows that are looked at before the last ones are dropped again: so many times the number that is wanted.
const SLACK: usize = 4;

/// See the module.
pub struct TopN<'a> {
    /// Where rows come from.
    pub from: Box<dyn Operator + 'a>,
    /// By what they are ordered, and whether from the largest on.
    pub order: Vec<(Expression, bool)>,
    /// How many are wanted.
    pub limit: usize,
    /// The types of the columns.
    pub types: Vec<Type>,
}

/// What a row is ordered by, and the row.
type Ranked = (Vec<Datum>, Vec<Datum>);

impl TopN<'_> {
    fn compare(&self, one: &[Datum], other: &[Datum]) -> Ordering {
        // lab:begin 5 top_n::compare  hint="self.order has a direction for each of the values that count; the first that differ decide"
        let orders = one.iter().zip(other).zip(&self.order);
        let order = orders.map(|((one, other), (_, is_descending))| {
            // Nulls are the smallest, which is their place among the kinds of datums.
            let order = one.partial_cmp(other).unwrap_or(Ordering::Equal);
            if *is_descending { order.reverse() } else { order }
        });
        order.fold(Ordering::Equal, Ordering::then)
        // lab:end
    }

    /// Orders rows and drops those that are too many. Equal ones stay in the order in which they came.
    fn cut(&self, rows: &mut Vec<Ranked>) {
        rows.sort_by(|(one, _), (other, _)| self.compare(one, other));
        rows.truncate(self.limit);
    }

    /// The rows of a batch that can be among the first, in the order in which they came. Only these are worth taking out of their columns.
    fn first_of(&self, batch: &Batch) -> Result<Vec<Ranked>> {
        let by = self.order.iter().map(|(by, _)| Ok((by.compute(batch)?, by.of))).collect::<Result<Vec<_>>>()?;
        let mut ranks = Vec::with_capacity(batch.rows * by.len());
        for row in 0..batch.rows {
            ranks.extend(by.iter().map(|(column, of)| column.get(row, *of)));
        }
        let rank = |row: usize| &ranks[row * by.len()..][..by.len()];
        let mut first: Vec<usize> = (0..batch.rows).collect();
        if first.len() > self.limit {
            first.select_nth_unstable_by(self.limit, |one, other| {
                self.compare(rank(*one), rank(*other)).then(one.cmp(other))
            });
            first.truncate(self.limit);
            first.sort_unstable();
        }
        let values = |row| batch.columns.iter().zip(&self.types).map(|(column, of)| column.get(row, *of)).collect();
        Ok(first.into_iter().map(|row| (rank(row).to_vec(), values(row))).collect())
    }
}

impl Operator for TopN<'_> {
    fn next_batch(&mut self) -> Result<Option<Batch>> {
        let size = |(rank, row): &Ranked| rank.iter().chain(row).map(Datum::size).sum::<usize>();
        let (mut rows, mut bytes) = (Vec::<Ranked>::new(), 0);
        while self.limit > 0
            && bytes < MEMORY
            && let Some(batch) = self.from.next_batch()?
        {
            let first = self.first_of(&batch)?;
            bytes += first.iter().map(size).sum::<usize>();
            rows.extend(first);
            if rows.len() > self.limit.saturating_mul(SLACK) || bytes >= MEMORY {
                self.cut(&mut rows);
                bytes = rows.iter().map(size).sum();
            }
        }
        self.cut(&mut rows);
        let mut batch = Batch { columns: self.types.iter().map(|of| Column::new(of.kind)).collect(), rows: rows.len() };
        for (_, row) in rows {
            batch.columns.iter_mut().zip(row).try_for_each(|(column, value)| column.push(value))?;
        }
        Ok((batch.rows > 0).then_some(batch))
    }
}
