//! `ResolveLock`: commits or rolls back the remaining locks of decided transactions.
//!
//! A request without keys applies to all locks of these transactions in the region.

use std::collections::BTreeMap;

use proto::kvrpcpb::{Context, ResolveLockRequest, ResolveLockResponse};

use crate::ext::hooks;
use crate::mvcc::Key;
use crate::txn::command::{Callbacks, CommandKind, Descriptor, Input, LockSelector, TxnCommand};
use crate::txn::{Executed, decide, key_error};
use crate::{Modify, Reader, Result};

impl TxnCommand for ResolveLockRequest {
    type Response = ResolveLockResponse;
    const KIND: CommandKind = CommandKind::Resolve;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        let txns = decided(self);
        Descriptor {
            keys: self.keys.clone(),
            newest_ts: txns.iter().map(|(start_ts, commit_ts)| *start_ts.max(commit_ts)).max().unwrap_or(0),
            read_ts: txns.into_keys().max().unwrap_or(0),
            ..Descriptor::default()
        }
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks {
            lock_selector: Some(LockSelector {
                filter: |request| {
                    let txns = decided(request);
                    Box::new(move |lock| txns.contains_key(&lock.start_ts))
                },
                with_keys: |request, keys| Some(Self { keys, ..request.clone() }),
            }),
            ..Callbacks::default()
        }
    }

    fn validate(&self, _ctx: &Context) -> Result<()> {
        Ok(())
    }

    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<ResolveLockResponse> {
        let (mut txns, mut changes) = (decided(&self), Vec::new());
        if let Some((start_ts, commit_ts)) =
            txns.iter().find(|(start_ts, commit_ts)| (1..=**start_ts).contains(*commit_ts))
        {
            return Err(key_error::commit_before_start(*start_ts, *commit_ts));
        }
        for user_key in self.keys {
            // For an ordinary lock, the hook only calls `resolve`.
            changes.append(&mut hooks::around_resolve_key(input, &mut txns, &user_key, resolve)?);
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
