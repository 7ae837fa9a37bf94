//! A list of operations that an engine writes atomically.

use bytes::Bytes;

use crate::{Cf, Modify};

#[cfg(not(without_compat))]
#[doc(no_inline)]
pub use crate::compat::WriteOp;

/// Operations that become visible (and durable) together, in the order in which they were added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteBatch {
    ops: Vec<Modify>,
    size_bytes: usize,
}

impl WriteBatch {
    /// An empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty batch with room for `ops` operations.
    pub fn with_capacity(ops: usize) -> Self {
        Self { ops: Vec::with_capacity(ops), size_bytes: 0 }
    }

    /// Adds `key = value`.
    pub fn put(&mut self, cf: Cf, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.push(Modify::Put { cf, key: key.into(), value: value.into() });
    }

    /// Adds the removal of `key`.
    pub fn delete(&mut self, cf: Cf, key: impl Into<Bytes>) {
        self.push(Modify::Delete { cf, key: key.into() });
    }

    /// Adds the removal of `[start, end)`; an empty `end` means to the end of the column family.
    pub fn delete_range(&mut self, cf: Cf, start: impl Into<Bytes>, end: impl Into<Bytes>) {
        self.push(Modify::DeleteRange { cf, start: start.into(), end: end.into() });
    }

    /// Adds an operation.
    pub fn push(&mut self, op: Modify) {
        self.size_bytes += op.size_bytes();
        self.ops.push(op);
    }

    /// Number of operations.
    pub fn len(&self) -> usize {
        self.ops.len()
    }

    /// Whether there are no operations.
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// Bytes of all keys and values.
    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Appends the operations of `other`.
    pub fn append(&mut self, mut other: WriteBatch) {
        self.size_bytes += other.size_bytes;
        self.ops.append(&mut other.ops);
    }

    /// Marks the present end, for [`rollback_to`](Self::rollback_to).
    pub fn savepoint(&self) -> usize {
        self.ops.len()
    }

    /// Drops every operation that was added after `savepoint` was taken. A savepoint past the end drops nothing.
    pub fn rollback_to(&mut self, savepoint: usize) {
        for op in self.ops.drain(savepoint.min(self.ops.len())..) {
            self.size_bytes -= op.size_bytes();
        }
    }

    /// The operations in order.
    pub fn ops(&self) -> &[Modify] {
        &self.ops
    }

    /// The operations in order, by value.
    pub fn into_ops(self) -> Vec<Modify> {
        self.ops
    }

    /// Empties the batch and keeps its capacity.
    pub fn clear(&mut self) {
        self.ops.clear();
        self.size_bytes = 0;
    }
}

impl Extend<Modify> for WriteBatch {
    fn extend<I: IntoIterator<Item = Modify>>(&mut self, ops: I) {
        for op in ops {
            self.push(op);
        }
    }
}

impl FromIterator<Modify> for WriteBatch {
    fn from_iter<I: IntoIterator<Item = Modify>>(ops: I) -> Self {
        let mut batch = Self::new();
        batch.extend(ops);
        batch
    }
}
