//! The raw delete. Deleting a missing key succeeds.

use bytes::Bytes;
use proto::kvrpcpb;

use super::{RawStore, raw_cf};
use crate::kv::AnyStorage;
use crate::{Modify, Result};

#[allow(unused_imports, reason = "solutions from earlier handouts may use it")]
use super::limits::check_range;

impl<S: AnyStorage> RawStore<S> {
    /// Removes `key`.
    pub async fn delete(&self, ctx: &kvrpcpb::Context, cf: &str, key: Bytes) -> Result<()> {
        // lab:begin 1 raw::delete  hint="the key is absent afterwards, whether or not it existed; an invalid column family or key is an error and changes nothing"
        let cf = raw_cf(cf)?;
        self.limits.check_key(&key)?;
        self.storage.write(ctx, vec![Modify::Delete { cf, key }], None).await
        // lab:end
    }
}
