//! One command's access to MVCC data on behalf of a transaction: it reads from a snapshot and collects changes.
//!
//! Owner: the running command. Reads do not see the collected changes, so a command decides about each key once.

mod write_records;

use bytes::Bytes;
use prost::Message;

use super::lock_record::{self, LockRecord};
use super::records::StoredWrite;
use super::scan_limit::count_record;
use super::{Key, Lock, LockRecords, SHORT_VALUE, Write, WriteKind, split_versioned};
use crate::{Cf, Cursor, Error, Modify, Reader, Result};

/// A snapshot, a transaction's `start_ts`, and the changes that a command has collected for it.
pub struct MvccTxn<'a, R> {
    reader: &'a R,
    /// Lock records that take precedence over those in the snapshot: in-memory locks, and those that are not plain.
    pub(crate) locks: Option<&'a LockRecords>,
    start_ts: u64,
    pub(crate) changes: Vec<Modify>,
    // lab:begin FIELDS MvccTxn  hint="your own fields; their initial values go into the next FIELDS block"
    // lab:end
}

impl<'a, R: Reader> MvccTxn<'a, R> {
    /// Creates the accessor for the transaction that started at `start_ts`.
    pub fn new(reader: &'a R, start_ts: u64) -> Self {
        Self {
            reader,
            locks: None,
            start_ts,
            changes: Vec::new(),
            // lab:begin FIELDS MvccTxn::initial  hint="the initial values of your own fields"
            // lab:end
        }
    }

    /// Adds locks that are kept in memory and not in the engine.
    pub fn with_locks(self, locks: &'a LockRecords) -> Self {
        Self { locks: Some(locks), ..self }
    }

    /// The transaction's start timestamp, which is also its id.
    pub fn start_ts(&self) -> u64 {
        self.start_ts
    }

    /// The changes collected so far, in order.
    pub fn changes(&self) -> &[Modify] {
        &self.changes
    }

    /// Returns the collected changes, in order.
    pub fn into_changes(mut self) -> Vec<Modify> {
        if let Some(records) = self.locks {
            lock_record::merge(&mut self.changes, records, self.start_ts);
        }
        self.changes
    }

    /// Returns the key's lock, whichever transaction holds it.
    ///
    /// # Errors
    /// The engine's errors and [`Error::TxnRecord`], as for all reads of this type.
    pub fn lock(&self, key: &Key) -> Result<Option<Lock>> {
        if let Some(record) = self.locks.and_then(|locks| locks.get(key.encoded())) {
            return Ok(Some(LockRecord::parse(record)?.seen_by(self.start_ts)));
        }
        // lab:begin 4A txn::lock  hint="the key's lock in Cf::Lock, of any transaction; None if it has none"
        self.reader.get(Cf::Lock, key.encoded())?.map(|stored| Lock::parse(&stored)).transpose()
        // lab:end
    }

    /// Locks a key, or replaces its lock.
    pub fn put_lock(&mut self, key: &Key, lock: &Lock) {
        // lab:begin 4A txn::put_lock  hint="self.changes has one more change, which stores the lock for the key in Cf::Lock"
        let (key, value) = (key.encoded().clone(), lock.encode_to_vec().into());
        self.changes.push(Modify::Put { cf: Cf::Lock, key, value });
        // lab:end
    }

    /// Unlocks a key.
    pub fn delete_lock(&mut self, key: &Key) {
        // lab:begin 4A txn::delete_lock  hint="self.changes has one more change, which removes the key's lock"
        self.changes.push(Modify::Delete { cf: Cf::Lock, key: key.encoded().clone() });
        // lab:end
    }

    /// Stores this transaction's value of a key, for a value that is too long for the lock.
    pub fn put_value(&mut self, key: &Key, value: Bytes) {
        // lab:begin 4A txn::put_value  hint="self.changes has one more change, which stores the value in Cf::Default at this transaction's start_ts"
        self.changes.push(Modify::Put { cf: Cf::Default, key: key.at(self.start_ts), value });
        // lab:end
    }

    /// Removes what [`put_value`](Self::put_value) has stored.
    pub fn delete_value(&mut self, key: &Key) {
        // lab:begin 4A txn::delete_value  hint="self.changes has one more change, which removes this transaction's value of the key and no other"
        self.changes.push(Modify::Delete { cf: Cf::Default, key: key.at(self.start_ts) });
        // lab:end
    }

    /// Records how the transaction ended on a key. For a rollback, `commit_ts` is the start timestamp.
    pub fn put_write(&mut self, key: &Key, commit_ts: u64, write: &Write) {
        // lab:begin 4A txn::put_write  hint="self.changes has one more change, which stores the record in Cf::Write at commit_ts"
        let (key, value) = (key.at(commit_ts), write.encode_to_vec().into());
        self.changes.push(Modify::Put { cf: Cf::Write, key, value });
        // lab:end
    }

    /// Returns the record of how this transaction ended on a key, with its timestamp. `None` if the transaction is
    /// undecided or unknown there.
    pub fn own_write(&self, key: &Key) -> Result<Option<(u64, Write)>> {
        // lab:begin 4A txn::own_write  hint="this transaction's write record, of any kind; a rollback that exists only as a flag is returned as the record that the flag stands for"
        let mut found = None;
        self.visit_writes(key, u64::MAX, |commit_ts, write| {
            if commit_ts < self.start_ts {
                return false;
            }
            if write.start_ts == self.start_ts {
                found = Some((commit_ts, write));
            } else if commit_ts == self.start_ts && write.overlapped_rollback {
                found = Some((commit_ts, Write::new(WriteKind::Rollback, commit_ts)));
            }
            found.is_none()
        })?;
        Ok(found)
        // lab:end
    }

    /// Returns the key's newest write record, of any kind and any transaction, with its timestamp.
    pub fn newest_write(&self, key: &Key) -> Result<Option<(u64, Write)>> {
        // lab:begin 4A txn::newest_write  hint="this key's write record with the highest timestamp, even if that is above start_ts; never a record of another key"
        let mut newest = None;
        self.visit_writes(key, u64::MAX, |commit_ts, write| {
            newest = Some((commit_ts, write));
            false
        })?;
        Ok(newest)
        // lab:end
    }

    /// Returns the version that a reader at `ts` sees: its commit timestamp and its record. `None` if there is none, or
    /// the key was deleted by then.
    pub fn version(&self, key: &Key, ts: u64) -> Result<Option<(u64, Write)>> {
        // lab:begin 4A txn::version  hint="the record of the value that a reader at ts sees, or None if the key has no value at that time; a record that changes no value does not affect the result"
        let mut found = None;
        self.visit_versions(key, ts, |commit_ts, write| match write.kind() {
            WriteKind::Put => {
                found = Some((commit_ts, write));
                false
            }
            WriteKind::Delete => false,
            WriteKind::Lock | WriteKind::Rollback => true,
        })?;
        Ok(found)
        // lab:end
    }

    /// Returns the key's value as of this transaction's `start_ts`. Does not check locks.
    pub fn value(&self, key: &Key) -> Result<Option<Bytes>> {
        match self.version(key, self.start_ts)? {
            Some((_, write)) => value_of(self.reader, key, write.start_ts, write.short_value).map(Some),
            None => Ok(None),
        }
    }

    /// Returns the value of a lock or write record, given the record's `start_ts` and `short_value`.
    pub fn value_at(&self, key: &Key, start_ts: u64, short: Option<Bytes>) -> Result<Bytes> {
        value_of(self.reader, key, start_ts, short)
    }

    /// Visits the key's write records at or before `ts`, newest first, until `visit` returns false.
    fn visit_writes(&self, key: &Key, ts: u64, mut visit: impl FnMut(u64, Write) -> bool) -> Result<()> {
        let mut cursor = self.reader.versions_cursor(&key.at(ts), &key.end())?;
        while cursor.valid() {
            count_record()?;
            let (_, commit_ts) = split_versioned(cursor.key())?;
            if !visit(commit_ts, Write::parse(cursor.value())?) {
                return Ok(());
            }
            cursor.next();
        }
        cursor.status()
    }

    /// Like [`visit_writes`](Self::visit_writes), but may omit `Lock` and `Rollback` records.
    #[allow(dead_code)] // a solution may use `visit_writes` instead
    fn visit_versions(&self, key: &Key, ts: u64, mut visit: impl FnMut(u64, Write) -> bool) -> Result<()> {
        let mut records = self.reader.versions_cursor(&key.at(ts), &key.end())?;
        while records.valid() {
            count_record()?;
            let (commit_ts, write) = (split_versioned(records.key())?.1, StoredWrite::parse(records.value())?);
            if !visit(commit_ts, write.to_write()) {
                return Ok(());
            }
            match write.skip_to(commit_ts) {
                Some(ts) => records.seek(&key.at(ts)),
                None => records.next(),
            }
        }
        records.status()
    }
}

/// Returns `short`, or else the long value that the transaction `start_ts` stored for the key.
pub(super) fn value_of<R: Reader>(reader: &R, key: &Key, start_ts: u64, short: Option<Bytes>) -> Result<Bytes> {
    if let Some(value) = short {
        return Ok(value);
    }
    let missing = || Error::TxnRecord {
        message: format!("key \"{}\" has no value for transaction {start_ts}", key.encoded().escape_ascii()),
    };
    reader.get(Cf::Default, &key.at(start_ts))?.ok_or_else(missing)
}

/// Returns `(short, long)`: the value is the first if it fits into a record, and otherwise the second.
pub fn place_value(value: Bytes) -> (Option<Bytes>, Option<Bytes>) {
    if value.len() <= SHORT_VALUE { (Some(value), None) } else { (None, Some(value)) }
}
