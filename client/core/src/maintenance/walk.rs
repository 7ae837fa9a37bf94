//! A cursor over the regions of a range of transactional keys.
//!
//! Owned by one call. Invariant: it moves only when the caller says that a part is done, so a region that splits
//! during the walk is looked up again and no key is skipped.

use std::sync::Arc;

use bytes::Bytes;
use kv_types::codec::encode_bytes;

use crate::budget::Budget;
use crate::error::Result;
use crate::regions::Region;
use crate::scan::{Range, first_end};
use crate::txn::user_key;
use crate::{Cluster, Sender};

/// See the module.
pub(super) struct Walk<'a, C> {
    sender: &'a Sender<C>,
    rest: Option<Range>,
    budget: Budget,
}

impl<'a, C: Cluster> Walk<'a, C> {
    pub(super) fn new(sender: &'a Sender<C>, range: Option<Range>) -> Self {
        Self { sender, rest: range, budget: sender.budget() }
    }

    /// The region of the first key that is not done, and its part of the remaining range.
    pub(super) async fn next(&mut self) -> Result<Option<(Arc<Region>, Range)>> {
        let Some(Range { start, end }) = self.rest.clone() else { return Ok(None) };
        // An empty start is encoded too. A region that ends at the empty key has no keys, and its end would read as
        // unbounded.
        let region = self.sender.region_of(&encode_bytes(&start), &mut self.budget).await?;
        let end = first_end(&user_key(region.end())?, &end);
        Ok(Some((region, Range { start, end })))
    }

    /// The time that is left for the current part.
    pub(super) fn budget(&mut self) -> &mut Budget {
        &mut self.budget
    }

    /// Marks the keys before `start` as done.
    pub(super) fn skip_to(&mut self, start: Bytes) {
        self.rest = self.rest.take().and_then(|rest| Range { start, ..rest }.checked());
        self.budget = self.sender.budget();
    }

    /// Marks the keys up to the end of `region` as done.
    pub(super) fn leave(&mut self, region: &Region) -> Result<()> {
        match user_key(region.end())? {
            end if end.is_empty() => self.rest = None,
            end => self.skip_to(end),
        }
        Ok(())
    }

    /// Whether no key is left.
    pub(super) fn is_done(&self) -> bool {
        self.rest.is_none()
    }
}
