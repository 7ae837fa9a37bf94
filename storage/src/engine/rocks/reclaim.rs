//! Frees the disk space of deleted data without waiting for further writes.
//!
//! RocksDB drops deleted data only in a compaction, and only writes cause compactions. So the engine records its
//! deletions, and a caller periodically has them flushed and compacted.
//!
//! The cost is bounded. A span is compacted at once if it is estimated to free a quarter of the bytes that it reads.
//! All other spans share an allowance that grows with every call. While space is short, `low_space.rs` takes over.
//!
//! Each engine has its own allowance. The estimate assumes values of average size, and after a restart it counts a
//! range deletion as one key.

use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use rocksdb::{BottommostLevelCompaction, CompactOptions, LiveFile};

use super::error::from_rocks;
use super::levels::Table;
use super::low_space::{Limits, MayWrite};
use super::overwrites::Overwrites;
use super::removals::{Removals, Span, Spans};
use super::tombstone_counts::TombstoneCounts;
use super::{BEHIND_ALL_KEYS, RocksEngine};
use crate::{Cf, Engine, Modify, Result, WriteBatch};

/// A compaction may read this many bytes for each byte that it frees.
pub(super) const COST_RATIO: u64 = 4;
/// The bytes that each call adds to the allowance for compactions that free less.
pub(super) const ALLOWANCE: u64 = 64 << 20;

/// The state of a database's space reclamation.
#[derive(Default)]
pub(super) struct Reclaim {
    removals: Mutex<Removals>,
    /// The unspent allowance; `None` before the first call. It is locked for a whole call.
    allowance: Mutex<Option<u64>>,
    overwrites: Mutex<Overwrites>,
    /// Where the search for expired pairs continues.
    expiry_cursor: Mutex<Bytes>,
    counts: Mutex<[TombstoneCounts; Cf::COUNT]>,
    pub limits: Mutex<[Limits; Cf::COUNT]>,
    /// Whether the owner calls [`RocksEngine::fit_compactions`], which lifts the limits when space returns.
    pub is_fitted: AtomicBool,
}

impl RocksEngine {
    /// Flushes recent deletions, and compacts the SST files that hold deleted, overwritten or expired data. Call it about
    /// once a minute, on a thread that may block for long.
    ///
    /// Before each step it calls `may_write` with the estimated bytes that the step writes. A step that is refused is
    /// left for a later call. During the call, the responses also limit automatic compactions.
    ///
    /// # Errors
    /// Those of the database.
    pub fn reclaim_space(&self, may_write: &dyn Fn(u64) -> bool) -> Result<()> {
        let result = self.reclaim_round(may_write);
        result.and(self.lift_unattended_limits())
    }

    fn reclaim_round(&self, may_write: MayWrite) -> Result<()> {
        let mut allowance = self.inner.reclaim.allowance.lock().unwrap_or_else(PoisonError::into_inner);
        // Before the flush, after which RocksDB may compact the tombstones by itself.
        self.update_limits(may_write)?;
        if self.inner.options.damaged || !may_write(self.memory_usage()?.memtables) {
            return Ok(());
        }
        if allowance.is_none() {
            self.record_stored_deletions()?;
        }
        let allowance = allowance.get_or_insert(0);
        *allowance += ALLOWANCE;
        let mut pending = std::mem::take(&mut *self.removals());
        let result = self.compact_removals(&mut pending, allowance, may_write);
        if pending.families.iter().all(Spans::is_empty) {
            *allowance = 0;
        }
        let mut removals = self.removals();
        removals.needs_flush |= pending.needs_flush;
        for (cf, spans) in Cf::ALL.into_iter().zip(pending.families) {
            spans.ranges.into_iter().chain(spans.keys).for_each(|span| removals.add(cf, span));
        }
        drop(removals);
        result?;
        let mut overwrites = self.inner.reclaim.overwrites.lock().unwrap_or_else(PoisonError::into_inner);
        self.compact_overwritten(&mut overwrites, may_write)?;
        let mut expiry_cursor = self.inner.reclaim.expiry_cursor.lock().unwrap_or_else(PoisonError::into_inner);
        self.compact_expired(&mut expiry_cursor, may_write)
    }

    /// Leaves in `pending` what is not done, also after an error.
    fn compact_removals(&self, pending: &mut Removals, allowance: &mut u64, may_write: MayWrite) -> Result<()> {
        let sequence = self.inner.db.latest_sequence_number();
        if pending.needs_flush {
            // All column families, because a WAL file stays until none of them needs it.
            self.flush()?;
            pending.needs_flush = false;
        }
        for cf in Cf::ALL {
            let spans = &mut pending.families[cf as usize];
            if spans.is_empty() {
                continue;
            }
            if self.update_limits(may_write)?[cf as usize].unit.is_some() {
                // An older snapshot would make the compaction copy the deleted data.
                let is_pinned = (1..sequence).contains(&self.property(cf, "rocksdb.oldest-snapshot-sequence")?);
                if !is_pinned && self.compact_tombstones(cf, may_write)? {
                    *spans = Spans::default();
                }
                continue;
            }
            let mut rest = Vec::new();
            for span in join_neighbours(spans.ranges.clone(), &self.tables(cf)?).into_iter().chain(spans.keys.clone()) {
                rest.extend(self.compact_span(cf, span, allowance, may_write)?);
            }
            *spans = Spans::default();
            rest.into_iter().for_each(|span| pending.add(cf, span));
        }
        Ok(())
    }

    /// Records the deletions of a batch that was written.
    pub(super) fn record_deletions(&self, batch: &WriteBatch) {
        let mut keys = [None; Cf::COUNT];
        for op in batch.ops() {
            match op {
                Modify::Delete { cf, key } => {
                    let (first, last, count) = keys[*cf as usize].unwrap_or((&key[..], &key[..], 0));
                    keys[*cf as usize] = Some((first.min(&key[..]), last.max(&key[..]), count + 1));
                }
                Modify::DeleteRange { cf, start, end } if end.is_empty() || start < end => {
                    let end = if end.is_empty() { &BEHIND_ALL_KEYS[..] } else { &end[..] };
                    let bytes = self.approximate_size(*cf, Some(start), Some(end)).unwrap_or(0);
                    self.record(*cf, Span::new(start, end, bytes, 0));
                }
                Modify::Put { .. } | Modify::DeleteRange { .. } => {}
            }
        }
        for (cf, keys) in Cf::ALL.into_iter().zip(keys) {
            if let Some((first, last, count)) = keys {
                self.record(cf, Span::new(first, last, 0, count));
            }
        }
    }

    fn record(&self, cf: Cf, span: Span) {
        let mut removals = self.removals();
        removals.add(cf, span);
        removals.needs_flush = true;
    }

    /// Records the deletions from before the database was opened. A file does not tell range deletions from others.
    fn record_stored_deletions(&self) -> Result<()> {
        for cf in &self.inner.options.column_families {
            for table in self.counted_tables(*cf)?.into_iter().filter(|table| table.deletions > 0) {
                self.record(*cf, Span::new(&table.start, &table.end, 0, table.deletions));
            }
        }
        Ok(())
    }

    /// Compacts a span if that is worth its cost, and returns what is left to do.
    fn compact_span(
        &self,
        cf: Cf,
        mut span: Span,
        allowance: &mut u64,
        may_write: &dyn Fn(u64) -> bool,
    ) -> Result<Option<Span>> {
        let tables = self.counted_tables(cf)?;
        let cost = bytes_in(&tables, &span.start, &span.end);
        if cost == 0 {
            return Ok(None);
        }
        let all_keys = live_keys(&tables) + span.keys;
        let garbage = (span.bytes + share(self.table_bytes(cf)?, span.keys, all_keys)).min(cost);
        if garbage * COST_RATIO < cost {
            let Some(rest) = allowance.checked_sub(cost) else { return Ok(Some(span)) };
            *allowance = rest;
        }
        for end in step_ends(&tables, &span) {
            // Without limits, any compaction fits.
            if self.update_limits(may_write)?[cf as usize].unit.is_some() {
                return Ok(Some(span));
            }
            self.compact_keys(cf, &span.start, &end)?;
            span.start = [&end[..], &[0]].concat().into();
        }
        Ok(None)
    }

    /// Moves the files with keys from `start` to `end`, both inclusive, to the last level, one level at a time.
    pub(super) fn compact_keys(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<()> {
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        // A file that was only moved to the last level still has its tombstones.
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.inner.db.compact_range_cf_opt(self.inner.handle(cf)?, Some(start), Some(end), &options);
        Ok(())
    }

    pub(super) fn live_files(&self, cf: Cf) -> Result<Vec<LiveFile>> {
        let mut files = self.inner.db.live_files().map_err(from_rocks)?;
        files.retain(|file| file.column_family_name == self.inner.name(cf));
        Ok(files)
    }

    pub(super) fn tables(&self, cf: Cf) -> Result<Vec<Table>> {
        Ok(self.live_files(cf)?.into_iter().map(Table::new).collect())
    }

    /// The first call reads the end of every file, which is too slow for an open.
    pub(super) fn counted_tables(&self, cf: Cf) -> Result<Vec<Table>> {
        let mut files = self.live_files(cf)?;
        let mut counts = self.inner.reclaim.counts.lock().unwrap_or_else(PoisonError::into_inner);
        counts[cf as usize].complete(self.inner.db.path(), &mut files);
        Ok(files.into_iter().map(Table::new).collect())
    }

    pub(super) fn removals(&self) -> MutexGuard<'_, Removals> {
        self.inner.reclaim.removals.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The bytes of the files that overlap the keys from `start` to `end`.
fn bytes_in(tables: &[Table], start: &Bytes, end: &Bytes) -> u64 {
    tables.iter().filter(|table| table.start <= *end && *start <= table.end).map(|table| table.bytes).sum()
}

/// An estimate: each tombstone is an entry, and hides another. RocksDB's own estimate is 0 after an open.
fn live_keys(tables: &[Table]) -> u64 {
    let sum = |count: fn(&Table) -> u64| tables.iter().map(count).sum::<u64>();
    sum(|table| table.entries).saturating_sub(2 * sum(|table| table.deletions))
}

/// `amount * part / whole`, for a `part` of at most `whole`.
fn share(amount: u64, part: u64, whole: u64) -> u64 {
    (u128::from(amount) * u128::from(part) / u128::from(whole.max(1))) as u64
}

/// Joins spans unless a whole file lies between them, so that no file is rewritten once for each of its spans.
fn join_neighbours(mut spans: Vec<Span>, tables: &[Table]) -> Vec<Span> {
    spans.sort_by(|a, b| a.start.cmp(&b.start));
    let mut joined: Vec<Span> = Vec::new();
    for span in spans {
        let is_apart = |last: &Span| tables.iter().any(|table| last.end < table.start && table.end < span.start);
        let neighbour = joined.pop_if(|last| !is_apart(last));
        joined.extend(neighbour.into_iter().chain([span]).reduce(Span::join));
    }
    joined
}

/// Divides a span at the files of the last level, so that the caller can stop between the steps.
fn step_ends(tables: &[Table], span: &Span) -> Vec<Bytes> {
    let last_level = tables.iter().map(|table| table.level).max().filter(|level| *level > 0);
    let is_inside = |table: &&Table| Some(table.level) == last_level && span.start <= table.end && table.end < span.end;
    let mut ends: Vec<_> = tables.iter().filter(is_inside).map(|table| table.end.clone()).collect();
    ends.sort();
    ends.dedup();
    ends.push(span.end.clone());
    ends
}
