//! Splitting and scattering regions before a bulk load, so that all stores share the writes from the start.
//!
//! Invariant: every requested boundary is a memcomparable encoding. An exact raw boundary would break the scans of
//! official transactional clients, so that decision stays with the stores.

use std::collections::BTreeSet;

use bytes::Bytes;
use client_core::Layout;
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{
    ResponseHeader, SplitAndScatterRegionsRequest, SplitAndScatterRegionsResponse, SplitRegionsRequest,
    SplitRegionsResponse,
};

use crate::cluster::Client;
use crate::connection::{Answer, CALL_TIMEOUT};
use crate::error::{Error, Result};
use crate::scheduler_client::SchedulerClient;

/// Boundaries per request.
const BATCH: usize = 128;
/// Requests per batch. The scheduler responds to each after at most two seconds.
const ATTEMPTS: usize = 5;
/// Only this many bytes of a key are used.
const MAX_KEY_BYTES: usize = 256;
/// A raw key of API V1 and its encoding share only this many bytes, so more would not move the boundary.
const RAW_V1_KEY_BYTES: usize = 8;

impl Answer for SplitRegionsResponse {
    fn header(&self) -> Option<&ResponseHeader> {
        self.header.as_ref()
    }
}

impl Answer for SplitAndScatterRegionsResponse {
    fn header(&self) -> Option<&ResponseHeader> {
        self.header.as_ref()
    }
}

impl Client {
    /// Like [`pre_split_transactional`](Self::pre_split_transactional), for raw keys. Outside keyspaces, keys that share
    /// their first eight bytes yield one split.
    ///
    /// # Errors
    /// The scheduler is unreachable or rejects the request.
    pub async fn pre_split_raw(&self, keys: &[Bytes]) -> Result<usize> {
        let (layout, bytes) = match self.keyspace_id() {
            None => (Layout::transactional(None), RAW_V1_KEY_BYTES),
            keyspace => (Layout::raw(keyspace), MAX_KEY_BYTES),
        };
        self.scheduler().split_and_scatter(boundaries(layout, keys, bytes)).await
    }

    /// Splits regions at or near these keys, and starts to scatter them. Returns the number of regions that start at
    /// one of the boundaries; splits that take too long are not awaited. With TLS this needs the operator role.
    ///
    /// # Errors
    /// The scheduler is unreachable or rejects the request.
    pub async fn pre_split_transactional(&self, keys: &[Bytes]) -> Result<usize> {
        self.scheduler().split_and_scatter(boundaries(self.sender().txn_layout(), keys, MAX_KEY_BYTES)).await
    }
}

fn boundaries(layout: Layout, keys: &[Bytes], max_bytes: usize) -> Vec<Bytes> {
    let shortened = keys.iter().filter(|key| !key.is_empty()).map(|key| key.slice(..key.len().min(max_bytes)));
    BTreeSet::from_iter(shortened.map(|key| layout.place(&key))).into_iter().collect()
}

impl SchedulerClient {
    async fn split_and_scatter(&self, boundaries: Vec<Bytes>) -> Result<usize> {
        let mut regions = 0;
        for batch in boundaries.chunks(BATCH) {
            let done = self.split_at(batch).await?;
            regions += done;
            if done < batch.len() {
                // The next batch lies in a region that is still being split.
                break;
            }
        }
        for batch in boundaries[..regions].chunks(BATCH) {
            let (header, split_keys) = (self.connection.header(), batch.to_vec());
            let request = SplitAndScatterRegionsRequest { header, split_keys, ..Default::default() };
            let send = |mut rpc: PdClient<_>, request| async move { rpc.split_and_scatter_regions(request).await };
            match self.connection.call("SplitAndScatterRegions", request, send).await {
                // A released scheduler only splits.
                Err(Error::Status { code: tonic::Code::Unimplemented, .. }) => break,
                scattered => drop(scattered?),
            }
        }
        Ok(regions)
    }

    /// Returns the number of boundaries at which a region starts.
    async fn split_at(&self, boundaries: &[Bytes]) -> Result<usize> {
        let request =
            SplitRegionsRequest { header: self.connection.header(), split_keys: boundaries.to_vec(), retry_limit: 0 };
        let send = |mut rpc: PdClient<_>, request| async move {
            // The scheduler reports its progress before this deadline.
            let mut request = tonic::Request::new(request);
            request.set_timeout(CALL_TIMEOUT);
            rpc.split_regions(request).await
        };
        let mut done = 0;
        for _ in 0..ATTEMPTS {
            done = self.connection.call("SplitRegions", request.clone(), send).await?.regions_id.len();
            if done >= boundaries.len() {
                break;
            }
        }
        Ok(done.min(boundaries.len()))
    }
}

#[cfg(test)]
mod tests {
    use kv_types::codec::encode_bytes;

    use super::*;

    #[test]
    fn boundaries_are_sorted_encodings_of_distinct_prefixes() {
        let keys = ["session:2", "", "session:1", "a"].map(Bytes::from);
        let found = boundaries(Layout::transactional(None), &keys, RAW_V1_KEY_BYTES);
        assert_eq!(found, [encode_bytes(b"a"), encode_bytes(b"session:")]);
    }
}
