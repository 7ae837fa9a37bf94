//! A reader's view of MVCC data, which decides whether a lock blocks the reader.
//!
//! Invariant: under snapshot isolation, a reader never passes a lock that can still become a version at or before its
//! timestamp.

use std::collections::BTreeSet;

use proto::kvrpcpb::{Context, IsolationLevel};

use super::{Lock, LockKind};

/// A reader's timestamp and isolation level, and the transaction outcomes that its client knows.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// The reader sees what was committed up to this timestamp.
    pub ts: u64,
    /// Locks are ignored: the isolation level is read committed, or this is a stale read, for which all earlier locks
    /// are resolved (see `ext/stale_read.rs`).
    ignores_locks: bool,
    /// The isolation level is `RCCheckTS`: anything newer than `ts` is a write conflict.
    pub(crate) rejects_newer: bool,
    /// The `start_ts` of transactions that were rolled back, or will commit after `ts`. Their locks do not matter.
    resolved: BTreeSet<u64>,
    /// The `start_ts` of transactions that committed at or before `ts`. Their values are read from their locks.
    committed: BTreeSet<u64>,
}

/// What a lock means for a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockCheck {
    /// The lock does not matter: the committed versions decide.
    Clear,
    /// The lock's transaction is committed, and the lock holds the version to read.
    Committed,
    /// The transaction may commit at or before the reader's timestamp. The client must resolve the lock first.
    Blocked,
}

impl View {
    /// Creates the view of a reader that knows no transaction's outcome.
    pub fn new(ts: u64) -> Self {
        Self { ts, ..Self::default() }
    }

    /// Creates the view of a request that reads at `ts`.
    pub fn of(ctx: &Context, ts: u64) -> Self {
        Self {
            ts,
            ignores_locks: ctx.stale_read || ctx.isolation_level == IsolationLevel::Rc as i32,
            rejects_newer: ctx.isolation_level == IsolationLevel::RcCheckTs as i32,
            resolved: ctx.resolved_locks.iter().copied().collect(),
            committed: ctx.committed_locks.iter().copied().collect(),
        }
    }

    /// Returns the view for a reader that must not read values from locks.
    pub(crate) fn without_committed_locks(self) -> Self {
        Self { committed: BTreeSet::new(), ..self }
    }

    /// Whether the reader knows the outcome of this transaction.
    pub(crate) fn knows(&self, start_ts: u64) -> bool {
        self.resolved.contains(&start_ts) || self.committed.contains(&start_ts)
    }

    /// Decides what `lock` on `user_key` means for this reader.
    pub fn check_lock(&self, user_key: &[u8], lock: &Lock) -> LockCheck {
        if self.ts == u64::MAX && lock.use_async_commit {
            // With async commit, no single lock proves that its transaction is uncommitted, so the exception for
            // `u64::MAX` does not apply.
            return Self { ts: u64::MAX - 1, ..self.clone() }.check_lock(user_key, lock);
        }
        // lab:begin 4B view::check_lock was=view::look  hint="Blocked if the lock may still become a version at or before self.ts, and otherwise Clear; with the addition, Committed if the client knows that it has become one; with the addition, Clear wherever the reader may pass the lock"
        if self.ignores_locks
            || lock.start_ts > self.ts
            || matches!(lock.kind(), LockKind::Lock | LockKind::Pessimistic)
        {
            return LockCheck::Clear;
        }
        if self.committed.contains(&lock.start_ts) {
            return LockCheck::Committed;
        }
        // A transaction that must commit after the reader's timestamp is invisible. A read of the latest commit may
        // also pass a locked primary, which proves that its transaction has not committed yet.
        let later = lock.min_commit_ts > self.ts || (self.ts == u64::MAX && lock.primary == user_key);
        if later || self.resolved.contains(&lock.start_ts) { LockCheck::Clear } else { LockCheck::Blocked }
        // lab:end
    }
}

#[cfg(test)]
mod tests;
