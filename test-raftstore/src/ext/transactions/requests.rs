//! The requests of a transaction that change something, made from what it wants.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::kvrpcpb::prewrite_request::PessimisticAction;
use proto::kvrpcpb::{
    BatchRollbackRequest, CommitRequest, Mutation, Op, PessimisticLockRequest, PessimisticRollbackRequest,
    PrewriteRequest,
};

/// What is to become of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// A new value.
    Put(Bytes),
    /// It is removed.
    Delete,
    /// It stays as it is, and nobody else may write it.
    Lock,
    /// The same, but others may hold it like that too.
    SharedLock,
    /// It was inserted and deleted again: it must not exist, and gets no lock.
    CheckNotExists,
}

impl Write {
    /// Its form in a prewrite or a flush.
    pub fn mutation(&self, key: &Bytes) -> Mutation {
        let (op, value) = match self {
            Self::Put(value) => (Op::Put, value.clone()),
            Self::Delete => (Op::Del, Bytes::new()),
            Self::Lock => (Op::Lock, Bytes::new()),
            Self::SharedLock => (Op::SharedLock, Bytes::new()),
            Self::CheckNotExists => (Op::CheckNotExists, Bytes::new()),
        };
        Mutation { op: op as i32, key: key.clone(), value, ..Default::default() }
    }
}

/// What a transaction wants, and who it is.
pub struct Plan {
    /// The transaction.
    pub start_ts: u64,
    /// Milliseconds after which others may roll it back.
    pub ttl: u64,
    /// Readers may push it back.
    pub min_commit_ts: u64,
    /// Where it is decided.
    pub primary: Bytes,
    /// As of when its pessimistic locks were taken; 0 without any.
    pub for_update_ts: u64,
    /// It asks for async commit, and for one-phase commit where a request has all its keys.
    pub asks_for_less: bool,
    /// Milliseconds that a store lets it wait for a lock; -1: it does not wait.
    pub wait_timeout: i64,
    /// What it does to each key.
    pub writes: BTreeMap<Bytes, Write>,
    /// The `for_update_ts` of each lock that was acquired in the mode `ForceLock`.
    pub forced: BTreeMap<Bytes, u64>,
}

/// The second phase for some keys.
pub fn commit(start_version: u64, commit_version: u64, keys: &[Bytes]) -> CommitRequest {
    CommitRequest { start_version, commit_version, keys: keys.to_vec(), ..Default::default() }
}

impl Plan {
    /// The keys that its prewrite locks.
    pub fn locked_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.writes.iter().filter(|(_, write)| **write != Write::CheckNotExists).map(|(key, _)| key)
    }

    /// Locks keys that it may write.
    pub fn pessimistic_lock(&self, keys: &[Bytes]) -> PessimisticLockRequest {
        let mutation = |key: &Bytes| {
            let op =
                if self.writes[key] == Write::SharedLock { Op::SharedPessimisticLock } else { Op::PessimisticLock };
            Mutation { op: op as i32, key: key.clone(), ..Default::default() }
        };
        PessimisticLockRequest {
            mutations: keys.iter().map(mutation).collect(),
            primary_lock: self.primary.clone(),
            start_version: self.start_ts,
            lock_ttl: self.ttl,
            for_update_ts: self.for_update_ts,
            wait_timeout: self.wait_timeout,
            return_values: true,
            min_commit_ts: self.for_update_ts + 1,
            ..Default::default()
        }
    }

    /// The first phase for some keys.
    pub fn prewrite(&self, keys: &[Bytes]) -> PrewriteRequest {
        let mutation = |key: &Bytes| self.writes[key].mutation(key);
        let is_pessimistic = self.for_update_ts > 0;
        let others = self.locked_keys().filter(|key| **key != self.primary && self.asks_for_less);
        let action = PessimisticAction::DoPessimisticCheck as i32;
        PrewriteRequest {
            mutations: keys.iter().map(mutation).collect(),
            primary_lock: self.primary.clone(),
            start_version: self.start_ts,
            lock_ttl: self.ttl,
            pessimistic_actions: if is_pessimistic { vec![action; keys.len()] } else { Vec::new() },
            txn_size: self.writes.len() as u64,
            for_update_ts: self.for_update_ts,
            for_update_ts_constraints: self.constraints(keys),
            min_commit_ts: self.min_commit_ts,
            use_async_commit: self.asks_for_less,
            try_one_pc: self.asks_for_less && keys.len() == self.writes.len(),
            secondaries: others.cloned().collect(),
            ..Default::default()
        }
    }

    /// Gives pessimistic locks up.
    pub fn pessimistic_rollback(&self, keys: &[Bytes]) -> PessimisticRollbackRequest {
        let (start_version, for_update_ts) = (self.start_ts, self.for_update_ts);
        PessimisticRollbackRequest { start_version, for_update_ts, keys: keys.to_vec(), ..Default::default() }
    }

    /// Gives the transaction up.
    pub fn rollback(&self, keys: &[Bytes]) -> BatchRollbackRequest {
        BatchRollbackRequest { start_version: self.start_ts, keys: keys.to_vec(), ..Default::default() }
    }
}
