//! An [`Engine`] in one file, on redb.
//!
//! All batches since the last sync are one open redb transaction, which the next sync commits. So an unsynced batch
//! costs no disk flush, and killing the process loses it, as a power failure would.
//!
//! This is a crate of its own so that redb's generic code is optimised once, and not after each edit of a solution.

use std::cell::{Cell, RefCell};
use std::ops::Bound;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use redb::{Database, Error, ReadableTable, TableDefinition, WriteTransaction};
use store_interface::{Engine, Mutation};

type Table<'a> = redb::Table<'a, &'static [u8], &'static [u8]>;

const PAIRS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("pairs");
/// Bounds the engine's memory. Uncommitted pages beyond it go to the file, where recovery ignores them.
const CACHE_BYTES: usize = 64 << 20;

/// An engine in one file. Its methods panic if the disk fails, since a store cannot continue then.
pub struct FileEngine {
    /// Declared first, because it must be dropped before the database.
    transaction: RefCell<Option<WriteTransaction>>,
    has_unsynced: Cell<bool>,
    database: Database,
    path: PathBuf,
}

impl FileEngine {
    /// Creates the file of an empty engine.
    pub fn create(path: &Path) -> Result<(), Error> {
        Ok(Database::create(path).map(drop)?)
    }

    /// Opens an existing file, and recovers it after a crash.
    pub fn open(path: &Path) -> Result<Self, Error> {
        let database = Database::builder().set_cache_size(CACHE_BYTES).open(path)?;
        Ok(Self { transaction: RefCell::new(None), has_unsynced: Cell::new(false), database, path: path.to_owned() })
    }

    fn with_table<T>(&self, access: impl FnOnce(&mut Table) -> Result<T, Error>) -> T {
        let mut transaction = self.transaction.borrow_mut();
        let transaction = transaction.get_or_insert_with(|| self.check(self.database.begin_write()));
        self.check(access(&mut self.check(transaction.open_table(PAIRS))))
    }

    fn check<T>(&self, result: Result<T, impl Into<Error>>) -> T {
        result.unwrap_or_else(|error| panic!("cannot access {}: {}", self.path.display(), error.into()))
    }
}

impl Engine for FileEngine {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.with_table(|table| Ok(table.get(key)?.map(|value| Bytes::copy_from_slice(value.value()))))
    }

    fn scan(&self, start: &[u8], end: &[u8]) -> Vec<(Bytes, Bytes)> {
        self.with_table(|table| pairs(table, start, end))
    }

    fn write(&self, batch: Vec<Mutation>) {
        self.with_table(|table| {
            for mutation in batch {
                self.has_unsynced.set(true);
                match mutation {
                    Mutation::Put(key, value) => drop(table.insert(&*key, &*value)?),
                    Mutation::Delete(key) => drop(table.remove(&*key)?),
                    Mutation::DeleteRange(start, end) => {
                        for (key, _) in pairs(table, &start, &end)? {
                            table.remove(&*key)?;
                        }
                    }
                }
            }
            Ok(())
        });
    }

    fn sync(&self) {
        if self.has_unsynced.take() {
            self.check(self.transaction.take().expect("a write leaves its transaction open").commit());
        }
    }
}

fn pairs(table: &Table, start: &[u8], end: &[u8]) -> Result<Vec<(Bytes, Bytes)>, Error> {
    let end = if end.is_empty() { Bound::Unbounded } else { Bound::Excluded(end) };
    let mut pairs = Vec::new();
    for pair in table.range((Bound::Included(start), end))? {
        let (key, value) = pair?;
        pairs.push((Bytes::copy_from_slice(key.value()), Bytes::copy_from_slice(value.value())));
    }
    Ok(pairs)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new_engine(directory: &Path) -> FileEngine {
        FileEngine::create(&directory.join("engine")).unwrap();
        FileEngine::open(&directory.join("engine")).unwrap()
    }

    fn put(key: &'static str) -> Mutation {
        Mutation::Put(key.into(), key.repeat(2).into())
    }

    fn keys(engine: &FileEngine, start: &str, end: &str) -> Vec<Bytes> {
        engine.scan(start.as_bytes(), end.as_bytes()).into_iter().map(|(key, _)| key).collect()
    }

    #[test]
    fn reads_see_synced_and_unsynced_mutations_in_order() {
        let directory = tempfile::tempdir().unwrap();
        let engine = new_engine(directory.path());
        engine.write(["", "a", "b", "c", "d", "e"].map(put).into());
        engine.sync();
        engine.write(vec![put("bb"), Mutation::DeleteRange("b".into(), "d".into()), put("c")]);
        engine.write(vec![Mutation::Delete("a".into()), Mutation::DeleteRange("e".into(), "c".into())]);
        assert_eq!(keys(&engine, "", ""), ["", "c", "d", "e"]);
        assert_eq!(keys(&engine, "c", "e"), ["c", "d"]);
        assert!(keys(&engine, "e", "c").is_empty() && keys(&engine, "c", "c").is_empty());
        assert_eq!([engine.get(b""), engine.get(b"a"), engine.get(b"c")], [Some("".into()), None, Some("cc".into())]);
        engine.write(vec![Mutation::DeleteRange("d".into(), "".into())]);
        assert_eq!(keys(&engine, "", ""), ["", "c"]);
    }

    #[test]
    fn a_crash_keeps_exactly_the_synced_batches() {
        let directory = tempfile::tempdir().unwrap();
        let engine = new_engine(directory.path());
        // A copy of the open file is what a killed process leaves.
        let after_crash = || {
            let copy = directory.path().join("copy");
            std::fs::copy(&engine.path, &copy).unwrap();
            keys(&FileEngine::open(&copy).unwrap(), "", "")
        };
        engine.write(vec![put("a"), put("b")]);
        assert!(after_crash().is_empty());
        engine.sync();
        engine.write(vec![Mutation::Delete("a".into()), put("c")]);
        assert_eq!(after_crash(), ["a", "b"]);
        engine.sync();
        assert_eq!(after_crash(), ["b", "c"]);
    }

    #[test]
    fn a_missing_or_truncated_file_is_not_an_empty_engine() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("engine");
        assert!(FileEngine::open(&path).is_err());
        std::fs::write(&path, "").unwrap();
        assert!(FileEngine::open(&path).is_err());
    }
}
