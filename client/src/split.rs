//! Splits a region on request.
//!
//! Owned by one call. Invariant: while an attempt's outcome is unknown, the request is resent only with that attempt's
//! epoch, which at most one split can use. Once the epoch has changed, the regions show whether the split happened.

use std::sync::{Mutex, PoisonError};

use client_core::budget::{Budget, Reason};
use client_core::{Cluster, Error as CallError, Unreachable};
use kv_types::codec::encode_bound;
use proto::EpochVersion;
use proto::kvrpcpb::{Context, SplitRegionRequest, SplitRegionResponse};
use proto::metapb::Region;

use crate::cluster::Client;

impl Client {
    /// Sends `request` to the region that contains `place`, a key in the encoding of region boundaries. Returns the
    /// regions that result. With TLS this needs the operator role.
    ///
    /// # Errors
    /// [`CallError::TimedOut`], [`CallError::Undetermined`], or [`CallError::Refused`] if the region cannot be split
    /// there.
    pub async fn split_region(&self, place: &[u8], request: &SplitRegionRequest) -> Result<Vec<Region>, CallError> {
        let mut budget = self.sender().budget();
        self.split_within(place, request, &mut budget).await.map_err(|error| budget.write_error(error))
    }

    async fn split_within(
        &self,
        place: &[u8],
        request: &SplitRegionRequest,
        budget: &mut Budget,
    ) -> Result<Vec<Region>, CallError> {
        loop {
            let in_doubt = &Mutex::new(None);
            let send = |store, context| async move {
                let mut attempt = self.attempt_split(store, context, request, in_doubt).await?;
                Ok((attempt.as_mut().ok().and_then(|response| response.region_error.take()), attempt))
            };
            let parts = match self.sender().ask_with(place, send, budget).await? {
                Ok(SplitRegionResponse { regions, mut errors, .. }) => {
                    return errors.pop().map_or(Ok(regions), |error| Err(CallError::Refused(error.abort)));
                }
                Err(changed) => self.successors(&changed, budget).await?,
            };
            if is_split(&parts, request) {
                return Ok(parts);
            }
        }
    }

    /// Sends the request once. The inner error is the region of an attempt `in_doubt`, if that has changed since.
    async fn attempt_split(
        &self,
        store: u64,
        context: Context,
        request: &SplitRegionRequest,
        in_doubt: &Mutex<Option<Region>>,
    ) -> Result<Result<SplitRegionResponse, Region>, Unreachable> {
        let (stores, in_doubt) = (self.sender().cluster(), || in_doubt.lock().unwrap_or_else(PoisonError::into_inner));
        let cached = self.sender().regions().locate_id(context.region_id, stores.now());
        let region = cached.map(|cached| cached.meta().clone()).filter(|it| it.region_epoch == context.region_epoch);
        let region = region.ok_or_else(|| Unreachable::unsent("the region has changed"))?;
        let target = (region.id, EpochVersion::of(&region));
        // Before the request, because the caller may abandon it.
        let earlier = match in_doubt().replace(region) {
            Some(earlier) if (earlier.id, EpochVersion::of(&earlier)) != target => return Ok(Err(earlier)),
            earlier => earlier,
        };
        let request = SplitRegionRequest { context: Some(context), ..request.clone() };
        let response = stores.unary(store, |mut rpc| async move { rpc.split_region(request).await }).await;
        let is_rejected = match &response {
            Ok(response) => response.region_error.as_ref().is_some_and(|error| error.undetermined_result.is_none()),
            Err(error) => error.is_unsent,
        };
        if is_rejected {
            *in_doubt() = earlier;
        }
        response.map(Ok)
    }

    /// The regions that have taken the place of `old`, once the scheduler knows them all.
    async fn successors(&self, old: &Region, budget: &mut Budget) -> Result<Vec<Region>, CallError> {
        let stores = &**self.sender().cluster();
        loop {
            let found =
                budget.at_scheduler(stores, self.scheduler().scan_regions(&old.start_key, &old.end_key, 0)).await?;
            let parts: Vec<Region> = found.into_iter().flatten().filter_map(|known| known.region).collect();
            let reaches_end =
                |last: &Region| last.end_key.is_empty() || (!old.end_key.is_empty() && last.end_key >= old.end_key);
            if parts.first().is_some_and(|first| first.start_key <= old.start_key)
                && parts.last().is_some_and(reaches_end)
                && parts.windows(2).all(|pair| pair[0].end_key == pair[1].start_key)
                && parts.iter().all(|part| EpochVersion::of(part) > EpochVersion::of(old))
            {
                return Ok(parts);
            }
            budget.wait(stores, Reason::Scheduler, "the scheduler does not know the region's parts yet").await?;
        }
    }
}

/// Whether a region that has become `parts` was split at the request's keys, or anywhere if it has none.
fn is_split(parts: &[Region], request: &SplitRegionRequest) -> bool {
    let mut keys = request.split_keys.iter().chain(Some(&request.split_key).filter(|key| !key.is_empty()));
    parts.len() > 1
        && keys.all(|key| parts[1..].iter().any(|part| [key, &encode_bound(key)].contains(&&part.start_key)))
}
