//! Runs sweeps on a store: for its GC worker, or for a client's `KvGC` request.

use bytes::Bytes;
use proto::kvrpcpb::{Context, GcRequest, GcResponse};

use super::{SafePoint, Swept, marker, sweep};
use crate::ext::RegionCommand;
use crate::ext::hooks;
use crate::kv::{AnyStorage, ReadFrom};
use crate::txn::{TxnStore, key_error, yield_now};
use crate::{Modify, Result};

/// Stores sweep by themselves. This request only makes one do so now.
impl RegionCommand for GcRequest {
    type Response = GcResponse;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    async fn run<S: AnyStorage>(self, store: &TxnStore<S>, ctx: &Context) -> Result<()> {
        let ((known, _), shared) = (store.safe_point().published_and_suspected(ctx), store.safe_point().shared_in(ctx));
        if self.safe_point > known {
            return Err(key_error::abort(format!(
                "cannot run GC up to timestamp {}: this store's GC safe point is {known}",
                self.safe_point
            )));
        }
        let safe_point = self.safe_point.min(shared);
        let mut next = (safe_point > 0).then(Bytes::new);
        while let Some(from) = next {
            next = store.sweep(ctx, &from, safe_point).await?.next;
            yield_now().await;
        }
        Ok(())
    }
}

impl<S: AnyStorage> TxnStore<S> {
    /// The safe point against which requests are checked.
    pub fn safe_point(&self) -> &SafePoint {
        self.ext.concurrency.safe_point()
    }

    /// Like [`check_history`](Self::check_history), by the safe point of the keyspace that the region of `ctx` is in.
    ///
    /// # Errors
    /// [`Error::Key`](crate::Error::Key) with the reason.
    pub fn check_history_in(&self, ctx: &Context, ts: u64) -> Result<()> {
        self.safe_point().check(ctx, Some(ts))
    }

    /// Removes one batch of garbage, from the encoded key `from` on. [`Swept::next`] is where to continue.
    ///
    /// # Errors
    /// Those of the storage. Earlier batches stay removed.
    pub async fn sweep(&self, ctx: &Context, from: &[u8], safe_point: u64) -> Result<Swept> {
        let region = self.storage.reader(ctx, ReadFrom::Leader).await?;
        let Some(range) = region.clamp(from, b"") else { return Ok(Swept::default()) };
        let mut swept =
            sweep(&region.reader, range, safe_point).map_err(|it| hooks::on_error(&self.storage, ctx, it))?;
        drop(region);
        let mut changes = std::mem::take(&mut swept.changes);
        if let Some(Modify::Delete { key, .. }) = changes.first() {
            changes.push(marker(key, safe_point));
            self.storage.write(ctx, changes, None).await?;
        }
        Ok(swept)
    }
}
