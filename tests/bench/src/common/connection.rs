//! The operations that the benchmarks compare, and how each Rust client performs them.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use client::{Mode, Pair};
use proto::kvrpcpb::{Context, RawBatchGetRequest, RawGetRequest, RawPutRequest, RawScanRequest};
use proto::tikvpb::tikv_client::TikvClient;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng, random_range};
use tikv_client::{CheckLevel, RawClient, Timestamp, Transaction, TransactionClient, TransactionOptions};
use tonic::transport::Channel;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use super::data::Kind;
use super::etcd;
use super::load::{Outcome, expect_pairs};

pub const VALUE: &[u8] = &[b'v'; 128];
/// The keys that exist before the first phase, and among which reads and transactions choose.
pub const PRELOADED_KEYS: u64 = 10_000;
pub const PUT_KEYS: u64 = 100_000;
const HOT_KEYS: u64 = 4;
/// The pairs of a batch or a scan.
const PAIRS: u64 = 100;
const ROW_BYTES: usize = 1000;
/// The bytes of the values that a [bulk](Operation::is_bulk) operation writes.
pub const BULK_BYTES: usize = PAIRS as usize * ROW_BYTES;

pub fn key(number: u64) -> Bytes {
    format!("bench/{number:010}").into()
}

/// Random bytes for adjacent new keys under a random prefix.
fn new_rows() -> Vec<Pair> {
    static BATCHES: AtomicU64 = AtomicU64::new(0);
    let (mut values, mut random) = (vec![0; BULK_BYTES], SmallRng::seed_from_u64(BATCHES.fetch_add(1, Relaxed)));
    random.fill(&mut values[..]);
    let (mut values, prefix) = (Bytes::from(values), random.random::<u64>());
    (0..PAIRS).map(|row| (format!("rows/{prefix:016x}/{row:03}").into(), values.split_to(ROW_BYTES))).collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// A health check: the least that a unary call can cost.
    Empty,
    Put,
    /// A linearizable read.
    Get,
    GetBesidePuts,
    SerializableGet,
    BatchGet,
    Scan,
    PutIfExists,
    SnapshotGet,
    /// Reads a key and writes it, with one-phase commit. All clients but `tikv-client` retry after a conflict.
    Transaction,
    HotTransaction,
    AsyncCommit,
    TwoPhases,
    /// Locks one shared key, and increments it.
    Counter,
    /// Writes 100 new rows of 1,000 bytes. On etcd, this and the next are one transaction.
    BatchPut,
    /// The same in a transaction, with the client's default commit protocol.
    LargeTransaction,
    /// The same in one request, with one-phase commit.
    LargeOnePhase,
}

impl Operation {
    /// Its name in tables, in JSON files and in the Go load generator.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "empty call",
            Self::Put => "put",
            Self::Get => "get",
            Self::GetBesidePuts => "get beside puts",
            Self::SerializableGet => "serializable get",
            Self::BatchGet => "batch get",
            Self::Scan => "scan",
            Self::PutIfExists => "put if the key exists",
            Self::SnapshotGet => "get at a timestamp",
            Self::Transaction => "transaction",
            Self::HotTransaction => "hot-transaction",
            Self::AsyncCommit => "transaction, async commit",
            Self::TwoPhases => "transaction, two-phase commit",
            Self::Counter => "pessimistic counter",
            Self::BatchPut => "batch-put",
            Self::LargeTransaction => "large-transaction",
            Self::LargeOnePhase => "large-one-phase-transaction",
        }
    }

    pub fn is_transactional(self) -> bool {
        use Operation::*;
        matches!(self, SnapshotGet | Transaction | HotTransaction | AsyncCommit | TwoPhases | Counter)
            || matches!(self, LargeTransaction | LargeOnePhase)
    }

    /// Whether it writes enough to leave flushes and compactions behind.
    pub fn is_bulk(self) -> bool {
        matches!(self, Self::BatchPut | Self::LargeTransaction | Self::LargeOnePhase)
    }
}

/// A connection to a system under test.
pub enum Connection {
    OfficialRaw(RawClient),
    /// With the timestamp of [`Operation::SnapshotGet`].
    OfficialTxn(TransactionClient, Timestamp),
    Own(client::Client),
    /// Unary calls to the region's leader.
    Thin(Channel, Box<Context>),
    /// Unary calls to etcd's leader.
    Etcd(Channel),
}

impl Connection {
    /// Performs the operation on a random key. Panics if this client lacks it.
    pub async fn perform(&self, operation: Operation) -> Outcome {
        use Operation::*;
        let keys = match operation {
            Put => PUT_KEYS,
            HotTransaction => HOT_KEYS,
            Scan => PRELOADED_KEYS - PAIRS,
            _ => PRELOADED_KEYS,
        };
        let (key, value) = (key(random_range(0..keys)), Bytes::from_static(VALUE));
        match (self, operation) {
            (Self::OfficialRaw(raw), Put) => Ok(raw.put(Vec::from(key), VALUE.to_vec()).await?),
            (Self::OfficialRaw(raw), Get) => expect_pairs(1, raw.get(Vec::from(key)).await?.iter().len()),
            (Self::OfficialTxn(client, at), _) => official_txn(client, at, operation, key.into()).await,
            (Self::Own(client), Put) => Ok(client.raw().put(key, value).await?),
            (Self::Own(client), Get) => expect_pairs(1, client.raw().get(key).await?.iter().len()),
            (Self::Own(client), Transaction | HotTransaction) => {
                let transactions = client.transactions();
                let committed = transactions.transact(Mode::OPTIMISTIC, |txn| {
                    let (key, value) = (key.clone(), value.clone());
                    Box::pin(async move {
                        txn.get(key.clone()).await?;
                        txn.put(key, value).await
                    })
                });
                Ok(committed.await?)
            }
            (Self::Own(client), BatchPut) => Ok(Kind::Raw.put(client, new_rows()).await?),
            (Self::Own(client), LargeTransaction) => Ok(Kind::Transactional.put(client, new_rows()).await?),
            (Self::Thin(channel, _), Empty) => {
                Ok(HealthClient::new(channel.clone()).check(HealthCheckRequest::default()).await.map(drop)?)
            }
            (Self::Thin(channel, context), _) => thin(channel, context, operation, key).await,
            (Self::Etcd(channel), Put) => etcd::put(channel, key, value).await,
            (Self::Etcd(channel), Get | GetBesidePuts | SerializableGet) => {
                etcd::get(channel, key, operation == SerializableGet).await.map(drop)
            }
            (Self::Etcd(channel), PutIfExists) => etcd::put_if_exists(channel, key, value).await,
            (Self::Etcd(channel), Transaction | HotTransaction) => etcd::read_and_write(channel, key, value).await,
            _ => panic!("this client has no {operation:?}"),
        }
    }
}

async fn thin(channel: &Channel, context: &Context, operation: Operation, key: Bytes) -> Outcome {
    let (mut client, context) = (TikvClient::new(channel.clone()), Some(context.clone()));
    let check = |region_error: Option<proto::errorpb::Error>, error: String| match region_error {
        Some(error) => Err(format!("{error:?}")),
        None if error.is_empty() => Ok(()),
        None => Err(error),
    };
    match operation {
        Operation::Put => {
            let request = RawPutRequest { context, key, value: VALUE.into(), ..Default::default() };
            let response = client.raw_put(request).await?.into_inner();
            Ok(check(response.region_error, response.error)?)
        }
        Operation::Get | Operation::GetBesidePuts => {
            let response = client.raw_get(RawGetRequest { context, key, ..Default::default() }).await?.into_inner();
            check(response.region_error, response.error)?;
            expect_pairs(1, usize::from(!response.not_found))
        }
        Operation::BatchGet => {
            let keys = (0..PAIRS).map(|_| self::key(random_range(0..PRELOADED_KEYS))).collect();
            let request = RawBatchGetRequest { context, keys, ..Default::default() };
            expect_pairs(PAIRS, client.raw_batch_get(request).await?.get_ref().pairs.len())
        }
        Operation::Scan => {
            let request = RawScanRequest { context, start_key: key, limit: PAIRS as u32, ..Default::default() };
            expect_pairs(PAIRS, client.raw_scan(request).await?.get_ref().kvs.len())
        }
        _ => panic!("the thin client has no {operation:?}"),
    }
}

async fn official_txn(client: &TransactionClient, at: &Timestamp, operation: Operation, key: Vec<u8>) -> Outcome {
    let options = TransactionOptions::new_optimistic().drop_check(CheckLevel::None);
    let options = match operation {
        Operation::SnapshotGet => {
            return expect_pairs(1, client.snapshot(at.clone(), options).get(key).await?.iter().len());
        }
        Operation::Counter => {
            let options = TransactionOptions::new_pessimistic().drop_check(CheckLevel::None);
            let mut txn = client.begin_with_options(options).await?;
            let outcome = increment(&mut txn).await;
            if outcome.is_err() {
                // Releases the lock. It is refused if the commit got that far.
                let _refused = txn.rollback().await;
            }
            return outcome;
        }
        Operation::AsyncCommit => options.use_async_commit(),
        Operation::TwoPhases => options,
        _ => options.try_one_pc(),
    };
    let mut txn = client.begin_with_options(options).await?;
    txn.get(key.clone()).await?;
    txn.put(key, VALUE.to_vec()).await?;
    Ok(txn.commit().await.map(drop)?)
}

async fn increment(txn: &mut Transaction) -> Outcome {
    let before = txn.get_for_update("counter".to_owned()).await?;
    let before: u64 = before.map_or(Ok(0), |value| String::from_utf8_lossy(&value).parse())?;
    txn.put("counter".to_owned(), (before + 1).to_string()).await?;
    Ok(txn.commit().await.map(drop)?)
}
