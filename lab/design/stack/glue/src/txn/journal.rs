//! The write-ahead log of one shard, as numbered records in the store.
//!
//! A batch takes one record or several, and counts once its last one exists. A checkpoint is a batch with the shard's
//! whole contents, after which the earlier records are deleted.
//!
//! Invariant: records are written one at a time, each by a compare-and-swap that expects no value. A request without a
//! response may take effect at any later time, even after the gateway has restarted. It then finds its number taken, or
//! leaves a record before the checkpoint, where recovery ignores and deletes it.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use prost::Message;
use store_interface::{Command, Reply};

use crate::batch::{self, Pairs};
use crate::gateway::Shared;
use crate::keys;

/// The gateway panics with this text when it cannot trust a journal.
pub const CORRUPT_JOURNAL: &str = "the store has lost or changed an acknowledged write";

/// How many records are deleted concurrently.
const DELETES: usize = 8;

#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(uint64, tag = "1")]
    number: u64,
    /// Differs with each start of the gateway, so that a retry recognises its own record.
    #[prost(uint64, tag = "2")]
    writer: u64,
    /// In the last record of a batch, the number of its first.
    #[prost(uint64, optional, tag = "3")]
    first: Option<u64>,
    #[prost(bool, tag = "4")]
    is_checkpoint: bool,
    #[prost(bytes = "bytes", tag = "5")]
    part: Bytes,
    /// Of `part`.
    #[prost(fixed32, tag = "6")]
    checksum: u32,
}

pub struct Journal {
    shared: Rc<Shared>,
    shard: u8,
    writer: u64,
    /// The first record that is still needed.
    start: u64,
    next: u64,
    /// The bytes from `start` on, and how many of them are the checkpoint.
    bytes: usize,
    checkpoint_bytes: usize,
}

impl Journal {
    /// Opens the journal, and returns the shard's contents.
    pub async fn recover(shared: Rc<Shared>, shard: u8) -> (Self, Pairs) {
        let writer = shared.request_ids.next();
        let mut journal = Self { shared, shard, writer, start: 0, next: 0, bytes: 0, checkpoint_bytes: 0 };
        let mut obsolete = journal.read_and_fence().await;
        let checkpoint = obsolete.values().rev().find_map(|record| record.first.filter(|_| record.is_checkpoint));
        journal.start = checkpoint.unwrap_or(0);
        let records = obsolete.split_off(&journal.start);
        if let Some(missing) = (journal.start..journal.next).find(|number| !records.contains_key(number)) {
            journal.corrupt(&format!("record {missing} is missing"));
        }
        let mut pairs = Pairs::new();
        for (&number, last) in &records {
            journal.bytes += last.encoded_len();
            let Some(first) = last.first else { continue };
            let bytes = Vec::from_iter(records.range(first..=number).map(|(_, record)| &record.part[..])).concat();
            let changes = batch::decode(&bytes).unwrap_or_else(|error| journal.corrupt(&error.to_string()));
            batch::apply(&mut pairs, changes);
            if last.is_checkpoint {
                journal.checkpoint_bytes = journal.bytes;
            }
        }
        journal.delete(obsolete.into_keys());
        (journal, pairs)
    }

    /// Returns when an encoded batch is durable.
    pub async fn append(&mut self, batch: Bytes) {
        self.append_parts(batch, false).await;
    }

    /// Whether the journal has grown enough to pay for a checkpoint.
    pub fn needs_checkpoint(&self) -> bool {
        self.bytes > 2 * self.checkpoint_bytes + 8 * self.shared.settings.record_bytes
    }

    /// Replaces the journal by the shard's encoded contents.
    pub async fn checkpoint(&mut self, contents: Bytes) {
        let obsolete = self.start..self.next;
        (self.start, self.bytes) = (self.next, 0);
        self.append_parts(contents, true).await;
        self.checkpoint_bytes = self.bytes;
        self.delete(obsolete);
    }

    /// Reads all records, and adds an empty one. That takes the number for which an earlier gateway may have a request
    /// in flight, unless the request wins.
    async fn read_and_fence(&mut self) -> BTreeMap<u64, Record> {
        let (start, end) = (keys::journal(self.shard), keys::journal(self.shard + 1));
        let scanned = self.shared.execute_at_least_once(Command::Scan { start, end, limit: usize::MAX }).await;
        let Reply::Pairs(pairs) = scanned else { unreachable!("the router checks the reply to a scan") };
        let decoded = pairs.into_iter().map(|(_, value)| self.decode(value));
        let mut records = BTreeMap::from_iter(decoded.map(|record| (record.number, record)));
        self.next = records.keys().next_back().map_or(0, |last| last + 1);
        loop {
            let stored = self.write(Record::default()).await;
            let is_fenced = stored.writer == self.writer;
            records.insert(stored.number, stored);
            if is_fenced {
                return records;
            }
        }
    }

    async fn append_parts(&mut self, mut rest: Bytes, is_checkpoint: bool) {
        let number = self.next;
        loop {
            let part = rest.split_to(rest.len().min(self.shared.settings.record_bytes));
            let first = rest.is_empty().then_some(number);
            let stored = self.write(Record { first, is_checkpoint, part, ..Record::default() }).await;
            if stored.writer != self.writer {
                self.corrupt(&format!("record {} exists, although an earlier scan did not find it", stored.number));
            }
            self.bytes += stored.encoded_len();
            if rest.is_empty() {
                return;
            }
        }
    }

    /// Writes a record under the next number, unless that is taken. Returns the record that has the number.
    async fn write(&mut self, record: Record) -> Record {
        let record =
            Record { number: self.next, writer: self.writer, checksum: crc32fast::hash(&record.part), ..record };
        self.next += 1;
        let (key, value) = (keys::record(self.shard, record.number), record.encode_to_vec().into());
        match self.shared.execute_at_least_once(Command::CompareAndSwap { key, expected: None, value }).await {
            Reply::Value(previous) => previous.map_or(record, |previous| self.decode(previous)),
            reply => panic!("the store responded to a compare-and-swap with {reply:?}"),
        }
    }

    /// Deletes records in the background. After a crash, recovery deletes the rest.
    fn delete(&self, numbers: impl Iterator<Item = u64> + 'static) {
        let (shared, shard) = (self.shared.clone(), self.shard);
        self.shared.runtime.spawn(async move {
            let delete = |number| shared.execute_at_least_once(Command::Delete { key: keys::record(shard, number) });
            stream::iter(numbers).map(delete).buffer_unordered(DELETES).count().await;
        });
    }

    fn decode(&self, value: Bytes) -> Record {
        let intact = Record::decode(value).ok().filter(|record| record.checksum == crc32fast::hash(&record.part));
        intact.unwrap_or_else(|| self.corrupt("a record differs from what was written"))
    }

    fn corrupt(&self, evidence: &str) -> ! {
        panic!("{CORRUPT_JOURNAL}: in the journal of shard {}, {evidence}", self.shard)
    }
}
