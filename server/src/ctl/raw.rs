//! The commands of the raw API: thin wrappers around [`client::RawClient`].

use bytes::Bytes;
use futures_util::TryStreamExt;
use proto::kvrpcpb::KvPair;

use super::{Ctl, Error, Result, escape, first_pairs, range};

impl Ctl {
    /// The value of `key`.
    ///
    /// # Errors
    /// As all commands on keys: the scheduler, a refusal, or nobody who can serve the key.
    pub async fn get(&self, key: Bytes) -> Result<Option<Bytes>> {
        Ok(self.client().await?.raw().get(key).await?)
    }

    /// Sets `key`; it expires after `ttl` seconds, or never if that is 0.
    ///
    /// # Errors
    /// See [`Ctl::get`].
    pub async fn put(&self, key: Bytes, value: Bytes, ttl: u64) -> Result<()> {
        self.client().await?.raw().put_with_ttl(key, value, ttl).await.map_err(Error::of_write)
    }

    /// Removes `key`.
    ///
    /// # Errors
    /// See [`Ctl::get`].
    pub async fn delete(&self, key: Bytes) -> Result<()> {
        self.client().await?.raw().delete(key).await.map_err(Error::of_write)
    }

    /// Up to `limit` pairs of `[start, end)` ("" = unbounded), region by region.
    ///
    /// # Errors
    /// See [`Ctl::get`].
    pub async fn scan(&self, start: Bytes, end: Bytes, limit: u32, key_only: bool) -> Result<Vec<KvPair>> {
        if !end.is_empty() && start > end {
            let (start, end) = (escape(&start), escape(&end));
            return Err(Error::Setting(format!("the range is reversed: its start `{start}` is after its end `{end}`")));
        }
        let (raw, range) = (self.client().await?.raw(), range(start, end));
        match key_only {
            true => first_pairs(raw.scan_keys(range).map_ok(|key| (key, Bytes::new())), limit).await,
            false => first_pairs(raw.scan(range), limit).await,
        }
    }
}
