//! Connects the workloads to a cluster through the crate `client`, with its default timeouts.
//!
//! Invariant: a write counts as failed whenever the client claims so, which puts that claim under test.

use bytes::Bytes;
use chaos::bank::{self, Values};
use chaos::{Answer, Batch, Error, Operation};
use client::{CallError, ChangeFeed, Client, Mode};
use test_cluster::Cluster;

use crate::Result;

#[derive(Clone)]
pub struct Database(pub Client);

impl Database {
    pub async fn connect(cluster: &Cluster) -> Result<Self> {
        Ok(Self(Client::connect(cluster.scheduler_addrs(), slog::Logger::root(slog::Discard, slog::o!())).await?))
    }

    pub async fn feed(&self) -> Result<Feed> {
        let (now, accounts) = (self.0.transactions().snapshot().await?.ts(), bank::keys());
        Ok(Feed(self.0.changes(&accounts[0]..=&accounts[accounts.len() - 1], now, false)))
    }
}

fn convert(error: CallError) -> Error {
    match error {
        CallError::Undetermined(_) => Error::Undetermined(error.to_string()),
        _ => Error::Failed(error.to_string()),
    }
}

impl chaos::Registers for Database {
    const HAS_PLAIN_WRITES: bool = true;

    async fn execute(&self, operation: Operation) -> Result<Answer, Error> {
        match operation {
            Operation::Get { key } => self.0.raw().get(key).await.map(Answer::Value).map_err(convert),
            Operation::Put { key, value } => self.0.raw().put(key, value).await.map(|()| Answer::Done).map_err(convert),
            Operation::Delete { key } => self.0.raw().delete(key).await.map(|()| Answer::Done).map_err(convert),
            Operation::CompareAndSwap { key, expected, value } => {
                let swapped = self.0.raw().compare_and_swap(key, expected, value).await.map_err(convert)?;
                Ok(Answer::Swapped { succeeded: swapped.is_done, previous: swapped.previous })
            }
            other => unreachable!("the register workload has no {other}"),
        }
    }
}

impl chaos::Transactions for Database {
    async fn begin(&self, client: u64) -> Result<impl chaos::Transaction, Error> {
        let mode = Mode { is_pessimistic: client & 1 != 0, may_promise: client & 2 != 0 };
        self.0.transactions().begin(mode).await.map(Transaction).map_err(convert)
    }
}

struct Transaction(client::Transaction);

impl chaos::Transaction for Transaction {
    fn start_ts(&self) -> u64 {
        self.0.start_ts()
    }

    async fn read(&mut self, keys: &[Bytes]) -> Result<Values, Error> {
        Ok(self.0.batch_get(keys.to_vec()).await.map_err(convert)?.into_iter().collect())
    }

    /// After an error the transaction is abandoned, as by a client that crashes.
    async fn read_for_update(&mut self, keys: &[Bytes]) -> Result<(Values, u64), Error> {
        let values = self.0.lock(keys.to_vec()).await.map_err(convert)?;
        Ok((values, self.0.locked_as_of().max(self.0.start_ts())))
    }

    async fn commit(mut self, writes: Values) -> Result<u64, Error> {
        for (key, value) in writes {
            self.0.put(key, value).await.map_err(convert)?;
        }
        self.0.commit().await.map_err(convert)
    }
}

pub struct Feed(ChangeFeed);

impl chaos::Feed for Feed {
    async fn next(&mut self) -> Result<Batch, Error> {
        let next = self.0.next().await.map_err(convert)?;
        let mut batch = Batch::new(next.resolved_ts);
        for change in next.changes {
            batch.push(change.start_ts, change.commit_ts, change.key, change.value);
        }
        Ok(batch)
    }
}
