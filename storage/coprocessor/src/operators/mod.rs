//! What follows a scan. Each takes its rows from the one before.

mod aggregation;
mod top_n;

use std::cell::Cell;
use std::rc::Rc;

pub use aggregation::Aggregation;
pub use top_n::TopN;

use crate::batch::Batch;
use crate::error::Result;
use crate::expression::Expression;

/// A part of a plan.
pub trait Operator {
    /// The next rows; `None` after the last ones.
    ///
    /// # Errors
    /// Those of the plan.
    fn next_batch(&mut self) -> Result<Option<Batch>>;
}

/// How many rows and batches an operator has handed on.
pub type Produced = Rc<Cell<(u64, u64)>>;

/// Counts what another operator hands on.
pub struct Counted<'a> {
    /// That operator.
    pub from: Box<dyn Operator + 'a>,
    /// The count.
    pub produced: Produced,
}

impl Operator for Counted<'_> {
    fn next_batch(&mut self) -> Result<Option<Batch>> {
        let batch = self.from.next_batch()?;
        if let Some(batch) = &batch {
            let (rows, batches) = self.produced.get();
            self.produced.set((rows + batch.rows as u64, batches + 1));
        }
        Ok(batch)
    }
}

/// Rows for which all conditions hold.
pub struct Selection<'a> {
    /// Where they come from.
    pub from: Box<dyn Operator + 'a>,
    /// What must hold.
    pub conditions: Vec<Expression>,
}

impl Operator for Selection<'_> {
    fn next_batch(&mut self) -> Result<Option<Batch>> {
        // lab:begin 5 selection::next_batch  hint="conditions are computed for a whole batch; null is not true; a batch of which nothing is left is not the end"
        while let Some(mut batch) = self.from.next_batch()? {
            for condition in &self.conditions {
                let holds = condition.compute(&batch)?;
                let keep: Vec<bool> = (0..batch.rows).map(|row| holds.is_true(row)).collect();
                batch.retain(&keep);
            }
            if batch.rows > 0 {
                return Ok(Some(batch));
            }
        }
        Ok(None)
        // lab:end
    }
}

/// The first rows.
pub struct Limit<'a> {
    /// Where they come from.
    pub from: Box<dyn Operator + 'a>,
    /// How many are still wanted.
    pub left: u64,
}

impl Operator for Limit<'_> {
    fn next_batch(&mut self) -> Result<Option<Batch>> {
        // lab:begin 5 limit::next_batch  hint="self.left says how many are still wanted; who wants none does not ask for more"
        if self.left == 0 {
            return Ok(None);
        }
        let Some(mut batch) = self.from.next_batch()? else { return Ok(None) };
        batch.truncate(usize::try_from(self.left).unwrap_or(usize::MAX));
        self.left -= batch.rows as u64;
        Ok(Some(batch))
        // lab:end
    }
}
