//! Transactional data for the tests of projects 4A, 4B and 4C. It is written record by record, past the pieces that the tests look at.

#![allow(dead_code)] // each test binary uses its own part

use bytes::Bytes;
use pollster::block_on;
use prost::Message;
use proto::kvrpcpb::{KeyError, LockInfo, Mutation, Op};
use storage::mvcc::{Key, Lock, LockKind, MvccTxn, SHORT_VALUE, Write, WriteKind};
use storage::raw::Limits;
pub use storage::raw::Unlimited;
use storage::txn::TxnStore;
use storage::txn::command::AnyCommand;
use storage::{Cf, Cursor, Durability, Engine, MemEngine, Modify, Reader, Standalone, WriteBatch};

/// A store without regions and replicas.
pub struct Fixture {
    pub engine: MemEngine,
    pub store: TxnStore<Standalone<MemEngine>>,
}

/// A value that does not fit into the records.
pub fn long(text: &str) -> Bytes {
    let mut value = text.as_bytes().to_vec();
    value.resize(SHORT_VALUE + 1, b'.');
    value.into()
}

/// A timestamp of this many milliseconds.
pub fn at_ms(physical: u64) -> u64 {
    physical << 18
}

impl Fixture {
    pub fn new() -> Self {
        let engine = MemEngine::new();
        Self { store: TxnStore::new(Standalone::new(engine.clone()), Limits::default()), engine }
    }

    pub fn put(&self, cf: Cf, key: Bytes, value: impl Into<Bytes>) {
        let mut batch = WriteBatch::new();
        batch.put(cf, key, value);
        self.engine.write(batch, Durability::Sync).unwrap();
    }

    /// A transaction that has written a long value and is committed.
    pub fn committed(&self, key: &str, value: &str, start_ts: u64, commit_ts: u64) {
        self.put(Cf::Default, Key::new(key.as_bytes()).at(start_ts), long(value));
        self.record(key, WriteKind::Put, start_ts, commit_ts);
    }

    /// A record of a transaction without a value of its own.
    pub fn record(&self, key: &str, kind: WriteKind, start_ts: u64, commit_ts: u64) {
        self.put_record(key, commit_ts, &Write::new(kind, start_ts));
    }

    pub fn put_record(&self, key: &str, ts: u64, write: &Write) {
        self.put(Cf::Write, Key::new(key.as_bytes()).at(ts), write.encode_to_vec());
    }

    /// A transaction that has prewritten a long value. Its primary key is this one.
    pub fn prewritten(&self, key: &str, value: &str, start_ts: u64, ttl: u64) {
        self.put(Cf::Default, Key::new(key.as_bytes()).at(start_ts), long(value));
        let lock =
            Lock { kind: LockKind::Put as i32, primary: key.to_owned().into(), start_ts, ttl, ..Default::default() };
        self.locked(key, &lock);
    }

    pub fn locked(&self, key: &str, lock: &Lock) {
        self.put(Cf::Lock, Key::new(key.as_bytes()).encoded().clone(), lock.encode_to_vec());
    }

    pub fn txn(&self, start_ts: u64) -> MvccTxn<'_, MemEngine> {
        MvccTxn::new(&self.engine, start_ts)
    }

    /// Writes what a transaction has collected.
    pub fn write(&self, changes: Vec<Modify>) {
        self.engine.write(changes.into_iter().collect(), Durability::Sync).unwrap();
    }

    pub fn run<C: AnyCommand>(&self, mut command: C) -> C::Response {
        let ctx = command.take_context();
        block_on(self.store.run(&ctx, command, &Unlimited))
    }

    /// The same for a request that works its way through everything.
    #[cfg(not(core_only))]
    pub fn run_on_region<C: storage::ext::RegionCommand>(&self, mut command: C) -> C::Response {
        let ctx = command.take_context();
        block_on(self.store.run_on_region(&ctx, command))
    }

    /// How many records there are in the column families default, lock and write.
    pub fn records(&self) -> (usize, usize, usize) {
        (count(&self.engine, Cf::Default), count(&self.engine, Cf::Lock), count(&self.engine, Cf::Write))
    }

    pub fn lock_on(&self, key: &str) -> Option<Lock> {
        let stored = self.engine.get(Cf::Lock, Key::new(key.as_bytes()).encoded()).unwrap();
        stored.map(|stored| Lock::parse(&stored).unwrap())
    }

    pub fn record_at(&self, key: &str, ts: u64) -> Option<Write> {
        let stored = self.engine.get(Cf::Write, &Key::new(key.as_bytes()).at(ts)).unwrap();
        stored.map(|stored| Write::parse(&stored).unwrap())
    }

    pub fn value_at(&self, key: &str, start_ts: u64) -> Option<Bytes> {
        self.engine.get(Cf::Default, &Key::new(key.as_bytes()).at(start_ts)).unwrap()
    }
}

/// How many records a column family has.
pub fn count(reader: &impl Reader, cf: Cf) -> usize {
    let mut cursor = reader.cursor(cf, None, None).unwrap();
    cursor.seek_to_first();
    let mut count = 0;
    while cursor.valid() {
        count += 1;
        cursor.next();
    }
    count
}

pub fn mutation(op: Op, key: &str, value: &str) -> Mutation {
    let value = if op == Op::Del { Bytes::new() } else { long(value) };
    Mutation { op: op as i32, key: key.to_owned().into(), value, ..Default::default() }
}

pub fn keys(names: &[&str]) -> Vec<Bytes> {
    names.iter().map(|name| Bytes::copy_from_slice(name.as_bytes())).collect()
}

/// The lock that an error tells of.
#[track_caller]
pub fn locked(error: Option<KeyError>) -> LockInfo {
    error.and_then(|error| error.locked).expect("the response should report a lock, but does not")
}
