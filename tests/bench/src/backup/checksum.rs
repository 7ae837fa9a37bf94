//! The baseline of a backup: reading the data for a checksum.

use client::{Client, KeyRange};
use futures_util::{StreamExt, TryStreamExt, stream};
use proto::kvrpcpb::{self, RawChecksumRequest};
use test_cluster::{Cluster, rpc};

use crate::common::data::{DataSet, Kind};

/// The number of pairs, and the sum of their CRCs.
pub type Checksum = (u64, u64);

impl DataSet {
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
        super::wait_until("RawChecksum to count all pairs", super::BOUND, || async {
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
