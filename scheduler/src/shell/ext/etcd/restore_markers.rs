//! Reads the etcd keys with which unfinished restores mark the cluster, for its health.

use bytes::Bytes;
use proto::etcdserverpb::RangeRequest;
use proto::{RESTORE_MARKER_PREFIX, RESTORE_RECEIPT_PREFIX};
use storage::Engine;

use super::{Etcd, MAX_MESSAGE_BYTES};
use crate::shell::node::Node;
use crate::state::Result;

/// Bounds the problems that one response lists.
const MAX_MARKERS: usize = 10;

impl<E: Engine> Node<E> {
    /// The keys and values of the first markers.
    pub(in crate::shell) fn restore_markers(&self) -> Result<Vec<(Bytes, Bytes)>> {
        let request = RangeRequest {
            key: RESTORE_MARKER_PREFIX.into(),
            range_end: RESTORE_RECEIPT_PREFIX.into(),
            limit: MAX_MARKERS as i64,
            ..Default::default()
        };
        let mut etcd = self.in_session(&self.etcd.loaded, |engine| Etcd::open(engine, self.replica.now_ms()))?;
        // Clients that exhaust the memory for responses must not disable the health report.
        etcd.limit_answers(MAX_MARKERS * MAX_MESSAGE_BYTES);
        Ok(etcd.range(&request)?.kvs.into_iter().map(|pair| (pair.key, pair.value)).collect())
    }
}
