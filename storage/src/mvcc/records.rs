//! The two records of a transaction: the lock while it is open, the write when it is decided.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use proto::kvrpcpb::{LockInfo, Op};

use super::physical;
use crate::{Error, Result};

/// A value of up to this many bytes stands in the records themselves.
pub const SHORT_VALUE: usize = 255;

/// What a lock is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
pub enum LockKind {
    /// The transaction writes a value.
    Put = 0,
    /// The transaction removes the key.
    Delete = 1,
    /// The transaction only wants that nobody else writes the key.
    Lock = 2,
    /// The transaction may write the key later. Readers pass it.
    Pessimistic = 3,
}

/// A key that belongs to a transaction which is not decided yet.
#[derive(Clone, PartialEq, Message)]
pub struct Lock {
    /// See [`LockKind`].
    #[prost(enumeration = "LockKind", tag = "1")]
    pub kind: i32,
    /// The user's key at which the whole transaction is decided.
    #[prost(bytes = "bytes", tag = "2")]
    pub primary: Bytes,
    /// The transaction.
    #[prost(fixed64, tag = "3")]
    pub start_ts: u64,
    /// Milliseconds since the start after which others may roll the transaction back.
    #[prost(uint64, tag = "4")]
    pub ttl: u64,
    /// The value, if it is short.
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub short_value: Option<Bytes>,
    /// Until when a pessimistic transaction has seen what others committed; 0 for an optimistic one.
    #[prost(fixed64, tag = "6")]
    pub for_update_ts: u64,
    /// Keys of the transaction, as its client says.
    #[prost(uint64, tag = "7")]
    pub txn_size: u64,
    /// The transaction must not be committed before this timestamp: somebody has read past the lock.
    #[prost(fixed64, tag = "8")]
    pub min_commit_ts: u64,
    /// The transaction is committed as soon as all its keys are locked like this, at the largest `min_commit_ts` of them. Nobody has to
    /// say so.
    #[prost(bool, tag = "9")]
    pub use_async_commit: bool,
    /// The other keys of such a transaction, at its primary key.
    #[prost(bytes = "bytes", repeated, tag = "10")]
    pub secondaries: Vec<Bytes>,
    /// Transactions that were rolled back here while such a transaction has the key, and whose start timestamps may become its commit
    /// timestamp.
    #[prost(fixed64, repeated, tag = "11")]
    pub rollback_ts: Vec<u64>,
}

/// Locks as they are stored, by encoded key.
pub type LockRecords = BTreeMap<Bytes, Bytes>;

impl Lock {
    /// Reads a record of the column family `lock`.
    ///
    /// # Errors
    /// [`Error::TxnRecord`] if it is none.
    pub fn parse(stored: &[u8]) -> Result<Self> {
        let lock = Lock::decode(stored).map_err(|e| no_record("lock", stored, &e.to_string()))?;
        LockKind::try_from(lock.kind).map_err(|e| no_record("lock", stored, &e.to_string()))?;
        Ok(lock)
    }

    /// Whether it only keeps others from writing, until the transaction says what it writes.
    pub fn is_pessimistic(&self) -> bool {
        self.kind() == LockKind::Pessimistic
    }

    /// Whether others may roll the transaction back at `current_ts`. Only the physical part of timestamps counts. The largest one, with which garbage is
    /// collected, is behind any time to live.
    pub fn is_expired(&self, current_ts: u64) -> bool {
        current_ts == u64::MAX || physical(current_ts).saturating_sub(physical(self.start_ts)) >= self.ttl
    }

    /// The lock on `key`, as clients read it.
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
    /// The key was locked by a transaction that was committed. Readers look for an older version.
    Lock = 2,
    /// The transaction was rolled back, and its start timestamp stands in place of a commit timestamp. Readers look for an older
    /// version; a late prewrite of the transaction finds out.
    Rollback = 3,
}

/// A decided transaction at one key.
#[derive(Clone, PartialEq, Message)]
pub struct Write {
    /// See [`WriteKind`].
    #[prost(enumeration = "WriteKind", tag = "1")]
    pub kind: i32,
    /// The transaction; the value stands at this timestamp if it is not here.
    #[prost(fixed64, tag = "2")]
    pub start_ts: u64,
    /// The value, if it is short.
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub short_value: Option<Bytes>,
    /// Another transaction, whose start timestamp is the commit timestamp of this one, was rolled back here.
    #[prost(bool, tag = "4")]
    pub overlapped_rollback: bool,
}

impl Write {
    /// A record without a value of its own.
    pub fn new(kind: WriteKind, start_ts: u64) -> Self {
        Self { kind: kind as i32, start_ts, ..Default::default() }
    }

    /// Reads a record of the column family `write`.
    ///
    /// # Errors
    /// [`Error::TxnRecord`] if it is none.
    pub fn parse(stored: &[u8]) -> Result<Self> {
        let StoredWrite { kind, start_ts, short_value, overlapped_rollback } = StoredWrite::parse(stored)?;
        let short_value = short_value.map(Bytes::copy_from_slice);
        Ok(Self { kind: kind as i32, start_ts, short_value, overlapped_rollback })
    }
}

/// A [`Write`] whose value stays where it is stored. Scans read millions of them, and prost decodes only into types that own their bytes.
pub(super) struct StoredWrite<'a> {
    pub(super) kind: WriteKind,
    pub(super) start_ts: u64,
    pub(super) short_value: Option<&'a [u8]>,
    pub(super) overlapped_rollback: bool,
}

impl<'a> StoredWrite<'a> {
    #[inline]
    pub(super) fn parse(stored: &'a [u8]) -> Result<Self> {
        Self::decode(stored).ok_or_else(|| no_record("write", stored, "truncated field or unknown write type"))
    }

    #[inline]
    fn decode(mut rest: &'a [u8]) -> Option<Self> {
        let (mut kind, mut start_ts, mut short_value, mut overlapped_rollback) = Default::default();
        let number = |rest: &mut &[u8]| decode_varint(rest).ok();
        while !rest.is_empty() {
            match decode_key(&mut rest).ok()? {
                (1, WireType::Varint) => kind = number(&mut rest)? as i32,
                (2, WireType::SixtyFourBit) => start_ts = u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?),
                (3, WireType::LengthDelimited) => {
                    let length = usize::try_from(number(&mut rest)?).ok()?;
                    short_value = Some(rest.split_off(..length)?);
                }
                (4, WireType::Varint) => overlapped_rollback = number(&mut rest)? != 0,
                (1..=4, _) => return None,
                (tag, wire_type) => skip_field(wire_type, tag, &mut rest, DecodeContext::default()).ok()?,
            }
        }
        Some(Self { kind: WriteKind::try_from(kind).ok()?, start_ts, short_value, overlapped_rollback })
    }
}

fn no_record(what: &str, stored: &[u8], why: &str) -> Error {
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
        // What a later version may write must not be taken for something else.
        assert!(Lock::parse(&Lock { kind: 9, ..lock }.encode_to_vec()).is_err());
        assert!(Write::parse(&Write { kind: 9, ..write }.encode_to_vec()).is_err());
        assert!(Write::parse(b"\xff\xff").is_err());
    }
}
