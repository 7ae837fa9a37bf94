//! The ungraded tests of `storage`, in one program, because linking takes longer than running most of them.

// Fixtures. The graded tests share those in `support`.
mod leaders;
#[path = "../support/mod.rs"]
mod support;
#[path = "../support/txn_fixture.rs"]
mod txn_fixture;

mod async_commit;
mod codec;
mod custom_commands;
#[cfg(feature = "rocksdb")]
mod damaged_tables;
mod engine_conformance;
mod flashback;
mod garbage;
mod in_memory_locks;
mod keyspaces;
mod lock_waits;
mod max_ts;
mod mem_crash;
mod pipelined;
#[cfg(feature = "rocksdb")]
mod power_failure;
mod raw_commands;
#[cfg(feature = "rocksdb")]
mod rocks_engine;
mod shared_locks;
mod stale_reads;
mod tables;
mod txn_commands;
mod txn_fields;
mod txn_interleavings;
#[cfg(test)] // Handouts omit the model, and can drop only a conditional module.
mod txn_model;
mod txn_status;
mod txn_untrusted_input;
mod write_batch;
