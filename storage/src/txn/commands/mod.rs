//! The commands of two-phase commit. Each request of the protocol implements
//! [`TxnCommand`](super::command::TxnCommand).
//!
//! | file | requests | purpose |
//! |---|---|---|
//! | `get.rs` | `Get`, `BatchGet` | point reads |
//! | `scan.rs` | `Scan` | range reads, in either direction |
//! | `prewrite.rs` | `Prewrite` | phase one: locks and values |
//! | `commit.rs` | `Commit` | phase two: write records |
//! | `rollback.rs` | `BatchRollback` | aborts a transaction |
//! | `cleanup.rs` | `Cleanup` | aborts it on one key, or reports its commit |
//! | `check_txn_status.rs` | `CheckTxnStatus` | reads or decides a transaction's outcome at its primary |
//! | `heart_beat.rs` | `TxnHeartBeat` | extends the TTL of the primary lock |
//! | `pessimistic_lock.rs` | `PessimisticLock`, `PessimisticRollback` | locks keys before the prewrite |
//! | `scan_lock.rs` | `ScanLock` | lists the locks of old transactions |
//! | `resolve_lock.rs` | `ResolveLock` | commits or rolls back remaining locks |

mod check_txn_status;
mod cleanup;
mod commit;
mod get;
#[cfg(not(core_only))]
mod heart_beat;
mod pessimistic_lock;
mod prewrite;
mod resolve_lock;
mod rollback;
mod scan;
mod scan_lock;

pub(crate) use check_txn_status::own_lock;
pub use get::read_key;
pub(crate) use pessimistic_lock::is_forced;
pub(crate) use prewrite::prewrite_all;
pub(crate) use scan_lock::visit_locks;
