//! What a change feed needs to advance its resolved timestamp.
//!
//! A feed takes the steps of a reader of the whole region (see [`async_commit`](super::async_commit)): it takes a
//! timestamp, waits for the pending commits, and only then requests a read index. The log up to that index has the
//! versions or the locks of every transaction that commits at or before the timestamp.

use crate::Result;
use crate::ext::async_commit::KeyScope;
use crate::kv::AnyStorage;
use crate::txn::TxnStore;

impl<S: AnyStorage> TxnStore<S> {
    /// Takes a candidate for the resolved timestamp. Later async commits are above it.
    ///
    /// # Errors
    /// The store cannot get a timestamp.
    pub async fn feed_timestamp(&self) -> Result<u64> {
        self.ext.concurrency.new_timestamp().await
    }

    /// Waits until the region's pending commits at or before `ts` are decided.
    pub async fn wait_for_commits(&self, region_id: u64, ts: u64) {
        let pending = self.ext.concurrency.read(KeyScope::Store, ts, region_id, &[], |_| true);
        if !pending.is_empty() {
            drop(self.latches.take(pending).await);
        }
    }

    /// Fails if GC may have removed API V1 versions that were committed since `ts`. Call it after taking the snapshot.
    /// [`check_history_in`](Self::check_history_in) is for any region.
    ///
    /// # Errors
    /// [`Error::Key`](crate::Error::Key) with the reason.
    pub fn check_history(&self, ts: u64) -> Result<()> {
        self.check_history_in(&Default::default(), ts)
    }
}
