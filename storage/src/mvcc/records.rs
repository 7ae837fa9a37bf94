//! The two records of a transaction on a key: a lock while it is undecided, and a write record afterwards.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use proto::kvrpcpb::{LockInfo, Op};

use super::{LockRecord, physical};
use crate::{Error, Result};

/// A value of up to this many bytes is stored in the lock and the write record, not in the column family `default`.
pub const SHORT_VALUE: usize = 255;

/// What a lock is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
pub enum LockKind {
    /// The transaction writes a value.
    Put = 0,
    /// The transaction removes the key.
    Delete = 1,
    /// The transaction only keeps other writers from the key.
    Lock = 2,
    /// The transaction has not prewritten the key yet. Readers ignore this lock.
    Pessimistic = 3,
}

/// The lock of an undecided transaction on one key.
#[derive(Clone, PartialEq, Message)]
pub struct Lock {
    /// See [`LockKind`].
    #[prost(enumeration = "LockKind", tag = "1")]
    pub kind: i32,
    /// The user key of the transaction's primary, whose state decides the transaction.
    #[prost(bytes = "bytes", tag = "2")]
    pub primary: Bytes,
    /// The transaction's start timestamp, which is also its id.
    #[prost(fixed64, tag = "3")]
    pub start_ts: u64,
    /// Milliseconds after `start_ts` from which other clients may roll the transaction back.
    #[prost(uint64, tag = "4")]
    pub ttl: u64,
    /// The value, if it is short.
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub short_value: Option<Bytes>,
    /// The timestamp as of which a pessimistic transaction locked the key; 0 for an optimistic one.
    #[prost(fixed64, tag = "6")]
    pub for_update_ts: u64,
    /// The number of keys in the transaction, as its client reports it.
    #[prost(uint64, tag = "7")]
    pub txn_size: u64,
    /// The lowest allowed commit timestamp, or 0. It is raised to let a reader pass the lock.
    #[prost(fixed64, tag = "8")]
    pub min_commit_ts: u64,
    /// Async commit: the transaction is committed once all its keys have such a lock, at their highest `min_commit_ts`.
    #[prost(bool, tag = "9")]
    pub use_async_commit: bool,
    /// The other keys of an async-commit transaction. Set only on its primary.
    #[prost(bytes = "bytes", repeated, tag = "10")]
    pub secondaries: Vec<Bytes>,
    /// Transactions that were rolled back on this key while this async-commit lock was held, and whose `start_ts` may
    /// become its commit timestamp.
    #[prost(fixed64, repeated, tag = "11")]
    pub rollback_ts: Vec<u64>,
}

/// Locks as they are stored, by encoded key.
pub type LockRecords = BTreeMap<Bytes, Bytes>;

impl Lock {
    /// Parses a record of the column family `lock`. Of a shared lock it returns the oldest holder.
    ///
    /// # Errors
    /// [`Error::TxnRecord`] if it is malformed.
    pub fn parse(stored: &[u8]) -> Result<Self> {
        match LockRecord::is_plain(stored) {
            true => Self::parse_exclusive(stored),
            false => Ok(LockRecord::parse(stored)?.seen_by(0)),
        }
    }

    pub(super) fn parse_exclusive(stored: &[u8]) -> Result<Self> {
        let lock = Lock::decode(stored).map_err(|e| no_record("lock", stored, &e.to_string()))?;
        LockKind::try_from(lock.kind).map_err(|e| no_record("lock", stored, &e.to_string()))?;
        Ok(lock)
    }

    /// Whether this is a pessimistic lock, which has not been prewritten yet.
    pub fn is_pessimistic(&self) -> bool {
        self.kind() == LockKind::Pessimistic
    }

    /// Whether a commit of this lock would change the key's value.
    pub fn changes_value(&self) -> bool {
        match self.kind() {
            LockKind::Put | LockKind::Delete => true,
            LockKind::Lock | LockKind::Pessimistic => false,
        }
    }

    /// Whether the TTL has expired at `current_ts`. Only the physical parts of the timestamps count. At `u64::MAX`,
    /// which garbage collection uses, every lock has expired.
    pub fn is_expired(&self, current_ts: u64) -> bool {
        current_ts == u64::MAX || physical(current_ts).saturating_sub(physical(self.start_ts)) >= self.ttl
    }

    /// Describes the lock to a client. `key` is the user key.
    pub fn info(&self, key: Bytes) -> LockInfo {
        let lock_type = match self.kind() {
            LockKind::Put => Op::Put,
            LockKind::Delete => Op::Del,
            LockKind::Lock => Op::Lock,
            LockKind::Pessimistic => Op::PessimisticLock,
        };
        LockInfo {
            primary_lock: self.primary.clone(),
            lock_version: self.start_ts,
            key,
            lock_ttl: self.ttl,
            txn_size: self.txn_size,
            lock_type: lock_type as i32,
            lock_for_update_ts: self.for_update_ts,
            min_commit_ts: self.min_commit_ts,
            use_async_commit: self.use_async_commit,
            secondaries: self.secondaries.clone(),
            ..Default::default()
        }
    }
}

/// How a transaction ended at a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
pub enum WriteKind {
    /// A value was committed.
    Put = 0,
    /// The key was removed.
    Delete = 1,
    /// The transaction committed, but had only locked the key. Readers look for an older version.
    Lock = 2,
    /// The transaction was rolled back. The record is stored at its `start_ts`, and rejects a delayed prewrite. Readers
    /// look for an older version.
    Rollback = 3,
}

/// A write record: the outcome of a transaction on one key.
#[derive(Clone, PartialEq, Message)]
pub struct Write {
    /// See [`WriteKind`].
    #[prost(enumeration = "WriteKind", tag = "1")]
    pub kind: i32,
    /// The transaction's start timestamp. A long value is stored under it in the column family `default`.
    #[prost(fixed64, tag = "2")]
    pub start_ts: u64,
    /// The value, if it is short.
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub short_value: Option<Bytes>,
    /// This record also stands for the rollback of the transaction whose `start_ts` equals this record's `commit_ts`.
    #[prost(bool, tag = "4")]
    pub overlapped_rollback: bool,
}

impl Write {
    /// Creates a record without a short value.
    pub fn new(kind: WriteKind, start_ts: u64) -> Self {
        Self { kind: kind as i32, start_ts, ..Default::default() }
    }

    /// Parses a record of the column family `write`.
    ///
    /// # Errors
    /// [`Error::TxnRecord`] if it is malformed.
    pub fn parse(stored: &[u8]) -> Result<Self> {
        StoredWrite::parse(stored).map(|write| write.to_write())
    }
}

/// The field number of [`StoredWrite::last_change`].
const LAST_CHANGE: u32 = 5;

/// A [`Write`] that borrows its value. Scans read millions of records, and prost decodes only into types that own their
/// bytes.
pub(crate) struct StoredWrite<'a> {
    pub(super) kind: WriteKind,
    pub(super) start_ts: u64,
    pub(super) short_value: Option<&'a [u8]>,
    pub(super) overlapped_rollback: bool,
    /// The key has no put or delete between this timestamp and the record (see `ext/last_change.rs`).
    pub(crate) last_change: Option<u64>,
}

impl<'a> StoredWrite<'a> {
    pub(super) fn to_write(&self) -> Write {
        let &Self { kind, start_ts, short_value, overlapped_rollback, .. } = self;
        Write { kind: kind as i32, start_ts, short_value: short_value.map(Bytes::copy_from_slice), overlapped_rollback }
    }

    /// Where a search for a version continues after this record at `ts`, if it can skip records.
    pub(super) fn skip_to(&self, ts: u64) -> Option<u64> {
        self.last_change.filter(|last_change| *last_change < ts)
    }

    #[cfg(not(core_only))]
    pub(crate) fn changes_value(&self) -> bool {
        matches!(self.kind, WriteKind::Put | WriteKind::Delete)
    }

    /// Sets `last_change` in an encoded record.
    #[cfg(not(core_only))]
    pub(crate) fn with_last_change(stored: &[u8], ts: u64) -> Bytes {
        let mut stored = stored.to_vec();
        prost::encoding::fixed64::encode(LAST_CHANGE, &ts, &mut stored);
        stored.into()
    }

    #[inline]
    pub(crate) fn parse(stored: &'a [u8]) -> Result<Self> {
        // Most records are a put of a short value: fields 2 and 3, with a length of one byte.
        if let Some(([0x11, start_ts @ .., 0x1A, length @ ..0x80], value)) = stored.split_first_chunk::<11>()
            && value.len() == usize::from(*length)
        {
            let (kind, start_ts) = (WriteKind::Put, u64::from_le_bytes(*start_ts));
            return Ok(Self {
                kind,
                start_ts,
                short_value: Some(value),
                overlapped_rollback: false,
                last_change: None,
            });
        }
        Self::decode(stored).ok_or_else(|| no_record("write", stored, "truncated field or unknown write type"))
    }

    #[inline]
    fn decode(mut rest: &'a [u8]) -> Option<Self> {
        let (mut kind, mut start_ts, mut short_value, mut overlapped_rollback, mut last_change) = Default::default();
        let number = |rest: &mut &[u8]| decode_varint(rest).ok();
        let fixed = |rest: &mut &[u8]| Some(u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?));
        while !rest.is_empty() {
            match decode_key(&mut rest).ok()? {
                (1, WireType::Varint) => kind = number(&mut rest)? as i32,
                (2, WireType::SixtyFourBit) => start_ts = fixed(&mut rest)?,
                (3, WireType::LengthDelimited) => {
                    let length = usize::try_from(number(&mut rest)?).ok()?;
                    short_value = Some(rest.split_off(..length)?);
                }
                (4, WireType::Varint) => overlapped_rollback = number(&mut rest)? != 0,
                (LAST_CHANGE, WireType::SixtyFourBit) => last_change = Some(fixed(&mut rest)?),
                (1..=4, _) => return None,
                (tag, wire_type) => skip_field(wire_type, tag, &mut rest, DecodeContext::default()).ok()?,
            }
        }
        Some(Self { kind: WriteKind::try_from(kind).ok()?, start_ts, short_value, overlapped_rollback, last_change })
    }
}

pub(super) fn no_record(what: &str, stored: &[u8], why: &str) -> Error {
    Error::TxnRecord { message: format!("\"{}\" is not a {what} record: {why}", stored.escape_ascii()) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn every_field_of_a_lock_survives(
            kind in 0..4i32,
            [primary, value, secondary] in prop::array::uniform3(prop::collection::vec(any::<u8>(), 0..20)),
            [start_ts, ttl, for_update_ts, txn_size, min_commit_ts] in any::<[u64; 5]>(),
            (use_async_commit, is_short, rollback_ts) in (any::<bool>(), any::<bool>(), any::<Vec<u64>>()),
        ) {
            let short_value = is_short.then(|| value.into());
            let (primary, secondaries) = (primary.into(), vec![secondary.into(); rollback_ts.len() % 3]);
            let lock = Lock {
                kind, primary, start_ts, ttl, short_value, for_update_ts, txn_size, min_commit_ts, use_async_commit, secondaries,
                rollback_ts,
            };
            prop_assert_eq!(Lock::parse(&lock.encode_to_vec()), Ok(lock));
        }

        #[test]
        fn a_write_is_read_as_prost_reads_it(
            (kind, start_ts, overlapped_rollback) in (0..6i32, any::<u64>(), any::<bool>()),
            value in prop::option::of(prop::collection::vec(any::<u8>(), 0..300)),
            (cut, noise) in (0..4usize, prop::collection::vec(0..48u8, 0..5)),
        ) {
            let write = Write { kind, start_ts, short_value: value.map(Bytes::from), overlapped_rollback };
            let whole = write.encode_to_vec();
            for stored in [&whole[..], &whole[..whole.len().saturating_sub(cut)], &[&whole[..], &noise].concat()] {
                let expected = Write::decode(stored).ok().filter(|write| WriteKind::try_from(write.kind).is_ok());
                prop_assert_eq!(Write::parse(stored).ok(), expected);
            }
        }
    }

    #[test]
    fn records_survive_the_round_trip_and_others_are_refused() {
        let lock =
            Lock { kind: LockKind::Delete as i32, primary: "p".into(), start_ts: 7, ttl: 3, ..Default::default() };
        assert_eq!(Lock::parse(&lock.encode_to_vec()).unwrap(), lock);
        let write = Write { short_value: Some("".into()), ..Write::new(WriteKind::Put, 7) };
        assert_eq!(Write::parse(&write.encode_to_vec()).unwrap(), write, "an empty value is a value");
        // A kind that a later version adds must not be mistaken for a known one.
        assert!(Lock::parse(&Lock { kind: 9, ..lock }.encode_to_vec()).is_err());
        assert!(Write::parse(&Write { kind: 9, ..write }.encode_to_vec()).is_err());
        assert!(Write::parse(b"\xff\xff").is_err());
    }
}
