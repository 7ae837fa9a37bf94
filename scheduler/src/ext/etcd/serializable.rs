//! Serializable reads: any member answers them from what it has applied, with or without a leader.
//!
//! [`SerializableReader`] belongs to one member and never writes. Invariant: after [`SerializableReader::catch_up`] its
//! history is the one in that snapshot. It reads only the new versions, unless a compaction has overtaken it.

use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse};
use storage::Reader;

use super::history::History;
use super::leases::Leases;
use super::transaction::{self, Transaction};
use super::versions::{load_from, number};
use crate::state::records::{ETCD_COMPACTED, GC_SAFE_POINT};
use crate::state::{Error, Result};

/// A member's own view of the keys. It takes no memory until the first serializable read.
pub struct SerializableReader {
    history: History,
    gc_safe_point: u64,
}

impl Default for SerializableReader {
    fn default() -> Self {
        Self { history: History::load(Vec::new(), 0), gc_safe_point: 0 }
    }
}

impl SerializableReader {
    /// Whether a transaction consists of serializable reads alone.
    pub fn serves(request: &TxnRequest) -> bool {
        let is_serializable = |operation: &RequestOp| match &operation.request {
            Some(Request::RequestRange(range)) => range.serializable,
            _ => false,
        };
        let mut operations = request.success.iter().chain(&request.failure).peekable();
        operations.peek().is_some() && operations.all(is_serializable)
    }

    /// Reads what the member has applied since the last call from a snapshot of its engine.
    ///
    /// # Errors
    /// A disk that fails, or whose records cannot be read.
    pub fn catch_up(&mut self, snapshot: &impl Reader) -> Result<()> {
        let compacted = number(snapshot, ETCD_COMPACTED)? as i64;
        let next = self.history.committed() + 1;
        if (self.history.compacted()..=next).contains(&compacted) {
            self.history.append(load_from(snapshot, next)?);
            self.history.compact(compacted);
        } else {
            // Not both histories in memory at a time.
            *self = Self::default();
            self.history = History::load(load_from(snapshot, 0)?, compacted);
        }
        self.history.forget_before(compacted);
        self.gc_safe_point = number(snapshot, GC_SAFE_POINT)?;
        Ok(())
    }

    #[cfg(test)]
    pub(super) fn past_bytes(&self) -> usize {
        self.history.past_bytes_from(0)
    }

    /// The GC safe point that the member has applied. SQL layers read it as a key.
    pub fn gc_safe_point(&self) -> u64 {
        self.gc_safe_point
    }

    /// Reads keys. The response may take `room` bytes.
    ///
    /// # Errors
    /// As [`Etcd::range`](super::Etcd::range).
    pub fn range(&self, request: &RangeRequest, mut room: usize) -> Result<RangeResponse> {
        Ok(transaction::range(&self.history, self.history.committed(), request, &mut room)?)
    }

    /// Runs a transaction that it [`serves`](Self::serves). The response may take `room` bytes.
    ///
    /// # Errors
    /// As [`Etcd::txn`](super::Etcd::txn); [`Error::InvalidRequest`] for any other transaction.
    pub fn txn(&mut self, request: &TxnRequest, room: usize) -> Result<TxnResponse> {
        if !Self::serves(request) {
            return Err(Error::invalid("only the leader runs a transaction that has more than serializable reads"));
        }
        transaction::check_comparisons(request)?;
        transaction::check(request)?;
        let base = self.history.committed();
        Ok(Transaction { history: &mut self.history, leases: &Leases::default(), base, room }.txn(request)?)
    }
}
