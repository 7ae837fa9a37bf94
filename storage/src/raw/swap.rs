//! The raw compare-and-swap command. The storage decides it, with [`super::compare_and_swap`].

use bytes::Bytes;
use proto::kvrpcpb;

use super::{RawStore, raw_cf, value};
use crate::kv::AnyStorage;
use crate::{CasOutcome, CompareAndSwap, Result};

impl<S: AnyStorage> RawStore<S> {
    /// Sets `key` to `value` if its current value is `previous`, where `None` means absent. The value expires after
    /// `ttl` seconds, or never if that is 0.
    pub async fn compare_and_swap(
        &self,
        ctx: &kvrpcpb::Context,
        cf: &str,
        key: Bytes,
        value: Bytes,
        previous: Option<Bytes>,
        ttl: u64,
    ) -> Result<CasOutcome> {
        let cf = raw_cf(cf)?;
        self.limits.check_key(&key)?;
        self.limits.check_value(&value)?;
        let now = self.now();
        let value = value::encode(&value, value::expiry(now, ttl));
        self.storage.compare_and_swap(ctx, CompareAndSwap { cf, key, value, previous, now }).await
    }
}
