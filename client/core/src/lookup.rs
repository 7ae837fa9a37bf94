//! Finding regions: in the cache, or else at the scheduler. Keys in here are compared with region boundaries as they
//! are; [`Layout::place`](crate::Layout::place) makes them from a user's keys.
//!
//! Invariant: a sender with a keyspace asks the scheduler for no region after that keyspace.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::budget::{Budget, Reason};
use crate::error::{Error, Result, Unreachable};
use crate::regions::{Region, RegionCache};
use crate::sender::Sender;
use crate::{Cluster, Event};

/// Regions in one request to the scheduler: those after the first one are often needed next.
const AHEAD: u32 = 16;
/// The same when all of them are needed.
const ALL_AHEAD: u32 = 1024;

/// What to request from the scheduler.
struct Search<'a> {
    from: &'a [u8],
    count: u32,
    /// The end of the wanted region's keys, if `from` may lie in an earlier region. Empty is unbounded.
    towards: Option<&'a [u8]>,
}

impl<C: Cluster> Sender<C> {
    /// Finds the region of a key, in the cache or else at the scheduler. The key is in the [encoding of region
    /// boundaries](crate::Layout::place).
    ///
    /// # Errors
    /// [`Error::TimedOut`](crate::Error::TimedOut) while the scheduler does not know it.
    pub async fn region_of(&self, key: &[u8], budget: &mut Budget) -> Result<Arc<Region>> {
        let search = Search { from: key, count: AHEAD, towards: None };
        self.find(budget, search, |regions, now| regions.locate(key, now)).await
    }

    /// Finds the region of the keys just before the boundary `end`. An empty `end` selects the last region.
    ///
    /// # Errors
    /// [`Error::TimedOut`](crate::Error::TimedOut) while the scheduler does not know it.
    pub async fn region_before(&self, end: &[u8], budget: &mut Budget) -> Result<Arc<Region>> {
        // The scheduler finds regions by a key that they contain. No key is the last one before `end`, so the search
        // starts at one that is near.
        let near = match end.split_last() {
            None => Bytes::from_static(&[0xff; 64]),
            Some((0, rest)) => Bytes::copy_from_slice(rest),
            Some((last, rest)) => [rest, &[last - 1], &[0xff; 64]].concat().into(),
        };
        let search = Search { from: &near, count: AHEAD, towards: Some(end) };
        self.find(budget, search, |regions, now| regions.locate_end(end, now)).await
    }

    /// Finds the regions that cover the boundaries `[start, end)`, in order and without a gap. An empty `end` is
    /// unbounded. Only regions that the cache lacks are requested from the scheduler.
    ///
    /// # Errors
    /// [`Error::TimedOut`](crate::Error::TimedOut) while the scheduler does not know the region of some keys.
    pub async fn regions_between(&self, start: &[u8], end: &[u8]) -> Result<Vec<Arc<Region>>> {
        let (mut from, mut found) = (Bytes::copy_from_slice(start), Vec::new());
        while end.is_empty() || from < end {
            let search = Search { from: &from, count: ALL_AHEAD, towards: None };
            let region = self.find(&mut self.budget(), search, |regions, now| regions.locate(&from, now)).await?;
            from = region.end().clone();
            found.push(region);
            if from.is_empty() {
                break;
            }
        }
        Ok(found)
    }

    /// What is `known`, after asking the scheduler if necessary.
    async fn find(
        &self,
        budget: &mut Budget,
        search: Search<'_>,
        known: impl Fn(&RegionCache, Duration) -> Option<Arc<Region>>,
    ) -> Result<Arc<Region>> {
        let mut further: Option<Bytes> = None;
        let mut is_hit = true;
        loop {
            if let Some(region) = known(self.regions(), self.cluster().now()) {
                if is_hit {
                    self.cluster().observe(Event::CacheHit);
                }
                return Ok(region);
            }
            is_hit = false;
            self.cluster().observe(Event::CacheReload);
            let from = further.take().unwrap_or_else(|| Bytes::copy_from_slice(search.from));
            let is_short = |reached: &Bytes| search.towards.is_some_and(|end| end.is_empty() || reached < end);
            let (cluster, began) = (&**self.cluster(), self.cluster().now());
            let loaded = budget.at_scheduler(cluster, Box::pin(self.load(from.clone(), search.count))).await;
            if loaded.is_err() && budget.is_most_of_it(cluster.now() - began) {
                self.regions().scheduler_answers(false, cluster.now());
            }
            let last = match loaded? {
                Ok(_) if known(self.regions(), self.cluster().now()).is_some() => continue,
                Ok(reached) if reached > from && is_short(&reached) => {
                    further = Some(reached);
                    continue;
                }
                Ok(_) => "the scheduler has no region for the key yet".to_owned(),
                Err(denied) if denied.is_final => return Err(Error::Refused(denied.reason)),
                Err(unreachable) => unreachable.reason,
            };
            budget.wait(cluster, Reason::Scheduler, &last).await?;
        }
    }

    /// Reloads a region in the background if its down peers may have changed. No read waits for the scheduler.
    pub(crate) fn refresh_down_peers(&self, region: &Region) {
        if region.down_peers.take_reload(self.cluster().now()) {
            let (sender, start) = (self.clone(), region.meta().start_key.clone());
            self.cluster().spawn(Box::pin(async move { _ = sender.load(start, 1).await }));
        }
    }

    /// Loads regions from the scheduler into the cache. Returns the end of the last one, which may be empty.
    async fn load(&self, start: Bytes, limit: u32) -> Result<Bytes, Unreachable> {
        let spans = [self.raw_layout().span(), self.txn_layout().span()];
        let end = spans.into_iter().find(|(first, end)| (first..end).contains(&&start)).unwrap_or_default().1;
        let located = self.cluster().regions_and_down_peers(start, end, limit).await;
        self.regions().scheduler_answers(located.is_ok(), self.cluster().now());
        let (located, down_peers) = located?;
        let reached = located.last().map(|(region, _)| region.end_key.clone()).unwrap_or_default();
        self.regions().learn_with(located, &down_peers, self.cluster().now(), self.cluster().random());
        Ok(reached)
    }
}
