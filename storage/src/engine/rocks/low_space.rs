//! Keeps compactions, automatic and manual, within the free disk space.
//!
//! RocksDB checks the free space only after a compaction has filled the disk. So a column family whose compactions may
//! not fit gets small size limits. A small base level gives level 0 an almost empty level to move into, and a small
//! `max_compaction_bytes` cuts each output at the files below it. Tombstones then reach the last level one file at a
//! time. While older files still allow a compaction that does not fit, automatic compactions are paused, and this
//! module runs those that do.
//!
//! A file that was written before space became short has up to 64 MiB, and a step must fit twice. Freeing part of such
//! a file therefore needs about 140 MiB. A file whose keys are all deleted needs no space.
//!
//! Owner: the caller of [`RocksEngine::fit_compactions`] and [`RocksEngine::reclaim_space`].

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, PoisonError};

use super::error::from_rocks;
use super::levels::{Levels, Table};
use super::options::{COMPACTION_BYTES, LEVEL_0_FILES, MAX_FILE_BYTES};
use super::{Inner, OpenMode, RocksEngine, RocksOptions};
use crate::{Cf, Cursor, Reader, Result};

/// RocksDB's default for `max_bytes_for_level_base`.
const BASE_LEVEL_BYTES: u64 = 256 << 20;
/// RocksDB has seven levels by default.
const LAST_LEVEL: i32 = 6;
/// The smallest size limit.
const MIN_UNIT: u64 = 2 << 20;
/// The size limit is chosen so that this many times as much may be written.
const UNITS: u64 = 16;

/// Whether a step may write so many bytes.
pub(super) type MayWrite<'a> = &'a dyn Fn(u64) -> bool;

/// The restrictions on a column family's compactions.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Limits {
    /// The size limit for files, compactions and the base level; `None` while space is ample.
    pub unit: Option<u64>,
    is_paused: bool,
}

impl RocksEngine {
    /// Like [`RocksEngine::open`], but starts no compaction that `may_write` refuses. The caller must then call
    /// [`RocksEngine::fit_compactions`] regularly.
    ///
    /// # Errors
    /// Those of [`RocksEngine::open`].
    pub fn open_within(path: &Path, options: &RocksOptions, may_write: &dyn Fn(u64) -> bool) -> Result<Self> {
        Self::open_with(path, options, OpenMode::unreplicated(path).within(may_write))
    }

    /// Takes a database that was opened without automatic compactions, and enables those that fit.
    pub(super) fn resume_within(mut inner: Inner, may_write: MayWrite) -> Result<Self> {
        inner.reclaim.limits = [Limits { unit: None, is_paused: true }; Cf::COUNT].into();
        inner.reclaim.is_fitted = true.into();
        let engine = Self { inner: Arc::new(inner) };
        engine.update_limits(may_write)?;
        Ok(engine)
    }

    /// Adapts RocksDB's own compactions to what `may_write` allows. Call it about once a second, on the thread that
    /// calls [`RocksEngine::reclaim_space`]. It compacts only while space is short.
    ///
    /// # Errors
    /// Those of the database.
    pub fn fit_compactions(&self, may_write: &dyn Fn(u64) -> bool) -> Result<()> {
        self.inner.reclaim.is_fitted.store(true, Relaxed);
        for (cf, limits) in Cf::ALL.into_iter().zip(self.update_limits(may_write)?) {
            let Some(unit) = limits.unit else { continue };
            let levels = self.levels(cf, 2 * unit)?;
            // A wide file is moved down while that still fits, because later it would pause all compactions.
            let is_due = |table: &&Table| {
                let is_wide = table.level > 0 && levels.below(table).len() > 1;
                let is_on_top = table.level == 0 || (table.level == levels.base && table.level < LAST_LEVEL);
                (limits.is_paused && is_on_top) || (is_wide && !may_write(2 * levels.input_of(table)))
            };
            let mut due = levels.tables.iter().filter(is_due);
            if let Some(table) = due.find(|table| may_write(levels.largest_input_on_path(table, 2 * unit))) {
                self.compact_keys(cf, &table.start, &table.start)?;
            }
        }
        Ok(())
    }

    /// Lifts the limits, unless [`RocksEngine::fit_compactions`] is in use and will do so later.
    pub(super) fn lift_unattended_limits(&self) -> Result<()> {
        if !self.inner.reclaim.is_fitted.load(Relaxed) {
            self.update_limits(&|_| true)?;
        }
        Ok(())
    }

    /// Sets the limits of all column families for the current free space, and returns them.
    pub(super) fn update_limits(&self, may_write: MayWrite) -> Result<[Limits; Cf::COUNT]> {
        let mut all = self.inner.reclaim.limits.lock().unwrap_or_else(PoisonError::into_inner);
        if self.inner.options.damaged {
            return Ok(*all);
        }
        for &cf in &self.inner.options.column_families {
            let (current, unit) = (&mut all[cf as usize], self.unit(cf, may_write)?);
            if unit != current.unit {
                // The new sizes change the base level, so what fits is known only afterwards.
                self.set_limits(cf, current, Limits { unit, is_paused: true })?;
            }
            let is_paused = match unit {
                Some(unit) => !may_write(self.levels(cf, 2 * unit)?.largest_input()),
                None => false,
            };
            self.set_limits(cf, current, Limits { unit, is_paused })?;
        }
        Ok(*all)
    }

    fn unit(&self, cf: Cf, may_write: MayWrite) -> Result<Option<u64>> {
        let buffer = self.inner.options.write_buffer_bytes as u64;
        if may_write(self.table_bytes(cf)? + buffer)
            || may_write(self.levels(cf, buffer)?.largest_input().max(COMPACTION_BYTES))
        {
            return Ok(None);
        }
        let mut unit = MAX_FILE_BYTES;
        while unit > MIN_UNIT && !may_write(UNITS * unit) {
            unit /= 2;
        }
        Ok(Some(unit))
    }

    fn set_limits(&self, cf: Cf, current: &mut Limits, new: Limits) -> Result<()> {
        if *current == new {
            return Ok(());
        }
        let (buffer, file) = (self.inner.options.write_buffer_bytes as u64, self.inner.options.file_bytes());
        let level_0_files = if new.unit.is_some() { LEVEL_0_FILES } else { self.inner.options.level_0_files(cf) };
        let options = [
            ("level0_file_num_compaction_trigger", level_0_files.to_string()),
            ("target_file_size_base", new.unit.map_or(file, |unit| file.min(unit)).to_string()),
            ("max_bytes_for_level_base", new.unit.unwrap_or(BASE_LEVEL_BYTES).to_string()),
            ("max_compaction_bytes", new.unit.unwrap_or(COMPACTION_BYTES).to_string()),
            ("write_buffer_size", new.unit.map_or(buffer, |unit| buffer.min(2 * unit)).to_string()),
            ("disable_auto_compactions", new.is_paused.to_string()),
        ];
        let options = options.each_ref().map(|(name, value)| (*name, value.as_str()));
        self.inner.db.set_options_cf(self.inner.handle(cf)?, &options).map_err(from_rocks)?;
        *current = new;
        Ok(())
    }

    pub(super) fn levels(&self, cf: Cf, buffer: u64) -> Result<Levels> {
        self.levels_of(cf, self.tables(cf)?, buffer)
    }

    fn levels_of(&self, cf: Cf, mut tables: Vec<Table>, buffer: u64) -> Result<Levels> {
        tables.sort_by(|a, b| (a.level, &a.start).cmp(&(b.level, &b.start)));
        let base = self.property(cf, "rocksdb.base-level")? as i32;
        Ok(Levels { tables, base, unflushed: buffer.max(self.property(cf, "rocksdb.cur-size-all-mem-tables")?) })
    }

    /// Compacts the files with tombstones from the top level down, in steps that fit. Returns whether none is left.
    /// It stops when space is ample again.
    pub(super) fn compact_tombstones(&self, cf: Cf, may_write: MayWrite) -> Result<bool> {
        let mut tried = BTreeSet::new();
        // Bounded, because writers may keep adding tombstones.
        for _ in 0..=2 * self.tables(cf)?.len() {
            let Some(unit) = self.update_limits(may_write)?[cf as usize].unit else { break };
            let mut levels = self.levels_of(cf, self.counted_tables(cf)?, 2 * unit)?;
            let Some(top) = levels.tables.iter().find(|it| it.deletions > 0).map(|it| it.level) else {
                return Ok(true);
            };
            let next = |levels: &Levels, last_level: i32| {
                let mut files = levels.tables.iter().filter(|it| it.deletions > 0 && it.level <= last_level);
                let is_new = |it: &Table| !tried.contains(&(it.level, it.start.clone()));
                let file = files.find(|it| is_new(it) && may_write(levels.largest_input_on_path(it, 2 * unit)));
                file.map(|it| (it.level, it.start.clone()))
            };
            let mut step = next(&levels, LAST_LEVEL);
            // Only the top tombstones are certain to meet all others that have emptied a file.
            if step.is_none() && may_write(0) && self.discount_empty_files(cf, &mut levels)? {
                step = next(&levels, top);
            }
            let Some((level, key)) = step else { break };
            self.compact_keys(cf, &key, &key)?;
            tried.insert((level, key));
        }
        Ok(false)
    }

    /// Sets the size of files without a live key to 0. Returns false if unflushed deletions may have emptied them.
    fn discount_empty_files(&self, cf: Cf, levels: &mut Levels) -> Result<bool> {
        for table in levels.tables.iter_mut().filter(|table| table.deletions == 0) {
            let end = [&table.end[..], &[0]].concat();
            let mut cursor = self.passing_cursor(cf, Some(&table.start), Some(&end))?;
            cursor.seek_to_first();
            cursor.status()?;
            if !cursor.valid() {
                table.bytes = 0;
            }
        }
        Ok(self.removals().families[cf as usize].is_empty())
    }
}
