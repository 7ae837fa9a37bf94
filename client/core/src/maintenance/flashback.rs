//! Flashback: returns a range of transactional data to what it was at an earlier timestamp, the *version*.
//!
//! Each call owns one *attempt*, which its start timestamp identifies:
//!
//! 1. Record the attempt at the scheduler, and complete an interrupted one that has chosen its commit timestamp.
//! 2. Close every region of the range.
//! 3. Resolve the locks in the range. No new one can appear now, and step 5 would roll back any that is left.
//! 4. Take the commit timestamp, and record it.
//! 5. Each region rewrites what changed after the version, and opens again.
//!
//! Invariants:
//!
//! - A region is rewritten only if it has been closed since before the commit timestamp, so no read changes.
//! - An attempt takes a region over only from an attempt that it replaces. Otherwise it reopens its own regions.
//! - Success needs evidence for every key: a store's confirmation, or a read at the commit timestamp.
//! - While the range may be partly reverted, a record holds GC, unless the scheduler loses it. Only success removes
//!   another attempt's record that holds its version.

mod record;
mod regions;

use std::ops::{Bound, RangeBounds};
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryStreamExt;

use self::record::{OPEN_ALL, Record};
use self::regions::{Closed, list_ids};
use super::gc::too_old;
use super::{Maintenance, SafePoints};
use crate::TxnClient;
use crate::budget::Reason;
use crate::error::{Error, Result};
use crate::scan::Range;

/// How long an operator has to complete an interrupted flashback.
const RECORD_TTL: Duration = Duration::from_secs(24 * 3600);

impl<C: SafePoints> Maintenance<C> {
    /// Reverts a range to its state at the timestamp `version`, and returns the commit timestamp of that change.
    ///
    /// Transactions with locks in the range are resolved first, and rolled back if they are still running.
    ///
    /// # Errors
    /// [`Error::Refused`] if the version is too old or in the future, or another flashback is incomplete. After
    /// [`Error::TimedOut`] or [`Error::Undetermined`], regions may be reverted or closed: repeat the call.
    pub async fn flashback(&self, range: impl RangeBounds<Bytes>, version: u64) -> Result<u64> {
        let Some(range) = Range::of(&range) else {
            return Err(Error::Refused("the range is empty: its start must be before its end".to_owned()));
        };
        let (now, safe_point) = (self.now().await?, self.oldest_version().await?);
        if version == 0 || version >= now {
            return Err(Error::Refused(format!("{version} is not a timestamp in the past; the current one is {now}")));
        }
        let (own, span) = (Record::new(&range, version, now), self.sender.txn_layout().places(&range));
        let mut attempt = Attempt { maintenance: self, range, own, safe_point, span, inherited: Vec::new() };
        let result = attempt.run().await;
        if matches!(result, Err(Error::Refused(_) | Error::Undetermined(_))) {
            // The attempt's own error says more than a failure to wait.
            let _still_running = attempt.await_successors().await;
        }
        result
    }

    /// Stores also reject a version below the requested safe point, which GC cannot reach while a region is closed.
    async fn oldest_version(&self) -> Result<u64> {
        self.gc_state().await.map(|gc| gc.gc_safe_point.max(gc.txn_safe_point))
    }
}

struct Attempt<'a, C> {
    maintenance: &'a Maintenance<C>,
    /// User keys.
    range: Range,
    own: Record,
    safe_point: u64,
    /// The boundaries of all regions that it may have to open, including parts that split off outside the range.
    span: Range,
    /// The start timestamps of the replaced attempts whose closed regions it takes over.
    inherited: Vec<u64>,
}

impl<C: SafePoints> Attempt<'_, C> {
    async fn run(&mut self) -> Result<u64> {
        self.require_version(self.safe_point).await?;
        self.inherit_regions().await?;
        // Most locks are resolved here, so that the regions are closed only briefly.
        let resolved = self.resolve_locks(self.own.start_ts).await;
        let rejection = match resolved {
            Ok(()) => None,
            // An inherited region may hide a primary lock. It must open, or every repetition would fail here.
            Err(error @ Error::Refused(_)) if !self.inherited.is_empty() => Some(error),
            Err(error) => return Err(error),
        };
        self.save_record().await?;
        match self.prepare(rejection).await {
            Err(error @ Error::Refused(_)) => {
                self.back_out().await.map_err(unfinished)?;
                Err(if self.inherited.is_empty() { error } else { unfinished(error) })
            }
            Err(error) => Err(error),
            Ok(()) => self.commit().await.map_err(unfinished),
        }
    }

    /// Rejects a version that GC has passed. No repetition can succeed then, so this first removes the records that
    /// have failed to hold the version, unless they describe a closed region.
    async fn require_version(&self, safe_point: u64) -> Result<()> {
        if self.own.version >= safe_point {
            return Ok(());
        }
        let mut overtaken = self.records().await?;
        overtaken.retain(|record| {
            self.own.replaces(record, safe_point)
                && record.version == self.own.version
                && record.held_ts > record.version
        });
        for record in overtaken {
            if self.closed_regions(true).await?.iter().all(|region| region.start_ts != record.start_ts) {
                self.maintenance.release(&record.name).await?;
            }
        }
        Err(too_old(self.own.version, safe_point))
    }

    /// Finds the regions that replaced attempts have left closed, and returns whether there are any. Refuses a new
    /// flashback while another is incomplete.
    async fn inherit_regions(&mut self) -> Result<bool> {
        let mut closed = self.closed_regions(false).await?;
        // Otherwise an unavailable region outside the range has no reason to delay the flashback.
        if !closed.is_empty() || !self.records().await?.is_empty() {
            closed = self.closed_regions(true).await?;
        }
        let (records, known) = (self.records().await?, self.inherited.len());
        for region in closed.iter().filter(|region| region.start_ts < self.own.start_ts) {
            if self.inherited.contains(&region.start_ts)
                || self.own.replaces(&self.owner(region, &closed, &records), self.safe_point)
            {
                self.span = self.span.clone().hull(&region.boundaries);
                self.inherited.push(region.start_ts);
            }
        }
        match closed.first().filter(|_| self.inherited.is_empty()) {
            Some(first) => Err(self.owner(first, &closed, &records).conflict(&closed)),
            None => Ok(self.inherited.len() > known),
        }
    }

    /// Steps 1 to 4. Nothing of this attempt is written yet. With a `rejection`, it only takes the regions over.
    async fn prepare(&mut self, rejection: Option<Error>) -> Result<()> {
        self.complete_predecessor().await?;
        self.close_regions().await?;
        rejection.map_or(Ok(()), Err)?;
        self.resolve_locks(u64::MAX).await?;
        // An async commit may have taken the scheduler's next timestamp.
        self.maintenance.now().await?;
        self.own = self.own.committed_at(self.maintenance.now().await?);
        self.save_record().await
    }

    /// Rewrites the rest of an interrupted attempt at its own commit timestamp, so that no snapshot shows half of it.
    async fn complete_predecessor(&self) -> Result<()> {
        let newest = self.inherited.iter().copied().max().unwrap_or_default();
        for record in self.records().await? {
            if record.commit_ts > 0 && record.start_ts >= newest && self.own.replaces(&record, self.safe_point) {
                match self.rewrite_and_open(&record, &self.range).await {
                    // If a store rejects its timestamps, this attempt takes the remaining regions over.
                    Ok(_) | Err(Error::Refused(_)) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    async fn commit(&self) -> Result<u64> {
        // Both attempts write their record and then read the other's. So either this one stops here, or its successor
        // knows the commit timestamp.
        if self.has_successor().await? {
            let reason = "a later flashback of the same range has taken over; repeat this one only if that one fails";
            return Err(Error::Undetermined(reason.to_owned()));
        }
        let unconfirmed = self.rewrite_and_open(&self.own, &self.range).await?;
        self.verify(unconfirmed).await?;
        let orphans = async {
            let orphans = self.orphaned_regions().await?;
            self.release_records().await.map(|()| orphans)
        };
        let orphans = orphans.await.map_err(|error| {
            Error::Undetermined(format!(
                "the range is reverted at {}, but the flashback's service may still hold GC back ({error}). Remove it \
                 with `tinykv-ctl gc remove`; another flashback would also revert the newer writes",
                self.own.commit_ts
            ))
        })?;
        if orphans.is_empty() {
            return Ok(self.own.commit_ts);
        }
        Err(Error::Undetermined(format!(
            "the range is reverted at {}, but these regions outside it stay closed, by a flashback without a record: {}. \
             Finish that one if it had another range. Otherwise {OPEN_ALL}",
            self.own.commit_ts,
            list_ids(&orphans)
        )))
    }

    /// The regions that earlier attempts keep closed without a record. They may have split off from this range, but
    /// opening one could expose half of another flashback. A first attempt has seen no closed region.
    async fn orphaned_regions(&self) -> Result<Vec<Closed>> {
        let mut closed = if self.inherited.is_empty() { Vec::new() } else { self.closed_regions(true).await? };
        closed.retain(|region| region.start_ts < self.own.start_ts);
        if closed.is_empty() {
            return Ok(closed);
        }
        let records = self.records().await?;
        closed.retain(|region| Record::find(&records, region.start_ts, &self.own).is_none());
        // A running attempt may have opened its regions and removed its record since the probe.
        let mut still_closed = self.closed_regions(true).await?;
        still_closed.retain(|region| closed.iter().any(|orphan| orphan.start_ts == region.start_ts));
        Ok(still_closed)
    }

    /// Checks that these keys are the same at the commit timestamp as at the version.
    async fn verify(&self, parts: Vec<Range>) -> Result<()> {
        let client = TxnClient::new(self.maintenance.sender.clone());
        for Range { start, end } in parts {
            let keys = (Bound::Included(start), if end.is_empty() { Bound::Unbounded } else { Bound::Excluded(end) });
            let mut wanted = pin!(client.snapshot_at(self.own.version).scan(keys.clone()));
            let mut found = pin!(client.snapshot_at(self.own.commit_ts).scan(keys));
            loop {
                match (wanted.try_next().await?, found.try_next().await?) {
                    (None, None) => break,
                    (wanted, found) if wanted == found => {}
                    _ => return Err(Error::Refused("another flashback has taken a region over".to_owned())),
                }
            }
        }
        Ok(())
    }

    /// Reopens the attempt's regions unchanged, so that two flashbacks never block each other. That includes the
    /// inherited ones, which may be partly reverted, so a record stays if a repetition can still use the version.
    async fn back_out(&self) -> Result<()> {
        let nothing = Range { start: Bytes::from_static(b"\0"), end: Bytes::from_static(b"\0") };
        let mut record = self.own.committed_at(self.maintenance.now().await?);
        // GC may have passed the real version.
        record.version = record.start_ts - 1;
        self.rewrite_and_open(&record, &nothing).await?;
        let records = self.records().await?;
        let holds_version =
            |other: &Record| other.held_ts == self.own.version && self.own.replaces(other, self.safe_point);
        if self.inherited.is_empty()
            || records.iter().any(holds_version)
            || self.own.version < self.maintenance.oldest_version().await?
        {
            for own in records.iter().filter(|record| record.start_ts == self.own.start_ts) {
                self.maintenance.release(&own.name).await?;
            }
        }
        Ok(())
    }

    /// Keeps callers that retry at once from replacing each other's attempts for ever.
    async fn await_successors(&self) -> Result<()> {
        let (sender, mut budget) = (&self.maintenance.sender, self.maintenance.sender.budget());
        while self.has_successor().await? {
            budget.wait(&**sender.cluster(), Reason::Lock, "a later flashback is running").await?;
        }
        Ok(())
    }

    async fn has_successor(&self) -> Result<bool> {
        Ok(self.records().await?.iter().any(|other| other.replaces(&self.own, self.safe_point)))
    }

    /// The attempt that has closed `region`, which is one of `closed`.
    fn owner(&self, region: &Closed, closed: &[Closed], records: &[Record]) -> Record {
        Record::find(records, region.start_ts, &self.own).unwrap_or_else(|| {
            let is_ours =
                closed.iter().any(|other| other.start_ts == region.start_ts && self.overlaps(&other.boundaries));
            Record::missing(region.start_ts, is_ours.then_some(&self.own))
        })
    }

    async fn records(&self) -> Result<Vec<Record>> {
        let barriers = self.maintenance.gc_state().await?.gc_barriers;
        Ok(barriers.iter().filter_map(|barrier| Record::parse(barrier, &self.range)).collect())
    }

    async fn save_record(&self) -> Result<()> {
        match self.maintenance.hold(&self.own.name, self.own.version, RECORD_TTL).await {
            // GC has announced a later target. It cannot scan the locks of a closed region, so it has reached the
            // target only if the inherited regions have opened meanwhile. The stores check the version in any case.
            Err(Error::Refused(_)) if !self.inherited.is_empty() => {
                self.require_version(self.maintenance.oldest_version().await?).await?;
                let now = self.maintenance.now().await?;
                self.maintenance.hold(&self.own.name, now, RECORD_TTL).await.map_err(unfinished)
            }
            held => held,
        }
    }

    /// Removes the records of this attempt, and of the replaced ones that keep no region closed.
    async fn release_records(&self) -> Result<()> {
        let records = self.records().await?;
        let has_replaced = records.iter().any(|record| self.own.replaces(record, self.safe_point));
        let closed = if has_replaced { self.closed_regions(true).await? } else { Vec::new() };
        let owners = Vec::from_iter(closed.iter().map(|region| self.owner(region, &closed, &records).start_ts));
        for record in &records {
            let is_obsolete = self.own.replaces(record, self.safe_point) && !owners.contains(&record.start_ts);
            if is_obsolete || record.start_ts == self.own.start_ts {
                self.maintenance.release(&record.name).await?;
            }
        }
        Ok(())
    }
}

/// A rejection that leaves regions closed or partly reverted must not read as if nothing had happened.
fn unfinished(error: Error) -> Error {
    match error {
        Error::Refused(reason) => Error::Undetermined(format!("{reason}; repeat the flashback to complete it")),
        error => error,
    }
}
