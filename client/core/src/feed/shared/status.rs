//! A feed's progress, and what it waits for. Owner: [`SharedFeeds`].
//!
//! Invariant: a status needs no request and no wall clock, so it stays correct while no scheduler responds.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use kv_types::timestamp::physical;

use super::member::{Member, Phase};
use super::{FeedId, SharedFeeds};
use crate::Cluster;
use crate::feed::Lost;

/// A feed that has not advanced for this long is stalled. An election takes less.
const STALL: Duration = Duration::from_secs(10);

/// The progress of a change feed. It displays as one line for a log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FeedStatus {
    /// The resolved timestamp of the last batch that the consumer has taken, or else the feed's start.
    pub resolved_ts: u64,
    /// The age of that timestamp. It grows whether the cluster or the consumer is slow.
    pub lag: Duration,
    /// How long the feed has waited for the cluster without advancing, once that is ten seconds or more.
    pub stalled_for: Option<Duration>,
    /// Whether the consumer is so slow that the feed has unsubscribed until it takes the next batch.
    pub is_suspended: bool,
    /// The region with the oldest resolved timestamp; `None` before it is located, or if the feed is suspended or has
    /// ended.
    pub slowest_region: Option<SlowRegion>,
    /// The ranges that no store is serving, in key order. Adjacent ones are joined.
    pub uncovered: Vec<UncoveredRange>,
    /// The number of regions that the feed is subscribed to.
    pub regions: usize,
    /// The failures that the feed has retried since it was opened.
    pub errors: FeedErrors,
}

/// How often a change feed has had to subscribe to a region again, by cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FeedErrors {
    /// The store did not lead the region.
    pub not_leader: u64,
    /// The region had split, merged or changed its peers.
    pub region_changed: u64,
    /// The store was overloaded, or the feed too slow for the region's writes.
    pub store_busy: u64,
    /// The stream to the store had failed.
    pub store_unreachable: u64,
    /// The scheduler did not name the region in time.
    pub lookup_failed: u64,
    /// Any other cause.
    pub other: u64,
}

/// The region that a change feed waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SlowRegion {
    /// The id of the region.
    pub region_id: u64,
    /// The store that serves it, or that the client tried last.
    pub store_id: u64,
    /// The client has received the region's changes up to this timestamp.
    pub resolved_ts: u64,
    /// Whether the store is still sending the changes before the subscription. If not, a lag usually means an old lock.
    pub is_in_initial_scan: bool,
}

/// Keys of a change feed that have no working subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UncoveredRange {
    /// The first key, without a keyspace's prefix.
    pub start: Bytes,
    /// The key after the range; `None` if it is unbounded.
    pub end: Option<Bytes>,
    /// The latest failure at the first key, for people to read.
    pub cause: String,
}

impl fmt::Display for FeedStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "lag {:.1} s", self.lag.as_secs_f64())?;
        if let Some(SlowRegion { region_id, store_id, is_in_initial_scan, .. }) = self.slowest_region {
            let phase = if is_in_initial_scan { ", in its initial scan" } else { "" };
            write!(f, "; slowest region {region_id} at store {store_id}{phase}")?;
        }
        if let Some(UncoveredRange { start, end, cause }) = self.uncovered.first() {
            let end = end.as_ref().map_or("the end".to_owned(), |end| format!("\"{}\"", end.escape_ascii()));
            write!(f, "; no subscription from \"{}\" to {end} ({cause})", start.escape_ascii())?;
        }
        if self.uncovered.len() > 1 {
            write!(f, ", the first of {} such ranges", self.uncovered.len())?;
        }
        Ok(())
    }
}

impl<C: Cluster> SharedFeeds<C> {
    /// Records a new timestamp from the scheduler. Lags are extrapolated from it.
    pub fn set_time(&mut self, ts: u64) {
        let now = self.sender.cluster().now();
        self.clock = Some((ts, now));
        self.claimed_locks.clear();
        // A feed that starts in the future is not stalled.
        self.members.values_mut().filter(|member| member.feed.since > ts).for_each(|member| member.advanced_at = now);
    }

    /// The stalled feeds, each with the duration of its stall.
    pub fn stalled(&self) -> impl Iterator<Item = (Duration, FeedId)> {
        let now = self.sender.cluster().now();
        self.members.iter().filter_map(move |(id, member)| Some((member.stalled_for(now)?, *id)))
    }

    /// The status of a feed; `None` if it was removed.
    pub fn status(&self, id: FeedId) -> Option<FeedStatus> {
        let (member, now) = (self.members.get(&id)?, self.sender.cluster().now());
        let time_of = |ts| Duration::from_millis(physical(ts));
        let cluster_time = self.clock.map_or(Duration::ZERO, |(ts, at)| time_of(ts) + now.saturating_sub(at));
        Some(FeedStatus {
            resolved_ts: member.delivered,
            lag: cluster_time.saturating_sub(time_of(member.delivered)).max(now.saturating_sub(member.advanced_at)),
            stalled_for: member.stalled_for(now),
            is_suspended: matches!(member.phase, Phase::Suspended),
            slowest_region: member.slowest_region(),
            uncovered: member.uncovered(),
            regions: member.feed.requests.len(),
            errors: member.errors,
        })
    }
}

impl Member {
    fn stalled_for(&self, now: Duration) -> Option<Duration> {
        Some(now.saturating_sub(self.advanced_at)).filter(|time| *time >= STALL && matches!(self.phase, Phase::Running))
    }

    fn slowest_region(&self) -> Option<SlowRegion> {
        let (resolved_ts, start) = self.feed.by_resolved.first().filter(|_| matches!(self.phase, Phase::Running))?;
        let (region_id, store_id) = self.attempts.get(start)?.region_and_store?;
        let is_served = self.attempts[start].failure.is_none();
        let is_in_initial_scan =
            is_served && self.feed.parts[start].subscription.as_ref().is_some_and(|it| it.matcher.is_scanning());
        Some(SlowRegion { region_id, store_id, resolved_ts: *resolved_ts, is_in_initial_scan })
    }

    fn uncovered(&self) -> Vec<UncoveredRange> {
        let (mut ranges, layout) = (Vec::<UncoveredRange>::new(), self.feed.layout);
        for (start, part) in &self.feed.parts {
            let cause = match self.phase {
                Phase::Running => self.attempts.get(start).and_then(|attempt| attempt.failure.as_deref()),
                Phase::Suspended => Some("the consumer is not reading"),
                Phase::Ended(_) => Some("the feed has ended"),
            };
            let Some(cause) = cause else { continue };
            let Some(start) = layout.first_key(start) else { continue };
            let end = Some(&part.end).filter(|end| !end.is_empty()).and_then(|end| layout.first_key(end));
            match ranges.last_mut().filter(|last| last.end.as_ref() == Some(&start)) {
                Some(last) => last.end = end,
                None => ranges.push(UncoveredRange { start, end, cause: cause.to_owned() }),
            }
        }
        ranges
    }
}

impl FeedErrors {
    /// Counts the end of a subscription, and describes its cause.
    pub(super) fn record(&mut self, Lost { region, store, error, .. }: &Lost) -> String {
        let region = region.id();
        let (count, cause) = if error.not_leader.is_some() || error.region_not_found.is_some() {
            (&mut self.not_leader, format!("store {store} does not lead region {region}"))
        } else if error.epoch_not_match.is_some() {
            (&mut self.region_changed, format!("region {region} has changed"))
        } else if let Some(busy) = &error.server_is_busy {
            (&mut self.store_busy, format!("store {store} is busy: {}", busy.reason))
        } else {
            (&mut self.other, format!("the subscription to region {region} at store {store} has ended"))
        };
        *count += 1;
        cause
    }
}
