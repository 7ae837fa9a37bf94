//! The raw put, with an optional TTL.

use bytes::Bytes;
use proto::kvrpcpb;

use super::{RawStore, raw_cf, value};
use crate::kv::AnyStorage;
use crate::{Modify, Result};

#[allow(unused_imports, reason = "solutions from earlier handouts may use them")]
use {super::Pair, crate::Error};

impl<S: AnyStorage> RawStore<S> {
    /// Sets `key` to `value`; it expires after `ttl` seconds, or never if that is 0.
    pub async fn put(&self, ctx: &kvrpcpb::Context, cf: &str, key: Bytes, value: Bytes, ttl: u64) -> Result<()> {
        // lab:begin 1 raw::put  hint="the value is stored with its expiry time; an invalid column family, or a key or value above self.limits, is an error and changes nothing"
        let cf = raw_cf(cf)?;
        self.limits.check_key(&key)?;
        self.limits.check_value(&value)?;
        let value = value::encode(&value, value::expiry(self.now(), ttl));
        self.storage.write(ctx, vec![Modify::Put { cf, key, value }], None).await
        // lab:end
    }
}
