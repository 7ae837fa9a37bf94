//! `Flush` and `BufferBatchGet`: a pipelined transaction keeps its write buffer in the stores, as prewritten locks.
//!
//! The first flush of a key is an optimistic prewrite. A later flush replaces the lock's value if its generation is
//! higher, so a delayed or repeated request changes nothing. The client commits its primary, and then resolves the
//! other locks region by region.
//!
//! Invariant: neither the generation, nor the TTL, nor the `min_commit_ts` of a lock ever decreases.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::kvrpcpb::{
    AssertionLevel, BufferBatchGetRequest, BufferBatchGetResponse, Context, FlushRequest, FlushResponse, KvPair,
    Mutation, Op, PrewriteRequest,
};

use crate::ext::Options;
use crate::ext::stale_read::not_resolved;
use crate::mvcc::{Key, Lock, LockKind, LockRecord, MvccTxn, place_value};
use crate::txn::command::{Callbacks, CommandKind, Descriptor, Input, TxnCommand};
use crate::txn::unsupported::{check_mutations, check_source, known_value, unsupported};
use crate::txn::{Executed, key_error};
use crate::{Cf, Modify, Reader, Result};

impl TxnCommand for FlushRequest {
    type Response = FlushResponse;
    const KIND: CommandKind = CommandKind::Write;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        Descriptor {
            keys: self.mutations.iter().map(|mutation| mutation.key.clone()).collect(),
            primary: &self.primary_key,
            start_ts: Some(self.start_ts),
            newest_ts: self.start_ts.max(self.min_commit_ts),
            // A `CheckNotExists` mutation reads its key without locking it.
            read_ts: self.start_ts,
            adds_data: crate::space::has_values(&self.mutations),
            ext: Options { feature: Some("pipelined transactions"), ..Options::default() },
            ..Descriptor::default()
        }
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::default()
    }

    fn validate(&self, ctx: &Context) -> Result<()> {
        check_flush(ctx, self)
    }

    /// Writes all keys or none.
    fn execute<R: Reader>(mut self, input: &Input<'_, R>) -> Executed<FlushResponse> {
        let (mut txn, mut first) = (input.txn(self.start_ts), Vec::new());
        let mutations = std::mem::take(&mut self.mutations).into_iter();
        let last_of_each_key: BTreeMap<_, _> = mutations.map(|mutation| (mutation.key.clone(), mutation)).collect();
        for mutation in last_of_each_key.into_values() {
            let key = Key::new(&mutation.key);
            match txn.lock(&key)?.filter(|lock| lock.start_ts == self.start_ts) {
                Some(own) => flush_again(&mut txn, &self, &key, mutation, own)?,
                None => first.push(mutation),
            }
        }
        let (prewritten, mut changes) = as_prewrite(&self, first).execute(input)?;
        if !prewritten.errors.is_empty() {
            return Ok((FlushResponse { errors: prewritten.errors, ..Default::default() }, Vec::new()));
        }
        for change in &mut changes {
            if let Modify::Put { cf: Cf::Lock, value, .. } = change {
                *value = LockRecord::flushed(Lock::parse(value)?, self.generation).encode();
            }
        }
        changes.extend(txn.into_changes());
        Ok((FlushResponse::default(), changes))
    }
}

fn as_prewrite(request: &FlushRequest, mutations: Vec<Mutation>) -> PrewriteRequest {
    PrewriteRequest {
        mutations,
        primary_lock: request.primary_key.clone(),
        start_version: request.start_ts,
        lock_ttl: request.lock_ttl,
        // The size is not known yet. For a large one, clients resolve all locks of a region together.
        txn_size: u64::MAX,
        // Readers can only push a `min_commit_ts` that is set.
        min_commit_ts: request.min_commit_ts.max(request.start_ts.saturating_add(1)),
        assertion_level: request.assertion_level,
        ..Default::default()
    }
}

/// Applies a mutation to a key that the transaction has locked. The lock has kept other writers out, so there is no
/// conflict to look for. An assertion describes the key before the transaction, and only its first flush checks that.
fn flush_again<R: Reader>(
    txn: &mut MvccTxn<'_, R>,
    request: &FlushRequest,
    key: &Key,
    mutation: Mutation,
    own: Lock,
) -> Result<()> {
    match txn.generation(key)? {
        0 => {
            let (start_ts, key) = (own.start_ts, mutation.key.escape_ascii());
            return Err(key_error::abort(format!(
                "transaction {start_ts} has locked \"{key}\" without Flush; a pipelined transaction must be optimistic"
            )));
        }
        generation if generation >= request.generation => return Ok(()),
        _ => {}
    }
    if matches!(mutation.op(), Op::Insert | Op::CheckNotExists) && exists(txn, key, &own)? {
        return Err(key_error::already_exists(mutation.key));
    }
    let had_long_value = own.kind() == LockKind::Put && own.short_value.is_none();
    let (ttl, min_commit_ts) = (own.ttl.max(request.lock_ttl), own.min_commit_ts.max(request.min_commit_ts));
    let mut lock = Lock { ttl, min_commit_ts, ..own };
    let written = match mutation.op() {
        Op::Put | Op::Insert => Some((LockKind::Put, place_value(mutation.value))),
        Op::Del => Some((LockKind::Delete, (None, None))),
        _ => None, // a lock or a check keeps what was flushed before
    };
    if let Some((kind, (short, long))) = written {
        (lock.kind, lock.short_value) = (kind as i32, short);
        match long {
            Some(value) => txn.put_value(key, value),
            None if had_long_value => txn.delete_value(key),
            None => {}
        }
    }
    txn.put_lock_record(key, LockRecord::flushed(lock, request.generation));
    Ok(())
}

/// Whether the key has a value for the transaction that holds `own`.
fn exists<R: Reader>(txn: &MvccTxn<'_, R>, key: &Key, own: &Lock) -> Result<bool> {
    match own.kind() {
        LockKind::Put => Ok(true),
        LockKind::Delete => Ok(false),
        LockKind::Lock | LockKind::Pessimistic => Ok(txn.version(key, u64::MAX)?.is_some()),
    }
}

impl TxnCommand for BufferBatchGetRequest {
    type Response = BufferBatchGetResponse;
    const KIND: CommandKind = CommandKind::Read;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        Descriptor { keys: self.keys.clone(), start_ts: Some(self.version), ..Descriptor::default() }
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::default()
    }

    /// A resolved timestamp says nothing about which flushes a replica has applied, so the client has to ask the leader.
    fn validate(&self, ctx: &Context) -> Result<()> {
        if ctx.stale_read { Err(not_resolved(ctx, self.version, 0)) } else { Ok(()) }
    }

    /// Returns the transaction's own writes, a delete as an empty value. Omits all other keys.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<BufferBatchGetResponse> {
        let (txn, mut pairs) = (input.txn(self.version), Vec::new());
        for user_key in self.keys {
            let key = Key::new(&user_key);
            let Some(own) = txn.lock(&key)?.filter(|lock| lock.start_ts == self.version) else { continue };
            let value = match own.kind() {
                LockKind::Put => txn.value_at(&key, own.start_ts, own.short_value)?,
                LockKind::Delete => Bytes::new(),
                LockKind::Lock | LockKind::Pessimistic => continue,
            };
            input.quota.take(user_key.len() + value.len())?;
            pairs.push(KvPair { key: user_key, value, ..Default::default() });
        }
        Ok((BufferBatchGetResponse { pairs, ..Default::default() }, Vec::new()))
    }
}

fn check_flush(ctx: &Context, request: &FlushRequest) -> Result<()> {
    check_source(ctx)?;
    if request.generation == 0 {
        return Err(key_error::abort("FlushRequest.generation must not be 0; number a transaction's flushes from 1"));
    }
    known_value::<AssertionLevel>("FlushRequest.assertion_level", request.assertion_level)?;
    check_mutations(&request.mutations, &request.primary_key)?;
    let is_optimistic = |op: &Op| matches!(op, Op::Put | Op::Insert | Op::Del | Op::Lock | Op::CheckNotExists);
    match request.mutations.iter().map(Mutation::op).find(|op| !is_optimistic(op)) {
        Some(op) => Err(unsupported(&format!("Mutation.op {} in a Flush", op.as_str_name()), "turn pipelining off")),
        None => Ok(()),
    }
}
