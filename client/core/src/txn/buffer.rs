//! The writes and locks that a transaction has buffered, and what its own reads see of them.
//!
//! Owned by one transaction. Invariant: once a key must be new, it stays so whatever is written to it later.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::kvrpcpb::{Assertion, Mutation, Op};

use crate::scan::Range;

/// What a transaction does to a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Write {
    Put(Bytes),
    Delete,
    /// Keeps other writers out. Holds the value that the key had when it was locked.
    Lock(Option<Bytes>),
}

#[derive(Clone, Debug)]
struct Entry {
    write: Write,
    /// The commit fails if the key has a committed value.
    must_be_new: bool,
}

/// See the module.
#[derive(Default)]
pub(super) struct Buffer {
    entries: BTreeMap<Bytes, Entry>,
}

impl Buffer {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.entries.contains_key(key)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.entries.keys()
    }

    /// Each key, with the length of the value that is written to it.
    pub(super) fn sizes(&self) -> impl Iterator<Item = (&Bytes, usize)> {
        self.entries.iter().map(|(key, entry)| match &entry.write {
            Write::Put(value) => (key, value.len()),
            Write::Delete | Write::Lock(_) => (key, 0),
        })
    }

    /// Replaces the write of a key.
    pub(super) fn set(&mut self, key: Bytes, write: Write) {
        let must_be_new = self.entries.get(&key).is_some_and(|entry| entry.must_be_new);
        self.entries.insert(key, Entry { write, must_be_new });
    }

    /// Writes a key that the transaction has not put. Unless the transaction has deleted it, the key must be new.
    pub(super) fn insert(&mut self, key: Bytes, value: Bytes) {
        let deleted = self.entries.get(&key).filter(|entry| entry.write == Write::Delete);
        let must_be_new = deleted.is_none_or(|entry| entry.must_be_new);
        self.entries.insert(key, Entry { write: Write::Put(value), must_be_new });
    }

    /// The value that the transaction has given a key: `Some(None)` if it deleted the key, `None` if it did not write it.
    pub(super) fn written(&self, key: &[u8]) -> Option<Option<Bytes>> {
        match &self.entries.get(key)?.write {
            Write::Put(value) => Some(Some(value.clone())),
            Write::Delete => Some(None),
            Write::Lock(_) => None,
        }
    }

    /// The same for all written keys of a range.
    pub(super) fn written_in(&self, Range { start, end }: Range) -> BTreeMap<Bytes, Option<Bytes>> {
        let inside = self.entries.range(start..).take_while(|(key, _)| end.is_empty() || **key < end);
        inside.filter_map(|(key, _)| Some((key.clone(), self.written(key)?))).collect()
    }

    /// The latest value of a buffered key: the transaction's own, or the one that it locked.
    pub(super) fn latest(&self, key: &[u8]) -> Option<Bytes> {
        match &self.entries.get(key)?.write {
            Write::Put(value) => Some(value.clone()),
            Write::Delete => None,
            Write::Lock(value) => value.clone(),
        }
    }

    /// The mutations to prewrite, in key order.
    pub(super) fn mutations(&self) -> impl Iterator<Item = Mutation> {
        self.entries.iter().map(|(key, Entry { write, must_be_new })| {
            let (op, value, assertion) = match (write, must_be_new) {
                (Write::Put(value), false) => (Op::Put, value.clone(), Assertion::None),
                (Write::Put(value), true) => (Op::Insert, value.clone(), Assertion::None),
                (Write::Delete, false) => (Op::Del, Bytes::new(), Assertion::None),
                // Inserted, then deleted. Unlike `CheckNotExists` this leaves a lock, so the key can be the primary.
                (Write::Delete, true) => (Op::Lock, Bytes::new(), Assertion::NotExist),
                (Write::Lock(_), _) => (Op::Lock, Bytes::new(), Assertion::None),
            };
            Mutation { op: op as i32, key: key.clone(), value, assertion: assertion as i32 }
        })
    }
}
