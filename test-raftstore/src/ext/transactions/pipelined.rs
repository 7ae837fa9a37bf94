//! The commit of a pipelined transaction, as client-go carries it out: flushes, the primary, then region by region.
//!
//! The first flush writes drafts that the history does not know, so a reader or a change feed that gets one breaks
//! T-COMMITTED or T-FEED.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::kvrpcpb::{BufferBatchGetRequest, FlushRequest, KeyError, ResolveLockRequest, TxnHeartBeatRequest};

use super::port::Step;
use super::queries;
use super::requests::Write;
use super::transaction::{PATIENCE, Transaction};

impl Transaction<'_> {
    /// Commits an optimistic transaction that has chosen its primary.
    pub(super) async fn commit_pipelined(mut self) -> Step<()> {
        self.plan.asks_for_less = false;
        let last = self.plan.writes.clone();
        let drafts = last.iter().map(|(key, write)| (key.clone(), self.draft(write))).collect();
        let mut is_whole = true;
        for (generation, writes) in [(1, drafts), (2, last)] {
            self.flush(generation, &writes).await?;
            self.beat().await?;
            is_whole &= self.check_buffer(&writes).await?;
        }
        let (start_version, commit_version) = (self.start_ts, self.commit_primary().await?);
        self.port.env().require("T-BUFFER", is_whole, || {
            format!("transaction {start_version} committed, although a flushed write was missing from its buffer")
        });
        self.port.env().count_call("pipelined commit", "ok");
        let keys: Vec<Bytes> = self.plan.writes.keys().cloned().collect();
        let resolve = |_: &[Bytes]| ResolveLockRequest { start_version, commit_version, ..Default::default() };
        for (_, answer) in self.port.ask(&keys, resolve).await? {
            assert_eq!(answer.error, None, "invariant T-RESOLVE: ResolveLock failed for a pipelined transaction");
        }
        Ok(())
    }

    /// What the transaction does to a key before its last write.
    fn draft(&mut self, last: &Write) -> Write {
        match (last, self.port.rng.below(4)) {
            (Write::Lock, _) | (_, 0) => Write::Lock,
            (_, 1) => Write::Delete,
            (_, 2) => Write::Put(queries::row_of("draft")),
            _ => Write::Put(queries::row_of("draft".repeat(60))),
        }
    }

    async fn flush(&mut self, generation: u64, writes: &BTreeMap<Bytes, Write>) -> Step<()> {
        let keys: Vec<Bytes> = writes.keys().cloned().collect();
        for _ in 0..PATIENCE {
            let plan = &self.plan;
            let request = |keys: &[Bytes]| FlushRequest {
                mutations: keys.iter().map(|key| writes[key].mutation(key)).collect(),
                primary_key: plan.primary.clone(),
                start_ts: plan.start_ts,
                generation,
                lock_ttl: plan.ttl,
                ..Default::default()
            };
            let answers = self.port.ask(&keys, request).await?;
            let errors: Vec<KeyError> = answers.into_iter().flat_map(|(_, answer)| answer.errors).collect();
            if errors.is_empty() {
                return Ok(());
            }
            self.give_way(errors).await?;
        }
        Err(self.abort().await?)
    }

    /// Sometimes extends the TTL and raises `min_commit_ts`. If others have rolled the transaction back, its next step
    /// fails.
    async fn beat(&mut self) -> Step<()> {
        if self.port.rng.chance(500) {
            return Ok(());
        }
        let request = TxnHeartBeatRequest {
            primary_lock: self.plan.primary.clone(),
            start_version: self.start_ts,
            advise_lock_ttl: self.plan.ttl + 100,
            min_commit_ts: self.port.timestamp().await?,
            ..Default::default()
        };
        self.port.ask_for(&self.plan.primary, request).await.map(drop)
    }

    /// T-BUFFER. Returns whether all writes were there: some are gone if others have rolled the transaction back.
    async fn check_buffer(&mut self, writes: &BTreeMap<Bytes, Write>) -> Step<bool> {
        let (keys, version): (Vec<Bytes>, _) = (writes.keys().cloned().collect(), self.start_ts);
        let request = |keys: &[Bytes]| BufferBatchGetRequest { keys: keys.to_vec(), version, context: None };
        let mut found = 0;
        for (_, answer) in self.port.ask(&keys, request).await? {
            if answer.error.is_some() {
                return Err(self.abort().await?);
            }
            for pair in answer.pairs {
                let is_last = writes.get(&pair.key).is_some_and(|write| write.mutation(&pair.key).value == pair.value);
                self.port.env().require("T-BUFFER", is_last, || {
                    format!("transaction {version} read {pair:?} from its buffer, which is not what it flushed last")
                });
                found += 1;
            }
        }
        Ok(found == writes.values().filter(|write| **write != Write::Lock).count())
    }
}
