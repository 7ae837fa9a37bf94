//! A random program over the whole transactional API. It goes on after every error and cancelled call.
//!
//! What it reads of other transactions, and what its commit returns, goes into the history, which must be one of
//! snapshot isolation. The rest is checked at once:
//!
//! | invariant | |
//! |---|---|
//! | C-OWN | a transaction reads its own writes, a locked key keeps its value, a failed call has no effect, and the primary key is one that it holds |
//! | C-SCAN | a scan returns keys of its range, once each and in order |
//! | C-INSERT | `Exists` is returned only for an inserted key that has a value. A successful insert counts as a read of no value |

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeBounds};

use bytes::Bytes;
use client_core::txn::{Attempts, Mode};
use client_core::{Error, Pair, Snapshot, Transaction};
use futures_util::{TryStreamExt, future::join_all};
use send_wrapper::SendWrapper;

use super::super::desk::Desk;
use super::super::queries;
use super::super::reads::Values;
use super::{Process, World};
use crate::rng::SeededRng;
use crate::show::{Show, interval, outcome};
use crate::snapshot_isolation::{Fate, History, Read, Transaction as Record, time};

/// Microseconds within which a call is cancelled: about as long as one takes.
const CANCEL_WITHIN: u64 = 6_000;

pub(crate) fn draw_mode(rng: &mut SeededRng) -> Mode {
    Mode { is_pessimistic: rng.chance(500), may_promise: rng.chance(500) }
}

/// Begins a transaction, and adds it to the history.
pub(crate) async fn begin(process: &mut Process) -> Result<Transaction<World>, Error> {
    let mode = draw_mode(&mut process.rng);
    begin_in(process, mode).await
}

pub(crate) async fn begin_in(process: &Process, mode: Mode) -> Result<Transaction<World>, Error> {
    record_begin(process, process.transactions().begin(mode)).await
}

async fn record_begin(
    process: &Process,
    begin: impl Future<Output = Result<Transaction<World>, Error>>,
) -> Result<Transaction<World>, Error> {
    let began = process.desk.history().stamp();
    let txn = begin.await?;
    process.desk.history().begin(Record {
        client: process.client,
        start_ts: txn.start_ts(),
        began,
        ..Record::default()
    });
    Ok(txn)
}

/// Commits a transaction, and notes in the history what the client was told.
pub(crate) async fn commit(process: &Process, txn: Transaction<World>) -> Result<u64, Error> {
    let start_ts = txn.start_ts();
    process.desk.history().of(start_ts).primary = txn.primary();
    let committed = txn.commit().await;
    process.count("commit", &committed);
    let mut history = process.desk.history();
    match &committed {
        Ok(commit_ts) => {
            history.tell(start_ts, Fate::Committed(*commit_ts));
            let now = history.stamp();
            history.of(start_ts).acknowledged = Some(now);
        }
        // The auditor asks for its outcome.
        Err(Error::Undetermined(_)) => {}
        Err(_) => record_failure(&process.desk, &mut history, start_ts),
    }
    committed
}

fn record_failure(desk: &Desk, history: &mut History, start_ts: u64) {
    history.of(start_ts).told.insert(Fate::RolledBack);
    desk.failed.borrow_mut().insert(start_ts);
}

/// One transaction, or one snapshot, over `keys`, which are sorted and contiguous in the key space of the run.
pub(crate) async fn run(process: &mut Process, keys: &[Bytes]) {
    match process.rng.below(100) {
        0..3 => return rush(process, keys).await,
        3..18 => return run_retried(process, keys, Calls::Random).await,
        _ => {}
    }
    let (is_strict, mode) = (process.client.is_multiple_of(2), draw_mode(&mut process.rng));
    let txn = match is_strict {
        true => record_begin(process, Attempts::new(process.transactions(), mode).begin_strict()).await,
        false => begin_in(process, mode).await,
    };
    let Ok(mut txn) = txn else { return };
    let mut model = Model { is_strict, ..Model::new(process, keys, txn.start_ts()) };
    model.make_calls(&mut txn).await;
    match model.process.rng.below(100) {
        0..85 => {
            let is_pessimistic = txn.mode().is_pessimistic;
            let committed = commit(model.process, txn).await;
            if committed.is_ok() {
                model.process.desk.history().of(model.start_ts).reads.append(&mut model.implied_reads);
            }
            model.check_inserts(&committed, is_pessimistic).await;
        }
        85..99 => {
            model.process.desk.history().tell(model.start_ts, Fate::RolledBack);
            txn.rollback().await;
            model.process.desk.count_call("rollback", "ok");
        }
        _ => drop(txn),
    }
}

/// Several concurrent transactions on the same one or two keys, which makes stores queue the losers.
async fn rush(process: &mut Process, keys: &[Bytes]) {
    let hot = &keys[..keys.len().min(process.rng.within(1..=2) as usize)];
    let mut rivals: Vec<_> = (0..process.rng.within(4..=8)).map(|_| process.fork()).collect();
    join_all(rivals.iter_mut().map(|rival| run_retried(rival, hot, Calls::ReadAndWrite))).await;
}

/// What the work of `transact` does.
#[derive(Clone, Copy)]
enum Calls {
    Random,
    /// Mostly optimistic, and with one-phase commit where the regions allow it.
    ReadAndWrite,
}

/// One transaction through `transact`, which must never repeat a transaction that may have committed.
async fn run_retried(process: &mut Process, keys: &[Bytes], calls: Calls) {
    let mode = match calls {
        Calls::Random => draw_mode(&mut process.rng),
        Calls::ReadAndWrite => Mode { is_pessimistic: process.rng.chance(150), ..Mode::OPTIMISTIC },
    };
    let (client, desk) = (process.transactions(), process.desk.clone());
    let (began, last) = (desk.history().stamp(), std::cell::Cell::new(None));
    let implied_reads = std::rc::Rc::new(std::cell::Cell::new(Vec::new()));
    // The work of `transact` may borrow only the transaction, so it gets a handle of its own.
    let mut prepare = |txn: &Transaction<World>| {
        let start_ts = txn.start_ts();
        if let Some(previous) = last.replace(Some(start_ts)) {
            record_failure(&desk, &mut desk.history(), previous);
        }
        desk.history().begin(Record { client: process.client, start_ts, began, ..Record::default() });
        (process.fork(), keys.to_vec(), implied_reads.clone())
    };
    let done = client
        .transact(mode, |txn| {
            let (mut process, keys, implied_reads) = prepare(txn);
            Box::pin(SendWrapper::new(async move {
                let start_ts = txn.start_ts();
                let mut model = Model::new(&mut process, &keys, start_ts);
                match calls {
                    Calls::Random => model.make_calls(txn).await,
                    Calls::ReadAndWrite => model.read_and_write(txn).await?,
                }
                implied_reads.set(model.implied_reads);
                process.desk.history().of(start_ts).primary = txn.primary();
                Ok(())
            }))
        })
        .await;
    process.count("transact", &done);
    let Some(start_ts) = last.get() else { return };
    let mut history = desk.history();
    match done {
        // `transact` returns no commit timestamp. The auditor finds it, and must not find a rollback.
        Ok(()) => {
            let now = history.stamp();
            history.of(start_ts).acknowledged = Some(now);
            history.of(start_ts).reads.extend(implied_reads.take());
        }
        Err(Error::Undetermined(_)) => {}
        Err(_) => record_failure(&process.desk, &mut history, start_ts),
    }
}

/// What the calls of one transaction have promised so far.
struct Model<'a> {
    process: &'a mut Process,
    keys: &'a [Bytes],
    start_ts: u64,
    /// The timestamp of the snapshot, which is fixed once it `has_read`.
    read_ts: u64,
    has_read: bool,
    written: Values,
    /// What `lock` has returned for keys that were not written.
    locked: Values,
    must_be_new: BTreeSet<Bytes>,
    /// The values of the keys whose last read came from the snapshot.
    read_at_start: Values,
    /// Reads that a successful commit implies, such as of an overwritten value at the moment of its lock.
    implied_reads: Vec<Read>,
    /// As in `Database`, locked values equal those of the snapshot.
    is_strict: bool,
    values_written: u64,
}

impl<'a> Model<'a> {
    fn new(process: &'a mut Process, keys: &'a [Bytes], start_ts: u64) -> Self {
        let (written, locked, must_be_new, read_at_start, implied_reads, values_written) = Default::default();
        Self {
            process,
            keys,
            start_ts,
            read_ts: start_ts,
            has_read: false,
            written,
            locked,
            must_be_new,
            read_at_start,
            implied_reads,
            is_strict: false,
            values_written,
        }
    }

    async fn make_calls(&mut self, txn: &mut Transaction<World>) {
        for _ in 0..self.process.rng.within(1..=7) {
            let cancellation = self.process.draw_deadline(120, CANCEL_WITHIN);
            if cancellation.cuts_short(self.make_call(txn)).await.is_none() {
                self.process.desk.count_call("any", "cancelled");
            }
            if self.is_strict && !self.has_read {
                self.read_ts = txn.read_ts();
            }
            let stray = txn.primary().filter(|key| !self.written.contains_key(key) && !self.locked.contains_key(key));
            require!(
                self.process.desk,
                "C-OWN",
                stray.is_none(),
                "the primary key {} is neither written nor locked",
                stray.show()
            );
        }
        if self.is_strict {
            let in_snapshot = |(key, value)| Read { key, value, ts: self.read_ts };
            self.implied_reads.extend(self.locked.clone().into_iter().map(in_snapshot));
        }
    }

    async fn read_and_write(&mut self, txn: &mut Transaction<World>) -> Result<(), Error> {
        for _ in 0..self.keys.len() {
            let (key, value) = (self.draw_key(), self.draw_value());
            self.saw(&key, txn.get(key.clone()).await?);
            txn.put(key.clone(), value.clone()).await?;
            self.wrote(txn, key, Some(value));
        }
        Ok(())
    }

    async fn make_call(&mut self, txn: &mut Transaction<World>) {
        let (key, some) = (self.draw_key(), self.draw_keys());
        match self.process.rng.below(100) {
            0..8 => {
                let value = self.counted("get", txn.get(key.clone()).await);
                value.into_iter().for_each(|value| self.saw(&key, value));
            }
            8..14 => {
                let Some(found) = self.counted("batch_get", txn.batch_get(some.clone()).await) else { return };
                require!(
                    self.process.desk,
                    "C-OWN",
                    found.keys().all(|key| some.contains(key)),
                    "a batch get of {} returned other keys: {:?}",
                    some.show(),
                    found.keys().map(|key| crate::history::text(key)).collect::<Vec<_>>()
                );
                some.iter().for_each(|key| self.saw(key, found.get(key).cloned()));
            }
            14..24 => {
                let (range, reverse) = (draw_range(&mut self.process.rng, self.keys), self.process.rng.chance(500));
                let pairs = match reverse {
                    false => self.counted("scan", txn.scan(range.clone()).try_collect().await),
                    true => self.counted("scan_backwards", txn.scan_backwards(range.clone()).try_collect().await),
                };
                let values = pairs
                    .map(|pairs| scanned(&self.process.desk, pairs, self.keys, &range, reverse))
                    .unwrap_or_default();
                values.into_iter().for_each(|(key, value)| self.saw(&key, value));
            }
            24..30 => self.read_snapshot(&self.process.transactions().snapshot_at(self.start_ts)).await,
            30..52 => {
                let value = self.draw_value();
                if self.counted("put", txn.put(key.clone(), value.clone()).await).is_some() {
                    self.wrote(txn, key, Some(value));
                }
            }
            52..64 => self.insert(txn, key).await,
            64..80 => {
                if self.counted("delete", txn.delete(key.clone()).await).is_some() {
                    self.wrote(txn, key, None);
                }
            }
            80..97 => self.lock(txn, some).await,
            _ => self.process.pause(100_000).await,
        }
    }

    async fn insert(&mut self, txn: &mut Transaction<World>, key: Bytes) {
        let (value, own) = (self.draw_value(), self.written.get(&key).cloned());
        let inserted = txn.insert(key.clone(), value.clone()).await;
        require!(
            self.process.desk,
            "C-INSERT",
            matches!(inserted, Err(Error::Exists { .. })) == matches!(own, Some(Some(_))),
            "an insert of key {} returned {}; the transaction's own value for it: {}",
            key.show(),
            outcome(&inserted),
            own.clone().flatten().show()
        );
        if self.counted("insert", inserted).is_some() {
            if own.is_none() {
                self.must_be_new.insert(key.clone());
            }
            self.wrote(txn, key, Some(value));
        }
    }

    async fn lock(&mut self, txn: &mut Transaction<World>, wanted: Vec<Bytes>) {
        let Some(found) = self.counted("lock", txn.lock(wanted.clone()).await) else { return };
        for key in wanted {
            if !self.is_strict {
                self.read_at_start.remove(&key);
            }
            let value = found.get(&key).cloned();
            if let Some(promised) = self.written.get(&key).or(self.locked.get(&key)) {
                require!(
                    self.process.desk,
                    "C-OWN",
                    value == *promised,
                    "the transaction holds key {}, but read {} instead of {}",
                    key.show(),
                    value.show(),
                    promised.show()
                );
                continue;
            }
            let ts = self.hold(txn, &key);
            self.record_read(&key, value.clone(), ts);
            self.locked.insert(key, value);
        }
    }

    /// Reads at the transaction's timestamp, but not its writes.
    async fn read_snapshot(&mut self, snapshot: &Snapshot<World>) {
        let range = draw_range(&mut self.process.rng, self.keys);
        let Some(pairs) = self.counted("snapshot scan", snapshot.scan(range.clone()).try_collect::<Vec<_>>().await)
        else {
            return;
        };
        if let Some(keys) = self.counted("scan_keys", snapshot.scan_keys(range.clone()).try_collect::<Vec<_>>().await) {
            let expected: Vec<Bytes> = pairs.iter().map(|(key, _)| key.clone()).collect();
            require!(
                self.process.desk,
                "C-SCAN",
                keys == expected,
                "in one snapshot, a key-only scan returned {} and a full scan {}",
                keys.show(),
                expected.show()
            );
        }
        for (key, value) in scanned(&self.process.desk, pairs, self.keys, &range, false) {
            self.record_read(&key, value, snapshot.ts());
        }
    }

    async fn check_inserts(&mut self, committed: &Result<u64, Error>, is_pessimistic: bool) {
        let absent_at = match committed {
            Ok(commit_ts) => commit_ts - 1,
            Err(Error::Exists { key }) => {
                require!(
                    self.process.desk,
                    "C-INSERT",
                    self.must_be_new.contains(key),
                    "the commit failed with Exists for key {}, which the transaction did not insert",
                    key.show()
                );
                // A pessimistic transaction may have met a value that is newer than its snapshot.
                let found = self.process.transactions().snapshot_at(self.start_ts).get(key.clone()).await;
                let is_absent = !is_pessimistic && matches!(found, Ok(None));
                return require!(
                    self.process.desk,
                    "C-INSERT",
                    !is_absent,
                    "the commit failed with Exists for key {}, which has no value",
                    key.show()
                );
            }
            Err(_) => return,
        };
        for key in &self.must_be_new {
            self.record_read(key, None, absent_at);
        }
    }

    fn counted<T>(&self, call: &'static str, result: Result<T, Error>) -> Option<T> {
        self.process.count(call, &result);
        result.ok()
    }

    /// A read of the transaction's snapshot, with its own writes applied.
    fn saw(&mut self, key: &Bytes, value: Option<Bytes>) {
        match self.written.get(key) {
            Some(own) => {
                require!(
                    self.process.desk,
                    "C-OWN",
                    value == *own,
                    "key {}: the transaction read {} instead of its own write, {}",
                    key.show(),
                    value.show(),
                    own.show()
                )
            }
            None => {
                self.has_read = true;
                self.read_at_start.insert(key.clone(), value.clone());
                self.record_read(key, value, self.read_ts);
            }
        }
    }

    fn record_read(&self, key: &Bytes, value: Option<Bytes>, ts: u64) {
        self.process.desk.history().of(self.start_ts).reads.push(Read { key: key.clone(), value, ts });
    }

    /// Notes that no other transaction may write a key from now on. Returns since when.
    fn hold(&self, txn: &Transaction<World>, key: &Bytes) -> u64 {
        let since = if txn.mode().is_pessimistic { txn.locked_as_of() } else { self.start_ts };
        *self.process.desk.history().of(self.start_ts).holds.entry(key.clone()).or_insert(since)
    }

    fn wrote(&mut self, txn: &Transaction<World>, key: Bytes, value: Option<Bytes>) {
        let ts = self.hold(txn, &key);
        if let Some(value) =
            self.read_at_start.remove(&key).filter(|_| self.is_strict || !self.must_be_new.contains(&key))
        {
            self.implied_reads.push(Read { key: key.clone(), value, ts });
        }
        let mut history = self.process.desk.history();
        let writes = &mut history.of(self.start_ts).writes;
        // A key that is inserted and deleted again gets no version.
        match value.is_none() && self.must_be_new.contains(&key) {
            true => writes.remove(&key),
            false => writes.insert(key.clone(), value.clone()),
        };
        self.written.insert(key, value);
    }

    fn draw_key(&mut self) -> Bytes {
        self.keys[self.process.rng.below(self.keys.len() as u64) as usize].clone()
    }

    /// Up to three, in any order and with duplicates.
    fn draw_keys(&mut self) -> Vec<Bytes> {
        (0..self.process.rng.within(0..=3)).map(|_| self.draw_key()).collect()
    }

    fn draw_value(&mut self) -> Bytes {
        self.values_written += 1;
        let mut text = format!("{}@{}", self.values_written, time(self.start_ts)).into_bytes();
        if self.process.rng.chance(200) {
            text.resize(300, b'.');
        }
        queries::row_of(text)
    }
}

/// Bounds at two of `keys`, each included or not. The range may be empty or reversed.
pub(super) fn draw_range(rng: &mut SeededRng, keys: &[Bytes]) -> (Bound<Bytes>, Bound<Bytes>) {
    let mut ends = [(); 2].map(|()| keys[rng.below(keys.len() as u64) as usize].clone());
    if rng.chance(900) {
        ends.sort();
    }
    ends.map(|key| if rng.chance(700) { Bound::Included(key) } else { Bound::Excluded(key) }).into()
}

/// What a complete scan says about each of `keys` in its range.
pub(super) fn scanned(
    desk: &Desk,
    mut pairs: Vec<Pair>,
    keys: &[Bytes],
    range: &(Bound<Bytes>, Bound<Bytes>),
    reverse: bool,
) -> Values {
    if reverse {
        pairs.reverse();
    }
    let is_valid = pairs.is_sorted_by(|one, next| one.0 < next.0)
        && pairs.iter().all(|(key, _)| range.contains(key) && keys.contains(key));
    let scan = if reverse { "reverse scan (shown in reverse)" } else { "scan" };
    require!(desk, "C-SCAN", is_valid, "a {scan} of {} returned {}", interval(range), pairs.show());
    let found: BTreeMap<Bytes, Bytes> = pairs.into_iter().collect();
    keys.iter().filter(|key| range.contains(*key)).map(|key| (key.clone(), found.get(key).cloned())).collect()
}
