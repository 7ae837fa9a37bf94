//! The checks that give the transactional commands API V2.
//!
//! Transactional keys are encoded in both API versions, so a V2 command runs as it is once its keys are known to be in
//! the keyspace. A V1 command in a keyspace's region never reaches the [`TxnStore`], whose latches and in-memory locks
//! belong to the keyspace there: it is executed on an empty snapshot, and its changes are never written.

use proto::flashback;
use proto::keyspace::Mode;
use proto::kvrpcpb::Context;

use super::reader::Empty;
use super::{Access, check_prefix, check_range, unassigned, v1_write};
use crate::ext::{RegionCommand, Replica};
use crate::kv::{AnyStorage, ReadFrom, Scope};
use crate::mvcc::{Key, LockRecords, Write, WriteKind};
use crate::raw::MemoryQuota;
use crate::txn::TxnStore;
use crate::txn::command::{AnyCommand, Descriptor, Input};
use crate::{Cf, Error, Modify, RegionReader, Result};

/// Like [`TxnStore::run`], for a request of either API version.
pub async fn run<S: AnyStorage, C: AnyCommand>(
    store: &TxnStore<S>,
    ctx: &Context,
    command: C,
    quota: &dyn MemoryQuota,
) -> C::Response {
    match intercept(store, ctx, &command, quota).await {
        Some(response) => response,
        None => store.run(ctx, command, quota).await,
    }
}

/// The response to a command that `store` must not run; `None` if it may.
pub async fn intercept<S: AnyStorage, C: AnyCommand>(
    store: &TxnStore<S>,
    ctx: &Context,
    command: &C,
    quota: &dyn MemoryQuota,
) -> Option<C::Response> {
    let result = match Access::of(ctx) {
        Access::V1 => return None,
        Access::Keyspace(id) => Err(check_keys(store.storage(), ctx, id, &command.describe()).err()?),
        Access::Hidden(id) => Box::pin(run_hidden(store, ctx, id, command.clone(), quota)).await,
        Access::Unassigned => Err(Box::pin(unassigned(store.storage(), ctx)).await),
    };
    Some(store.respond(ctx, result))
}

/// Like [`TxnStore::run_on_region`], for a request of either API version. An API V1 request has nothing to do in a
/// keyspace's region; in particular, a flashback does not close it.
pub async fn run_on_region<S: AnyStorage, C: RegionCommand>(
    store: &TxnStore<S>,
    ctx: &Context,
    command: C,
) -> C::Response {
    match admits_region_command(store.storage(), ctx).await {
        Ok(true) => store.run_on_region(ctx, command).await,
        skipped => store.respond(ctx, skipped.map(|_| C::Response::default())),
    }
}

/// Whether a region-wide command has anything to do in the region of `ctx`.
pub(crate) async fn admits_region_command<S: AnyStorage>(storage: &S, ctx: &Context) -> Result<bool> {
    match Access::of(ctx) {
        Access::V1 => Ok(true),
        Access::Keyspace(id) => check_region(storage, ctx, id).map(|()| true),
        Access::Hidden(_) => empty_region(storage, ctx, true).await.map(|_| false),
        Access::Unassigned => Err(unassigned(storage, ctx).await),
    }
}

/// Checks the keys that a V2 command names, including those that it stores in its locks: a client of the keyspace
/// could not resolve a lock whose primary or secondary key is elsewhere.
fn check_keys<S: AnyStorage>(storage: &S, ctx: &Context, id: u32, command: &Descriptor<'_>) -> Result<()> {
    let keys = &command.keys;
    if keys.is_empty() {
        check_region(storage, ctx, id)?;
    }
    let primary = Some(command.primary).filter(|primary| !primary.is_empty());
    let named = keys.iter().chain(command.secondaries).map(|key| &key[..]);
    named.chain(primary).try_for_each(|key| check_prefix(Mode::Txn, id, key))
}

/// Rejects a V2 command in the keyspace's raw range. If the local replica cannot be read, the command itself meets
/// the cause.
fn check_region<S: AnyStorage>(storage: &S, ctx: &Context, id: u32) -> Result<()> {
    match storage.replica().local_reader(ctx) {
        Ok(Some(region)) => check_range(Mode::Txn, id, &region.start_key),
        Ok(None) | Err(_) => Ok(()),
    }
}

/// Executes a V1 command as if the region of the keyspace `id` were empty.
async fn run_hidden<S: AnyStorage, C: AnyCommand>(
    store: &TxnStore<S>,
    ctx: &Context,
    id: u32,
    command: C,
    quota: &dyn MemoryQuota,
) -> Result<C::Response> {
    command.validate(ctx)?;
    let region = empty_region(store.storage(), ctx, C::KIND.writes()).await?;
    command.describe().keys.iter().try_for_each(|key| region.check_key(ctx, Key::new(key).encoded()))?;
    let input = Input {
        region: &region,
        locks: &LockRecords::new(),
        ctx,
        quota,
        min_commit_ts: None,
        passes_versions: false,
        orphans: Some(&store.ext.orphans),
    };
    let rejection = command.callbacks().reject;
    match (command.execute(&input), rejection) {
        (Ok((response, changes)), _) if changes.iter().all(is_redundant) => Ok(response),
        (Ok(_), _) => Err(v1_write(id)),
        (Err(Error::Key(error)), Some(reject)) => Ok(reject(*error)),
        (Err(error), _) => Err(error),
    }
}

/// The region's bounds without its data, once the storage has accepted `ctx`. A flashback does not matter to them.
async fn empty_region<S: AnyStorage>(storage: &S, ctx: &Context, writes: bool) -> Result<RegionReader<Empty>> {
    let storage = storage.scoped(Scope::Flashback(flashback::ANY));
    let stale = if ctx.stale_read && !writes { storage.replica().local_reader(ctx)? } else { None };
    let RegionReader { start_key, end_key, term, .. } = match stale {
        Some(region) => region,
        None if writes => storage.reader(ctx, ReadFrom::Leader).await?,
        None => storage.reader(ctx, ReadFrom::Replica { ts: 0 }).await?,
    };
    Ok(RegionReader { reader: Empty, start_key, end_key, term })
}

/// Whether a V1 command's response is true without this change. A rollback record only stops a late prewrite, which is
/// rejected here anyway. Rollbacks must succeed, or a V1 lock whose primary key is in a keyspace could not be resolved.
fn is_redundant(change: &Modify) -> bool {
    match change {
        Modify::Put { cf: Cf::Write, value, .. } => {
            Write::parse(value).is_ok_and(|write| write.kind() == WriteKind::Rollback)
        }
        Modify::Put { .. } => false,
        Modify::Delete { .. } | Modify::DeleteRange { .. } => true,
    }
}
