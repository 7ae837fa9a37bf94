//! Released methods of [`Ctl`] that the tool no longer calls.

use std::time::Duration;

use bytes::Bytes;
use client::Collection;
use storage::Storage;

use crate::ctl::{Ctl, Result};
use crate::maintenance::range;
use crate::service::TikvService;

/// The result of advancing the safe point.
#[deprecated(note = "use `client::Collection`")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Collected {
    /// The new safe point.
    pub safe_point: u64,
    /// The number of locks that were resolved.
    pub locks: usize,
}

impl Ctl {
    /// [`Ctl::advance_safe_point`], without the service that held the safe point back.
    #[deprecated(note = "use `advance_safe_point`")]
    pub async fn collect_garbage(&self, keep: Duration, pause: Duration) -> Result<Collected> {
        let Collection { safe_point, locks, .. } = self.advance_safe_point(keep, pause).await?;
        Ok(Collected { safe_point, locks })
    }

    /// Removes everything in `[start, end)` ("" = unbounded), old versions and locks as well.
    ///
    /// # Errors
    /// See [`Ctl::get`]; what was removed before stays removed.
    #[deprecated(note = "use `client::Maintenance::destroy_range`")]
    pub async fn txn_delete_range(&self, start: Bytes, end: Bytes) -> Result<()> {
        Ok(self.client().await?.maintenance().destroy_range(range(start, end)).await?)
    }

    /// Resolves the locks of all transactions that began up to `ts`, rolling back those that still run. Returns the
    /// number of locks. Every region is woken, with a `pause` before the next one.
    ///
    /// # Errors
    /// See [`Ctl::get`]. The call can be repeated.
    #[deprecated(note = "use `client::Maintenance::resolve_locks`")]
    pub async fn end_transactions(&self, ts: u64, pause: Duration) -> Result<usize> {
        Ok(self.maintenance(pause).await?.resolve_locks(.., ts, pause).await?)
    }
}

impl<S: Storage> TikvService<S> {
    /// [`with_client`](Self::with_client), with the client of `cluster`.
    #[deprecated(note = "use `with_client`")]
    pub fn in_cluster(self, cluster: Ctl) -> Self {
        self.with_client(cluster.client)
    }
}
