//! Concurrent random programs over the whole raw API, on keys that no other client writes.
//!
//! Invariant LINEARIZABLE: the history of each key is linearizable. A call is one operation for each of its keys,
//! however often the client has sent it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeBounds};

use bytes::Bytes;
use client_core::{Cluster, Error, RawClient};
use futures_util::TryStreamExt;
use futures_util::future::join_all;
use storage::codec::decode_bytes_exact;

use super::Process;
use super::program::{draw_range, scanned};
use crate::clock::VirtualTime;
use crate::history::{Answer, History, Operation, OperationId, Outcome, Record};
use crate::linearizability;
use crate::show::Show;

/// No other key of a run begins with this byte. The keys differ in the next one, so regions can split between them.
const PREFIX: u8 = b'~';
/// The end of every raw key of the own client.
pub(crate) const SUFFIX: &[u8] = b" of the own client";
const KEYS: u8 = 5;

pub(in crate::ext::transactions) fn own_raw_keys() -> impl Iterator<Item = Bytes> {
    (0..KEYS).map(|index| [&[PREFIX, b'a' + index][..], SUFFIX].concat().into())
}

/// Whether a stored raw key belongs to this program, which resends writes and checks its own history.
pub(crate) fn is_own_raw_key(key: &[u8]) -> bool {
    key.ends_with(SUFFIX) || decode_bytes_exact(key).is_ok_and(|in_keyspace| in_keyspace.ends_with(SUFFIX))
}

/// One of the programs. They share a client until they restart.
struct Program<'a> {
    process: Process,
    number: u64,
    keys: &'a [Bytes],
    history: &'a RefCell<History>,
    values_written: u64,
}

/// Makes calls until the run ends.
pub(in crate::ext::transactions) async fn use_raw_keys(process: Process) {
    use_and_read_back(process, own_raw_keys().collect()).await;
}

/// The same with other keys, which are sorted and have no others between them. In the end it reads them all.
pub(crate) async fn use_and_read_back(mut process: Process, keys: Vec<Bytes>) {
    let (history, count) = (RefCell::default(), process.rng.within(1..=3));
    let program =
        |number| Program { process: process.fork(), number, keys: &keys, history: &history, values_written: 0 };
    join_all((1..=count).map(program).map(Program::run)).await;
    let verdict = linearizability::check(&history.borrow());
    require!(process.env, "LINEARIZABLE", verdict.is_linearizable(), "raw calls of the own client: {verdict}");
}

/// Whether the key of `read` can have had a value meanwhile: some put was not followed by a delete before it.
fn may_be_present(history: &History, read: OperationId) -> bool {
    let read = &history.records()[read];
    let of_key = || history.records().iter().filter(|record| record.operation.key() == read.operation.key());
    let is_done_before = |record: &Record, stamp| {
        matches!(record.outcome, Outcome::Ok(_)) && record.completed.is_some_and(|(_, completed)| completed < stamp)
    };
    let is_delete = |record: &&Record| matches!(record.operation, Operation::Delete { .. });
    let deleted = of_key().filter(is_delete).rfind(|delete| is_done_before(delete, read.invoked));
    of_key().filter(|record| !record.operation.is_read_only() && !is_delete(record)).any(|put| {
        !matches!(put.outcome, Outcome::Failed | Outcome::Ok(Answer::Swapped { succeeded: false, .. }))
            && deleted.is_none_or(|delete| !is_done_before(put, delete.invoked))
    })
}

impl Program<'_> {
    async fn run(mut self) {
        // Frequent restarts leave many sessions behind.
        let restart_permille = *self.process.rng.pick(&[20, 20, 300]).unwrap_or(&0);
        while !self.process.env.is_closed() {
            self.make_call().await;
            self.process.pause(40_000).await;
            if self.process.rng.chance(restart_permille) {
                self.process.restart();
            }
        }
        while !self.batch_get(self.keys.to_vec()).await {
            self.process.restart();
            self.process.pause(40_000).await;
        }
    }

    async fn make_call(&mut self) {
        let raw = RawClient::new(self.process.sender.clone());
        let (key, value) = (self.draw_key(), self.draw_value());
        let some: Vec<Bytes> = (0..self.process.rng.within(0..=4)).map(|_| self.draw_key()).collect();
        let range = self.draw_range();
        let inside: Vec<Bytes> = self.keys.iter().filter(|key| range.contains(*key)).cloned().collect();
        let put = [Operation::Put { key: key.clone(), value: value.clone() }];
        let deletes =
            |keys: &[Bytes]| BTreeSet::from_iter(keys.to_vec()).into_iter().map(|key| Operation::Delete { key });
        match self.process.rng.below(13) {
            0 => {
                let reads = self.begin_reads(vec![key.clone()]);
                let found = self.counted("raw get", raw.get(key).await);
                self.end_reads(reads, |_| found.clone());
            }
            1 => _ = self.batch_get(some).await,
            choice @ (2 | 3) => {
                let reads = self.begin_reads(inside);
                let pairs = match choice {
                    2 => self.counted("raw scan", raw.scan(range.clone()).try_collect().await),
                    _ => self.counted("raw scan_backwards", raw.scan_backwards(range.clone()).try_collect().await),
                };
                let values = pairs.map(|pairs| scanned(&self.process.env, pairs, self.keys, &range, choice == 3));
                let values = BTreeMap::from_iter(values.unwrap_or_default());
                self.end_reads(reads, |key| values.get(key).cloned());
            }
            4 => self.scan_keys(inside, range).await,
            5 => self.write("raw put", put, true, raw.put(key, value)).await,
            6 => self.write("raw put_with_ttl", put, true, raw.put_with_ttl(key, value, 3600)).await,
            7 => self.write("raw delete", [Operation::Delete { key: key.clone() }], true, raw.delete(key)).await,
            8 => {
                let pairs: Vec<_> = some.into_iter().map(|key| (key, self.draw_value())).collect();
                let puts =
                    BTreeMap::from_iter(pairs.clone()).into_iter().map(|(key, value)| Operation::Put { key, value });
                self.write("raw batch_put", puts, false, raw.batch_put(pairs)).await;
            }
            9 => self.write("raw batch_delete", deletes(&some), false, raw.batch_delete(some)).await,
            10 => self.write("raw delete_range", deletes(&inside), false, raw.delete_range(range)).await,
            _ => self.swap(key, value).await,
        }
    }

    /// Returns whether the call has succeeded.
    async fn batch_get(&self, keys: Vec<Bytes>) -> bool {
        let (raw, reads) = (RawClient::new(self.process.sender.clone()), self.begin_reads(keys.clone()));
        let found = self.counted("raw batch_get", raw.batch_get(keys).await);
        if let Some(found) = &found {
            let is_sorted = found.is_sorted_by(|one, next| one.0 < next.0);
            require!(self.process.env, "C-SCAN", is_sorted, "a batch get returned {}", found.show());
        }
        let found = found.map(BTreeMap::from_iter);
        self.end_reads(reads, |key| found.as_ref().map(|found| found.get(key).cloned()));
        found.is_some()
    }

    /// The history can express that a key is absent, but not that it has some value.
    async fn scan_keys(&self, inside: Vec<Bytes>, range: (Bound<Bytes>, Bound<Bytes>)) {
        let (raw, reads) = (RawClient::new(self.process.sender.clone()), self.begin_reads(inside));
        let listed = raw.scan_keys(range.clone()).map_ok(|key| (key, Bytes::new())).try_collect().await;
        let listed = self.counted("raw scan_keys", listed);
        let found = listed.map(|pairs| scanned(&self.process.env, pairs, self.keys, &range, false));
        let found = BTreeMap::from_iter(found.unwrap_or_default());
        for (key, read) in reads.iter().filter(|(key, _)| matches!(found.get(key), Some(Some(_)))) {
            let is_possible = may_be_present(&self.history.borrow(), *read);
            require!(self.process.env, "LINEARIZABLE", is_possible, "a scan listed the absent key {}", key.show());
        }
        self.end_reads(reads, |key| found.get(key).cloned().filter(Option::is_none));
    }

    /// A call that is not atomic may have written some of its keys before any error.
    async fn write(
        &self,
        name: &'static str,
        operations: impl IntoIterator<Item = Operation>,
        is_atomic: bool,
        call: impl Future<Output = Result<(), Error>>,
    ) {
        let ids: Vec<_> = operations.into_iter().map(|operation| self.invoke(operation)).collect();
        let outcome = match self.outcome(name, call.await.map(|()| Answer::Done)) {
            Outcome::Failed if !is_atomic => Outcome::Unknown,
            outcome => outcome,
        };
        ids.into_iter().for_each(|id| self.complete(id, outcome.clone()));
    }

    async fn swap(&mut self, key: Bytes, value: Bytes) {
        let last_written = self.history.borrow().records().iter().rev().find_map(|record| match &record.operation {
            _ if record.operation.key() != Some(&key) => None,
            Operation::Put { value, .. } | Operation::CompareAndSwap { value, .. } => Some(Some(value.clone())),
            Operation::Delete { .. } => Some(None),
            Operation::Get { .. } | Operation::Scan { .. } => None,
        });
        let expected = last_written.flatten().filter(|_| self.process.rng.chance(700));
        let id = self.invoke(Operation::CompareAndSwap {
            key: key.clone(),
            expected: expected.clone(),
            value: value.clone(),
        });
        let swapped = RawClient::new(self.process.sender.clone()).compare_and_swap(key, expected, value).await;
        let answer = swapped.map(|swapped| Answer::Swapped { succeeded: swapped.is_done, previous: swapped.previous });
        self.complete(id, self.outcome("raw compare_and_swap", answer));
    }

    fn begin_reads(&self, keys: Vec<Bytes>) -> Vec<(Bytes, OperationId)> {
        keys.into_iter().map(|key| (key.clone(), self.invoke(Operation::Get { key }))).collect()
    }

    /// `found` is `None` for a key of which the call has learned nothing.
    fn end_reads(&self, reads: Vec<(Bytes, OperationId)>, found: impl Fn(&Bytes) -> Option<Option<Bytes>>) {
        for (key, id) in reads {
            self.complete(id, found(&key).map_or(Outcome::Failed, |value| Outcome::Ok(Answer::Value(value))));
        }
    }

    fn invoke(&self, operation: Operation) -> OperationId {
        self.history.borrow_mut().invoke(self.number, operation, self.now())
    }

    fn complete(&self, id: OperationId, outcome: Outcome) {
        self.history.borrow_mut().complete(id, outcome, self.now());
    }

    fn now(&self) -> VirtualTime {
        VirtualTime::from_micros(self.process.sender.cluster().now().as_micros() as u64)
    }

    fn outcome(&self, call: &'static str, result: Result<Answer, Error>) -> Outcome {
        self.process.count(call, &result);
        match result {
            Ok(answer) => Outcome::Ok(answer),
            Err(Error::Undetermined(_)) => Outcome::Unknown,
            Err(_) => Outcome::Failed,
        }
    }

    fn counted<T>(&self, call: &'static str, result: Result<T, Error>) -> Option<T> {
        self.process.count(call, &result);
        result.ok()
    }

    /// Where the program is alone in a keyspace, its ranges may be unbounded.
    fn draw_range(&mut self) -> (Bound<Bytes>, Bound<Bytes>) {
        let is_alone = self.process.sender.keyspace().is_some() && !self.process.env.is_combined;
        let rng = &mut self.process.rng;
        let bounds: [Bound<Bytes>; 2] = draw_range(rng, self.keys).into();
        bounds.map(|bound| if is_alone && rng.chance(300) { Bound::Unbounded } else { bound }).into()
    }

    fn draw_key(&mut self) -> Bytes {
        self.keys[self.process.rng.below(self.keys.len() as u64) as usize].clone()
    }

    fn draw_value(&mut self) -> Bytes {
        self.values_written += 1;
        format!("{:-<60}", format!("{} of client {}.{}", self.values_written, self.process.client, self.number)).into()
    }
}
