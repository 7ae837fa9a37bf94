//! Maintenance of transactional data: lock resolution, the GC safe point, range deletion and flashback.
//!
//! [`Maintenance`] has the operations. Stores, `tinykv-ctl` and the simulator all run this code, which shares its lock
//! resolver with ordinary transactions.

mod flashback;
mod gc;
mod gc_rotation;
mod locks;
mod walk;

use std::ops::RangeBounds;

use bytes::Bytes;
use proto::kvrpcpb::DeleteRangeRequest;

pub use self::gc::{Collection, SafePoints};
pub use self::gc_rotation::{KeyspaceRotation, ScopeSafePoint};
use self::walk::Walk;
use crate::error::{Error, Result};
use crate::scan::Range;
use crate::{Cluster, Sender};

/// Lock resolution, garbage collection, range deletion and flashback for transactional data.
///
/// The timeout applies to each step, not to a whole call. Every call covers the client's keyspace alone, or without one
/// the data outside all keyspaces.
pub struct Maintenance<C> {
    sender: Sender<C>,
}

impl<C> Clone for Maintenance<C> {
    fn clone(&self) -> Self {
        Self { sender: self.sender.clone() }
    }
}

impl<C: Cluster> Maintenance<C> {
    /// Creates a handle with the keyspace, timeout and region cache of `sender`.
    pub fn new(sender: Sender<C>) -> Self {
        Self { sender }
    }

    /// Deletes every version and lock in a range at once, regardless of readers.
    ///
    /// The range must not have been written since the safe point, and must never be written again: a secondary lock
    /// elsewhere may still need a commit record in it, and a delayed request may delete it once more.
    ///
    /// # Errors
    /// [`Error::TimedOut`], [`Error::Refused`]. Part of the range may be deleted then.
    pub async fn destroy_range(&self, range: impl RangeBounds<Bytes>) -> Result<()> {
        let mut walk = Walk::new(&self.sender, Range::of(&range));
        while let Some((region, part)) = walk.next().await? {
            let (start_key, end_key) = (part.start, part.end);
            let request = DeleteRangeRequest { start_key, end_key, ..Default::default() };
            if let Some(response) = self.sender.attempt(&region, request, walk.budget()).await? {
                Error::refused(response.error)?;
                walk.leave(&region);
            }
        }
        Ok(())
    }

    async fn now(&self) -> Result<u64> {
        self.sender.timestamp(&mut self.sender.budget()).await
    }
}
