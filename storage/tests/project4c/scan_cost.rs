//! Project 4C: the engine operations that a scan takes.

use std::cell::Cell;

use bytes::Bytes;
use storage::mvcc::{Scanner, View};
use storage::{Cf, Cursor, MemEngine, Reader, Result};

use super::txn_fixture::Fixture;
use super::{START, TTL};

const KEYS: usize = 600;
/// The chapter's limit.
const OPERATIONS_PER_KEY: usize = 50;

/// An engine or a cursor that counts its gets and moves.
struct Counting<'a, T> {
    inner: T,
    operations: &'a Cell<usize>,
}

impl<T> Counting<'_, T> {
    fn count(&self) {
        self.operations.set(self.operations.get() + 1);
    }
}

impl Reader for Counting<'_, MemEngine> {
    type Cursor<'a>
        = Counting<'a, <MemEngine as Reader>::Cursor<'a>>
    where
        Self: 'a;

    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        self.count();
        self.inner.get(cf, key)
    }

    fn cursor(&self, cf: Cf, lower: Option<&[u8]>, upper: Option<&[u8]>) -> Result<Self::Cursor<'_>> {
        Ok(Counting { inner: self.inner.cursor(cf, lower, upper)?, operations: self.operations })
    }
}

impl<C: Cursor> Cursor for Counting<'_, C> {
    fn seek(&mut self, key: &[u8]) {
        self.count();
        self.inner.seek(key);
    }

    fn seek_for_prev(&mut self, key: &[u8]) {
        self.count();
        self.inner.seek_for_prev(key);
    }

    fn seek_to_first(&mut self) {
        self.count();
        self.inner.seek_to_first();
    }

    fn seek_to_last(&mut self) {
        self.count();
        self.inner.seek_to_last();
    }

    fn next(&mut self) {
        self.count();
        self.inner.next();
    }

    fn prev(&mut self) {
        self.count();
        self.inner.prev();
    }

    fn valid(&self) -> bool {
        self.inner.valid()
    }

    fn key(&self) -> &[u8] {
        self.inner.key()
    }

    fn value(&self) -> &[u8] {
        self.inner.value()
    }

    fn status(&self) -> Result<()> {
        self.inner.status()
    }
}

#[test]
fn scan_cost_4c() {
    let (fixture, view) = (Fixture::new(), View::new(START));
    for number in 0..KEYS {
        fixture.committed(&format!("{number:03}"), "old", 50, 54);
        if number % 2 == 0 {
            fixture.prewritten(&format!("{number:03}"), "new", START, TTL);
        }
    }
    for reverse in [false, true] {
        let engine = Counting { inner: fixture.engine.clone(), operations: &Cell::new(0) };
        let mut scanner = Scanner::new(&engine, &view, (&[], &[]), reverse, false).unwrap();
        for rows in 1..=KEYS {
            assert!(scanner.next_row().unwrap().is_some(), "row {rows} of {KEYS} is missing (reverse: {reverse})");
            let (operations, allowed) = (engine.operations.get(), rows * OPERATIONS_PER_KEY);
            assert!(
                operations <= allowed,
                "the scan (reverse: {reverse}) took {operations} gets and cursor moves up to row {rows}, but may take \
                 {allowed}; neither read the whole range in advance, nor pass the earlier keys again"
            );
        }
    }
}
