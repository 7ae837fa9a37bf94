//! Many versions of every key: how transactions lie in the engine, and how a reader finds its version among them.
//!
//! | column family | key | value |
//! |---|---|---|
//! | `lock` | E(key) | [`Lock`]: a transaction has written the key and is not decided yet |
//! | `write` | E(key), commit timestamp | [`Write`]: a transaction was committed, or rolled back, at this key |
//! | `default` | E(key), start timestamp | the value, if it is too long to stand in the two records above |
//!
//! E is the memcomparable encoding ([`crate::codec`]). Timestamps are stored inverted, so that the newest version of a key comes first.
//!
//! The layout, and what the records mean, is that of TiKV, after Percolator (Peng and Dabek, "Large-scale Incremental Processing Using
//! Distributed Transactions and Notifications", OSDI 2010). The encoding of the records is our own: protobuf, so that fields can be added.
//!
//! Nothing here writes: [`MvccTxn`] collects changes, and a command of [`crate::txn`] hands them to the storage.

mod garbage;
mod key;
mod patience;
mod rc_check_ts;
mod records;
mod scanner;
mod transaction;
mod view;

pub use garbage::{Swept, sweep};
pub use key::{Key, split_versioned};
pub use kv_types::timestamp::{physical, timestamp};
pub use patience::within;
pub use records::{Lock, LockKind, LockRecords, SHORT_VALUE, Write, WriteKind};
pub use scanner::{Row, Scanner};
pub use transaction::{MvccTxn, place_value};
pub use view::{Sight, View};
