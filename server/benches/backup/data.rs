//! The benchmark's data, and the two baselines: writing it with batch puts, and reading it for a checksum.

use bytes::Bytes;
use client::{Client, KeyRange, Mode, Pair};
use futures_util::{StreamExt, TryStreamExt, stream};
use proto::kvrpcpb::{self, RawChecksumRequest};

use crate::cluster::{Cluster, rpc};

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
}

/// The number of pairs, and the sum of their CRCs.
pub type Checksum = (u64, u64);

impl DataSet {
    pub fn new(kind: Kind, bytes: u64, value_bytes: usize, jobs: usize) -> Self {
        Self { kind, pairs: (bytes / (KEY_BYTES + value_bytes) as u64).max(1), jobs, value_bytes }
    }

    pub fn bytes(self) -> u64 {
        self.pairs * (KEY_BYTES + self.value_bytes) as u64
    }

    /// The first half of the value is pseudorandom (xorshift), and the second is constant.
    pub fn pair(self, number: u64) -> Pair {
        let (mut value, mut state) = (vec![b'v'; self.value_bytes], (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        for word in value[..self.value_bytes / 2].chunks_mut(8) {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            word.copy_from_slice(&state.to_le_bytes()[..word.len()]);
        }
        (format!("user{number:012}").into(), value.into())
    }

    /// Each job writes a contiguous share of the keys.
    pub async fn batch_put(self, client: &Client) {
        let (share, batch) =
            (self.pairs.div_ceil(self.jobs as u64), BATCH_BYTES.div_ceil(KEY_BYTES + self.value_bytes));
        let job = |job: u64| {
            let (client, end) = (client.clone(), self.pairs.min((job + 1) * share));
            tokio::spawn(async move {
                for first in (job * share..end).step_by(batch) {
                    let pairs = (first..end).take(batch).map(|number| self.pair(number)).collect();
                    self.put(&client, pairs).await.expect("put a batch");
                }
            })
        };
        futures_util::future::try_join_all((0..self.jobs as u64).map(job)).await.expect("no job fails");
    }

    /// One batch put, or one transaction.
    pub async fn put(self, client: &Client, pairs: Vec<Pair>) -> Result<(), client::CallError> {
        if self.kind == Kind::Raw {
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
        match self.kind {
            Kind::Raw => client.raw().get(key).await,
            Kind::Transactional => client.transactions().snapshot().await?.get(key).await,
        }
    }

    /// Scans all regions with the client's fastest scan, `jobs` at a time.
    pub async fn checksum(self, client: &Client) -> Checksum {
        let ranges = match self.kind {
            Kind::Raw => client.raw().region_ranges(..).await,
            Kind::Transactional => client.transactions().region_ranges(..).await,
        };
        let scans = ranges.expect("list the regions").into_iter().map(|range| self.checksum_of(client.clone(), range));
        let sums = stream::iter(scans).map(tokio::spawn).buffer_unordered(self.jobs);
        let checksum = sums.try_fold((0, 0), async |total, sum| Ok(add(total, sum))).await.expect("no scan fails");
        assert_eq!(checksum.0, self.pairs);
        checksum
    }

    async fn checksum_of(self, client: Client, range: KeyRange) -> Checksum {
        let sums = match self.kind {
            Kind::Raw => {
                let pages = client.raw().scan_pages(range);
                pages.map_ok(|page| page.iter().map(|it| crc(&it.key, &it.value)).fold((0, 0), add)).boxed()
            }
            Kind::Transactional => {
                let pages = client.transactions().snapshot().await.expect("a timestamp").scan_pages(range);
                pages.map_ok(|page| page.iter().map(|(key, value)| crc(key, value)).fold((0, 0), add)).boxed()
            }
        };
        sums.try_collect::<Vec<_>>().await.expect("scan").into_iter().fold((0, 0), add)
    }

    /// Sends `RawChecksum` to all regions, `jobs` at a time. Starts again if a region has moved.
    pub async fn checksum_in_stores(self, cluster: &Cluster) {
        let count = async |(region, _): (proto::metapb::Region, _)| {
            let located = cluster.locate(&region.start_key).await;
            let ranges = vec![kvrpcpb::KeyRange { start_key: region.start_key, end_key: region.end_key }];
            let request = RawChecksumRequest { context: Some(located.context()), ranges, ..Default::default() };
            let response = rpc::store_client(&located.address).await?.raw_checksum(request).await;
            Ok::<_, String>(response.map_err(|status| status.to_string())?.into_inner().total_kvs)
        };
        crate::wait_until("RawChecksum to count all pairs", crate::SPLIT_BOUND, || async {
            let counts = stream::iter(cluster.regions().await).map(count).buffer_unordered(self.jobs);
            let pairs: u64 = counts.try_collect::<Vec<_>>().await?.into_iter().sum();
            if pairs == self.pairs { Ok(()) } else { Err(format!("{pairs} pairs")) }
        })
        .await;
    }
}

fn crc(key: &[u8], value: &[u8]) -> Checksum {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(value);
    (1, hasher.finalize().into())
}

fn add(one: Checksum, other: Checksum) -> Checksum {
    (one.0 + other.0, one.1.wrapping_add(other.1))
}
