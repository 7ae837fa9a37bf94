//! A whole record of the column family `lock`, in the forms of data format 2.
//!
//! | form | encoding |
//! |---|---|
//! | plain | a [`Lock`] |
//! | flushed by a pipelined transaction | field 12, its generation, then a [`Lock`] |
//! | shared | field 13 for each holder, oldest first, then the lock kind 4, which format 1 rejects |
//!
//! Commands deal with one [`Lock`] for each key. [`MvccTxn`](super::MvccTxn) shows them their own part of a record, and
//! merges their changes back into it.
//!
//! Invariants: a record has at least one holder. The holders of a shared lock are of kind `Pessimistic` or `Lock`, so
//! none of them blocks a reader or becomes a version.

use bytes::Bytes;
use prost::Message;

use super::records::no_record;
use super::{Lock, LockKind, LockRecords};
use crate::{Cf, Modify, Result};

/// The lock kind that marks a shared record.
const SHARED: i32 = 4;

/// The fields that precede the [`Lock`].
#[derive(Message)]
struct Prefix {
    #[prost(uint64, tag = "12")]
    generation: u64,
    #[prost(message, repeated, tag = "13")]
    holders: Vec<Lock>,
}

/// All locks on one key.
#[derive(Clone, Debug, PartialEq)]
pub struct LockRecord {
    /// Sorted by `start_ts`.
    holders: Vec<Lock>,
    generation: u64,
    is_shared: bool,
}

impl LockRecord {
    /// Parses a record of the column family `lock`, of any form.
    ///
    /// # Errors
    /// [`Error::TxnRecord`](crate::Error::TxnRecord) if it is malformed.
    pub fn parse(stored: &[u8]) -> Result<Self> {
        let Prefix { generation, holders } = match Self::is_plain(stored) {
            true => Prefix::default(),
            false => Prefix::decode(stored).map_err(|error| no_record("lock", stored, &error.to_string()))?,
        };
        if holders.is_empty() {
            return Ok(Self { holders: vec![Lock::parse_exclusive(stored)?], generation, is_shared: false });
        }
        let can_share = |lock: &Lock| matches!(lock.kind.try_into(), Ok(LockKind::Lock | LockKind::Pessimistic));
        match holders.iter().all(can_share) {
            true => Ok(Self { holders, generation, is_shared: true }),
            false => Err(no_record("lock", stored, "a holder of a shared lock writes the key")),
        }
    }

    /// Whether a stored record is nothing but a [`Lock`]. Its first byte holds the number of its first field.
    pub(crate) fn is_plain(stored: &[u8]) -> bool {
        stored.first().is_none_or(|first| !matches!(first >> 3, 12 | 13))
    }

    /// The record of a lock that flush number `generation` wrote.
    pub(crate) fn flushed(lock: Lock, generation: u64) -> Self {
        Self { holders: vec![lock], generation, is_shared: false }
    }

    /// A shared lock with its first holder.
    pub(crate) fn shared(holder: Lock) -> Self {
        Self { holders: vec![holder], generation: 0, is_shared: true }
    }

    /// The lock of each transaction that holds the key, oldest first. An exclusive lock has one.
    pub fn holders(&self) -> &[Lock] {
        &self.holders
    }

    /// The lock of the transaction that started at `start_ts`.
    pub fn holder(&self, start_ts: u64) -> Option<&Lock> {
        self.holders.iter().find(|lock| lock.start_ts == start_ts)
    }

    /// The number of the flush that wrote the lock; 0 unless its transaction is pipelined.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Whether other transactions may hold the key at the same time.
    pub fn is_shared(&self) -> bool {
        self.is_shared
    }

    /// The lock that a command of the transaction `start_ts` sees: its own, or else the oldest.
    pub(crate) fn seen_by(mut self, start_ts: u64) -> Lock {
        let own = self.holders.iter().position(|lock| lock.start_ts == start_ts);
        self.holders.swap_remove(own.unwrap_or(0))
    }

    /// Adds a holder, or replaces its lock.
    pub(crate) fn with_holder(mut self, lock: Lock) -> Self {
        match self.holders.binary_search_by_key(&lock.start_ts, |holder| holder.start_ts) {
            Ok(index) => self.holders[index] = lock,
            Err(index) if self.is_shared => self.holders.insert(index, lock),
            Err(_) => return Self::flushed(lock, 0),
        }
        self
    }

    /// Keeps the holders for which `stays` is true. `None` if the key is unlocked then.
    pub(crate) fn retain(mut self, stays: impl FnMut(&Lock) -> bool) -> Option<Self> {
        self.holders.retain(stays);
        (!self.holders.is_empty()).then_some(self)
    }

    /// The stored form.
    pub(crate) fn encode(self) -> Bytes {
        let Self { mut holders, generation, is_shared } = self;
        let last = if is_shared { Lock { kind: SHARED, ..Lock::default() } } else { holders.swap_remove(0) };
        let mut stored = Prefix { generation, holders }.encode_to_vec();
        last.encode_raw(&mut stored);
        stored.into()
    }

    /// The change that stores `record` at an encoded key, or unlocks the key.
    pub(crate) fn change(key: Bytes, record: Option<Self>) -> Modify {
        match record {
            Some(record) => Modify::Put { cf: Cf::Lock, key, value: record.encode() },
            None => Modify::Delete { cf: Cf::Lock, key },
        }
    }
}

/// Turns what the transaction `start_ts` does to its own locks into changes of the whole `records`: other holders stay,
/// and so does a generation.
pub(super) fn merge(changes: &mut [Modify], records: &LockRecords, start_ts: u64) {
    const PARSED: &str = "invariant: a record is parsed when it is loaded or built";
    for change in changes {
        let (key, lock) = match &*change {
            Modify::Put { cf: Cf::Lock, key, value } if LockRecord::is_plain(value) => (key, Some(value)),
            Modify::Delete { cf: Cf::Lock, key } => (key, None),
            _ => continue,
        };
        let Some(stored) = records.get(key).filter(|stored| !LockRecord::is_plain(stored)) else { continue };
        let record = LockRecord::parse(stored).expect(PARSED);
        let merged = match lock {
            Some(lock) => Some(record.with_holder(Lock::parse(lock).expect(PARSED))),
            None => record.retain(|holder| holder.start_ts != start_ts),
        };
        *change = LockRecord::change(key.clone(), merged);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lock(kind: LockKind, start_ts: u64) -> Lock {
        Lock { kind: kind as i32, start_ts, primary: "p".into(), ..Default::default() }
    }

    #[test]
    fn every_form_survives_the_round_trip() {
        let (put, holder) = (lock(LockKind::Put, 7), lock(LockKind::Pessimistic, 7));
        let shared = LockRecord::shared(lock(LockKind::Lock, 9)).with_holder(holder.clone());
        for (record, oldest) in [
            (LockRecord::flushed(put.clone(), 0), &put),
            (LockRecord::flushed(put.clone(), 300), &put),
            (shared, &holder),
        ] {
            let stored = record.clone().encode();
            assert_eq!(LockRecord::is_plain(&stored), record.generation() == 0 && !record.is_shared());
            assert_eq!(Lock::parse(&stored).as_ref(), Ok(oldest));
            assert_eq!(LockRecord::parse(&stored), Ok(record));
        }
    }

    #[test]
    fn format_1_rejects_a_shared_lock_and_format_2_a_malformed_one() {
        assert!(Lock::parse_exclusive(&LockRecord::shared(lock(LockKind::Lock, 7)).encode()).is_err());
        assert!(Lock::parse(&LockRecord::shared(lock(LockKind::Put, 7)).encode()).is_err());
        assert!(Lock::parse(&Lock { kind: SHARED, ..Lock::default() }.encode_to_vec()).is_err());
    }
}
