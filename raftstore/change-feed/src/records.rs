//! What an entry of the log has written, in the words of transactions.

use std::collections::BTreeMap;

use bytes::Bytes;
use raftstore::event::DataChange;
use storage::{
    Cf, Modify, Result,
    mvcc::{Key, Lock, LockRecord, Write, split_versioned},
};

/// A change of one key, or of a range. Keys are encoded.
#[derive(Debug)]
pub(crate) enum Record {
    /// A lock was put, or changed. The value is there if it was written with it.
    Locked { key: Key, lock: Lock, generation: u64, value: Option<Bytes> },
    /// A lock is gone.
    Unlocked { key: Key },
    /// All locks of a range are gone, with everything else.
    Emptied { start: Bytes, end: Bytes },
    /// A transaction was decided here.
    Decided { key: Key, commit_ts: u64, write: Write, value: Option<Bytes> },
}

/// The records in the order of the entry. Data of the raw API gives none.
///
/// # Errors
/// [`Error::TxnRecord`](storage::Error::TxnRecord) for what no transaction has written.
pub(crate) fn records(changes: &[DataChange]) -> Result<Vec<Record>> {
    // Values that are too long for a lock or a version stand beside it.
    let mut values = BTreeMap::new();
    let mut records = Vec::new();
    for DataChange { op, .. } in changes {
        match op {
            Modify::Put { cf: Cf::Default, key, value } => drop(values.insert(&key[..], value)),
            Modify::Put { cf: Cf::Lock, key, value } => {
                let (key, record) = (Key::from_encoded(key), LockRecord::parse(value)?);
                // The holders of a shared lock write nothing, so any of them stands for all.
                let (lock, generation) = (record.holders()[0].clone(), record.generation());
                let value = value_of(&values, &key, lock.start_ts, lock.short_value.as_ref());
                records.push(Record::Locked { key, lock, generation, value });
            }
            Modify::Put { cf: Cf::Write, key, value } => {
                let (encoded, commit_ts) = split_versioned(key)?;
                let (key, write) = (Key::from_encoded(encoded), Write::parse(value)?);
                let value = value_of(&values, &key, write.start_ts, write.short_value.as_ref());
                records.push(Record::Decided { key, commit_ts, write, value });
            }
            Modify::Delete { cf: Cf::Lock, key } => records.push(Record::Unlocked { key: Key::from_encoded(key) }),
            Modify::DeleteRange { cf: Cf::Lock, start, end } => {
                records.push(Record::Emptied { start: start.clone(), end: end.clone() });
            }
            _ => {}
        }
    }
    Ok(records)
}

fn value_of(values: &BTreeMap<&[u8], &Bytes>, key: &Key, start_ts: u64, short: Option<&Bytes>) -> Option<Bytes> {
    match short {
        Some(value) => Some(value.clone()),
        None if values.is_empty() => None,
        None => values.get(&key.at(start_ts)[..]).map(|value| Bytes::clone(value)),
    }
}
