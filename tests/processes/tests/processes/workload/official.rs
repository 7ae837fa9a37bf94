//! Connects the workloads to a cluster through `tikv-client`.
//!
//! That client may send a write twice, so it runs no register with several writers. It also keeps a stopped store in
//! its cache, so it connects again after an error.

#![expect(clippy::disallowed_methods, reason = "the workloads record a timeout as an undetermined outcome")]

use std::sync::Arc;

use bytes::Bytes;
use chaos::bank::Values;
use chaos::{Answer, Error, Operation};
use test_cluster::clients::{optimistic, pessimistic};
use tikv_client::{Backoff, KvPair, RawClient, RetryOptions, TimestampExt, TransactionClient};
use tokio::sync::Mutex;

/// Separates its bank from that of the crate `client`, whose async commits it cannot resolve.
pub const PREFIX: &str = "account/";

#[derive(Clone)]
pub struct Connection<C> {
    schedulers: Vec<String>,
    client: Arc<Mutex<Option<C>>>,
}

pub type OfficialRaw = Connection<RawClient>;
pub type OfficialTransactions = Connection<TransactionClient>;

impl<C: Clone> Connection<C> {
    pub fn new(schedulers: Vec<String>) -> Self {
        Self { schedulers, client: Arc::default() }
    }

    async fn client<F: Future<Output = tikv_client::Result<C>>>(
        &self,
        connect: impl FnOnce(Vec<String>) -> F,
    ) -> Result<C, Error> {
        let mut client = self.client.lock().await;
        if client.is_none() {
            *client = Some(connect(self.schedulers.clone()).await.map_err(|error| Error::Failed(error.to_string()))?);
        }
        Ok(client.clone().expect("a connected client"))
    }

    async fn check<T>(&self, result: tikv_client::Result<T>) -> Result<T, Error> {
        match result {
            Ok(value) => Ok(value),
            Err(error) if is_rejection(&error) => Err(Error::Failed(error.to_string())),
            Err(error) => {
                *self.client.lock().await = None;
                Err(Error::Undetermined(error.to_string()))
            }
        }
    }
}

/// Whether a store has rejected the request. Without a response, it may have carried it out.
fn is_rejection(error: &tikv_client::Error) -> bool {
    use tikv_client::Error::{ExtractedErrors, KeyError, MultipleKeyErrors, PessimisticLockError, ResolveLockError};
    match error {
        ExtractedErrors(errors) | MultipleKeyErrors(errors) => errors.iter().all(is_rejection),
        PessimisticLockError { inner, .. } => is_rejection(inner),
        KeyError(_) | ResolveLockError(_) => true,
        _ => false,
    }
}

impl chaos::Registers for OfficialRaw {
    async fn execute(&self, operation: Operation) -> Result<Answer, Error> {
        let client = self.client(RawClient::new).await?;
        let answer = match operation {
            Operation::Get { key } => client.get(key.to_vec()).await.map(|value| Answer::Value(value.map(Bytes::from))),
            Operation::Put { key, value } => client.put(key.to_vec(), value.to_vec()).await.map(|()| Answer::Done),
            Operation::Scan { start, end, limit } => {
                let pair = |KvPair(key, value)| (Vec::from(key).into(), value.into());
                let pairs = client.scan(start.to_vec()..end.to_vec(), limit as u32).await;
                pairs.map(|pairs| Answer::Pairs(pairs.into_iter().map(pair).collect()))
            }
            other => unreachable!("keys with one writer have no {other}"),
        };
        self.check(answer).await
    }
}

impl chaos::Transactions for OfficialTransactions {
    async fn begin(&self, teller: u64) -> Result<impl chaos::Transaction, Error> {
        let (client, is_pessimistic) = (self.client(TransactionClient::new).await?, teller % 2 == 1);
        // Until there is a new leader.
        let region_backoff = Backoff::no_jitter_backoff(2, 500, 20);
        let retries = RetryOptions { region_backoff, ..RetryOptions::default_optimistic() };
        let options = if is_pessimistic { pessimistic() } else { optimistic() }.retry_options(retries);
        let txn = self.check(client.begin_with_options(options).await).await?;
        Ok(Transaction { connection: self.clone(), client, txn, is_pessimistic, has_lost_lock: false })
    }
}

struct Transaction {
    connection: OfficialTransactions,
    client: TransactionClient,
    txn: tikv_client::Transaction,
    is_pessimistic: bool,
    /// Whether a key has changed after it was locked. The commit must then fail.
    has_lost_lock: bool,
}

fn stored(key: &Bytes) -> Vec<u8> {
    [PREFIX.as_bytes(), key].concat()
}

fn values(pairs: impl Iterator<Item = KvPair>) -> Values {
    pairs.map(|KvPair(key, value)| (Bytes::from(Vec::from(key)).slice(PREFIX.len()..), value.into())).collect()
}

impl Transaction {
    /// The client hides a lock's `for_update_ts`, so the history gets a snapshot from after the locks.
    #[expect(clippy::result_large_err, reason = "the error type is tikv-client's")]
    async fn lock(&mut self, keys: &[Bytes]) -> tikv_client::Result<(Values, u64)> {
        let mut locked = Values::new();
        for key in keys {
            locked.extend(self.txn.get_for_update(stored(key)).await?.map(|value| (key.clone(), value.into())));
        }
        let now = self.client.current_timestamp().await?;
        let mut snapshot = self.client.snapshot(now.clone(), optimistic());
        let found = values(snapshot.batch_get(keys.iter().map(stored).collect::<Vec<_>>()).await?);
        self.has_lost_lock = found != locked;
        Ok((found, now.version()))
    }
}

impl chaos::Transaction for Transaction {
    fn start_ts(&self) -> u64 {
        self.txn.start_timestamp().version()
    }

    async fn read(&mut self, keys: &[Bytes]) -> Result<Values, Error> {
        let found = self.txn.batch_get(keys.iter().map(stored).collect::<Vec<_>>()).await.map(values);
        self.connection.check(found).await
    }

    async fn scan(&mut self, keys: &[Bytes]) -> Result<Values, Error> {
        let range = stored(&keys[0])..=stored(&keys[keys.len() - 1]);
        let found = self.txn.scan(range, keys.len() as u32).await.map(values);
        self.connection.check(found).await
    }

    async fn read_for_update(&mut self, keys: &[Bytes]) -> Result<(Values, u64), Error> {
        if !self.is_pessimistic {
            return Ok((self.read(keys).await?, self.start_ts()));
        }
        let locked = self.lock(keys).await;
        if locked.is_err() {
            let _left_to_others = self.txn.rollback().await;
        }
        self.connection.check(locked).await
    }

    async fn commit(mut self, writes: Values) -> Result<u64, Error> {
        let result = async {
            for (key, value) in &writes {
                self.txn.put(stored(key), value.to_vec()).await?;
            }
            self.txn.commit().await
        };
        let result = result.await;
        // After other errors, the client would also roll back half of a transaction that has committed.
        if result.as_ref().is_err_and(is_rejection) {
            let _left_to_others = self.txn.rollback().await;
        }
        let commit_ts = self.connection.check(result).await?.expect("a commit timestamp");
        assert!(
            !self.has_lost_lock,
            "transaction {} committed, although a key changed under its lock",
            self.start_ts()
        );
        Ok(commit_ts.version())
    }
}
