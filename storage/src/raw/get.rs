//! Raw point reads: get, batch get, and a key's remaining TTL.

use bytes::Bytes;
use proto::kvrpcpb;

use super::{Pair, RawStore, raw_cf, value};
use crate::kv::{AnyStorage, ReadFrom};
use crate::{Reader, RegionReader, Result};

impl<S: AnyStorage> RawStore<S> {
    /// Returns the value of `key`, or `None` if it is missing or has expired.
    pub async fn get(&self, ctx: &kvrpcpb::Context, cf: &str, key: &[u8]) -> Result<Option<Bytes>> {
        // lab:begin 1 raw::get  hint="the value as the client wrote it, or None if it is missing or expired; an invalid column family or key is an error"
        let cf = raw_cf(cf)?;
        let region = self.reader_of(ctx, key).await?;
        match region.reader.get(cf, key)? {
            Some(stored) => value::live(&stored, self.now()),
            None => Ok(None),
        }
        // lab:end
    }

    /// Returns the pairs of those `keys` that have a value, in request order.
    pub async fn batch_get(&self, ctx: &kvrpcpb::Context, cf: &str, keys: &[Bytes]) -> Result<Vec<Pair>> {
        let cf = raw_cf(cf)?;
        keys.iter().try_for_each(|key| self.limits.check_key(key))?;
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let region = self.storage.reader(ctx, ReadFrom::Replica { ts: 0 }).await?;
        keys.iter().try_for_each(|key| region.check_key(ctx, key))?;
        let now = self.now();
        let mut pairs = Vec::with_capacity(keys.len());
        for key in keys {
            let Some(stored) = region.reader.get(cf, key)? else { continue };
            if let Some(value) = value::live(&stored, now)? {
                self.quota.take(key.len() + value.len())?;
                pairs.push((key.clone(), value));
            }
        }
        Ok(pairs)
    }

    /// Seconds until `key` expires: `Some(0)` if it never does, `None` if it is absent.
    pub async fn get_key_ttl(&self, ctx: &kvrpcpb::Context, cf: &str, key: &[u8]) -> Result<Option<u64>> {
        let cf = raw_cf(cf)?;
        let region = self.reader_of(ctx, key).await?;
        let Some(stored) = region.reader.get(cf, key)? else { return Ok(None) };
        let (_, expiry) = value::decode(&stored)?;
        let now = self.now();
        match expiry {
            value::NEVER => Ok(Some(0)),
            _ if value::is_expired(expiry, now) => Ok(None),
            _ => Ok(Some(expiry - now)),
        }
    }

    /// Checks the size of `key`, and returns a reader of the request's region. Fails if the key is outside that region:
    /// the client's routing may be stale.
    async fn reader_of(&self, ctx: &kvrpcpb::Context, key: &[u8]) -> Result<RegionReader<S::Reader>> {
        self.limits.check_key(key)?;
        let region = self.storage.reader(ctx, ReadFrom::Replica { ts: 0 }).await?;
        region.check_key(ctx, key)?;
        Ok(region)
    }
}
