//! What the clients of a cluster call. Raw keys and the keys of transactions are separate.
//!
//! Invariant: a layer gets only inputs within the limits of its specification.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use store_interface::{Command, Reply};
use txn_interface::{KeyRange, Outcome, Timestamp};

use crate::gateway::Shared;
use crate::txn::{self, Session, Transactions};
use crate::{Layer, Status, given, keys};

/// The store's limit, less the byte that marks a raw key and one for the bound of a scan.
const RAW_KEY_BYTES: usize = 4094;
const RAW_VALUE_BYTES: usize = 64 << 10;
/// For a key and for a value.
const TXN_BYTES: usize = 1000;
const TXN_WRITES: usize = 100;

/// Why an operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The operation has not taken effect, and never will.
    #[error("the key's region has no working leader; start a majority of its nodes, and try again")]
    Unavailable,
    /// The operation may take effect, now or later.
    #[error("result undetermined: the leader did not respond, so the change may or may not take effect")]
    Undetermined,
    /// The operation was not started.
    #[error("{size} {what} are too many; use at most {limit}")]
    #[allow(missing_docs)]
    TooLarge { what: &'static str, size: usize, limit: usize },
    /// The given store neither splits nor moves its region.
    #[error("the given store has one fixed region; run your own store to split and move regions")]
    OneRegion,
}

fn check(what: &'static str, size: usize, limit: usize) -> Result<(), Error> {
    if size <= limit { Ok(()) } else { Err(Error::TooLarge { what, size, limit }) }
}

fn raw_key(key: &[u8]) -> Result<Bytes, Error> {
    check("bytes in a key", key.len(), RAW_KEY_BYTES).map(|()| keys::raw(key))
}

fn raw_value(value: Bytes) -> Result<Bytes, Error> {
    check("bytes in a value", value.len(), RAW_VALUE_BYTES).map(|()| value)
}

/// The clients' interface of a gateway.
#[derive(Clone)]
pub struct Database {
    pub(crate) shared: Rc<Shared>,
    transactions: Rc<dyn Transactions>,
}

impl Database {
    pub(crate) fn start(shared: Rc<Shared>) -> Self {
        let transactions = match shared.settings.layers.is_given(Layer::Txn) {
            true => given::txn::start(&shared),
            false => txn::start(&shared),
        };
        Self { shared, transactions }
    }

    /// Executes a command on raw keys, at most once. A scan may cross regions, and is atomic only within each.
    pub async fn raw(&self, command: Command) -> Result<Reply, Error> {
        self.raw_until(command, self.shared.deadline()).await
    }

    /// Like [`Database::raw`], but returns when [`Database::now`] reaches `deadline`, instead of after 15 s.
    pub async fn raw_until(&self, command: Command, deadline: Duration) -> Result<Reply, Error> {
        let command = match command {
            Command::Get { key } => Command::Get { key: raw_key(&key)? },
            Command::Put { key, value } => Command::Put { key: raw_key(&key)?, value: raw_value(value)? },
            Command::Delete { key } => Command::Delete { key: raw_key(&key)? },
            Command::CompareAndSwap { key, expected, value } => {
                let expected = expected.map(raw_value).transpose()?;
                Command::CompareAndSwap { key: raw_key(&key)?, expected, value: raw_value(value)? }
            }
            Command::Scan { start, end, limit } => {
                // A client continues a scan at its last key with a zero byte appended.
                check("bytes in a scan's bound", start.len().max(end.len()), RAW_KEY_BYTES + 1)?;
                let pairs = self.shared.scan(keys::raw(&start), keys::raw_end(&end), limit, deadline).await?;
                return Ok(Reply::Pairs(pairs.into_iter().map(|(key, value)| (keys::from_raw(&key), value)).collect()));
            }
        };
        self.shared.execute(command, deadline).await
    }

    /// Begins a transaction. This and the transaction's reads wait for as long as the stores are unavailable.
    pub async fn begin(&self) -> Txn {
        let (start_ts, session) = self.transactions.clone().begin().await;
        Txn { start_ts, session, written: BTreeSet::new() }
    }

    /// Removes the versions that no open transaction needs. That takes about 2 s.
    pub async fn collect_garbage(&self) {
        self.transactions.clone().collect_garbage().await;
    }

    /// Makes the raw key `key` the start of a region.
    pub async fn split(&self, key: Bytes) -> Result<(), Error> {
        self.shared.split(&raw_key(&key)?).await
    }

    /// Adds a peer on `store` to a region of [`Database::status`]. The scheduler then removes another.
    pub async fn move_to(&self, region: &store_interface::Region, store: u64) -> Result<(), Error> {
        self.shared.add_peer(&region.start, store).await
    }

    /// The stores and regions.
    pub fn status(&self) -> Status {
        self.shared.status()
    }

    /// The gateway's clock.
    pub fn now(&self) -> Duration {
        self.shared.runtime.now()
    }

    /// Waits on the gateway's clock.
    pub async fn sleep(&self, duration: Duration) {
        self.shared.runtime.sleep(duration).await;
    }

    /// The result of `future`, unless it takes longer than `limit`. A transaction whose call timed out must be dropped.
    pub async fn timeout<T>(&self, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
        self.shared.runtime.timeout(limit, future).await
    }
}

/// A transaction with snapshot isolation. Dropping it rolls it back.
pub struct Txn {
    start_ts: Timestamp,
    session: Box<dyn Session>,
    written: BTreeSet<Bytes>,
}

impl Txn {
    /// The timestamp of its snapshot.
    pub fn start_ts(&self) -> Timestamp {
        self.start_ts
    }

    /// The value of `key`.
    pub async fn get(&mut self, key: Bytes) -> Result<Option<Bytes>, Error> {
        check("bytes in a transaction's key", key.len(), TXN_BYTES)?;
        Ok(self.session.get(key).await)
    }

    /// The first `limit` pairs in `range`.
    pub async fn scan(&mut self, range: KeyRange, limit: usize) -> Result<Vec<(Bytes, Bytes)>, Error> {
        check(
            "bytes in a scan's bound",
            range.end.iter().map(Bytes::len).fold(range.start.len(), usize::max),
            TXN_BYTES,
        )?;
        Ok(self.session.scan(range, limit).await)
    }

    /// Sets `key` to `value`. After an error, the transaction is as it was.
    pub fn put(&mut self, key: Bytes, value: Bytes) -> Result<(), Error> {
        check("bytes in a transaction's value", value.len(), TXN_BYTES)?;
        self.write(key, Some(value))
    }

    /// Removes `key`. After an error, the transaction is as it was.
    pub fn delete(&mut self, key: Bytes) -> Result<(), Error> {
        self.write(key, None)
    }

    /// Tries to make all writes visible at once.
    pub async fn commit(self) -> Outcome {
        self.session.commit().await
    }

    fn write(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), Error> {
        check("bytes in a transaction's key", key.len(), TXN_BYTES)?;
        check("keys in a transaction", self.written.len() + usize::from(!self.written.contains(&key)), TXN_WRITES)?;
        self.written.insert(key.clone());
        self.session.write(key, value);
        Ok(())
    }
}
