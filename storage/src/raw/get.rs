//! The raw get.

use bytes::Bytes;
use proto::kvrpcpb;

use super::{RawStore, raw_cf, value};
use crate::kv::{AnyStorage, ReadFrom};
use crate::{Reader, RegionReader, Result};

#[allow(unused_imports, reason = "solutions from earlier handouts may use it")]
use super::Pair;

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

    /// Checks the size of `key`, and returns a reader of the request's region. Fails if the key is outside that region:
    /// the client's routing may be stale.
    pub(super) async fn reader_of(&self, ctx: &kvrpcpb::Context, key: &[u8]) -> Result<RegionReader<S::Reader>> {
        self.limits.check_key(key)?;
        let region = self.storage.reader(ctx, ReadFrom::Replica { ts: 0 }).await?;
        region.check_key(ctx, key)?;
        Ok(region)
    }
}
