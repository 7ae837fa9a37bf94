//! Multi-version concurrency control (MVCC): how transactional data is stored, and how a reader finds its version.
//!
//! | column family | key | value |
//! |---|---|---|
//! | `lock` | E(key) | [`Lock`]: an undecided transaction holds the key ([`LockRecord`]: or several do) |
//! | `write` | E(key), `commit_ts` | [`Write`]: a transaction committed, or was rolled back, on this key |
//! | `default` | E(key), `start_ts` | the value, if it is too long to be stored in those two records |
//!
//! E is the memcomparable encoding ([`crate::codec`]). Timestamps are stored inverted, so a key's newest version comes
//! first.
//!
//! The layout and the meaning of the records are TiKV's, after Percolator (Peng and Dabek, "Large-scale Incremental
//! Processing Using Distributed Transactions and Notifications", OSDI 2010). The encoding of the records is our own:
//! protobuf, so that fields can be added.
//!
//! This module never writes: [`MvccTxn`] collects changes, and a command of [`crate::txn`] passes them to the storage.

mod key;
mod lock_cursor;
mod lock_record;
mod long_values;
mod records;
mod scan_limit;
mod scanner;
mod transaction;
mod version_cursor;
mod view;

#[cfg(not(without_compat))]
#[doc(no_inline)]
pub use crate::compat::mvcc::{Sight, Swept, sweep, within};
pub use key::{Key, split_versioned};
pub use kv_types::timestamp::{physical, timestamp};
pub use lock_record::LockRecord;
pub use records::{Lock, LockKind, LockRecords, SHORT_VALUE, Write, WriteKind};
pub use scan_limit::with_scan_limit;
pub use scanner::{Row, Scanner};
pub use transaction::{MvccTxn, place_value};
pub use view::{LockCheck, View};
#[cfg(not(core_only))]
pub(crate) use {records::StoredWrite, scan_limit::count_record};
