//! The raw API: a sorted map of byte strings with a TTL for each pair, over any [storage](crate::kv).
//!
//! Each family of commands has its own file. A command validates its input first, so a rejected request changes
//! nothing. For all commands:
//!
//! - The column family names `""` and `"default"` mean the raw data. Those of transactions are rejected.
//! - An expired pair is absent, whether or not the engine has dropped it yet.
//! - A key outside the region is a `KeyNotInRegion` error, but a scan's range is clamped to the region.

mod cas;
#[cfg(not(core_only))]
mod checksum;
mod clock;
mod copies;
mod delete;
mod get;
mod limits;
mod put;
mod quota;
#[cfg(not(core_only))]
mod response_limit;
mod scan;
mod swap;
pub mod value;
#[cfg(not(core_only))]
mod variants;

use std::sync::Arc;

use crate::kv::{AnyStorage, Scope};
use crate::{Cf, Error, Result};

#[cfg(not(without_compat))]
#[doc(no_inline)]
pub use crate::compat::raw::Room;
pub use cas::compare_and_swap;
#[cfg(not(core_only))]
pub use checksum::Checksum;
pub use clock::WallClock;
pub use limits::Limits;
pub use quota::{MemoryQuota, Unlimited};
#[cfg(not(core_only))]
pub use response_limit::ResponseLimit;
pub use scan::Scan;

/// A key and its value, as commands return them.
pub type Pair = (bytes::Bytes, bytes::Bytes);

/// The raw commands over a storage. Clones share everything.
#[derive(Clone)]
pub struct RawStore<S> {
    storage: S,
    limits: Limits,
    clock: Arc<dyn WallClock>,
    quota: Arc<dyn MemoryQuota>,
    // lab:begin FIELDS RawStore  hint="your own fields; their initial values go into the next FIELDS block"
    // lab:end
}

impl<S: AnyStorage> RawStore<S> {
    /// Creates the commands over `storage`. `clock` decides when pairs expire.
    pub fn new(storage: S, limits: Limits, clock: Arc<dyn WallClock>) -> Self {
        Self {
            storage,
            limits,
            clock,
            quota: Arc::new(quota::Unlimited),
            // lab:begin FIELDS RawStore::initial  hint="the initial values of your own fields"
            // lab:end
        }
    }

    /// Returns a handle whose multi-pair responses charge `quota` for each pair.
    pub fn with_quota(&self, quota: Arc<dyn MemoryQuota>) -> Self {
        Self { quota, ..self.clone() }
    }

    /// Returns a handle for a batch of requests that have all arrived; see [`Scope::Batch`].
    #[cfg(not(core_only))]
    pub fn for_batch(&self) -> Self {
        Self { storage: self.storage.scoped(Scope::Batch), ..self.clone() }
    }

    /// Returns a handle for one write with this id; see [`Scope::Write`].
    #[cfg(not(core_only))]
    pub fn for_write(&self, id: proto::extpb::WriteId) -> Self {
        Self { storage: self.storage.scoped(Scope::Write(id)), ..self.clone() }
    }

    /// The underlying storage.
    pub fn storage(&self) -> &S {
        &self.storage
    }

    /// The size limits of requests.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    fn now(&self) -> u64 {
        self.clock.unix_seconds()
    }
}

/// Maps the column family name of a raw request to [`Cf::Raw`], or rejects it.
pub fn raw_cf(name: &str) -> Result<Cf> {
    match name {
        "" | "default" => Ok(Cf::Raw),
        "lock" | "write" => Err(Error::TransactionalCf { name: name.to_owned() }),
        _ => Err(Error::UnknownCf { name: name.to_owned() }),
    }
}
