//! The workloads of the benchmark, and how the Rust clients run them.

use tikv_client::{CheckLevel, RawClient, Timestamp, Transaction, TransactionClient, TransactionOptions};
use tonic::transport::Channel;

use crate::common::etcd;
use crate::common::load::{self, Client, PRELOADED_KEYS, Random, VALUE_LEN};
use crate::common::target::Target;

/// The keys among which a transaction chooses one, to read and write it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// All preloaded keys, so conflicts are rare.
    Spread,
    /// Four keys. A transaction is retried after a conflict, and counts once.
    Hot,
}

impl Keys {
    /// The name of the operation in the Go program and in `txn.json`.
    pub fn operation(self) -> &'static str {
        match self {
            Self::Spread => "transaction",
            Self::Hot => "hot-transaction",
        }
    }
}

/// What the clients do. They use the official Rust client unless stated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    RawPut,
    RawGet,
    /// A read at one timestamp for all.
    SnapshotGet,
    /// Reads a key and writes it, committed in one phase.
    OnePhase,
    /// The same, with async commit.
    AsyncCommit,
    /// The same in two phases.
    TwoPhases,
    /// Locks one shared key, and adds one to it.
    Counter,
    /// Reads a key and writes it, with `transact` of the project's client.
    OwnClient(Keys),
    /// The same with the official Go client, committed in one phase.
    Go(Keys),
    /// etcd puts a key if it exists.
    Etcd,
    /// etcd reads a key, and puts it if it is unchanged.
    EtcdReadAndWrite(Keys),
    /// The same with etcd's Go client.
    EtcdGo(Keys),
}

impl Work {
    /// In the order of their phases, which keeps those that are compared close together.
    pub const ALL: [Self; 16] = [
        Self::Go(Keys::Spread),
        Self::EtcdGo(Keys::Spread),
        Self::Go(Keys::Hot),
        Self::EtcdGo(Keys::Hot),
        Self::OwnClient(Keys::Hot),
        Self::EtcdReadAndWrite(Keys::Hot),
        Self::OwnClient(Keys::Spread),
        Self::EtcdReadAndWrite(Keys::Spread),
        Self::OnePhase,
        Self::RawPut,
        Self::AsyncCommit,
        Self::TwoPhases,
        Self::Etcd,
        Self::RawGet,
        Self::SnapshotGet,
        Self::Counter,
    ];

    pub fn name(self) -> String {
        let (name, keys) = match self {
            Self::RawPut => ("raw put", Keys::Spread),
            Self::RawGet => ("raw get", Keys::Spread),
            Self::SnapshotGet => ("get at a timestamp", Keys::Spread),
            Self::OnePhase => ("read and write a key, one-phase commit", Keys::Spread),
            Self::AsyncCommit => ("read and write a key, async commit", Keys::Spread),
            Self::TwoPhases => ("read and write a key, two-phase commit", Keys::Spread),
            Self::Counter => ("increment one counter, pessimistic", Keys::Spread),
            Self::Etcd => ("etcd: put a key if it exists", Keys::Spread),
            Self::OwnClient(keys) => ("read and write a key, own client", keys),
            Self::Go(keys) => ("read and write a key, client-go", keys),
            Self::EtcdReadAndWrite(keys) => ("etcd: get, then compare and put", keys),
            Self::EtcdGo(keys) => ("etcd: get, then compare and put, Go client", keys),
        };
        format!("{name}{}", if keys == Keys::Hot { ", 4 hot keys" } else { "" })
    }

    /// The values of `PARTS` that select it.
    pub fn parts(self) -> &'static [&'static str] {
        match self {
            Self::Go(_) | Self::EtcdGo(_) => &["go"],
            Self::OwnClient(_) | Self::EtcdReadAndWrite(Keys::Hot) => &["own"],
            Self::EtcdReadAndWrite(Keys::Spread) => &["own", "rust"],
            _ => &["rust"],
        }
    }

    pub fn needs_etcd(self) -> bool {
        matches!(self, Self::Etcd | Self::EtcdReadAndWrite(_) | Self::EtcdGo(_))
    }

    /// The raw request with which it is compared.
    pub fn raw(self) -> Self {
        match self {
            Self::RawGet | Self::SnapshotGet => Self::RawGet,
            _ => Self::RawPut,
        }
    }

    /// If etcd has a counterpart: the client's name in `txn.json`, the keys, and that counterpart.
    pub fn compared(self) -> Option<(&'static str, Keys, Self)> {
        match self {
            Self::Go(keys) => Some(("go", keys, Self::EtcdGo(keys))),
            Self::OwnClient(keys) => Some(("own", keys, Self::EtcdReadAndWrite(keys))),
            Self::OnePhase => Some(("rust", Keys::Spread, Self::EtcdReadAndWrite(Keys::Spread))),
            _ => None,
        }
    }

    fn key_count(self) -> u64 {
        match self {
            Self::OwnClient(Keys::Hot) | Self::EtcdReadAndWrite(Keys::Hot) => 4,
            _ => PRELOADED_KEYS,
        }
    }
}

/// A connection of one of the kinds.
#[derive(Clone)]
pub enum Connection {
    Raw(RawClient),
    Transactions(TransactionClient, Timestamp),
    Own(client::TxnClient),
    Etcd(Channel),
}

impl Client for (Connection, Work) {
    async fn work(&mut self, random: &mut Random) -> Result<(), String> {
        let (connection, work) = self;
        let (key, value) = (load::key(random.below(work.key_count())), vec![b'w'; VALUE_LEN]);
        match (connection, work) {
            (Connection::Etcd(channel), Work::Etcd) => etcd::put_if_exists(channel, key, value.into()).await,
            (Connection::Etcd(channel), _) => etcd::read_and_write(channel, key, value.into()).await,
            (Connection::Own(client), _) => {
                let committed = client.transact(client::Mode::OPTIMISTIC, |txn| {
                    let (key, value) = (key.clone(), value.clone());
                    Box::pin(async move {
                        txn.get(key.clone()).await?;
                        txn.put(key, value).await
                    })
                });
                committed.await.map_err(|error| error.to_string())
            }
            (Connection::Raw(client), Work::RawGet) => Target::Official(client.clone()).get(key).await,
            (Connection::Raw(client), _) => Target::Official(client.clone()).put(key, value.into()).await,
            (Connection::Transactions(client, work_at), Work::SnapshotGet) => {
                let options = TransactionOptions::new_optimistic().drop_check(CheckLevel::None);
                let found = client.snapshot(work_at.clone(), options).get(Vec::from(key)).await;
                found.map_err(text)?.map(drop).ok_or_else(|| "a preloaded key is missing".to_owned())
            }
            (Connection::Transactions(client, _), Work::Counter) => add_one(client).await,
            (Connection::Transactions(client, _), work) => {
                let options = TransactionOptions::new_optimistic().drop_check(CheckLevel::None);
                let options = match work {
                    Work::OnePhase => options.try_one_pc(),
                    Work::AsyncCommit => options.use_async_commit(),
                    _ => options,
                };
                let mut txn = client.begin_with_options(options).await.map_err(text)?;
                txn.get(Vec::from(key.clone())).await.map_err(text)?;
                txn.put(Vec::from(key), value).await.map_err(text)?;
                txn.commit().await.map(drop).map_err(text)
            }
        }
    }
}

fn text(error: tikv_client::Error) -> String {
    error.to_string()
}

async fn add_one(client: &TransactionClient) -> Result<(), String> {
    async fn add(txn: &mut Transaction) -> Result<(), String> {
        let before = txn.get_for_update("counter".to_owned()).await.map_err(text)?;
        let before: u64 = before
            .map_or(Ok(0), |value| String::from_utf8_lossy(&value).parse())
            .map_err(|_| "the counter is not a number")?;
        txn.put("counter".to_owned(), (before + 1).to_string()).await.map_err(text)?;
        txn.commit().await.map(drop).map_err(text)
    }
    let options = TransactionOptions::new_pessimistic().drop_check(CheckLevel::None);
    let mut txn = client.begin_with_options(options).await.map_err(text)?;
    let added = add(&mut txn).await;
    if added.is_err() {
        // It is refused if the commit got that far; the counter is checked in the end.
        let _refused = txn.rollback().await;
    }
    added
}
