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
use crate::scan::{Range, after, first_end};
use crate::txn::user_key;
use crate::{Cluster, Sender};

/// See the module.
pub(super) struct Walk<'a, C> {
    sender: &'a Sender<C>,
    rest: Option<Range>,
    /// The cursor is before the empty key, where a region may lie that holds no transactional key.
    is_before_first_key: bool,
    budget: Budget,
}

impl<'a, C: Cluster> Walk<'a, C> {
    pub(super) fn new(sender: &'a Sender<C>, range: Option<Range>) -> Self {
        Self { sender, rest: range, is_before_first_key: false, budget: sender.budget() }
    }

    /// A walk for requests that change a region's state. An unbounded start includes the region that ends at the empty
    /// key: it has no transactional keys, but it inherits the state of the region that it was split from.
    pub(super) fn over_regions(sender: &'a Sender<C>, range: Option<Range>) -> Self {
        let is_before_first_key = range.as_ref().is_some_and(|range| range.start.is_empty());
        Self { is_before_first_key, ..Self::new(sender, range) }
    }

    /// The region of the first key that is not done, and its part of the remaining range.
    pub(super) async fn next(&mut self) -> Result<Option<(Arc<Region>, Range)>> {
        let Some(Range { start, end }) = self.rest.clone() else { return Ok(None) };
        let position = if self.is_before_first_key { Vec::new() } else { encode_bytes(&start) };
        let region = self.sender.region_of(&position, &mut self.budget).await?;
        let end = first_end(&keys_of(&region)?.end, &end);
        Ok(Some((region, Range { start, end })))
    }

    /// The time that is left for the current part.
    pub(super) fn budget(&mut self) -> &mut Budget {
        &mut self.budget
    }

    /// Marks the keys before `start` as done.
    pub(super) fn skip_to(&mut self, start: Bytes) {
        self.rest = self.rest.take().and_then(|rest| Range { start, ..rest }.checked());
        (self.is_before_first_key, self.budget) = (false, self.sender.budget());
    }

    /// Marks the keys up to the end of `region` as done.
    pub(super) fn leave(&mut self, region: &Region) -> Result<()> {
        match region.end().is_empty() {
            true => self.rest = None,
            false => self.skip_to(user_key(region.end())?),
        }
        Ok(())
    }

    /// Whether no key is left.
    pub(super) fn is_done(&self) -> bool {
        self.rest.is_none()
    }
}

/// The keys of a region. One that ends at the empty key gets the range of that key, because an empty end is unbounded.
pub(super) fn keys_of(region: &Region) -> Result<Range> {
    let (start, end) = (user_key(&region.meta().start_key)?, user_key(region.end())?);
    Ok(Range { start, end: if end.is_empty() && !region.end().is_empty() { after(&end) } else { end } })
}
