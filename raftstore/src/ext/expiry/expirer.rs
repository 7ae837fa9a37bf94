//! Decides which regions are scanned for expired keys, and scans them step by step.
//!
//! Owner: the driver, which supplies the time and sets the pace. A region is scanned once for each term and version,
//! and after that only when its earliest expiry time has passed. A scan reads the local replica, and wakes a
//! hibernating region only if it finds an expired key.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use proto::kvrpcpb::Context;
use storage::{
    Cf, Cursor, Engine, Error, Reader, RegionReader, Result,
    ext::Replica,
    kv::{AnyStorage, ReadFrom},
    raw::value,
    space,
};

use super::{deletion, earlier};
use crate::{Router, records::applied_index};

/// A step scans about this many bytes.
const STEP_BYTES: usize = 1 << 20;
/// A step's write has at most this many bytes.
const WRITE_BYTES: usize = 64 << 10;
/// More than a delete adds to a write, besides its key.
const DELETE_OVERHEAD: usize = 32;

/// Deletes the expired raw keys of the regions that a store leads. Clones share what they know of the regions.
#[derive(Clone)]
pub struct Expirer<E: Engine, S> {
    router: Router<E>,
    storage: S,
    write_bytes: usize,
    scanned: Arc<Mutex<BTreeMap<u64, Scanned>>>,
}

/// What is known of a region after a complete scan.
struct Scanned {
    term: u64,
    version: u64,
    /// No key expires before this time; `None` if no key has a TTL.
    earliest: Option<u64>,
}

/// The scan of one region.
pub struct Sweep {
    ctx: Context,
    now: u64,
    from: Bytes,
    found_expired: bool,
    result: Scanned,
}

impl Sweep {
    /// The id of the region.
    pub fn region_id(&self) -> u64 {
        self.ctx.region_id
    }
}

/// What one step did.
#[non_exhaustive]
pub struct Progress {
    /// The bytes that it scanned.
    pub bytes: usize,
    /// The expired keys whose deletion the leader accepted, including any that it left out as overwritten.
    pub expired: usize,
    /// The rest of the sweep, if there is any.
    pub rest: Option<Sweep>,
}

/// The result of scanning a part of a region.
#[derive(Default)]
struct Page {
    expired: Vec<Bytes>,
    earliest: Option<u64>,
    bytes: usize,
    next: Option<Bytes>,
}

impl<E: Engine, S: AnyStorage> Expirer<E, S> {
    /// `storage` must send its writes to `router`, whose limit on a write is `max_entry_bytes`.
    pub fn new(router: Router<E>, storage: S, max_entry_bytes: usize) -> Self {
        Self { router, storage, write_bytes: WRITE_BYTES.min(max_entry_bytes / 2), scanned: Arc::default() }
    }

    /// The sweeps that are due at `now`, in Unix seconds. One that is not finished is due again at the next call.
    pub fn due(&mut self, now: u64) -> Vec<Sweep> {
        self.due_except(now, &BTreeSet::new())
    }

    /// Like [`due`](Self::due), while the sweeps of the regions `running` continue.
    pub fn due_except(&self, now: u64, running: &BTreeSet<u64>) -> Vec<Sweep> {
        let (mut scanned, new) = (std::mem::take(&mut *self.scanned()), self.router.meta().ext.new_expiries.take());
        let mut due = Vec::new();
        for status in self.router.statuses().into_iter().filter(|status| status.leader == Some(status.peer)) {
            let (region_id, region_epoch) = (status.region.id, status.region.region_epoch);
            if running.contains(&region_id) {
                // Its sweep may have passed the new keys.
                self.router.meta().ext.new_expiries.note(region_id, new.get(&region_id).copied());
                continue;
            }
            let (term, version) = (status.term, region_epoch.unwrap_or_default().version);
            let known = scanned.remove(&region_id).filter(|known| (known.term, known.version) == (term, version));
            match known.map(|known| earlier(known.earliest, new.get(&region_id).copied())) {
                Some(earliest) if earliest.is_none_or(|expiry| expiry > now) => {
                    self.scanned().insert(region_id, Scanned { term, version, earliest });
                }
                _ => due.push(Sweep {
                    ctx: Context { region_id, region_epoch, peer: Some(status.peer), term, ..Default::default() },
                    now,
                    from: Bytes::new(),
                    found_expired: false,
                    result: Scanned { term, version, earliest: None },
                }),
            }
        }
        due
    }

    /// Scans the next part of a region, and deletes its expired keys.
    ///
    /// # Errors
    /// Those of the storage, for example after a split or a leader change.
    pub async fn step(&mut self, mut sweep: Sweep) -> Result<Progress> {
        let local = if sweep.found_expired { None } else { self.storage.replica().local_reader(&sweep.ctx)? };
        let local = local.map(|region| self.scan(&region, &sweep)).transpose()?;
        let (page, expired) = match local.filter(|page| page.expired.is_empty()) {
            Some(page) => (page, 0),
            None => self.delete_next(&sweep).await?,
        };
        // An expired key counts too: the leader may have left it out for a write that then had no effect.
        sweep.result.earliest = earlier(sweep.result.earliest, page.earliest);
        sweep.found_expired |= !page.expired.is_empty();
        let rest = match page.next {
            Some(from) => Some(Sweep { from, ..sweep }),
            None => {
                self.scanned().insert(sweep.ctx.region_id, sweep.result);
                None
            }
        };
        Ok(Progress { bytes: page.bytes, expired, rest })
    }

    fn scanned(&self) -> MutexGuard<'_, BTreeMap<u64, Scanned>> {
        self.scanned.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads as the leader, because the data of a replica that restores a snapshot need not match its applied index.
    async fn delete_next(&self, sweep: &Sweep) -> Result<(Page, usize)> {
        // The leader checks the deletion against the entries after the snapshot.
        let _entries = self.router.meta().ext.early_compaction.hold();
        let region = self.storage.reader(&sweep.ctx, ReadFrom::Leader).await?;
        let page = self.scan(&region, sweep)?;
        if page.expired.is_empty() {
            return Ok((page, 0));
        }
        let index = applied_index(&region.reader, sweep.ctx.region_id)
            .map_err(|error| Error::Engine { message: error.to_string() })?;
        drop(region);
        let ctx = space::classified(&sweep.ctx, false);
        let expired = match self.storage.write(&ctx, deletion(index, page.expired.clone()), None).await {
            Ok(()) => page.expired.len(),
            Err(Error::Region(error)) if error.server_is_busy.is_some() => 0,
            Err(error) => return Err(error),
        };
        Ok((page, expired))
    }

    /// Reports corruption, which would stop every later sweep of this replica in the same place.
    fn scan(&self, region: &RegionReader<S::Reader>, sweep: &Sweep) -> Result<Page> {
        self.read_page(region, sweep).inspect_err(|error| {
            if matches!(error, Error::Corrupted { .. }) {
                self.router.damaged(sweep.region_id(), sweep.ctx.peer.unwrap_or_default().id, error.to_string());
            }
        })
    }

    fn read_page(&self, region: &RegionReader<S::Reader>, sweep: &Sweep) -> Result<Page> {
        let (mut page, mut write_bytes) = (Page::default(), 0);
        let Some((lower, upper)) = region.clamp(&sweep.from, b"") else { return Ok(page) };
        let mut cursor = region.reader.passing_cursor(Cf::Raw, Some(lower), (!upper.is_empty()).then_some(upper))?;
        cursor.seek_to_first();
        while cursor.valid() {
            let (key, stored) = (cursor.key(), cursor.value());
            if page.bytes >= STEP_BYTES || (write_bytes > 0 && write_bytes + key.len() > self.write_bytes) {
                page.next = Some(Bytes::copy_from_slice(key));
                break;
            }
            page.bytes += key.len() + stored.len();
            // A value that cannot be decoded stays, and its readers report it.
            let expiry = value::decode(stored).map_or(value::NEVER, |(_, expiry)| expiry);
            page.earliest = earlier(page.earliest, (expiry != value::NEVER).then_some(expiry));
            if value::is_expired(expiry, sweep.now) {
                write_bytes += key.len() + DELETE_OVERHEAD;
                page.expired.push(Bytes::copy_from_slice(key));
            }
            cursor.next();
        }
        cursor.status()?;
        Ok(page)
    }
}
