//! `ResolveLock`: commits or rolls back the remaining locks of decided transactions.
//!
//! A request without keys applies to all locks of these transactions in the region.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::kvrpcpb::{Context, ResolveLockRequest, ResolveLockResponse};

use crate::{
    Modify, Reader, Result,
    mvcc::{Key, Lock},
    txn::{Command, Executed, Input, decide, refusals, shared_locks},
};

impl Command for ResolveLockRequest {
    type Answer = ResolveLockResponse;
    const WRITES: bool = true;
    const RESOLVES: bool = true;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn keys(&self) -> Vec<Bytes> {
        self.keys.clone()
    }

    fn newest_ts(&self) -> u64 {
        decided(self).into_iter().map(|(start_ts, commit_ts)| start_ts.max(commit_ts)).max().unwrap_or(0)
    }

    fn settles_ts(&self) -> u64 {
        decided(self).into_keys().max().unwrap_or(0)
    }

    fn means(&self) -> Box<dyn Fn(&Lock) -> bool + Send + Sync + '_> {
        let txns = decided(self);
        Box::new(move |lock| txns.contains_key(&lock.start_ts))
    }

    fn narrowed(&self, keys: Vec<Bytes>) -> Option<Self> {
        Some(Self { keys, ..self.clone() })
    }

    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<ResolveLockResponse> {
        let (mut txns, mut changes) = (decided(&self), Vec::new());
        if let Some((start_ts, commit_ts)) =
            txns.iter().find(|(start_ts, commit_ts)| (1..=**start_ts).contains(*commit_ts))
        {
            return Err(refusals::commit_before_start(*start_ts, *commit_ts));
        }
        for user_key in self.keys {
            let key = Key::new(&user_key);
            if let Some((start_ts, commit_ts)) = committed_by_its_lock(input, &key, &user_key)? {
                txns.entry(start_ts).and_modify(|decided| *decided = commit_ts);
            }
            changes.append(&mut shared_locks::resolve_each(input, &key, |input| resolve(input, &txns, &key))?);
        }
        Ok((ResolveLockResponse::default(), changes))
    }
}

/// Maps the `start_ts` of each of the request's transactions to its `commit_ts`, or to 0 if it was rolled back.
fn decided(request: &ResolveLockRequest) -> BTreeMap<u64, u64> {
    match request.txn_infos[..] {
        [] => BTreeMap::from([(request.start_version, request.commit_version)]),
        _ => request.txn_infos.iter().map(|info| (info.txn, info.status)).collect(),
    }
}

/// Returns the `start_ts` and `commit_ts` of an async-commit transaction that has only this key, and so is committed by
/// its lock. During garbage collection the official Rust client takes it for rolled back, because it has no secondaries
/// to check.
fn committed_by_its_lock<R: Reader>(input: &Input<'_, R>, key: &Key, user_key: &Bytes) -> Result<Option<(u64, u64)>> {
    let is_alone = |lock: &Lock| lock.use_async_commit && lock.primary == user_key && lock.secondaries.is_empty();
    let lock = input.txn(0).lock(key)?.filter(is_alone);
    Ok(lock.map(|lock| (lock.start_ts, lock.min_commit_ts)))
}

/// Returns the changes that resolve the key's lock, if it belongs to one of `txns` (see [`decided`]).
fn resolve<R: Reader>(input: &Input<'_, R>, txns: &BTreeMap<u64, u64>, key: &Key) -> Result<Vec<Modify>> {
    // lab:begin 4C resolve_lock::resolve  hint="a lock of a transaction in txns is committed, or rolled back if its commit_ts is 0; any other lock, or none, gives no changes"
    let Some(lock) = input.txn(0).lock(key)? else { return Ok(Vec::new()) };
    let Some(commit_ts) = txns.get(&lock.start_ts) else { return Ok(Vec::new()) };
    let mut txn = input.txn(lock.start_ts);
    match commit_ts {
        0 => _ = decide::roll_back(&mut txn, key)?,
        _ => decide::commit(&mut txn, key, lock, *commit_ts),
    }
    Ok(txn.into_changes())
    // lab:end
}
