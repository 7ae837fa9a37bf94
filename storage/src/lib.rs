//! The storage layer of one node: the engines, the interface that replicated and standalone stores share, and the
//! commands of the raw and transactional APIs.
//!
//! The layers, lowest first:
//!
//! - [`engine`]: column families, atomic write batches, snapshots and cursors, with explicit durability for each write.
//!   `RocksEngine` is the production engine (feature `rocksdb`). [`MemEngine`] is the simulator's engine, which also
//!   models the writes that a crash loses.
//! - [`kv`]: the interface that commands run on. A replicated store sends writes through the Raft log;
//!   [`Standalone`] (project 1) writes directly to an engine.
//! - [`raw`]: the raw key-value commands, over any storage.
//! - [`mvcc`]: the encoding of multi-version data in an engine.
//! - [`txn`]: the transactional commands (Percolator's two-phase commit), over any storage.
//! - [`ext`]: the features that the course does not teach, such as keyspaces, async commit and GC.
//!
//! The crate never reads a clock, sleeps or draws unseeded random numbers. Time comes in through [`raw::WallClock`] or
//! a parameter, so the simulator can replay every step.

pub mod boundary;
pub mod cf;
pub mod codec;
#[cfg(not(without_compat))]
pub mod compat;
pub mod disk_latency;
pub mod engine;
pub mod error;
pub mod ext;
mod features;
pub mod hex;
pub mod kv;
pub mod modify;
pub mod mvcc;
pub mod raw;
pub mod space;
pub mod standalone;
pub mod text;
pub mod txn;

pub use cf::Cf;
pub use engine::batch::WriteBatch;
pub use engine::mem::{MemEngine, MemFaults};
#[cfg(feature = "rocksdb")]
pub use engine::rocks::{RocksEngine, RocksOptions};
pub use engine::tables::TableWriter;
pub use engine::{Cursor, Durability, Engine, Reader};
pub use error::{Error, Result};
pub use features::Features;
pub use kv::RegionReader;
pub use modify::{CasOutcome, CompareAndSwap, Modify};
pub use standalone::Standalone;

#[cfg(not(without_compat))]
#[doc(no_inline)]
#[allow(deprecated)]
pub use crate::compat::{Held, Storage, WriteOp, keyspace, storage_module as storage};
