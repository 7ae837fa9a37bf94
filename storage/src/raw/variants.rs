//! The raw commands that are not exercises: batches, range deletion, and a key's remaining TTL.
//!
//! They resemble the exercises of project 1, so read this file only after you have written those.

use bytes::Bytes;
use proto::kvrpcpb;

use super::limits::check_range;
use super::scan::scan_region;
use super::{Pair, RawStore, Scan, raw_cf, value};
use crate::kv::{AnyStorage, ReadFrom};
use crate::{Error, Modify, Reader, Result};

impl<S: AnyStorage> RawStore<S> {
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

    /// Writes all `pairs` atomically; for a repeated key the last value wins. `ttls` is empty (no pair expires), or has
    /// one TTL for all pairs, or one for each.
    pub async fn batch_put(&self, ctx: &kvrpcpb::Context, cf: &str, pairs: Vec<Pair>, ttls: &[u64]) -> Result<()> {
        let cf = raw_cf(cf)?;
        for (key, value) in &pairs {
            self.limits.check_key(key)?;
            self.limits.check_value(value)?;
        }
        if pairs.is_empty() {
            return Ok(());
        }
        let now = self.now();
        let expiry_of = |index: usize| match ttls {
            [] => Ok(value::NEVER),
            [ttl] => Ok(value::expiry(now, *ttl)),
            ttls if ttls.len() == pairs.len() => Ok(value::expiry(now, ttls[index])),
            ttls => Err(Error::TtlCount { ttls: ttls.len(), pairs: pairs.len() }),
        };
        let modifies = pairs
            .iter()
            .enumerate()
            .map(|(index, (key, value))| {
                Ok(Modify::Put { cf, key: key.clone(), value: value::encode(value, expiry_of(index)?) })
            })
            .collect::<Result<Vec<_>>>()?;
        self.storage.write(ctx, modifies, None).await
    }

    /// Removes all `keys` in one atomic write.
    pub async fn batch_delete(&self, ctx: &kvrpcpb::Context, cf: &str, keys: Vec<Bytes>) -> Result<()> {
        let cf = raw_cf(cf)?;
        keys.iter().try_for_each(|key| self.limits.check_key(key))?;
        if keys.is_empty() {
            return Ok(());
        }
        self.storage.write(ctx, keys.into_iter().map(|key| Modify::Delete { cf, key }).collect(), None).await
    }

    /// Removes every key in `[start, end)`; an empty `end` means unbounded. Clients split the range by region, and the
    /// storage rejects one that leaves its region. Equal bounds remove nothing, and a reversed range is an error.
    pub async fn delete_range(&self, ctx: &kvrpcpb::Context, cf: &str, start: Bytes, end: Bytes) -> Result<()> {
        let cf = raw_cf(cf)?;
        check_range(&start, &end)?;
        if !end.is_empty() && start == end {
            return Ok(());
        }
        self.storage.write(ctx, vec![Modify::DeleteRange { cf, start, end }], None).await
    }

    /// Runs several scans on one snapshot, each with its own limit, and concatenates their results.
    pub async fn batch_scan(&self, ctx: &kvrpcpb::Context, cf: &str, scans: &[Scan]) -> Result<Vec<Pair>> {
        let cf = raw_cf(cf)?;
        scans.iter().try_for_each(|scan| self.check_scan(scan))?;
        if scans.iter().all(|scan| scan.limit == 0) {
            return Ok(Vec::new());
        }
        let region = self.storage.reader(ctx, ReadFrom::Leader).await?;
        let now = self.now();
        let mut pairs = Vec::new();
        for scan in scans {
            pairs.append(&mut scan_region(&region, cf, scan, now, &*self.quota)?);
        }
        Ok(pairs)
    }
}
