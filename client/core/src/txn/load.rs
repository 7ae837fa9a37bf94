//! Bulk loading: blind writes, as one small transaction for each request. Nearly all commit in one phase.
//!
//! Owned by one call. Invariants:
//!
//! - Every attempt has a start timestamp of its own, and all its keys are in one request. So no attempt is partly
//!   committed, and one with an unknown outcome is simply followed by another.
//! - Stores check for write conflicts, so a delayed attempt cannot overwrite what was committed after it began.
//! - Busy keys cannot starve a part: once it is [overdue](super::blind), it locks its keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use proto::kvrpcpb::{CommitRequest, KeyError, Mutation, Op, PrewriteRequest};

use super::{Attempts, LOCK_LIFE, TxnClient, blind};
use crate::Cluster;
use crate::budget::{Budget, Reason};
use crate::error::{Error, Result};
use crate::oversize::Largest;
use crate::regions::Region;
use crate::sender::{Item, is_bulk};

impl Item for Mutation {
    fn key(&self) -> &Bytes {
        &self.key
    }

    /// Its lock also names the primary key, which is the shortest one of the request.
    fn size(&self) -> usize {
        2 * self.key.len() + self.value.len()
    }
}

/// How an attempt has ended.
enum Outcome {
    Committed,
    /// A lock or a newer version was in its way.
    Contended,
    /// It has had no usable response, and may be committed.
    Unknown,
}

impl<C: Cluster> TxnClient<C> {
    /// Bulk-loads data: writes each value, or deletes the key for `None`, unconditionally. The last write of a key
    /// wins.
    ///
    /// The call is not atomic: it commits one transaction for each region and 512 KiB, all concurrently. One that
    /// other writers hold up for a second locks its keys.
    ///
    /// # Errors
    /// [`Error::TimedOut`], [`Error::Undetermined`], [`Error::Refused`]. Some keys may be written then, and the call
    /// can be repeated.
    pub async fn load(&self, writes: impl IntoIterator<Item = (Bytes, Option<Bytes>)>) -> Result<()> {
        let mutation = |(key, value): (Bytes, Option<Bytes>)| {
            let op = if value.is_some() { Op::Put } else { Op::Del } as i32;
            Mutation { op, key, value: value.unwrap_or_default(), ..Default::default() }
        };
        let mutations: Vec<Mutation> = BTreeMap::from_iter(writes).into_iter().map(mutation).collect();
        let largest = Largest::check(mutations.iter().map(|it| (&it.key, it.value.len())))?;
        let mut budget = self.sender.budget();
        if is_bulk(&mutations) {
            budget.begin_bulk();
        }
        self.load_within(mutations, &mut budget).await.map_err(|error| budget.write_error(largest.explain(error)))
    }

    async fn load_within(&self, mut left: Vec<Mutation>, budget: &mut Budget) -> Result<()> {
        let (cluster, mut contended_since) = (&**self.sender.cluster(), None);
        while !left.is_empty() {
            let parts = self.sender.divide(std::mem::take(&mut left), self.sender.txn_layout(), budget).await?;
            let is_overdue = contended_since.is_some_and(|since| cluster.now() >= since + blind::PATIENCE);
            let attempts = parts.into_iter().map(|(region, part)| {
                let mut budget = budget.clone();
                async move {
                    let outcome = match is_overdue {
                        true => Box::pin(self.load_with_locks(&part, &mut budget)).await,
                        false => self.try_load(&region, &part, &mut budget).await,
                    };
                    if matches!(outcome, Ok(Outcome::Committed)) {
                        budget.on_progress(cluster);
                    }
                    ((outcome, part), budget)
                }
            });
            let (results, spent): (Vec<_>, _) = join_all(attempts).await.into_iter().unzip();
            budget.join(spent);
            for (outcome, part) in results {
                match outcome? {
                    Outcome::Committed => continue,
                    Outcome::Contended => _ = contended_since.get_or_insert(cluster.now()),
                    Outcome::Unknown => {}
                }
                left.extend(part);
            }
        }
        Ok(())
    }

    /// Runs one transaction. Unless it is committed, the backoff has passed.
    async fn try_load(&self, region: &Arc<Region>, part: &[Mutation], budget: &mut Budget) -> Result<Outcome> {
        let start_ts = self.sender.timestamp(budget).await?;
        let primary = part.iter().map(Item::key).min_by_key(|key| key.len()).cloned().unwrap_or_default();
        let request = PrewriteRequest {
            mutations: part.to_vec(),
            primary_lock: primary.clone(),
            start_version: start_ts,
            lock_ttl: LOCK_LIFE.as_millis() as u64,
            txn_size: part.len() as u64,
            min_commit_ts: start_ts + 1,
            try_one_pc: true,
            ..Default::default()
        };
        let errors = match self.sender.attempt(region, request, budget).await? {
            Some(response) if !response.errors.is_empty() => response.errors,
            Some(response) if response.one_pc_commit_ts > 0 => return Ok(Outcome::Committed),
            Some(_) => match self.commit_loaded(start_ts, primary, part, budget).await? {
                None => return Ok(Outcome::Committed),
                Some(error) => vec![error],
            },
            None => return Ok(Outcome::Unknown),
        };
        self.clear_way(start_ts, errors, budget).await.map(|()| Outcome::Contended)
    }

    async fn load_with_locks(&self, part: &[Mutation], budget: &mut Budget) -> Result<Outcome> {
        let write = |it: &Mutation| (it.key.clone(), (it.op() == Op::Put).then(|| it.value.clone()));
        let written = Attempts::locking(self.clone(), budget.clone()).write(part.iter().map(write).unzip()).await;
        budget.is_in_doubt |= matches!(written, Err(Error::Undetermined(_)));
        written.map(|()| Outcome::Committed)
    }

    /// The second phase, for a store that has declined one-phase commit. Returns the error of a key, if any.
    async fn commit_loaded(
        &self,
        start_version: u64,
        primary: Bytes,
        part: &[Mutation],
        budget: &mut Budget,
    ) -> Result<Option<KeyError>> {
        let request = |keys: &[Bytes], commit_version| CommitRequest {
            start_version,
            commit_version,
            keys: keys.to_vec(),
            ..Default::default()
        };
        let commit_ts = loop {
            let commit_ts = self.sender.timestamp(budget).await?;
            let commit = request(std::slice::from_ref(&primary), commit_ts);
            match self.sender.ask_key(&primary, &commit, budget).await?.error {
                None => break commit_ts,
                Some(error) if error.commit_ts_expired.is_some() => {
                    budget.check(&**self.sender.cluster(), "readers keep pushing the commit timestamp")?;
                }
                Some(error) => return Ok(Some(error)),
            }
        };
        let secondaries: Vec<Bytes> = part.iter().map(Item::key).filter(|key| **key != primary).cloned().collect();
        let responses = self.sender.ask_all(secondaries, |keys| request(keys, commit_ts), budget).await?;
        Ok(responses.into_iter().find_map(|(_, response)| response.error))
    }

    /// Removes the locks that stopped an attempt, or waits for them.
    async fn clear_way(&self, start_ts: u64, errors: Vec<KeyError>, budget: &mut Budget) -> Result<()> {
        let mut locks = Vec::new();
        for mut error in errors {
            match error.locked.take() {
                Some(lock) => locks.push(lock),
                None => return self.back_off(Error::of_key(start_ts, error), budget).await,
            }
        }
        let blockers = self.sender.check_blockers(locks, None, budget).await?;
        self.sender.wait_for(&blockers, budget).await
    }

    /// Pauses if another attempt may succeed, and otherwise returns the error.
    async fn back_off(&self, error: Error, budget: &mut Budget) -> Result<()> {
        match error {
            Error::Conflict { .. } | Error::RolledBack { .. } => {
                budget.wait(&**self.sender.cluster(), Reason::Lock, &error.to_string()).await
            }
            error => Err(error),
        }
    }
}
