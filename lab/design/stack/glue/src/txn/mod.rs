//! Runs transactions on the store.
//!
//! A shard's server reads its engine without waiting, and writes atomic batches. The store offers neither: every request
//! takes time, and writes one key. So each shard's `engine` is a map in the gateway's memory, made durable by a `journal`
//! in the store. `shards` connects the student's transactions to their servers.

pub mod engine;
mod journal;
mod shards;

use std::rc::Rc;

use txn_interface::host::Task;
use txn_interface::{Bytes, KeyRange, Outcome, Timestamp};

pub use journal::CORRUPT_JOURNAL;
pub use shards::start;

/// The transaction layer: the student's or the given one.
pub trait Transactions {
    fn begin(self: Rc<Self>) -> Task<'static, (Timestamp, Box<dyn Session>)>;
    fn collect_garbage(self: Rc<Self>) -> Task<'static, ()>;
}

/// One open transaction of either layer.
pub trait Session {
    fn get(&mut self, key: Bytes) -> Task<'_, Option<Bytes>>;
    fn scan(&mut self, range: KeyRange, limit: usize) -> Task<'_, Vec<(Bytes, Bytes)>>;
    /// Without a value, a delete.
    fn write(&mut self, key: Bytes, value: Option<Bytes>);
    fn commit(self: Box<Self>) -> Task<'static, Outcome>;
}
