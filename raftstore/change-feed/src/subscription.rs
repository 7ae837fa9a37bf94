//! One subscription: which rows it gets, and up to where it is resolved.

use std::{
    any::Any,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use proto::{
    cdcpb::{
        change_data_request::KvApi,
        event::{LogType, Row, row::OpType},
    },
    keyspace,
    metapb::RegionEpoch,
};
use storage::{
    Error, Reader, Result,
    mvcc::{Key, Lock, LockKind, MvccTxn, WriteKind},
};

use crate::{
    locks::{Open, OpenLocks},
    records::Record,
};

/// Entries that may wait until the snapshot is there.
const HELD: usize = 16 << 10;

/// Whom a subscription is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// The stream on which it was asked for.
    pub stream: u64,
    /// What the client calls it.
    pub request_id: u64,
    /// The region.
    pub region_id: u64,
}

/// What a client has asked for.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// Who asks.
    pub address: Address,
    /// The first key, encoded like the bounds of regions.
    pub start: Bytes,
    /// The end of the keys; empty if there is none.
    pub end: Bytes,
    /// Whether what was there before is wanted, too.
    pub old_values: bool,
}

impl Wanted {
    /// Applies the rule of keyspaces to a request for a region with this epoch. Only a `TxnKV` feed sees the data of a
    /// keyspace. Any other gets an empty range there, so it receives no changes but its resolved timestamp advances.
    pub fn visible_to(self, kv_api: KvApi, epoch: RegionEpoch) -> Self {
        if kv_api == KvApi::TxnKv || keyspace::of_epoch(Some(epoch)).is_none() {
            return self;
        }
        let nowhere = Bytes::from_static(&[0]);
        Self { start: nowhere.clone(), end: nowhere, ..self }
    }

    /// Whether its range has no keys.
    pub fn is_empty(&self) -> bool {
        !self.end.is_empty() && self.start >= self.end
    }
}

/// What keys had before.
pub trait History {
    /// The value of a key for a reader at `ts`. Asked only for versions that cannot be garbage yet.
    ///
    /// # Errors
    /// Those of the engine.
    fn value(&self, key: &Key, ts: u64) -> Result<Option<Bytes>>;
}

/// What an engine knows of that.
#[derive(Debug)]
pub struct Versions<E>(pub E);

impl<E: Reader> History for Versions<E> {
    fn value(&self, key: &Key, ts: u64) -> Result<Option<Bytes>> {
        MvccTxn::new(&self.0, ts).value(key)
    }
}

/// A subscription, for who scans for it.
#[derive(Clone, Debug)]
pub struct Ticket {
    number: u64,
    alive: Weak<dyn Any + Send + Sync>,
}

impl Ticket {
    /// By which it is known here.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Whether nobody needs the scan any more.
    pub fn is_over(&self) -> bool {
        self.alive.strong_count() == 0
    }
}

/// How far a subscription has come.
#[derive(Debug)]
enum Stage {
    /// There is no snapshot yet. Nobody knows which of these entries it will have.
    Waiting(Vec<(u64, Arc<Vec<Record>>)>),
    /// What the snapshot has is being sent.
    Scanning,
    /// All of it was sent.
    Live,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub(crate) wanted: Wanted,
    stage: Stage,
    /// The scan has everything up to this entry.
    scanned: u64,
    locks: OpenLocks,
    resolved: u64,
    /// The size of the entries that wait for its snapshot.
    pub(crate) held_bytes: usize,
    /// Gone with the subscription.
    alive: Arc<dyn Any + Send + Sync>,
}

impl Subscription {
    pub(crate) fn new(wanted: Wanted, kept: impl Any + Send + Sync) -> Self {
        let (stage, locks) = (Stage::Waiting(Vec::new()), OpenLocks::default());
        Self { wanted, stage, scanned: 0, locks, resolved: 0, held_bytes: 0, alive: Arc::new(kept) }
    }

    pub(crate) fn ticket(&self, number: u64) -> Ticket {
        Ticket { number, alive: Arc::downgrade(&self.alive) }
    }

    /// Whether it has no snapshot yet.
    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self.stage, Stage::Waiting(_))
    }

    /// The rows for what an entry has written. `None` if there is too much to remember.
    ///
    /// # Errors
    /// The log says something that cannot be, or the old values cannot be read.
    pub(crate) fn take(
        &mut self,
        index: u64,
        records: &Arc<Vec<Record>>,
        history: &dyn History,
    ) -> Result<Option<Vec<Row>>> {
        match &mut self.stage {
            Stage::Waiting(held) if held.len() == HELD => return Ok(None),
            Stage::Waiting(held) => {
                held.push((index, records.clone()));
                return Ok(Some(Vec::new()));
            }
            Stage::Scanning | Stage::Live if index <= self.scanned => return Ok(Some(Vec::new())),
            Stage::Scanning | Stage::Live => {}
        }
        let mut rows = Vec::new();
        for record in &**records {
            self.row(record, history, &mut rows)?;
        }
        Ok(Some(rows))
    }

    /// The snapshot has the log up to `scanned`, and these locks. Returns the rows for what has come since, by entry.
    ///
    /// # Errors
    /// As [`take`](Self::take).
    pub(crate) fn begin(
        &mut self,
        scanned: u64,
        locks: Vec<(Bytes, Open)>,
        history: &dyn History,
    ) -> Result<Vec<(u64, Vec<Row>)>> {
        let Stage::Waiting(held) = std::mem::replace(&mut self.stage, Stage::Scanning) else {
            unreachable!("invariant: a subscription has one snapshot");
        };
        self.scanned = scanned;
        for (key, open) in locks {
            self.locks.put(&key, open);
        }
        let mut rows = Vec::new();
        for (index, records) in held {
            rows.push((index, self.take(index, &records, history)?.unwrap_or_default()));
        }
        rows.retain(|(_, rows)| !rows.is_empty());
        Ok(rows)
    }

    /// All that the snapshot has was sent.
    pub(crate) fn initialized(&mut self) -> Row {
        self.stage = Stage::Live;
        Row { r#type: LogType::Initialized as i32, ..Default::default() }
    }

    /// Everything that is committed up to `ts` has come, or its locks have. Returns a new resolved timestamp, if this makes one.
    pub(crate) fn confirm(&mut self, ts: u64) -> Option<u64> {
        let resolved = self.locks.resolved(ts);
        (matches!(self.stage, Stage::Live) && resolved > self.resolved).then(|| {
            self.resolved = resolved;
            resolved
        })
    }

    fn covers(&self, key: &Key) -> bool {
        let (key, Wanted { start, end, .. }) = (key.encoded(), &self.wanted);
        key >= start && (end.is_empty() || key < end)
    }

    fn row(&mut self, record: &Record, history: &dyn History, rows: &mut Vec<Row>) -> Result<()> {
        match record {
            Record::Locked { key, lock, generation, value } if self.covers(key) => {
                rows.extend(self.locked(key, (lock, *generation), value.as_ref(), history)?);
            }
            Record::Decided { key, commit_ts, write, value } if self.covers(key) => {
                let op_type = match write.kind() {
                    WriteKind::Put => OpType::Put,
                    WriteKind::Delete => OpType::Delete,
                    WriteKind::Lock | WriteKind::Rollback => return Ok(()),
                };
                let (start_ts, commit_ts, op_type) = (write.start_ts, *commit_ts, op_type as i32);
                let mut row = Row { start_ts, commit_ts, op_type, key: key.to_user()?, ..Default::default() };
                if self.locks.get(key.encoded()).is_some_and(|open| open.start_ts == start_ts) {
                    self.locks.remove(key.encoded());
                    row.set_type(LogType::Commit);
                } else if write.overlapped_rollback {
                    return Ok(()); // an old version takes note of a rollback
                } else {
                    row.set_type(LogType::Committed);
                    row.value = value_for(write.kind() == WriteKind::Put, value.as_ref(), key)?;
                    row.old_value = self.old_value(key, commit_ts - 1, history)?;
                }
                rows.push(row);
            }
            Record::Unlocked { key } => rows.extend(self.rolled_back(key)?),
            Record::Emptied { start, end } => {
                for key in self.locks.keys_in(start, end) {
                    rows.extend(self.rolled_back(&Key::from_encoded(&key))?);
                }
            }
            Record::Locked { .. } | Record::Decided { .. } => {}
        }
        Ok(())
    }

    fn locked(
        &mut self,
        key: &Key,
        (lock, generation): (&Lock, u64),
        value: Option<&Bytes>,
        history: &dyn History,
    ) -> Result<Option<Row>> {
        let Some(open) = Open::of(lock) else { return Ok(None) };
        let before = self.locks.put(key.encoded(), open);
        // A pipelined transaction may replace what it has written. Clients keep the row of the highest generation.
        let may_be_rewritten = generation > 0 && (value.is_some() || lock.kind() == LockKind::Delete);
        if before.is_some_and(|before| before.start_ts == open.start_ts) && !may_be_rewritten {
            return Ok(None); // it lives longer, or takes note of a reader
        }
        let value = value_for(lock.kind() == LockKind::Put, value, key)?;
        let old_value = self.old_value(key, lock.start_ts.max(lock.for_update_ts), history)?;
        Ok(Some(Row { generation, ..prewrite(key, lock, value, old_value)? }))
    }

    /// A lock is gone, and nothing was committed in its place.
    fn rolled_back(&mut self, key: &Key) -> Result<Option<Row>> {
        let Some(open) = self.locks.remove(key.encoded()) else { return Ok(None) };
        let mut row = Row { start_ts: open.start_ts, key: key.to_user()?, ..Default::default() };
        row.set_type(LogType::Rollback);
        Ok(Some(row))
    }

    fn old_value(&self, key: &Key, ts: u64, history: &dyn History) -> Result<Bytes> {
        match self.wanted.old_values {
            true => Ok(history.value(key, ts)?.unwrap_or_default()),
            false => Ok(Bytes::new()),
        }
    }
}

/// The row of a lock.
pub(crate) fn prewrite(key: &Key, lock: &Lock, value: Bytes, old_value: Bytes) -> Result<Row> {
    let op_type = if lock.kind() == LockKind::Put { OpType::Put } else { OpType::Delete };
    let (start_ts, op_type) = (lock.start_ts, op_type as i32);
    let mut row = Row { start_ts, op_type, key: key.to_user()?, value, old_value, ..Default::default() };
    row.set_type(LogType::Prewrite);
    Ok(row)
}

fn value_for(has_one: bool, value: Option<&Bytes>, key: &Key) -> Result<Bytes> {
    let missing = || Error::TxnRecord { message: format!("\"{}\" has no value", key.encoded().escape_ascii()) };
    if has_one { value.cloned().ok_or_else(missing) } else { Ok(Bytes::new()) }
}
