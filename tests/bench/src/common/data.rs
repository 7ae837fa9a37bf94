//! Large data sets, and writing them with batch puts.

use bytes::Bytes;
use client::{Client, Mode, Pair};

const KEY_BYTES: usize = 16;
/// The keys and values of one batch put or transaction.
const BATCH_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Raw,
    Transactional,
}

/// Numbered pairs whose values compress to about half.
#[derive(Clone, Copy)]
pub struct DataSet {
    pub kind: Kind,
    pub pairs: u64,
    pub jobs: usize,
    value_bytes: usize,
    random_bytes: usize,
    part: u64,
}

impl DataSet {
    pub fn new(kind: Kind, bytes: u64, value_bytes: usize, jobs: usize) -> Self {
        let pairs = (bytes / (KEY_BYTES + value_bytes) as u64).max(1);
        Self { kind, pairs, jobs, value_bytes, random_bytes: value_bytes / 2, part: 0 }
    }

    pub fn incompressible(self) -> Self {
        Self { random_bytes: self.value_bytes, ..self }
    }

    /// As many other pairs, whose keys differ from those of other parts in the first eight bytes.
    pub fn part(self, part: u64) -> Self {
        Self { part, ..self }
    }

    pub fn batch_pairs(self) -> usize {
        BATCH_BYTES.div_ceil(KEY_BYTES + self.value_bytes)
    }

    pub fn bytes(self) -> u64 {
        self.pairs * (KEY_BYTES + self.value_bytes) as u64
    }

    /// Keys sort like their numbers.
    pub fn key(self, number: u64) -> Bytes {
        format!("u{:05}{number:010}", self.part).into()
    }

    /// The value starts with pseudorandom bytes (xorshift), and the rest is constant.
    pub fn pair(self, number: u64) -> Pair {
        let mut value = vec![b'v'; self.value_bytes];
        let mut state = (self.part * self.pairs + number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        for word in value[..self.random_bytes].chunks_mut(8) {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            word.copy_from_slice(&state.to_le_bytes()[..word.len()]);
        }
        (self.key(number), value.into())
    }

    /// Each job writes a contiguous share of the keys.
    pub async fn batch_put(self, client: &Client) {
        let (share, batch) = (self.pairs.div_ceil(self.jobs as u64), self.batch_pairs());
        let job = |job: u64| {
            let (client, end) = (client.clone(), self.pairs.min((job + 1) * share));
            tokio::spawn(async move {
                for first in (job * share..end).step_by(batch) {
                    let pairs = (first..end).take(batch).map(|number| self.pair(number)).collect();
                    self.kind.put(&client, pairs).await.expect("put a batch");
                }
            })
        };
        futures_util::future::try_join_all((0..self.jobs as u64).map(job)).await.expect("no job fails");
    }
}

impl Kind {
    /// One batch put, or one transaction.
    pub async fn put(self, client: &Client, pairs: Vec<Pair>) -> Result<(), client::CallError> {
        if self == Kind::Raw {
            return client.raw().batch_put(pairs).await;
        }
        let transactions = client.transactions();
        let committed = transactions.transact(Mode::OPTIMISTIC, |txn| {
            let pairs = pairs.clone();
            Box::pin(async move {
                for (key, value) in pairs {
                    txn.put(key, value).await?;
                }
                Ok(())
            })
        });
        committed.await
    }

    pub async fn get(self, client: &Client, key: Bytes) -> Result<Option<Bytes>, client::CallError> {
        match self {
            Kind::Raw => client.raw().get(key).await,
            Kind::Transactional => client.transactions().snapshot().await?.get(key).await,
        }
    }
}
