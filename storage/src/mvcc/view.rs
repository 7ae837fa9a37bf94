//! What a reader may see: its timestamp, and what it knows of transactions that are not decided at a key.

use std::collections::BTreeSet;

use proto::kvrpcpb::{Context, IsolationLevel};

use super::{Lock, LockKind};

/// See the module.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// The reader sees what was committed up to this timestamp.
    pub ts: u64,
    /// Locks are not looked at: isolation level "read committed", or those of earlier transactions are gone (see [`crate::txn::stale`]).
    ignores_locks: bool,
    /// The isolation level is `RCCheckTS`: anything newer than `ts` is a write conflict.
    pub(super) rejects_newer: bool,
    /// Transactions that were rolled back, or will be committed after `ts`: their locks do not matter.
    resolved: BTreeSet<u64>,
    /// Transactions that were committed up to `ts` and still have locks: their values are read from the locks.
    committed: BTreeSet<u64>,
}

/// What a lock means for a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sight {
    /// Nothing: the committed versions decide.
    Clear,
    /// The transaction is committed; this is the version to read.
    Committed,
    /// The transaction may be committed before the reader's timestamp. It has to be decided first.
    Blocked,
}

impl View {
    /// The view of a reader that knows of no transaction.
    pub fn new(ts: u64) -> Self {
        Self { ts, ..Self::default() }
    }

    /// The view of a request.
    pub fn of(ctx: &Context, ts: u64) -> Self {
        Self {
            ts,
            ignores_locks: ctx.stale_read || ctx.isolation_level == IsolationLevel::Rc as i32,
            rejects_newer: ctx.isolation_level == IsolationLevel::RcCheckTs as i32,
            resolved: ctx.resolved_locks.iter().copied().collect(),
            committed: ctx.committed_locks.iter().copied().collect(),
        }
    }

    /// The same view for a reader that reads no value from a lock.
    pub(crate) fn without_committed_locks(self) -> Self {
        Self { committed: BTreeSet::new(), ..self }
    }

    /// Whether the reader knows the outcome of this transaction.
    pub(super) fn knows(&self, start_ts: u64) -> bool {
        self.resolved.contains(&start_ts) || self.committed.contains(&start_ts)
    }

    /// What `lock` on `user_key` means for this reader.
    pub fn look(&self, user_key: &[u8], lock: &Lock) -> Sight {
        if self.ts == u64::MAX && lock.use_async_commit {
            // The transaction may be committed though its primary key is locked. So nobody gets past there, as in any other view.
            return Self { ts: u64::MAX - 1, ..self.clone() }.look(user_key, lock);
        }
        // lab:begin 4B view::look  hint="which locks can still become a version that this reader must see?"
        if self.ignores_locks
            || lock.start_ts > self.ts
            || matches!(lock.kind(), LockKind::Lock | LockKind::Pessimistic)
        {
            return Sight::Clear;
        }
        if self.committed.contains(&lock.start_ts) {
            return Sight::Committed;
        }
        // A transaction that must commit later than this reader reads has nothing for it. Who reads the newest version of a single key
        // takes what is committed: the open transaction, decided at this very key, is simply later.
        let later = lock.min_commit_ts > self.ts || (self.ts == u64::MAX && lock.primary == user_key);
        if later || self.resolved.contains(&lock.start_ts) { Sight::Clear } else { Sight::Blocked }
        // lab:end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lock_that_may_become_visible_is_in_the_way() {
        let lock = Lock { start_ts: 10, primary: "p".into(), ..Default::default() };
        let look = |view: &View, lock: &Lock| view.look(b"k", lock);
        assert_eq!(look(&View::new(9), &lock), Sight::Clear);
        assert_eq!(look(&View::new(10), &lock), Sight::Blocked);
        for kind in [LockKind::Lock, LockKind::Pessimistic] {
            assert_eq!(look(&View::new(20), &Lock { kind: kind as i32, ..lock.clone() }), Sight::Clear);
        }
        assert_eq!(look(&View::new(20), &Lock { min_commit_ts: 21, ..lock.clone() }), Sight::Clear);
        assert_eq!(look(&View::new(20), &Lock { min_commit_ts: 20, ..lock.clone() }), Sight::Blocked);
        let knows = |resolved, committed| View { resolved, committed, ..View::new(20) };
        assert_eq!(look(&knows([10].into(), [].into()), &lock), Sight::Clear);
        assert_eq!(look(&knows([].into(), [10].into()), &lock), Sight::Committed);
        let newest = View::new(u64::MAX);
        assert_eq!((newest.look(b"p", &lock), newest.look(b"k", &lock)), (Sight::Clear, Sight::Blocked));
        let committed = Lock { use_async_commit: true, ..lock };
        assert_eq!(newest.look(b"p", &committed), Sight::Blocked, "all its keys may be locked, and it committed");
    }
}
