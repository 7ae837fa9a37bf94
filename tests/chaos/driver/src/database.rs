//! Connects the workloads to a cluster through the crate `client`.
//!
//! Invariant: a write counts as failed whenever the client claims so, which puts that claim under test.

use bytes::Bytes;
use chaos::bank::{self, Values};
use chaos::{Answer, Batch, Error, Operation};
use client::{CallError, ChangeFeed, Client, Mode};
use futures_util::{StreamExt, TryStreamExt};

/// A client, as the workloads use it.
#[derive(Clone)]
pub struct Database {
    client: Client,
    must_be_served: bool,
}

impl Database {
    /// Any call of this client may fail.
    pub fn new(client: Client) -> Self {
        Self { client, must_be_served: false }
    }

    /// A call may only lose its response, or lose to another transaction. Any other error fails the run.
    pub fn that_must_be_served(client: Client) -> Self {
        Self { client, must_be_served: true }
    }

    /// Opens a change feed of the bank's accounts.
    ///
    /// # Errors
    /// The schedulers give no timestamp.
    pub async fn feed(&self) -> Result<impl chaos::Feed + use<>, CallError> {
        let (now, accounts) = (self.client.transactions().snapshot().await?.ts(), bank::keys());
        Ok(Feed(self.client.changes(&accounts[0]..=&accounts[accounts.len() - 1], now, false)))
    }

    fn convert(&self, error: CallError) -> Error {
        match error {
            CallError::Undetermined(_) => return Error::Undetermined(error.to_string()),
            CallError::Conflict { .. } | CallError::Deadlock { .. } | CallError::RolledBack { .. } => {}
            _ => assert!(!self.must_be_served, "a request failed: {error}"),
        }
        Error::Failed(error.to_string())
    }
}

impl chaos::Registers for Database {
    const HAS_PLAIN_WRITES: bool = true;

    async fn execute(&self, operation: Operation) -> Result<Answer, Error> {
        let raw = self.client.raw();
        let answer = match operation {
            Operation::Get { key } => raw.get(key).await.map(Answer::Value),
            Operation::Put { key, value } => raw.put(key, value).await.map(|()| Answer::Done),
            Operation::Delete { key } => raw.delete(key).await.map(|()| Answer::Done),
            Operation::CompareAndSwap { key, expected, value } => {
                let swapped = raw.compare_and_swap(key, expected, value).await;
                swapped.map(|it| Answer::Swapped { succeeded: it.is_done, previous: it.previous })
            }
            Operation::Scan { start, end, limit } => {
                raw.scan(start..end).take(limit).try_collect().await.map(Answer::Pairs)
            }
        };
        answer.map_err(|error| self.convert(error))
    }
}

impl chaos::Transactions for Database {
    async fn begin(&self, client: u64) -> Result<impl chaos::Transaction, Error> {
        let mode = Mode { is_pessimistic: client & 1 != 0, may_promise: client & 2 != 0 };
        let txn = self.client.transactions().begin(mode).await.map_err(|error| self.convert(error))?;
        Ok(Transaction(txn, self))
    }
}

struct Transaction<'a>(client::Transaction, &'a Database);

impl chaos::Transaction for Transaction<'_> {
    fn start_ts(&self) -> u64 {
        self.0.start_ts()
    }

    async fn read(&mut self, keys: &[Bytes]) -> Result<Values, Error> {
        Ok(self.0.batch_get(keys.to_vec()).await.map_err(|error| self.1.convert(error))?.into_iter().collect())
    }

    async fn scan(&mut self, keys: &[Bytes]) -> Result<Values, Error> {
        self.0.scan(&keys[0]..=&keys[keys.len() - 1]).try_collect().await.map_err(|error| self.1.convert(error))
    }

    /// After an error the transaction is abandoned, as by a client that crashes.
    async fn read_for_update(&mut self, keys: &[Bytes]) -> Result<(Values, u64), Error> {
        let values = self.0.lock(keys.to_vec()).await.map_err(|error| self.1.convert(error))?;
        Ok((values, self.0.locked_as_of().max(self.0.start_ts())))
    }

    async fn commit(mut self, writes: Values) -> Result<u64, Error> {
        for (key, value) in writes {
            self.0.put(key, value).await.map_err(|error| self.1.convert(error))?;
        }
        self.0.commit().await.map_err(|error| self.1.convert(error))
    }
}

struct Feed(ChangeFeed);

impl chaos::Feed for Feed {
    async fn next(&mut self) -> Result<Batch, Error> {
        let next = self.0.next().await.map_err(|error| Error::Failed(error.to_string()))?;
        let mut batch = Batch::new(next.resolved_ts);
        for change in next.changes {
            batch.push(change.start_ts, change.commit_ts, change.key, change.value);
        }
        Ok(batch)
    }
}
