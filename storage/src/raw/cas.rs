//! Compare-and-swap. The decision is a pure function of a reader and the request, so the standalone store and every
//! replica of a replicated one decide alike.

use bytes::Bytes;
use proto::kvrpcpb;

use super::{RawStore, raw_cf, value};
use crate::kv::AnyStorage;
use crate::{CasOutcome, CompareAndSwap, Modify, Reader, Result};

/// Decides `cas` on the current value in `reader`. Returns the outcome and, on success, the change to write. The caller
/// must prevent other writes to the key between this read and that write.
pub fn compare_and_swap(reader: &impl Reader, cas: CompareAndSwap) -> Result<(CasOutcome, Option<Modify>)> {
    let previous = match reader.get(cas.cf, &cas.key)? {
        Some(stored) => value::live(&stored, cas.now)?,
        None => None,
    };
    let succeeded = previous == cas.previous;
    let op = succeeded.then_some(Modify::Put { cf: cas.cf, key: cas.key, value: cas.value });
    Ok((CasOutcome { succeeded, previous }, op))
}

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
