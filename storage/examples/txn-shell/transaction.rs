//! The client's side of one transaction. It obeys two-phase commit, so a wrong result comes from the store.

use std::collections::BTreeMap;

use bytes::Bytes;
use pollster::block_on;
use proto::kvrpcpb::{
    Action, BatchRollbackRequest, CheckTxnStatusRequest, CommitRequest, Context, GetRequest, KeyError, LockInfo,
    Mutation, Op, PrewriteRequest, ResolveLockRequest, ScanRequest, write_conflict::Reason,
};
use storage::raw::Unlimited;
use storage::text::escape;
use storage::txn::{TxnStore, command::AnyCommand};
use storage::{MemEngine, Standalone};

use crate::prompt::{self, Reply};

/// How long a lock lasts after its prewrite.
pub const LOCK_TTL_MS: u64 = 3000;
/// The bits of a timestamp below its milliseconds.
const LOGICAL_BITS: u32 = 18;

pub type Store = TxnStore<Standalone<MemEngine>>;

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Phase {
    #[default]
    Buffering,
    Prewritten,
    /// The primary is committed.
    Committed,
    /// Every key is committed or rolled back.
    Ended,
}

#[derive(Default)]
pub struct Transaction {
    pub phase: Phase,
    start_ts: u64,
    /// The writes that are not committed yet; `None` is a delete.
    buffer: BTreeMap<Bytes, Option<Bytes>>,
    commit_ts: Option<u64>,
    /// The last lock that was in its way.
    blocker: Option<LockInfo>,
    /// The outcome of that lock's transaction, once it is known: its `commit_ts`, or 0 for a rollback.
    outcome: Option<u64>,
}

impl Transaction {
    pub fn begin(start_ts: u64) -> Self {
        Self { start_ts, ..Self::default() }
    }

    pub fn write(&mut self, key: Bytes, value: Option<Bytes>) -> String {
        self.buffer.insert(key, value);
        "buffered".to_owned()
    }

    pub fn get(&mut self, store: &Store, key: Bytes) -> String {
        if let Some(own) = self.buffer.get(&key) {
            return format!("{}, from its buffer", prompt::found(own.clone()));
        }
        let response = send(store, GetRequest { key, version: self.start_ts, ..GetRequest::default() });
        match response.error {
            Some(error) => self.rejected(error),
            None => prompt::found((!response.not_found).then_some(response.value)),
        }
    }

    /// Shows what the store has, without the buffered writes.
    pub fn scan(&mut self, store: &Store) -> String {
        let response = send(store, ScanRequest { version: self.start_ts, limit: u32::MAX, ..ScanRequest::default() });
        let rows = response.pairs.into_iter().map(|pair| match pair.error {
            Some(error) => self.rejected(*error),
            None => format!("{} = {}", escape(&pair.key), escape(&pair.value)),
        });
        let mut rows = Vec::from_iter(rows);
        rows.extend(response.error.map(|error| self.rejected(error)));
        if rows.is_empty() { "(no keys)".to_owned() } else { rows.join("\n") }
    }

    /// Every `start_ts` of the shell is in millisecond 0, so the TTL includes the time since then.
    pub fn prewrite(&mut self, store: &Store, now_ms: u64) -> Reply {
        let mutation = |(key, value): (Bytes, Option<Bytes>)| {
            let op = if value.is_some() { Op::Put } else { Op::Del };
            Mutation { op: op as i32, key, value: value.unwrap_or_default(), ..Mutation::default() }
        };
        let request = PrewriteRequest {
            primary_lock: self.buffer.keys().next().ok_or("nothing is buffered; put a key first")?.clone(),
            mutations: self.buffer.clone().into_iter().map(mutation).collect(),
            start_version: self.start_ts,
            lock_ttl: now_ms + LOCK_TTL_MS,
            ..PrewriteRequest::default()
        };
        if let Some(error) = send(store, request).errors.into_iter().next() {
            return Ok(self.rejected(error));
        }
        self.phase = Phase::Prewritten;
        Ok("prewritten".to_owned())
    }

    pub fn commit_next_key(&mut self, store: &Store, next_ts: impl FnOnce() -> u64) -> Reply {
        let key = self.buffer.keys().next().ok_or("all keys are committed")?.clone();
        let (start_version, commit_version) = (self.start_ts, *self.commit_ts.get_or_insert_with(next_ts));
        let request =
            CommitRequest { keys: vec![key.clone()], start_version, commit_version, ..CommitRequest::default() };
        if let Some(error) = send(store, request).error {
            return Ok(self.rejected(error));
        }
        self.buffer.remove(&key);
        self.phase = if self.buffer.is_empty() { Phase::Ended } else { Phase::Committed };
        let rest = if self.buffer.is_empty() { "" } else { "; commit again for the next key" };
        Ok(format!("committed {} at {commit_version}{rest}", escape(&key)))
    }

    pub fn roll_back(&mut self, store: &Store) -> String {
        let (start_version, keys) = (self.start_ts, self.buffer.keys().cloned().collect());
        if let Some(error) = send(store, BatchRollbackRequest { start_version, keys, ..Default::default() }).error {
            return self.rejected(error);
        }
        self.phase = Phase::Ended;
        "rolled back".to_owned()
    }

    /// Asks the primary of the blocking lock for its transaction's outcome.
    pub fn check(&mut self, store: &Store, now_ms: u64) -> Reply {
        let lock = self.blocker.clone().ok_or("no lock is in its way; read a locked key first")?;
        let request = CheckTxnStatusRequest {
            primary_key: lock.primary_lock.clone(),
            lock_ts: lock.lock_version,
            caller_start_ts: self.start_ts,
            current_ts: now_ms << LOGICAL_BITS,
            rollback_if_not_exist: true,
            ..CheckTxnStatusRequest::default()
        };
        let response = send(store, request);
        let (start_ts, primary) = (lock.lock_version, escape(&lock.primary_lock));
        let status = match (response.action(), response.error, response.lock_ttl, response.commit_version) {
            (_, Some(error), ..) => return Ok(self.rejected(error)),
            (_, None, ttl @ 1.., _) => format!("is alive for {} ms more", ttl.saturating_sub(now_ms)),
            (_, None, 0, commit_ts @ 1..) => format!("is committed at {commit_ts}"),
            (Action::TtlExpireRollback, None, 0, 0) => "has expired, and is now rolled back".to_owned(),
            (_, None, 0, 0) => "is rolled back".to_owned(),
        };
        self.outcome = (response.lock_ttl == 0).then_some(response.commit_version);
        Ok(format!("primary {primary}: start_ts {start_ts} {status}"))
    }

    /// Applies the outcome that [`Self::check`] has found to the blocking lock.
    pub fn resolve(&mut self, store: &Store) -> Reply {
        let known = self.blocker.clone().zip(self.outcome);
        let (lock, commit_version) =
            known.ok_or("it knows no outcome; read a locked key, and `check` until it ends")?;
        let (start_version, keys) = (lock.lock_version, vec![lock.key.clone()]);
        let response = send(store, ResolveLockRequest { start_version, commit_version, keys, ..Default::default() });
        Ok(response.error.map_or_else(|| format!("resolved {}", escape(&lock.key)), |error| self.rejected(error)))
    }

    /// The error in words. A lock is remembered for [`Self::check`].
    fn rejected(&mut self, error: KeyError) -> String {
        let reason = match (error.locked.clone(), &error.conflict) {
            (Some(lock), _) => {
                let reason = format!("{} is locked by start_ts {}", escape(&lock.key), lock.lock_version);
                (self.blocker, self.outcome) = (Some(lock), None);
                reason
            }
            (_, Some(it)) if it.reason() == Reason::SelfRolledBack => {
                format!("{} has this transaction's rollback record", escape(&it.key))
            }
            (_, Some(it)) => format!("write conflict on {}, committed at {}", escape(&it.key), it.conflict_commit_ts),
            _ if error.abort.is_empty() && error.retryable.is_empty() => format!("{error:?}"),
            _ => format!("{}{}", error.abort, error.retryable),
        };
        format!("rejected: {reason}")
    }
}

fn send<C: AnyCommand>(store: &Store, request: C) -> C::Response {
    block_on(store.run(&Context::default(), request, &Unlimited))
}
