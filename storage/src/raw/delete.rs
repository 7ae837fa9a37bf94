//! Raw deletes: delete, batch delete and delete range. Deleting a missing key succeeds.

use bytes::Bytes;
use proto::kvrpcpb;

use super::limits::check_range;
use super::{RawStore, raw_cf};
use crate::kv::AnyStorage;
use crate::{Modify, Result};

impl<S: AnyStorage> RawStore<S> {
    /// Removes `key`.
    pub async fn delete(&self, ctx: &kvrpcpb::Context, cf: &str, key: Bytes) -> Result<()> {
        // lab:begin 1 raw::delete  hint="the key is absent afterwards, whether or not it existed; an invalid column family or key is an error and changes nothing"
        let cf = raw_cf(cf)?;
        self.limits.check_key(&key)?;
        self.storage.write(ctx, vec![Modify::Delete { cf, key }], None).await
        // lab:end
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
}
