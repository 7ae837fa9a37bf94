//! Garbage collection: the safe point as this store knows it, and the removal of what lies behind it.
//!
//! The safe point is the scheduler's, and only grows. A store first refuses what is older, and removes something later, when all stores have had
//! the time to learn of it: one that does not know it yet may lead the region next. A store that cannot ask for long suspects the worst, and asks
//! its clients to wait where it might miss something.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use proto::kvrpcpb::{Context, GcRequest, GcResponse};

use super::{TxnStore, chore::Chore, give_way, refusals};
use crate::{
    Result, Storage,
    mvcc::{Swept, sweep},
};

/// The timestamp from which on everything can be read. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct SafePoint(Arc<Known>);

#[derive(Debug, Default)]
struct Known {
    /// As the scheduler has told it.
    told: AtomicU64,
    /// Where it may be by now; 0 while the scheduler tells it.
    suspected: AtomicU64,
    /// An earlier one, of which all stores know by now.
    shared: AtomicU64,
}

impl SafePoint {
    /// What it is now; 0 = nothing was removed yet.
    pub fn get(&self) -> u64 {
        self.0.told.load(Ordering::Acquire)
    }

    /// The scheduler has told it. It never goes back.
    pub fn advance(&self, ts: u64) {
        self.0.told.fetch_max(ts, Ordering::AcqRel);
        self.0.suspected.store(0, Ordering::Release);
    }

    /// The scheduler cannot be asked. Until it can, this is how far others may have removed something.
    pub fn suspect(&self, ts: u64) {
        self.0.suspected.store(ts, Ordering::Release);
    }

    /// All stores know this one by now: what lies behind it may be removed.
    pub fn share(&self, ts: u64) {
        self.0.shared.fetch_max(ts, Ordering::AcqRel);
    }

    /// Refuses who may miss something. To be asked behind the snapshot: what is removed later is in there.
    pub(super) fn check(&self, as_of: Option<u64>) -> Result<()> {
        match as_of {
            Some(ts) if ts < self.get() => Err(refusals::too_old(ts, self.get())),
            Some(ts) if ts < self.0.suspected.load(Ordering::Acquire) => Err(refusals::perhaps_too_old(ts)),
            _ => Ok(()),
        }
    }
}

/// `KvGC`. Stores remove by themselves what lies behind the safe point, as soon as they may. A client that asks for it has them do so now.
impl Chore for GcRequest {
    type Answer = GcResponse;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    async fn run<S: Storage>(self, store: &TxnStore<S>, ctx: &Context) -> Result<()> {
        let (known, shared) = (store.safe_point.get(), store.safe_point.0.shared.load(Ordering::Acquire));
        if self.safe_point > known {
            return Err(refusals::abort(format!(
                "cannot run GC up to timestamp {}: this store's GC safe point is {known}",
                self.safe_point
            )));
        }
        let safe_point = self.safe_point.min(shared);
        let mut next = (safe_point > 0).then(Bytes::new);
        while let Some(from) = next {
            next = store.sweep(ctx, &from, safe_point).await?.next;
            give_way().await;
        }
        Ok(())
    }
}

impl<S: Storage> TxnStore<S> {
    /// The safe point that readers are held to.
    pub fn safe_point(&self) -> &SafePoint {
        &self.safe_point
    }

    /// Removes some of what nobody reads since `safe_point`, from the encoded key `from` on. [`Swept::next`] says where to go on.
    ///
    /// # Errors
    /// Those of the storage. What was removed before stays removed.
    pub async fn sweep(&self, ctx: &Context, from: &[u8], safe_point: u64) -> Result<Swept> {
        let region = self.storage.reader(ctx).await?;
        let Some(range) = region.clamp(from, b"") else { return Ok(Swept::default()) };
        let mut swept = sweep(&region.reader, range, safe_point)?;
        drop(region);
        let changes = std::mem::take(&mut swept.changes);
        if !changes.is_empty() {
            self.storage.write(ctx, changes).await?;
        }
        Ok(swept)
    }
}
