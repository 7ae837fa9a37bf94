//! The executors that follow a scan. Each pulls batches of rows from its input.

mod aggregation;
mod top_n;

use std::cell::Cell;
use std::rc::Rc;

pub use aggregation::Aggregation;
pub use top_n::TopN;

use crate::batch::Batch;
use crate::error::Result;
use crate::expression::Expression;

/// An executor: one step of a plan.
pub trait Operator {
    /// Returns the next batch of rows, or `None` when no rows are left.
    ///
    /// # Errors
    /// Those of the input, and of evaluating expressions.
    fn next_batch(&mut self) -> Result<Option<Batch>>;
}

/// The number of rows and batches that an executor has returned.
pub type Produced = Rc<Cell<(u64, u64)>>;

/// Counts the output of another executor.
pub struct Counted<'a> {
    /// The input.
    pub from: Box<dyn Operator + 'a>,
    /// The counters.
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

/// A filter: returns the rows for which all conditions are true.
pub struct Selection<'a> {
    /// The input.
    pub from: Box<dyn Operator + 'a>,
    /// The conditions.
    pub conditions: Vec<Expression>,
    // lab:begin FIELDS Selection  hint="your own fields; their initial values go into plan.rs"
    // lab:end
}

impl Operator for Selection<'_> {
    fn next_batch(&mut self) -> Result<Option<Batch>> {
        // lab:begin 5 selection::next_batch  hint="the next non-empty batch of rows for which every condition is true (NULL is not); None only at the end of the input"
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

/// Returns the first rows of its input.
pub struct Limit<'a> {
    /// The input.
    pub from: Box<dyn Operator + 'a>,
    /// The number of rows that may still be returned.
    pub left: u64,
    // lab:begin FIELDS Limit  hint="your own fields; their initial values go into plan.rs"
    // lab:end
}

impl Operator for Limit<'_> {
    fn next_batch(&mut self) -> Result<Option<Batch>> {
        // lab:begin 5 limit::next_batch  hint="all calls together return at most the initial self.left rows; once none are left, the input is not called again"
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
