//! Flashback: returns a range of transactional data to what it was at an earlier timestamp, the *version*.
//!
//! 1. Resolve the locks in the range, because the stores roll back every lock that they find in step 3.
//! 2. Close every region of the range. Only then take the commit timestamp.
//! 3. Each region rewrites what changed after the version, and opens again.
//!
//! An interrupted flashback leaves regions closed. Repeating it completes it, and no other one may start before.
//! Invariant: step 3 visits every region that step 2 may have closed, including parts that split off outside the range.

use std::ops::RangeBounds;
use std::time::Duration;

use bytes::Bytes;
use kv_types::text::escape;
use proto::kvrpcpb::{FlashbackToVersionRequest, PrepareFlashbackToVersionRequest, ScanLockRequest};

use super::gc::too_old;
use super::walk::{RegionWalk, boundaries_of};
use super::{Maintenance, SafePoints};
use crate::error::{Error, Result};
use crate::scan::Range;

/// The prefix of the service safe point that keeps the version readable.
const SERVICE: &str = "tinykv_flashback";
/// How long an operator has to complete an interrupted flashback.
const SERVICE_TTL: Duration = Duration::from_secs(24 * 3600);
/// Characters of each bound in the service name.
const BOUND_CHARS: usize = 100;

/// A region that a flashback has closed.
struct Closed {
    id: u64,
    boundaries: Range,
    start_ts: u64,
}

impl<C: SafePoints> Maintenance<C> {
    /// Returns a range to what it was at `version`, and returns the timestamp from which that holds. Transactions
    /// with locks in the range are resolved first, and rolled back if they are still running.
    ///
    /// # Errors
    /// [`Error::Refused`] if the version is too old or in the future, or another flashback is incomplete. After
    /// [`Error::TimedOut`] regions may be closed: repeat the call.
    pub async fn flashback(&self, range: impl RangeBounds<Bytes>, version: u64) -> Result<u64> {
        let Some(range) = Range::of(&range) else {
            return Err(Error::Refused("the range is empty: its start must be before its end".to_owned()));
        };
        let (now, safe_point) = (self.now().await?, self.gc_state().await?.gc_safe_point);
        if version < safe_point {
            return Err(too_old(version, safe_point));
        }
        if version == 0 || version >= now {
            return Err(Error::Refused(format!("{version} is not a timestamp in the past; the current one is {now}")));
        }
        let (service, closed) = (service_name(&range), self.closed_regions().await?);
        if closed.is_empty() {
            self.resolve_in(Some(range.clone()), now, Duration::ZERO).await?;
        } else {
            self.check_resumes(&closed, &range, version).await?;
        }
        match self.hold(&service, version, SERVICE_TTL).await {
            // GC cannot scan the locks of a closed region, so it has not deleted the version.
            Err(Error::Refused(_)) if !closed.is_empty() => {}
            held => held?,
        }
        let start_ts = self.now().await?;
        let span = closed.iter().fold(self.boundaries(&range), |span, region| span.hull(&region.boundaries));
        let (start_key, end_key) = (range.start, range.end);
        let prepare = PrepareFlashbackToVersionRequest { context: None, start_key, end_key, start_ts, version };
        let span = self.close_regions(span, &prepare).await?;
        let commit_ts = self.now().await?;
        let (start_key, end_key) = (prepare.start_key, prepare.end_key);
        let request = FlashbackToVersionRequest { context: None, version, start_key, end_key, start_ts, commit_ts };
        self.rewrite_and_open(span, request).await?;
        self.release(&service).await?;
        Ok(commit_ts)
    }

    fn boundaries(&self, keys: &Range) -> Range {
        self.sender.txn_layout().places(keys)
    }

    /// Asks every region's leader, because the scheduler's records may lag.
    async fn closed_regions(&self) -> Result<Vec<Closed>> {
        let (mut walk, mut closed) = (RegionWalk::new(&self.sender, self.boundaries(&Range::ALL)), Vec::new());
        while let Some(region) = walk.next().await? {
            let request = ScanLockRequest { max_version: u64::MAX, limit: 1, ..Default::default() };
            let is_closed = |error: &proto::errorpb::Error| error.flashback_in_progress.is_some();
            let Some((_, error)) = self.sender.attempt_accepting(&region, request, is_closed, walk.budget()).await?
            else {
                continue;
            };
            if let Some(flashback) = error.and_then(|error| error.flashback_in_progress) {
                let (id, boundaries) = (region.id(), boundaries_of(&region));
                closed.push(Closed { id, boundaries, start_ts: flashback.flashback_start_ts });
            }
            walk.leave(&region);
        }
        Ok(closed)
    }

    /// Refuses any flashback but the interrupted one. A later version or another range would leave part of the data
    /// rewritten and part not.
    async fn check_resumes(&self, closed: &[Closed], range: &Range, version: u64) -> Result<()> {
        let (own, mut held) = (service_name(range), self.gc_state().await?.gc_barriers);
        held.retain(|service| service.barrier_id.starts_with(SERVICE));
        let span = self.boundaries(range);
        let (name, begun, is_same_range) = match held.iter().find(|service| service.barrier_id == own).or(held.first())
        {
            Some(service) => (&service.barrier_id, service.barrier_ts, service.barrier_id == own),
            // Another tool closed the regions, or the service safe point has expired.
            None => (&own, closed[0].start_ts, closed.iter().all(|region| region.boundaries.overlaps(&span))),
        };
        if is_same_range && version <= begun {
            return Ok(());
        }
        let ids: Vec<String> = closed.iter().map(|region| region.id.to_string()).collect();
        Err(Error::Refused(format!(
            "a flashback to {begun} is incomplete, and keeps these regions closed: {}. Repeat it first, with that \
             timestamp or an earlier one, for the same keys (START..END, where an empty bound is left out):{}",
            ids.join(", "),
            name.trim_start_matches(SERVICE)
        )))
    }

    /// Closes the regions between the boundaries `span`. Returns the boundaries of all regions that may be closed now.
    async fn close_regions(&self, mut span: Range, request: &PrepareFlashbackToVersionRequest) -> Result<Range> {
        let mut walk = RegionWalk::new(&self.sender, span.clone());
        while let Some(region) = walk.next().await? {
            // A stale region may reach beyond the keyspace.
            let may_be_closed = boundaries_of(&region).intersection(&self.boundaries(&Range::ALL));
            span = may_be_closed.iter().fold(span, Range::hull);
            if let Some(response) = self.sender.attempt(&region, request.clone(), walk.budget()).await? {
                Error::refused(response.error)?;
                walk.leave(&region);
            }
        }
        Ok(span)
    }

    /// Sends `request` to every region of `span`. Each one cuts the request's range to its own keys.
    async fn rewrite_and_open(&self, span: Range, request: FlashbackToVersionRequest) -> Result<()> {
        let mut walk = RegionWalk::new(&self.sender, span);
        while let Some(region) = walk.next().await? {
            // An earlier attempt has opened the region, and its response was lost.
            let is_open = |error: &proto::errorpb::Error| error.flashback_not_prepared.is_some();
            let attempt = self.sender.attempt_accepting(&region, request.clone(), is_open, walk.budget());
            if let Some((response, _)) = attempt.await? {
                Error::refused(response.error)?;
                walk.leave(&region);
            }
        }
        Ok(())
    }
}

fn service_name(range: &Range) -> String {
    let bound = |key: &Bytes| escape(key).chars().take(BOUND_CHARS).collect::<String>();
    format!("{SERVICE} {}..{}", bound(&range.start), bound(&range.end))
}
