//! The flashback command: a thin wrapper around [`client::Maintenance`].

use bytes::Bytes;

use super::{Ctl, Result, range};

impl Ctl {
    /// Takes `[start, end)` ("" = unbounded) back to what it was at the timestamp `version`. Returns the timestamp from which on it is so.
    ///
    /// # Errors
    /// See [`Ctl::get`]. Some regions may be closed then.
    pub async fn txn_flashback(&self, version: u64, start: Bytes, end: Bytes) -> Result<u64> {
        Ok(self.client().await?.maintenance().flashback(range(start, end), version).await?)
    }
}
