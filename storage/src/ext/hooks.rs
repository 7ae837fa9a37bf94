//! The calls that the core makes into the extensions. They run on the command's task.
//!
//! | caller | hooks, in order |
//! |---|---|
//! | `TxnStore::new` | `on_start` |
//! | each request | `check_request`, `before_first_attempt`, and after its attempts `on_error` |
//! | each attempt, up to the snapshot | `before_latches`, `take_snapshot`, `after_snapshot`, `load_locks` |
//! | each attempt, after it | `before_execute`, `on_rejected` or `after_execute`, `before_write`, `storage_for` |
//! | `Prewrite` | `before_prewrite`, `before_prewrite_key` |
//! | `PessimisticLock` | `before_lock_key` |
//! | `CheckTxnStatus` | `before_status_check` |
//! | `ResolveLock` | `before_resolve_key`, `around_resolve_key` |
//! | reads | `View::before_get`, `View::on_scan_lock`, `View::on_scan_versions` |
//!
//! A hook that serves one extension is defined there.

use std::borrow::Cow;

use proto::kvrpcpb::{Context, LockInfo};

pub(crate) use super::async_commit::prewrite::{before_prewrite, before_resolve_key};
pub(crate) use super::async_commit::{PendingCommit, before_latches};
#[cfg(not(core_only))]
pub(crate) use super::lock_wait::retry::before_first_attempt;
pub(crate) use super::orphans::before_status_check;
pub(crate) use super::shared_locks::{around_resolve_key, before_lock_key, before_prewrite_key};
pub(crate) use super::whole_records::load_locks;
use super::{Extensions, Options};
#[cfg(not(core_only))]
use super::{Replica, SharedState};
use crate::kv::{AnyStorage, ReadFrom, Scope};
use crate::mvcc::{Key, LockRecords};
use crate::txn::TxnStore;
use crate::txn::command::{CommandKind, Input};
use crate::txn::steps::Plan;
use crate::{Error, Modify, Reader, RegionReader, Result, space};

/// Connects the extensions of a new store to the state of its Raft peers.
pub(crate) fn on_start<S: AnyStorage>(storage: &S) -> Extensions {
    let ext = Extensions::default();
    #[cfg(not(core_only))]
    let ext = {
        let SharedState { in_memory_locks, concurrency, .. } = storage.replica().shared_state();
        Extensions { safe_point: concurrency.safe_point().clone(), in_memory_locks, concurrency, ..ext }
    };
    ext
}

/// Rejects a request whose feature the cluster has not enabled.
pub(crate) fn check_request<S: AnyStorage>(storage: &S, options: &Options) -> Result<()> {
    #[cfg(not(core_only))]
    if let Some(feature) = options.feature {
        storage.replica().shared_state().features.require_format(proto::format::SECOND, feature)?;
    }
    Ok(())
}

/// Returns a snapshot of the region, and the locks that exist only in memory.
pub(crate) async fn take_snapshot<S: AnyStorage>(
    store: &TxnStore<S>,
    ctx: &Context,
    plan: &Plan,
) -> Result<(RegionReader<S::Reader>, LockRecords)> {
    let in_memory = store.ext.in_memory_locks.snapshot(ctx.region_id, &plan.keys);
    let region = match plan.read_from() {
        #[cfg(not(core_only))]
        ReadFrom::Replica { .. } if ctx.stale_read => store.stale_reader(ctx, plan.read_ts)?,
        from => storage_for(&store.storage, ctx, plan).reader(ctx, from).await?,
    };
    let locks = in_memory.in_term(region.term);
    Ok((region, locks))
}

/// Chooses the `min_commit_ts` of an async or one-phase commit whose snapshot has the Raft term `term`.
pub(crate) async fn after_snapshot(
    ext: &Extensions,
    ctx: &Context,
    plan: &Plan,
    term: u64,
) -> Result<Option<PendingCommit>> {
    match plan.ext.min_commit_ts {
        Some(least) => ext.concurrency.begin_commit(ctx, term, &plan.keys, least).await,
        None => Ok(None),
    }
}

/// Makes a request for shared locks yield to waiting writers.
pub(crate) fn before_execute<R: Reader>(ext: &Extensions, plan: &Plan, input: &Input<'_, R>) -> Result<()> {
    #[cfg(not(core_only))]
    super::shared_locks::reservations::yield_to_writers(
        &input.txn(plan.start_ts.unwrap_or_default()),
        &plan.ext.shared_keys,
        &ext.waits,
    )?;
    Ok(())
}

/// Receives the lock that blocks a command, and whether it is shared, while the keys are still latched.
pub(crate) type OnLocked<'a> = &'a mut (dyn FnMut(&LockInfo, bool) + Send);

/// Calls `on_locked` if a command failed because of a lock.
pub(crate) fn on_rejected<R: Reader>(
    plan: &Plan,
    input: &Input<'_, R>,
    error: &Error,
    on_locked: OnLocked<'_>,
) -> Result<()> {
    if let Error::Key(error) = error
        && let Some(lock) = &error.locked
    {
        on_locked(lock, plan.kind.writes() && input.txn(0).shared_lock(&Key::new(&lock.key))?.is_some());
    }
    Ok(())
}

/// Rejects a command below the GC safe point, except the retry of a write that has nothing left to do.
pub(crate) fn after_execute(ext: &Extensions, ctx: &Context, plan: &Plan, changes: &[Modify]) -> Result<()> {
    if plan.kind.writes() && changes.is_empty() { Ok(()) } else { ext.safe_point.check(ctx, plan.start_ts) }
}

/// Wakes the requests that wait for the locks that a write removes, when it is dropped.
pub(crate) struct AfterWrite {
    #[cfg(not(core_only))]
    _release: super::lock_wait::Release,
}

/// Returns a guard for the write of `changes`, or `None` if they are kept in memory and need no write.
pub(crate) fn before_write(ext: &Extensions, ctx: &mut Context, plan: &Plan, changes: &[Modify]) -> Option<AfterWrite> {
    if plan.kind.writes() {
        *ctx = space::classified(ctx, plan.adds_data);
    }
    let guard = AfterWrite {
        #[cfg(not(core_only))]
        _release: ext.waits.release(changes),
    };
    let is_kept = plan.kind == CommandKind::PessimisticLock && ext.in_memory_locks.keep(ctx, changes);
    (!is_kept).then_some(guard)
}

/// The handle through which a command reads and writes.
pub(crate) fn storage_for<'a, S: AnyStorage>(storage: &'a S, ctx: &Context, plan: &Plan) -> Cow<'a, S> {
    #[cfg(not(core_only))]
    if super::flashback::is_admitted(ctx, plan) {
        return Cow::Owned(storage.scoped(Scope::Flashback(proto::flashback::ANY)));
    }
    Cow::Borrowed(storage)
}

/// Reports corruption to the storage, because other replicas may have the data. Returns the error for the client.
pub(crate) fn on_error<S: AnyStorage>(storage: &S, ctx: &Context, error: Error) -> Error {
    match error {
        #[cfg(not(core_only))]
        Error::Corrupted { .. } => storage.replica().on_corruption(ctx.region_id, ctx.peer.unwrap_or_default(), error),
        other => other,
    }
}
