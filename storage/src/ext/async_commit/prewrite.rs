//! Prewrites whose answer says when the transaction is committed: async commit and one-phase commit.
//!
//! - **Async commit**: the transaction is committed as soon as all its keys are locked, at the largest of their least commit timestamps. The
//!   primary key's lock names the other keys, so that whoever comes upon a lock can find out.
//! - **One-phase commit**: all keys are in one request, so the versions are written at once and there never are locks.
//!
//! Either falls back to two phases if the client's `max_commit_ts` would be exceeded, or the store cannot promise anything. Then both
//! timestamps in the answer are 0: the official Go client takes anything else for an error.

use std::collections::BTreeSet;

use proto::kvrpcpb::{PrewriteRequest, PrewriteResponse};

use crate::{
    Cf, Modify, Reader, Result,
    mvcc::{Key, Lock, MvccTxn},
    txn::{
        decide::{self, Fate},
        shared_locks,
    },
};

/// The least commit timestamp that the transaction accepts, if the client asks for a promise. A shared lock
/// gets none: two of its holders could be given the same commit timestamp.
pub(super) fn least_promise(request: &PrewriteRequest) -> Option<u64> {
    let newest = request.start_version.max(request.for_update_ts);
    let is_wanted = request.use_async_commit || request.try_one_pc;
    (is_wanted && !request.mutations.iter().any(shared_locks::is_shared))
        .then(|| request.min_commit_ts.max(newest.saturating_add(1)))
}

/// The request as it can be granted with this promise.
pub(super) fn grant(request: PrewriteRequest, promise: Option<u64>) -> PrewriteRequest {
    let Some(ts) = promise else {
        return PrewriteRequest { use_async_commit: false, try_one_pc: false, ..request };
    };
    // A client that asks for both takes two phases if it does not get one.
    PrewriteRequest { use_async_commit: request.use_async_commit && !request.try_one_pc, min_commit_ts: ts, ..request }
}

/// What to answer, and to write, when `txn` has locked all keys of a granted request; `None` if the client has to commit in two phases.
/// `before` are locks that an earlier copy of the request has left. `least` is the client's own [`least_promise`].
pub(super) fn promise<R: Reader>(
    request: &PrewriteRequest,
    txn: MvccTxn<'_, R>,
    before: &[Lock],
    least: u64,
) -> Result<Option<(PrewriteResponse, Vec<Modify>)>> {
    let mut locks = Vec::new();
    for change in txn.changes() {
        if let Modify::Put { cf: Cf::Lock, key, value } = change {
            locks.push((Key::from_encoded(key), Lock::parse(value)?));
        }
    }
    let exceeds = |ts| request.max_commit_ts != 0 && ts > request.max_commit_ts;
    let newest = locks.iter().map(|(_, lock)| lock.min_commit_ts).max();
    if newest.is_some_and(exceeds) {
        return Ok(None);
    }
    if !request.try_one_pc {
        let in_two_phases = before.iter().any(|lock| !lock.use_async_commit);
        let all = before.iter().map(|lock| lock.min_commit_ts).chain(newest);
        // The client commits at the largest response, and recovery at the largest lock. A request that leaves no lock
        // (`CheckNotExists`) must therefore not raise the commit timestamp.
        let min_commit_ts = if in_two_phases { 0 } else { all.max().unwrap_or(least) };
        return Ok(Some((PrewriteResponse { min_commit_ts, ..Default::default() }, txn.into_changes())));
    }
    if !before.is_empty() || !is_whole(request) {
        return Ok(None);
    }
    let one_pc_commit_ts = newest.unwrap_or(request.min_commit_ts);
    let changes = commit_at_once(txn, locks, one_pc_commit_ts);
    Ok(Some((PrewriteResponse { one_pc_commit_ts, ..Default::default() }, changes)))
}

/// Whether the request has all keys of the transaction, as far as it tells. Part of a transaction must not be committed.
fn is_whole(request: &PrewriteRequest) -> bool {
    let keys: BTreeSet<_> = request.mutations.iter().map(|mutation| &mutation.key).collect();
    keys.contains(&request.primary_lock) && request.secondaries.iter().all(|key| keys.contains(key))
}

/// Nobody has seen the locks yet, so their versions are written in their place.
fn commit_at_once<R: Reader>(mut txn: MvccTxn<'_, R>, locks: Vec<(Key, Lock)>, commit_ts: u64) -> Vec<Modify> {
    // An optimistic transaction had no locks before, which need to be removed.
    let was_locked = |lock: &Lock| lock.for_update_ts != 0;
    let removed: BTreeSet<_> =
        locks.iter().filter(|(_, lock)| was_locked(lock)).map(|(key, _)| key.encoded().clone()).collect();
    for (key, lock) in locks {
        decide::commit(&mut txn, &key, lock, commit_ts);
    }
    let is_needed = |change: &Modify| match change {
        Modify::Put { cf: Cf::Lock, .. } => false,
        Modify::Delete { cf: Cf::Lock, key } => removed.contains(key),
        _ => true,
    };
    txn.into_changes().into_iter().filter(is_needed).collect()
}

/// The answer if the transaction is committed at one of the request's keys, and so at all of them: the request has come late, or again.
pub(super) fn committed_before<R: Reader>(
    request: &PrewriteRequest,
    txn: &MvccTxn<'_, R>,
) -> Result<Option<PrewriteResponse>> {
    for mutation in &request.mutations {
        if let Some(Fate::Committed(ts)) = decide::fate(txn, &Key::new(&mutation.key))? {
            let (min_commit_ts, one_pc_commit_ts) =
                (if request.use_async_commit { ts } else { 0 }, if request.try_one_pc { ts } else { 0 });
            return Ok(Some(PrewriteResponse { min_commit_ts, one_pc_commit_ts, ..Default::default() }));
        }
    }
    Ok(None)
}
