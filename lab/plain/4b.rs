//! The chapter's specification, without the solution's shortcuts: it checks for a conflict wherever it holds no lock.

// lab:begin 4B view::check_lock  hint="a lock that is not younger than the reader stops it, unless the client knows better"
let changes_the_key = lock.kind() == LockKind::Put || lock.kind() == LockKind::Delete;
if !changes_the_key || lock.start_ts > self.ts || self.ignores_locks || self.resolved.contains(&lock.start_ts) {
    return LockCheck::Clear;
}
if self.committed.contains(&lock.start_ts) {
    return LockCheck::Committed;
}
let is_undecided_primary = self.ts == u64::MAX && lock.primary == user_key;
if is_undecided_primary || lock.min_commit_ts > self.ts {
    return LockCheck::Clear;
}
LockCheck::Blocked
// lab:end

// lab:begin 4B prewrite::prewrite  hint="the key's lock first; without one, always a conflict check"
let expects_lock = action == PessimisticAction::DoPessimisticCheck;
let own = txn.lock(&key)?;
if let Some(lock) = &own {
    if lock.start_ts != txn.start_ts() {
        if expects_lock {
            return Err(key_error::lock_lost(txn.start_ts(), mutation.key));
        }
        return Err(key_error::locked(lock.info(mutation.key)));
    }
    if !lock.is_pessimistic() {
        return Ok(());
    }
} else if expects_lock {
    check_lost_lock(txn, request, &key, &mutation.key)?;
} else {
    check_conflict(txn, request, &key, &mutation.key)?;
}
check_data(txn, request, &key, &mutation)?;
put_lock_and_value(txn, request, &key, mutation, own)
// lab:end

// lab:begin 4B prewrite::check_conflict  hint="whatever was written since the transaction began is a conflict"
match txn.newest_write(key)? {
    Some((commit_ts, write)) if commit_ts >= txn.start_ts() => {
        let is_own = write.start_ts == txn.start_ts();
        if commit_ts == txn.start_ts() && !is_own && !write.overlapped_rollback {
            return Ok(());
        }
        let reason = if is_own { Reason::SelfRolledBack } else { Reason::Optimistic };
        let primary = request.primary_lock.clone();
        Err(key_error::conflict(txn.start_ts(), user_key.clone(), primary, (commit_ts, &write), reason))
    }
    _ => Ok(()),
}
// lab:end
