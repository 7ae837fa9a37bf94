//! The requests that a flashback attempt sends to regions.
//!
//! Closing and opening a region change its epoch. A request that is sent with the epoch of a probe therefore succeeds
//! only if the region is still in the probed state.

use std::sync::Arc;
use std::time::Duration;

use proto::errorpb;
use proto::kvrpcpb::{FlashbackToVersionRequest, PrepareFlashbackToVersionRequest, ScanLockRequest};

use super::Attempt;
use super::record::Record;
use crate::budget::{Budget, Reason};
use crate::error::{Error, Result};
use crate::maintenance::walk::{RegionWalk, Walk, boundaries_of};
use crate::maintenance::{Maintenance, SafePoints};
use crate::regions::Region;
use crate::scan::Range;

/// A region that a flashback has closed.
pub(super) struct Closed {
    pub(super) id: u64,
    pub(super) boundaries: Range,
    pub(super) start_ts: u64,
}

pub(super) fn list_ids(closed: &[Closed]) -> String {
    Vec::from_iter(closed.iter().map(|region| region.id.to_string())).join(", ")
}

enum State {
    Open,
    Closed(Closed),
}

impl<C: SafePoints> Attempt<'_, C> {
    fn boundaries(&self, keys: &Range) -> Range {
        self.maintenance.sender.txn_layout().places(keys)
    }

    /// Whether a region with these boundaries overlaps the range.
    pub(super) fn overlaps(&self, boundaries: &Range) -> bool {
        boundaries.overlaps(&self.boundaries(&self.range))
    }

    /// Asks the region's leader, because the scheduler's records may lag. `None`: look the region up again.
    async fn probe(&self, region: &Arc<Region>, budget: &mut Budget) -> Result<Option<State>> {
        let request = ScanLockRequest { max_version: u64::MAX, limit: 1, ..Default::default() };
        let sent = self.maintenance.sender.attempt_accepting(region, request, is_closed, budget).await?;
        let Some((response, region_error)) = sent else { return Ok(None) };
        if let Some(error) = response.error {
            return Err(Error::of_key(self.own.start_ts, error));
        }
        Ok(Some(region_error.and_then(|error| error.flashback_in_progress).map_or(State::Open, |flashback| {
            let start_ts = flashback.flashback_start_ts;
            State::Closed(Closed { id: region.id(), boundaries: boundaries_of(region), start_ts })
        })))
    }

    /// Probes the regions of the range and those that were last known as closed, or with `everywhere` all regions.
    pub(super) async fn closed_regions(&self, everywhere: bool) -> Result<Vec<Closed>> {
        let mut walk = RegionWalk::new(&self.maintenance.sender, self.boundaries(&Range::ALL));
        let mut closed = Vec::new();
        while let Some(region) = walk.next().await? {
            if everywhere || region.meta().is_in_flashback || self.overlaps(&boundaries_of(&region)) {
                match self.probe(&region, walk.budget()).await? {
                    Some(State::Closed(region)) => closed.push(region),
                    Some(State::Open) => {}
                    None => continue,
                }
            }
            walk.leave(&region);
        }
        Ok(closed)
    }

    /// Closes the regions of the range, and takes over those of replaced attempts.
    pub(super) async fn close_regions(&mut self) -> Result<()> {
        self.close_span().await?;
        // A late request of a replaced attempt may have closed a region, and a part outside the span have split off.
        while !self.inherited.is_empty() && self.inherit_regions().await? {
            self.close_span().await?;
        }
        Ok(())
    }

    async fn close_span(&mut self) -> Result<()> {
        let (sender, Record { start_ts, version, .. }) = (&self.maintenance.sender, self.own.clone());
        let (start_key, end_key) = (self.range.start.clone(), self.range.end.clone());
        let request = PrepareFlashbackToVersionRequest { context: None, start_key, end_key, start_ts, version };
        let mut walk = RegionWalk::new(sender, self.span.clone());
        while let Some(region) = walk.next().await? {
            let Some(state) = self.probe(&region, walk.budget()).await? else { continue };
            if self.must_close(&region, state).await? {
                self.span = self.span.clone().hull(&boundaries_of(&region));
                let Some(response) = sender.attempt(&region, request.clone(), walk.budget()).await? else { continue };
                Error::refused(response.error)?;
            }
            walk.leave(&region);
        }
        Ok(())
    }

    /// Fails if the attempt needs the region, and may not take it over.
    async fn must_close(&mut self, region: &Region, state: State) -> Result<bool> {
        let is_needed = self.overlaps(&boundaries_of(region));
        match state {
            State::Open => Ok(is_needed),
            State::Closed(closed) if self.inherited.contains(&closed.start_ts) => Ok(true),
            State::Closed(closed) if closed.start_ts == self.own.start_ts || !is_needed => Ok(false),
            State::Closed(closed) => {
                let (closed, records) = ([closed], self.records().await?);
                let owner = self.owner(&closed[0], &closed, &records);
                if !self.own.replaces(&owner, self.safe_point) {
                    return Err(owner.conflict(&closed));
                }
                self.inherited.push(closed[0].start_ts);
                Ok(true)
            }
        }
    }

    /// Resolves the range's locks up to `max_version`, in open and closed regions. A store of an earlier release does
    /// not list the locks of a closed region; there, only the pass before the closing has an effect.
    pub(super) async fn resolve_locks(&self, max_version: u64) -> Result<()> {
        let resolver = Maintenance::new(self.maintenance.sender.clone().for_flashback());
        let mut walk = Walk::new(&resolver.sender, Some(self.range.clone()));
        while let Some((region, part)) = walk.next().await? {
            let (start_key, end_key) = (part.start.clone(), part.end.clone());
            let request = ScanLockRequest { context: None, max_version, start_key, end_key, limit: 1 };
            let sent = resolver.sender.attempt_accepting(&region, request, is_closed, walk.budget()).await?;
            let Some((response, _)) = sent else { continue };
            if response.error.is_some() || !response.locks.is_empty() {
                resolver.resolve_in(Some(part), max_version, Duration::ZERO).await?;
            }
            walk.leave(&region);
        }
        Ok(())
    }

    /// Has every region that `attempt` keeps closed revert its part of `keys`, and open. Returns the parts that no
    /// store confirmed: the response was lost, or another flashback took the region over.
    pub(super) async fn rewrite_and_open(&self, attempt: &Record, keys: &Range) -> Result<Vec<Range>> {
        let (sender, &Record { version, start_ts, commit_ts, .. }) = (&self.maintenance.sender, attempt);
        let (start_key, end_key) = (keys.start.clone(), keys.end.clone());
        let request = FlashbackToVersionRequest { context: None, version, start_key, end_key, start_ts, commit_ts };
        let (mut walk, mut unconfirmed) = (RegionWalk::new(sender, self.span.clone()), Vec::new());
        while let Some(region) = walk.next().await? {
            walk.budget().is_long_running = true;
            let sent = sender.attempt_accepting(&region, request.clone(), is_ambiguous, walk.budget()).await?;
            walk.budget().is_long_running = false;
            let Some((response, ambiguous)) = sent else { continue };
            Error::refused(response.error)?;
            if let Some(error) = ambiguous {
                match self.probe(&region, walk.budget()).await? {
                    Some(State::Closed(closed)) if closed.start_ts == start_ts => {
                        walk.budget().wait(&**sender.cluster(), Reason::Moved, &error.message).await?;
                        continue;
                    }
                    Some(State::Closed(_) | State::Open) => {
                        unconfirmed.extend(sender.txn_layout().part_in(region.meta(), keys));
                    }
                    None => continue,
                }
            }
            walk.leave(&region);
        }
        Ok(unconfirmed)
    }
}

fn is_closed(error: &errorpb::Error) -> bool {
    error.flashback_in_progress.is_some()
}

/// Whether the error leaves open if this or an earlier request has reverted the region.
fn is_ambiguous(error: &errorpb::Error) -> bool {
    is_closed(error) || error.flashback_not_prepared.is_some() || error.undetermined_result.is_some()
}
