//! Frees the disk space of overwritten raw values without waiting for further writes.
//!
//! RocksDB compacts by size, so a few small values can hide gigabytes of old ones for ever. An overwrite leaves no
//! tombstone to count. So a file is suspect if the newer files above it have a quarter as many keys in its range.
//! Transactions need none of this: they overwrite only locks, and GC deletes their old values.
//!
//! Owner: `reclaim.rs`. Invariant: compactions that turn out to free little write about [`ALLOWANCE`] for each call,
//! and each is about as large as one of RocksDB's own.

use std::collections::BTreeSet;

use bytes::Bytes;
use rocksdb::LiveFile;

use super::RocksEngine;
use super::levels::Table;
use super::low_space::MayWrite;
use super::reclaim::{ALLOWANCE, COST_RATIO};
use crate::{Cf, Result};

/// A smaller file is left to RocksDB.
const MIN_TABLE_BYTES: u64 = 1 << 20;

#[derive(Default)]
pub(super) struct Overwrites {
    /// What compactions have written in vain, less the allowance since.
    debt: u64,
    /// The end of the last compacted file. The search continues there, so that false suspects starve no other.
    cursor: Bytes,
}

impl RocksEngine {
    pub(super) fn compact_overwritten(&self, state: &mut Overwrites, may_write: MayWrite) -> Result<()> {
        state.debt = state.debt.saturating_sub(ALLOWANCE);
        if !self.inner.options.column_families.contains(&Cf::Raw) {
            return Ok(());
        }
        let sequence = self.inner.db.latest_sequence_number();
        let unflushed = self.property(Cf::Raw, "rocksdb.num-entries-active-mem-table")?;
        if self.counted_tables(Cf::Raw)?.iter().any(|table| is_suspect(table, unflushed)) {
            self.flush()?;
        }
        // Under load, new suspects would keep a call from ending.
        for _ in 0..self.tables(Cf::Raw)?.len() {
            let tables = self.counted_tables(Cf::Raw)?;
            let next = suspects(&tables).min_by_key(|table| (table.end <= state.cursor, &table.start));
            // An older snapshot would make the compaction copy the old values.
            let is_pinned = (1..sequence).contains(&self.property(Cf::Raw, "rocksdb.oldest-snapshot-sequence")?);
            let Some(suspect) = next.filter(|_| state.debt < ALLOWANCE && !is_pinned) else { break };
            state.cursor = suspect.end.clone();
            // One key that both files cover. A file's whole range may take all levels with it.
            let upper = tables.iter().filter(|upper| may_hide(upper, suspect)).min_by_key(|upper| upper.level);
            let upper = upper.expect("invariant: a suspect has a newer file above it");
            let step = Table { start: (&upper.start).max(&suspect.start).clone(), end: upper.end.clone(), ..*upper };
            if !self.fits_path(&step, may_write)? {
                break;
            }
            state.debt += self.compact_path(&step.start)?;
        }
        Ok(())
    }

    /// Whether the disk has space to move the raw data of `step` to the last level.
    pub(super) fn fits_path(&self, step: &Table, may_write: MayWrite) -> Result<bool> {
        let Some(unit) = self.update_limits(may_write)?[Cf::Raw as usize].unit else { return Ok(true) };
        Ok(may_write(self.levels(Cf::Raw, 2 * unit)?.largest_input_on_path(step, 2 * unit)))
    }

    /// Compacts the files that cover a key. Returns the bytes that this has written, unless it has freed enough.
    fn compact_path(&self, key: &[u8]) -> Result<u64> {
        let before = self.live_files(Cf::Raw)?;
        self.compact_keys(Cf::Raw, key, key)?;
        let after = self.live_files(Cf::Raw)?;
        let only_in = |files: &[LiveFile], others: &[LiveFile]| {
            let names = BTreeSet::from_iter(others.iter().map(|file| &file.name));
            files.iter().filter(|file| !names.contains(&file.name)).map(|file| file.size as u64).sum::<u64>()
        };
        let (read, written) = (only_in(&before, &after), only_in(&after, &before));
        Ok(if read.saturating_sub(written) * COST_RATIO >= read { 0 } else { written })
    }
}

fn is_suspect(table: &Table, newer_keys: u64) -> bool {
    table.bytes >= MIN_TABLE_BYTES && newer_keys * COST_RATIO >= table.entries.max(1)
}

fn may_hide(upper: &Table, lower: &Table) -> bool {
    let is_below = lower.level > upper.level || (lower.level == 0 && upper.level == 0 && !std::ptr::eq(lower, upper));
    is_below && lower.start <= upper.end && upper.start <= lower.end
}

/// The estimate spreads a file's keys evenly over the files that it may hide.
fn suspects(tables: &[Table]) -> impl Iterator<Item = &Table> {
    let mut newer_keys = vec![0; tables.len()];
    let last_level = tables.iter().map(|table| table.level).max().unwrap_or(0).max(1);
    for upper in tables.iter().filter(|table| table.level < last_level) {
        let hidden = Vec::from_iter((0..tables.len()).filter(|index| may_hide(upper, &tables[*index])));
        hidden.iter().for_each(|index| newer_keys[*index] += upper.entries / hidden.len() as u64);
    }
    tables.iter().zip(newer_keys).filter(|(table, keys)| is_suspect(table, *keys)).map(|(table, _)| table)
}
