//! Cursors over the regions of a range of transactional keys.
//!
//! Owned by one call. Invariants:
//!
//! - A cursor moves only when the caller says that a part is done, so a region that splits during the walk is looked up
//!   again and no key is skipped.
//! - A walk of API V1 passes the regions of keyspaces without a request. They hold no V1 data.

use std::sync::Arc;

use bytes::Bytes;

use crate::budget::Budget;
use crate::error::Result;
use crate::regions::Region;
use crate::scan::{Range, next_part};
use crate::{Cluster, Sender};

/// Visits the regions that hold keys of a range.
pub(super) struct Walk<'a, C> {
    sender: &'a Sender<C>,
    /// User keys.
    rest: Option<Range>,
    budget: Budget,
}

impl<'a, C: Cluster> Walk<'a, C> {
    pub(super) fn new(sender: &'a Sender<C>, range: Option<Range>) -> Self {
        Self { sender, rest: range, budget: sender.budget() }
    }

    /// The region of the first key that is not done, and its part of the remaining range.
    pub(super) async fn next(&mut self) -> Result<Option<(Arc<Region>, Range)>> {
        let layout = self.sender.txn_layout();
        while let Some(rest) = &self.rest {
            let (region, part) = next_part(self.sender, layout, rest, false, &mut self.budget).await?;
            if !is_skipped(self.sender, &region) {
                return Ok(Some((region, part)));
            }
            self.leave(&region);
        }
        Ok(None)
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
    pub(super) fn leave(&mut self, region: &Region) {
        let Some(rest) = &self.rest else { return };
        match self.sender.txn_layout().part_in(region.meta(), rest) {
            Some(done) if done.end.is_empty() => self.rest = None,
            Some(done) => self.skip_to(done.end),
            None => {}
        }
    }

    /// Whether no key is left.
    pub(super) fn is_done(&self) -> bool {
        self.rest.is_none()
    }
}

/// Visits every region between two boundaries, for requests that change a region's state. A region without
/// transactional keys matters too: it inherits the state of the region that it was split from.
pub(super) struct RegionWalk<'a, C> {
    sender: &'a Sender<C>,
    /// Boundaries.
    rest: Option<Range>,
    budget: Budget,
}

impl<'a, C: Cluster> RegionWalk<'a, C> {
    pub(super) fn new(sender: &'a Sender<C>, boundaries: Range) -> Self {
        Self { sender, rest: Some(boundaries), budget: sender.budget() }
    }

    /// The first region that is not done.
    pub(super) async fn next(&mut self) -> Result<Option<Arc<Region>>> {
        while let Some(rest) = &self.rest {
            let region = self.sender.region_of(&rest.start, &mut self.budget).await?;
            if !is_skipped(self.sender, &region) {
                return Ok(Some(region));
            }
            self.leave(&region);
        }
        Ok(None)
    }

    /// The time that is left for the current region.
    pub(super) fn budget(&mut self) -> &mut Budget {
        &mut self.budget
    }

    /// Marks `region` as done.
    pub(super) fn leave(&mut self, region: &Region) {
        let rest = self.rest.take().filter(|_| !region.end().is_empty());
        self.rest = rest.and_then(|rest| Range { start: region.end().clone(), ..rest }.checked());
        self.budget = self.sender.budget();
    }
}

/// The boundaries of a region.
pub(super) fn boundaries_of(region: &Region) -> Range {
    Range { start: region.meta().start_key.clone(), end: region.end().clone() }
}

/// A region never leaves its keyspace, so the cache cannot be stale about this.
fn is_skipped<C: Cluster>(sender: &Sender<C>, region: &Region) -> bool {
    sender.keyspace().is_none() && !sender.txn_layout().owns(region.meta())
}
