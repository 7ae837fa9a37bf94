//! Connects the registers and the bank of the `chaos` crate to the gateway.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use chaos::bank::Values;
use chaos::{Answer, Error, Operation, Registers, Transaction, Transactions};
use store_interface::{Command, Reply};

use crate::client::{Client, Session};
use crate::gateway::api;

impl From<api::Error> for Error {
    fn from(error: api::Error) -> Self {
        match error {
            api::Error::Invalid(reason) | api::Error::Failed(reason) => Self::Failed(reason),
            api::Error::Undetermined(reason) => Self::Undetermined(reason),
        }
    }
}

/// Reuses its sessions, because opening one costs more than an operation.
#[derive(Clone)]
pub struct RegisterClient {
    client: Client,
    idle: Arc<Mutex<Vec<Session>>>,
}

impl RegisterClient {
    pub fn new(client: Client) -> Self {
        Self { client, idle: Arc::default() }
    }

    async fn value(&self, command: Command) -> Result<Option<Bytes>, Error> {
        let idle = self.idle.lock().unwrap().pop();
        let mut session = match idle {
            Some(session) => session,
            None => self.client.session().await?,
        };
        // If the gateway has died, the idle sessions are lost too.
        let reply = session.execute(command).await.inspect_err(|_| self.idle.lock().unwrap().clear())?;
        self.idle.lock().unwrap().push(session);
        Ok(value_of(reply))
    }
}

impl Registers for RegisterClient {
    async fn execute(&self, operation: Operation) -> Result<Answer, Error> {
        match operation {
            Operation::Get { key } => Ok(Answer::Value(self.value(Command::Get { key }).await?)),
            Operation::CompareAndSwap { key, expected, value } => {
                let swap = Command::CompareAndSwap { key, expected: expected.clone(), value };
                let previous = self.value(swap).await?;
                Ok(Answer::Swapped { succeeded: previous == expected, previous })
            }
            other => unreachable!("the registers do not use {other:?}"),
        }
    }
}

impl Transactions for Client {
    async fn begin(&self, _client: u64) -> Result<impl Transaction, Error> {
        let mut session = self.session().await?;
        Ok(OpenTransaction { start_ts: session.begin().await?, session })
    }
}

struct OpenTransaction {
    session: Session,
    start_ts: u64,
}

impl Transaction for OpenTransaction {
    fn start_ts(&self) -> u64 {
        self.start_ts
    }

    async fn read(&mut self, keys: &[Bytes]) -> Result<Values, Error> {
        // An audit reads all accounts, which are the only keys.
        if keys == chaos::bank::keys() {
            let scan = Command::Scan { start: Bytes::new(), end: Bytes::new(), limit: usize::MAX };
            let Reply::Pairs(pairs) = self.session.execute(scan).await? else { unreachable!("a scan returns pairs") };
            return Ok(pairs.into_iter().map(|(key, value)| (key.slice(1..), value)).collect());
        }
        let mut values = Values::new();
        for key in keys {
            let value = value_of(self.session.execute(Command::Get { key: spread(key) }).await?);
            values.extend(value.map(|value| (key.clone(), value)));
        }
        Ok(values)
    }

    async fn commit(mut self, writes: Values) -> Result<u64, Error> {
        for (key, value) in writes {
            self.session.execute(Command::Put { key: spread(&key), value }).await?;
        }
        Ok(self.session.commit().await?)
    }
}

/// The accounts' keys would all be in one shard. A first byte spreads them, so that a commit needs both its phases.
fn spread(account: &[u8]) -> Bytes {
    let first = b"amz"[account.last().map_or(0, |&digit| usize::from(digit) % 3)];
    [&[first], account].concat().into()
}

/// The report shows a worker's panic as a failed check.
fn value_of(reply: Reply) -> Option<Bytes> {
    let Reply::Value(value) = reply else { panic!("the store replied {reply:?} instead of a value") };
    value
}
