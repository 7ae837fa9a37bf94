//! What clients do, and with which records.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use client::{CallError, Mode, RawClient, TxnClient};
use futures_util::{StreamExt, TryStreamExt};
use rand::RngExt;
use rand_distr::{Distribution, Zipf};

/// How much more often some records are asked for than others; the benchmark's constant.
const SKEW: f64 = 0.99;
const LONGEST_SCAN: u64 = 100;

/// The records that there are.
pub struct Records {
    /// Those before this one exist.
    whole: AtomicU64,
    /// The next one to be inserted.
    next: AtomicU64,
}

impl Records {
    pub fn new(count: u64) -> Self {
        Self { whole: AtomicU64::new(count), next: AtomicU64::new(count) }
    }

    /// The number of records that were loaded or inserted, or whose insert was attempted.
    pub fn count(&self) -> u64 {
        self.next.load(Ordering::Relaxed)
    }

    /// The key of a record. Neighbours by number are apart, so that the popular ones lie in all regions.
    pub fn key(&self, number: u64) -> Bytes {
        // FNV-1a, as in the benchmark.
        let hash = number.to_le_bytes().iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
        });
        format!("user{hash:020}").into()
    }

    /// A record was inserted. Those that come about in another order are asked for a little later.
    pub fn inserted(&self, number: u64) {
        let _other_order = self.whole.compare_exchange(number, number + 1, Ordering::Relaxed, Ordering::Relaxed);
    }
}

/// One of the benchmark's.
#[derive(Clone)]
pub struct Workload {
    pub name: char,
    /// Of a hundred steps, how many read, update, insert, scan, and read to update.
    shares: [u32; 5],
    /// The newest records are the popular ones.
    likes_new: bool,
}

/// One operation.
#[derive(Clone, Debug)]
pub enum Step {
    Read(u64),
    Update(u64),
    Insert(u64),
    Scan(u64, usize),
    /// Reads a record and writes it.
    Change(u64),
}

impl Workload {
    pub fn named(name: char) -> Option<Self> {
        let (shares, likes_new) = match name.to_ascii_uppercase() {
            'A' => ([50, 50, 0, 0, 0], false),
            'B' => ([95, 5, 0, 0, 0], false),
            'C' => ([100, 0, 0, 0, 0], false),
            'D' => ([95, 0, 5, 0, 0], true),
            'E' => ([0, 0, 5, 95, 0], false),
            'F' => ([50, 0, 0, 0, 50], false),
            _ => return None,
        };
        Some(Self { name: name.to_ascii_uppercase(), shares, likes_new })
    }

    /// What a client does next.
    #[allow(clippy::disallowed_methods, reason = "this run is never replayed")]
    pub fn draw(&self, records: &Records) -> Step {
        let mut random = rand::rng();
        let count = records.whole.load(Ordering::Relaxed);
        let rank = Zipf::new(count as f64, SKEW).map_or(0, |zipf| zipf.sample(&mut random) as u64 - 1).min(count - 1);
        let record = if self.likes_new { count - 1 - rank } else { rank };
        let mut left = random.random_range(0..100);
        let kind = self.shares.iter().position(|share| {
            let is_it = left < *share;
            left = left.saturating_sub(*share);
            is_it
        });
        match kind {
            Some(0) | None => Step::Read(record),
            Some(1) => Step::Update(record),
            Some(2) => Step::Insert(records.next.fetch_add(1, Ordering::Relaxed)),
            Some(3) => Step::Scan(record, random.random_range(1..=LONGEST_SCAN) as usize),
            Some(_) => Step::Change(record),
        }
    }
}

impl Step {
    /// Without transactions.
    pub async fn raw(&self, client: &RawClient, records: &Records, value: &Bytes) -> Result<(), CallError> {
        match self {
            Self::Read(number) => client.get(records.key(*number)).await.map(drop),
            Self::Update(number) | Self::Insert(number) => client.put(records.key(*number), value.clone()).await,
            Self::Scan(number, count) => drained(client.scan(records.key(*number)..), *count).await,
            Self::Change(number) => {
                client.get(records.key(*number)).await?;
                client.put(records.key(*number), value.clone()).await
            }
        }
    }

    /// Each a transaction of its own, again if another one was faster.
    pub async fn in_transaction(&self, client: &TxnClient, records: &Records, value: &Bytes) -> Result<(), CallError> {
        match self {
            Self::Read(number) => client.snapshot().await?.get(records.key(*number)).await.map(drop),
            Self::Scan(number, count) => drained(client.snapshot().await?.scan(records.key(*number)..), *count).await,
            Self::Update(number) | Self::Insert(number) => {
                client.write([(records.key(*number), Some(value.clone()))]).await
            }
            Self::Change(number) => {
                let key = records.key(*number);
                let changed = client.transact(Mode::OPTIMISTIC, |txn| {
                    let (key, value) = (key.clone(), value.clone());
                    Box::pin(async move {
                        txn.get(key.clone()).await?;
                        txn.put(key, value).await
                    })
                });
                changed.await
            }
        }
    }
}

async fn drained<T>(
    pairs: impl futures_util::Stream<Item = Result<T, CallError>>,
    count: usize,
) -> Result<(), CallError> {
    Box::pin(pairs).take(count).try_for_each(|_| async { Ok(()) }).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_come_in_their_shares_and_some_records_more_often() {
        let (records, mixed) = (Records::new(1000), Workload::named('a').unwrap());
        let (mut reads, mut first) = (0, 0);
        for _ in 0..10_000 {
            let (Step::Read(number) | Step::Update(number)) = mixed.draw(&records) else {
                panic!("A does nothing else")
            };
            reads += u32::from(matches!(mixed.draw(&records), Step::Read(_)));
            first += u32::from(number == 0);
            assert!(number < 1000);
        }
        assert!((4_000..6_000).contains(&reads) && first > 500, "{reads} {first}");
        assert!(Workload::named('G').is_none());
    }
}
