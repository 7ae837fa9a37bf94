//! Reads the etcd keys with which unfinished restores and troubled backups mark the cluster, for its health.

use std::sync::PoisonError;
use std::time::Duration;

use bytes::Bytes;
use proto::etcdserverpb::RangeRequest;
use proto::pruning_record::{self, PruningRecord};
use proto::{RESTORE_MARKER_PREFIX, RESTORE_RECEIPT_PREFIX};
use storage::Engine;

use super::MAX_MESSAGE_BYTES;
use crate::shell::node::Node;
use crate::shell::replica::blocking;
use crate::state::{Error, Result};

/// Bounds the problems that one response lists.
const MAX_MARKERS: usize = 10;
/// How long the health report waits for a large request, or for the state to load.
const WRITE_WAIT: Duration = Duration::from_millis(500);

impl<E: Engine> Node<E> {
    /// The keys and values of the first markers.
    pub(in crate::shell) fn restore_markers(&self) -> Result<Vec<(Bytes, Bytes)>> {
        self.first_pairs(RESTORE_MARKER_PREFIX.into(), RESTORE_RECEIPT_PREFIX.into(), WRITE_WAIT)
    }

    /// The first valid records. The caller has just waited for the state.
    pub(in crate::shell) fn pruning_records(&self) -> Result<Vec<PruningRecord>> {
        let end = format!("{}~", pruning_record::PREFIX);
        let pairs = self.first_pairs(pruning_record::PREFIX.into(), end.into(), WRITE_WAIT / 10)?;
        Ok(pairs.iter().filter_map(|(key, value)| PruningRecord::parse(key, value)).collect())
    }

    fn first_pairs(&self, key: Bytes, range_end: Bytes, wait: Duration) -> Result<Vec<(Bytes, Bytes)>> {
        let request = RangeRequest { key, range_end, limit: MAX_MARKERS as i64, ..Default::default() };
        // Clients that exhaust the memory for responses must not disable the health report.
        let limit = MAX_MARKERS * MAX_MESSAGE_BYTES;
        let response = match self.lock_etcd(wait) {
            Ok(mut leading) => {
                leading.etcd.limit_answers(limit);
                leading.etcd.range(&request)
            }
            Err(Error::Storage(storage::Error::Region(cause))) if cause.server_is_busy.is_some() => blocking(|| {
                let mut local = self.etcd.local.lock().unwrap_or_else(PoisonError::into_inner);
                local.catch_up(&self.replica.engine.snapshot())?;
                local.range(&request, limit)
            }),
            Err(error) => Err(error),
        };
        Ok(response?.kvs.into_iter().map(|pair| (pair.key, pair.value)).collect())
    }
}
