//! One transaction at work on the data: it reads through a snapshot and collects what it wants changed.
//!
//! Owner: the command that runs. What is collected is not seen by later reads of the same transaction object: a command decides about a
//! key once.

use bytes::Bytes;
use prost::Message;

use super::{Key, Lock, LockRecords, SHORT_VALUE, Write, WriteKind, patience::pass_record, split_versioned};
use crate::{Cf, Cursor, Error, Modify, Reader, Result};

/// See the module.
pub struct MvccTxn<'a, R> {
    reader: &'a R,
    /// Locks that count whatever the reader finds.
    locks: Option<&'a LockRecords>,
    start_ts: u64,
    changes: Vec<Modify>,
}

impl<'a, R: Reader> MvccTxn<'a, R> {
    /// The transaction that began at `start_ts`.
    pub fn new(reader: &'a R, start_ts: u64) -> Self {
        Self { reader, locks: None, start_ts, changes: Vec::new() }
    }

    /// The same with locks that are not in the engine.
    pub fn with_locks(self, locks: &'a LockRecords) -> Self {
        Self { locks: Some(locks), ..self }
    }

    /// When it began, which is also its name.
    pub fn start_ts(&self) -> u64 {
        self.start_ts
    }

    /// What it wants changed so far, in order.
    pub fn changes(&self) -> &[Modify] {
        &self.changes
    }

    /// What it wants changed, in order.
    pub fn into_changes(self) -> Vec<Modify> {
        self.changes
    }

    /// The lock on a key, whoever holds it.
    ///
    /// # Errors
    /// The engine's errors, [`Error::TxnRecord`]; here and below.
    pub fn lock(&self, key: &Key) -> Result<Option<Lock>> {
        if let Some(record) = self.locks.and_then(|locks| locks.get(key.encoded())) {
            return Lock::parse(record).map(Some);
        }
        // lab:begin 4A txn::lock  hint="one record a key, without a timestamp; no lock is no error"
        self.reader.get(Cf::Lock, key.encoded())?.map(|stored| Lock::parse(&stored)).transpose()
        // lab:end
    }

    /// Locks a key, or changes the lock.
    pub fn put_lock(&mut self, key: &Key, lock: &Lock) {
        // lab:begin 4A txn::put_lock  hint="a change is collected, not written"
        let (key, value) = (key.encoded().clone(), lock.encode_to_vec().into());
        self.changes.push(Modify::Put { cf: Cf::Lock, key, value });
        // lab:end
    }

    /// Unlocks a key.
    pub fn delete_lock(&mut self, key: &Key) {
        // lab:begin 4A txn::delete_lock  hint="as put_lock"
        self.changes.push(Modify::Delete { cf: Cf::Lock, key: key.encoded().clone() });
        // lab:end
    }

    /// Stores a value that is too long for the records, under the timestamp of this transaction.
    pub fn put_value(&mut self, key: &Key, value: Bytes) {
        // lab:begin 4A txn::put_value  hint="nobody may see the value yet: which timestamp is known already?"
        self.changes.push(Modify::Put { cf: Cf::Default, key: key.at(self.start_ts), value });
        // lab:end
    }

    /// Removes what [`put_value`](Self::put_value) has stored.
    pub fn delete_value(&mut self, key: &Key) {
        // lab:begin 4A txn::delete_value  hint="the value of this transaction, and of no other"
        self.changes.push(Modify::Delete { cf: Cf::Default, key: key.at(self.start_ts) });
        // lab:end
    }

    /// Records how the transaction ended at a key. A rollback stands at the start timestamp.
    pub fn put_write(&mut self, key: &Key, commit_ts: u64, write: &Write) {
        // lab:begin 4A txn::put_write  hint="readers look for it by the time of the commit"
        let (key, value) = (key.at(commit_ts), write.encode_to_vec().into());
        self.changes.push(Modify::Put { cf: Cf::Write, key, value });
        // lab:end
    }

    /// The record that was just put for a key at `ts` takes the place of another transaction's rollback, and tells of it.
    pub fn keep_rollback(&mut self, key: &Key, ts: u64) {
        let place = key.at(ts);
        for change in &mut self.changes {
            if let Modify::Put { cf: Cf::Write, key, value } = change
                && *key == place
            {
                let write = Write::parse(value).expect("invariant: it was encoded a moment ago");
                *value = Write { overlapped_rollback: true, ..write }.encode_to_vec().into();
            }
        }
    }

    /// How this transaction ended at a key: the commit timestamp and the record; `None` if that is not decided, or it was never here.
    pub fn own_write(&self, key: &Key) -> Result<Option<(u64, Write)>> {
        // lab:begin 4A txn::own_write  hint="nothing is committed before it began: where can the search end? overlapped_rollback tells of a rollback that found its place taken"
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

    /// The newest record of a key, whoever made it and whatever it says.
    pub fn newest_write(&self, key: &Key) -> Result<Option<(u64, Write)>> {
        // lab:begin 4A txn::newest_write  hint="a key whose name begins like this one is another key"
        let mut newest = None;
        self.visit_writes(key, u64::MAX, |commit_ts, write| {
            newest = Some((commit_ts, write));
            false
        })?;
        Ok(newest)
        // lab:end
    }

    /// The newest record of a transaction that was committed at a key later than `ts`. Rollbacks change nothing, and do not count.
    pub fn committed_since(&self, key: &Key, ts: u64) -> Result<Option<(u64, Write)>> {
        let mut newest = None;
        self.visit_writes(key, u64::MAX, |commit_ts, write| {
            if commit_ts > ts && write.kind() != WriteKind::Rollback {
                newest = Some((commit_ts, write));
            }
            commit_ts > ts && newest.is_none()
        })?;
        Ok(newest)
    }

    /// The record at exactly this timestamp, whoever made it.
    pub fn write_at(&self, key: &Key, ts: u64) -> Result<Option<Write>> {
        self.reader.get(Cf::Write, &key.at(ts))?.map(|stored| Write::parse(&stored)).transpose()
    }

    /// The version of a key that a reader at `ts` sees: its commit timestamp and its record. `None` if there is none, or the key was
    /// removed by then.
    pub fn version(&self, key: &Key, ts: u64) -> Result<Option<(u64, Write)>> {
        // lab:begin 4A txn::version  hint="not every record is a version: some only say that there was a transaction"
        let mut found = None;
        self.visit_writes(key, ts, |commit_ts, write| match write.kind() {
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

    /// The value of a key as this transaction sees it.
    pub fn value(&self, key: &Key) -> Result<Option<Bytes>> {
        match self.version(key, self.start_ts)? {
            Some((_, write)) => value_of(self.reader, key, write.start_ts, write.short_value).map(Some),
            None => Ok(None),
        }
    }

    /// The value that a record of the transaction `start_ts` stands for: in the record itself if it is short.
    pub fn value_at(&self, key: &Key, start_ts: u64, short: Option<Bytes>) -> Result<Bytes> {
        value_of(self.reader, key, start_ts, short)
    }

    /// Shows the records of a key that are not newer than `ts`, the newest first, until `visit` says false.
    fn visit_writes(&self, key: &Key, ts: u64, mut visit: impl FnMut(u64, Write) -> bool) -> Result<()> {
        let mut cursor = self.reader.cursor(Cf::Write, Some(&key.at(ts)), Some(&key.end()))?;
        cursor.seek_to_first();
        while cursor.valid() {
            pass_record()?;
            let (_, commit_ts) = split_versioned(cursor.key())?;
            if !visit(commit_ts, Write::parse(cursor.value())?) {
                return Ok(());
            }
            cursor.next();
        }
        cursor.status()
    }
}

/// The value that a record of the transaction `start_ts` stands for.
pub(super) fn value_of<R: Reader>(reader: &R, key: &Key, start_ts: u64, short: Option<Bytes>) -> Result<Bytes> {
    if let Some(value) = short {
        return Ok(value);
    }
    let missing = || Error::TxnRecord {
        message: format!("key \"{}\" has no value for transaction {start_ts}", key.encoded().escape_ascii()),
    };
    reader.get(Cf::Default, &key.at(start_ts))?.ok_or_else(missing)
}

/// Splits a value into what stands in the records and what has to be stored by itself.
pub fn place_value(value: Bytes) -> (Option<Bytes>, Option<Bytes>) {
    if value.len() <= SHORT_VALUE { (Some(value), None) } else { (None, Some(value)) }
}
