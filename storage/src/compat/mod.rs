//! The names and traits of earlier releases, re-exported at their released paths. New code needs none of them.
//!
//! A trait that has changed has three forms, linked by blanket implementations:
//!
//! ```text
//! KvStorage  -> Storage -> AnyStorage
//! TxnCommand -> Command -> AnyCommand
//! ```
//!
//! The first link lets released code use our types, and the second lets our code use released types. Two traits cannot
//! do both, because their implementations would overlap. Our types pass the released trait through its hidden
//! `compat_*` items, without a conversion. Without this module, the third trait is an alias of the first.

#![allow(deprecated)]

mod chore;
pub mod command;
pub mod storage;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use proto::kvrpcpb::Context;

pub use self::storage::{Held, Storage};
// A re-export, because `use WriteOp::*` does not compile with a type alias.
pub use crate::Modify as WriteOp;
use crate::Result;
use crate::mvcc::{Lock, LockCheck, View};
use crate::raw::{MemoryQuota, RawStore};
use crate::txn::{TxnResponse, TxnStore};

/// Now [`crate::kv`].
pub mod storage_module {
    pub use super::{Held, Storage};
    pub use crate::RegionReader;
}

/// Now [`crate::ext::keyspace`].
pub mod keyspace {
    pub use super::chore::carry_out;
    pub use crate::ext::keyspace::{Access, RawCursor, RawKeys, RawReader, confine, intercept, retain_regions_of, run};
}

/// Earlier names in [`crate::raw`].
pub mod raw {
    pub use crate::raw::MemoryQuota as Room;
}

/// Earlier names in [`crate::mvcc`].
pub mod mvcc {
    pub use crate::ext::gc::{Swept, sweep};
    pub use crate::mvcc::{LockCheck as Sight, with_scan_limit as within};
}

/// Earlier names in [`crate::txn`].
pub mod txn {
    pub use super::chore::Chore;
    pub use super::command::{Command, Input};
    pub use crate::ext::async_commit::{self as concurrency, Timestamps};
    pub use crate::ext::{gc, in_memory_locks, lock_wait::wait_graph, orphans, stale_read as stale};
    pub use crate::txn::{TxnResponse as Answer, latches::LatchGuard as Latched};

    /// Now [`crate::ext::lock_wait`].
    pub mod lock_waits {
        pub use crate::compat::command::Patience;
        pub use crate::ext::lock_wait::{LockWaits, OnChange, Sleep, Timer};
    }
}

impl View {
    #[deprecated(note = "use `check_lock`")]
    pub fn look(&self, user_key: &[u8], lock: &Lock) -> LockCheck {
        self.check_lock(user_key, lock)
    }
}

impl<S: Storage> RawStore<S> {
    #[deprecated(note = "use `with_quota`")]
    pub fn with_room(&self, room: Arc<dyn MemoryQuota>) -> Self {
        self.with_quota(room)
    }

    #[deprecated(note = "use `for_batch`")]
    pub fn together(&self) -> Self {
        self.for_batch()
    }
}

impl<S: Storage> TxnStore<S> {
    #[deprecated(note = "use `respond`")]
    pub fn answer<A: TxnResponse>(&self, ctx: &Context, ran: Result<A>) -> A {
        self.respond(ctx, ran)
    }

    #[deprecated(note = "use `wait_for_commits`")]
    pub async fn settle_region(&self, region_id: u64, ts: u64) {
        self.wait_for_commits(region_id, ts).await;
    }
}
