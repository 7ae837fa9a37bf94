//! Top N: the first rows in a sort order.
//!
//! If the kept rows exceed [`MEMORY`], the executor returns them and starts again with the remaining input. The SQL
//! server merges these results as it merges those of several regions.

use std::cmp::Ordering;

use super::Operator;
use crate::batch::{Batch, Column, MEMORY, Type};
use crate::datum::Datum;
use crate::error::Result;
use crate::expression::Expression;

/// The buffer is sorted and truncated when it exceeds this multiple of the limit.
const SLACK: usize = 4;

/// The executor for `ORDER BY` with `LIMIT`.
pub struct TopN<'a> {
    /// The input.
    pub from: Box<dyn Operator + 'a>,
    /// The sort keys, each with whether it is descending.
    pub order: Vec<(Expression, bool)>,
    /// The number of rows to return.
    pub limit: usize,
    /// The types of the columns.
    pub types: Vec<Type>,
    // lab:begin FIELDS TopN  hint="your own fields; their initial values go into plan.rs"
    // lab:end
}

/// A row's sort keys, and the row.
type Ranked = (Vec<Datum>, Vec<Datum>);

impl TopN<'_> {
    /// Compares the sort keys of two rows. `Less` means that `one` comes first.
    fn compare(&self, one: &[Datum], other: &[Datum]) -> Ordering {
        // lab:begin 5 top_n::compare  hint="the first sort key that differs decides, in its direction from self.order; NULL is the smallest value"
        let orders = one.iter().zip(other).zip(&self.order);
        let order = orders.map(|((one, other), (_, is_descending))| {
            // NULL is the first variant of `Datum`, so it is the smallest value.
            let order = one.partial_cmp(other).unwrap_or(Ordering::Equal);
            if *is_descending { order.reverse() } else { order }
        });
        order.fold(Ordering::Equal, Ordering::then)
        // lab:end
    }

    /// Sorts the rows and truncates them to the limit. Equal rows keep their input order.
    fn sort_and_truncate(&self, rows: &mut Vec<Ranked>) {
        rows.sort_by(|(one, _), (other, _)| self.compare(one, other));
        rows.truncate(self.limit);
    }

    /// Returns the rows of a batch that can be among the first, in input order. Only these are copied out of their
    /// columns.
    fn candidates(&self, batch: &Batch) -> Result<Vec<Ranked>> {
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
            let first = self.candidates(&batch)?;
            bytes += first.iter().map(size).sum::<usize>();
            rows.extend(first);
            if rows.len() > self.limit.saturating_mul(SLACK) || bytes >= MEMORY {
                self.sort_and_truncate(&mut rows);
                bytes = rows.iter().map(size).sum();
            }
        }
        self.sort_and_truncate(&mut rows);
        let mut batch = Batch { columns: self.types.iter().map(|of| Column::new(of.kind)).collect(), rows: rows.len() };
        for (_, row) in rows {
            batch.columns.iter_mut().zip(row).try_for_each(|(column, value)| column.push(value))?;
        }
        Ok((batch.rows > 0).then_some(batch))
    }
}
