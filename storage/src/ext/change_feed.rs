//! What a feed of changes has to know of transactions: that it has told everything up to a timestamp.
//!
//! A feed is a reader that never ends, so it takes the same steps as one that reads the whole region (see [`concurrency`](crate::ext::async_commit)): a timestamp
//! first, then the promises that are under way, and only then it asks up to where the log goes. Of each transaction that is committed up to the
//! timestamp, the log then has the versions, or still the locks.

use crate::Result;
use crate::ext::async_commit::Scope;
use crate::kv::AnyStorage;
use crate::txn::TxnStore;

impl<S: AnyStorage> TxnStore<S> {
    /// The timestamp up to which feeds may have told everything soon. From now on nobody is promised to be committed before it.
    ///
    /// # Errors
    /// There is none to be had.
    pub async fn feed_timestamp(&self) -> Result<u64> {
        self.ext.concurrency.new_timestamp().await
    }

    /// Waits for the transactions of a region that were promised to be committed up to `ts`. What they write has its place in the log then.
    pub async fn wait_for_commits(&self, region_id: u64, ts: u64) {
        let in_the_way = self.ext.concurrency.read(Scope::Store, ts, region_id, &[], |_| true);
        if !in_the_way.is_empty() {
            drop(self.latches.take(in_the_way).await);
        }
    }

    /// Refuses who wants to know of everything that was committed since `ts`, if some of it may be forgotten. To be asked behind the snapshot.
    /// This is for API V1 data; [`check_history_in`](Self::check_history_in) is for any region.
    ///
    /// # Errors
    /// [`Error::Key`](crate::Error::Key) with the reason.
    pub fn check_history(&self, ts: u64) -> Result<()> {
        self.check_history_in(&Default::default(), ts)
    }
}
