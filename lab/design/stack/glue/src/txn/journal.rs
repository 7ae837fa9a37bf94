//! The write-ahead log of one shard, as numbered records in the store.
//!
//! A batch takes one record or several, and counts once its last one exists. A checkpoint writes the current value of
//! every key again, in slices, which are ordinary batches between the others. Replaying the journal from its first
//! slice then restores the shard. A final record says so, after which the earlier records are deleted.
//!
//! Invariant: records are written one at a time, each by a compare-and-swap that expects no value. A request without a
//! response may take effect at any later time, even after the gateway has restarted. It then finds its number taken, or
//! leaves a record before the checkpoint, where recovery ignores and deletes it.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use prost::Message;
use store_interface::{Command, Reply};
use txn_interface::Batch;

use crate::batch::{self, Pairs};
use crate::gateway::Shared;
use crate::keys;

/// The gateway panics with this text when it cannot trust a journal.
pub const CORRUPT_JOURNAL: &str = "the store has lost or changed an acknowledged write";

/// How many records are deleted concurrently.
const DELETES: usize = 8;
/// What the encoding of a batch adds to a key and a value of ordinary sizes, at most.
const PAIR_OVERHEAD: usize = 9;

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
    /// Only format 1 of the data directory wrote this: the batch has the shard's whole contents.
    #[prost(bool, tag = "4")]
    is_checkpoint: bool,
    #[prost(bytes = "bytes", tag = "5")]
    part: Bytes,
    /// Of `part`.
    #[prost(fixed32, tag = "6")]
    checksum: u32,
    /// In the final record of a checkpoint, the number of its first.
    #[prost(uint64, optional, tag = "7")]
    start: Option<u64>,
}

impl Record {
    /// If it completes a checkpoint, the first record that is still needed.
    fn checkpoint_start(&self) -> Option<u64> {
        self.start.or(self.first.filter(|_| self.is_checkpoint))
    }
}

/// A checkpoint in progress. A crash abandons it.
struct Checkpoint {
    start: u64,
    /// The journal's bytes before `start`.
    obsolete_bytes: usize,
    /// The keys that existed at `start`, and are in no slice yet.
    keys: VecDeque<Bytes>,
}

impl Checkpoint {
    /// The next pairs that fit into `bytes`, but at least one unless none is left.
    fn next_slice(&mut self, pairs: &Pairs, bytes: usize) -> Batch {
        let (mut slice, mut size) = (Batch::new(), 0);
        while let Some(key) = self.keys.pop_front() {
            let Some(value) = pairs.get(&key) else { continue };
            size += key.len() + value.len() + PAIR_OVERHEAD;
            if size > bytes && !slice.is_empty() {
                self.keys.push_front(key);
                break;
            }
            slice.push((key, Some(value.clone())));
        }
        slice
    }
}

pub struct Journal {
    shared: Rc<Shared>,
    shard: u8,
    writer: u64,
    /// The first record that is still needed.
    start: u64,
    next: u64,
    /// The bytes from `start` on, and how many there were when the last checkpoint ended.
    bytes: usize,
    checkpoint_bytes: usize,
    checkpoint: Option<Checkpoint>,
}

impl Journal {
    /// Opens the journal, and returns the shard's contents.
    pub async fn recover(shared: Rc<Shared>, shard: u8) -> (Self, Pairs) {
        let writer = shared.request_ids.next();
        let mut journal =
            Self { shared, shard, writer, start: 0, next: 0, bytes: 0, checkpoint_bytes: 0, checkpoint: None };
        let mut obsolete = journal.read_and_fence().await;
        journal.start = obsolete.values().rev().find_map(Record::checkpoint_start).unwrap_or(0);
        let records = obsolete.split_off(&journal.start);
        if let Some(missing) = (journal.start..journal.next).find(|number| !records.contains_key(number)) {
            journal.corrupt(&format!("record {missing} is missing"));
        }
        let mut pairs = Pairs::new();
        for (&number, last) in &records {
            journal.bytes += last.encoded_len();
            if last.checkpoint_start().is_some() {
                journal.checkpoint_bytes = journal.bytes;
            }
            let Some(first) = last.first else { continue };
            let bytes = Vec::from_iter(records.range(first..=number).map(|(_, record)| &record.part[..])).concat();
            let changes = batch::decode(&bytes).unwrap_or_else(|error| journal.corrupt(&error.to_string()));
            batch::apply(&mut pairs, changes);
        }
        journal.delete(obsolete.into_keys());
        (journal, pairs)
    }

    /// Returns when an encoded batch is durable.
    pub async fn append(&mut self, mut batch: Bytes) {
        let number = self.next;
        while !batch.is_empty() {
            let part = batch.split_to(batch.len().min(self.shared.settings.record_bytes));
            self.append_record(Record { first: batch.is_empty().then_some(number), part, ..Record::default() }).await;
        }
    }

    /// Whether the journal has grown enough to pay for a checkpoint. That stays true until one ends.
    pub fn needs_checkpoint(&self) -> bool {
        self.bytes > 2 * self.checkpoint_bytes + 8 * self.shared.settings.record_bytes
    }

    /// Writes the next slice of a checkpoint: about `bytes`, or one record if that is more. `pairs` must be the result
    /// of all batches so far.
    pub async fn advance_checkpoint(&mut self, pairs: &RefCell<Pairs>, bytes: usize) {
        let mut checkpoint = self.checkpoint.take().unwrap_or_else(|| Checkpoint {
            start: self.next,
            obsolete_bytes: self.bytes,
            keys: pairs.borrow().keys().cloned().collect(),
        });
        let slice = checkpoint.next_slice(&pairs.borrow(), bytes.max(self.shared.settings.record_bytes));
        if !slice.is_empty() {
            self.checkpoint = Some(checkpoint);
            return self.append(batch::encode(slice)).await;
        }
        self.append_record(Record { start: Some(checkpoint.start), ..Record::default() }).await;
        self.delete(self.start..checkpoint.start);
        self.bytes -= checkpoint.obsolete_bytes;
        (self.start, self.checkpoint_bytes) = (checkpoint.start, self.bytes);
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

    async fn append_record(&mut self, record: Record) {
        let stored = self.write(record).await;
        if stored.writer != self.writer {
            self.corrupt(&format!("record {} exists, although an earlier scan did not find it", stored.number));
        }
        self.bytes += stored.encoded_len();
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
