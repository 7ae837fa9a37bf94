//! One file a command, all in the same shape: the request of the protocol is the command, and executing it is a function of a snapshot.
//!
//! | file | requests | |
//! |---|---|---|
//! | `get.rs` | `Get`, `BatchGet` | reads single keys |
//! | `scan.rs` | `Scan` | reads a range, either way |
//! | `prewrite.rs` | `Prewrite` | phase one: locks and values |
//! | `async_commit.rs` | | what a prewrite's answer may promise |
//! | `flush.rs` | `Flush`, `BufferBatchGet` | phase one of a pipelined transaction |
//! | `commit.rs` | `Commit` | phase two: versions |
//! | `rollback.rs` | `BatchRollback`, `Cleanup` | ends a transaction that is not committed |
//! | `check_txn_status.rs` | `CheckTxnStatus` | what has become of a transaction, asked at its primary key |
//! | `check_secondary_locks.rs` | `CheckSecondaryLocks` | the same, asked at its other keys |
//! | `heart_beat.rs` | `TxnHeartBeat` | a transaction that lives on |
//! | `pessimistic_lock.rs` | `PessimisticLock`, `PessimisticRollback` | locks before there is anything to write |
//! | `scan_lock.rs` | `ScanLock` | finds what transactions have left |
//! | `resolve_lock.rs` | `ResolveLock` | removes that |
//! | `delete_range.rs` | `DeleteRange` | removes all versions of a range, whoever may be reading them |
//! | `mvcc_info.rs` | `MvccGetByKey`, `MvccGetByStartTs` | all that is stored for a key |

mod async_commit;
mod check_secondary_locks;
mod check_txn_status;
mod commit;
mod delete_range;
mod flush;
mod get;
mod heart_beat;
mod mvcc_info;
mod pessimistic_lock;
mod prewrite;
mod resolve_lock;
mod rollback;
mod scan;
mod scan_lock;

pub use get::read_key;
pub(super) use scan_lock::visit_locks;
