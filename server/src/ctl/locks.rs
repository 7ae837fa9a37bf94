//! The command that lists locks: a thin wrapper around [`client::Maintenance`].

use bytes::Bytes;
use proto::kvrpcpb::Op;
use storage::mvcc::physical;

use super::{Cell, Ctl, Output, Result, range};

impl Ctl {
    /// The locks on keys in `[start, end)` ("" = unbounded), `limit` of them at most, one line for each.
    ///
    /// # Errors
    /// See [`Ctl::get`].
    pub async fn txn_locks(&self, start: Bytes, end: Bytes, limit: usize) -> Result<Output> {
        let now = self.now().await?;
        let rows = self.client().await?.maintenance().locks(range(start, end), limit).await?.into_iter().map(|lock| {
            let ends = physical(lock.lock_version).saturating_add(lock.lock_ttl);
            let ends = match ends.checked_sub(physical(now)) {
                Some(rest @ 1..) => Cell::new(format!("{rest} ms"), rest),
                _ => Cell::new("expired", 0),
            };
            let wants = match lock.lock_type() {
                Op::Put => Cell::new("put", "write"),
                Op::Del => Cell::new("delete", "remove"),
                Op::PessimisticLock => Cell::new("pessimistic", "write later"),
                _ => Cell::new("lock", "keep others out"),
            };
            [Cell::timestamp(lock.lock_version), wants, Cell::bytes(&lock.key), Cell::bytes(&lock.primary_lock), ends]
        });
        let columns = [
            ("transaction", "start ts"),
            ("wants to", "type"),
            ("key", "key"),
            ("decided at key", "primary"),
            ("given up in", "expires in"),
        ];
        Ok(Output::list_with_headings(columns, rows))
    }
}
