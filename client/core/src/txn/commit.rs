//! How a transaction takes effect: as a whole, or not at all.
//!
//! 1. All keys are locked, with their new values in the locks (prewrite). Whoever is in the way is waited for, or removed if it is decided.
//! 2. The primary key is committed. That is the moment at which the transaction happens.
//! 3. The other keys follow. If this client dies before, those who come upon the locks see to it.
//!
//! Stores can promise more: with async commit the first step is the moment, with one-phase commit there are no others.

use bytes::Bytes;
use proto::kvrpcpb::prewrite_request::PessimisticAction;
use proto::kvrpcpb::{BatchRollbackRequest, CommitRequest, Mutation, Op, PrewriteRequest};

use super::transaction::{Transaction, Write};
use super::{Placed, keys};
use crate::Cluster;
use crate::budget::Budget;
use crate::error::{Error, Result};
use crate::sender::Item;

/// Transactions with more keys, or bytes of them, are committed in two phases: the primary key would have to name all others.
const MOST_PROMISED: (usize, usize) = (256, 4 << 10);
/// Prewriting more keys may take longer than locks live without a sign.
const MANY_KEYS: usize = 2_000;

/// What the first phase has come to.
enum Promise {
    /// All keys are locked; the second phase decides.
    Nothing,
    /// The transaction is committed at this timestamp, and its keys are still locked.
    Locked(u64),
    /// It is committed at this timestamp, and nothing is left to be done.
    Whole(u64),
}

impl<C: Cluster> Transaction<C> {
    /// Makes all writes take effect, or none. Returns the timestamp at which they do.
    ///
    /// # Errors
    /// [`Error::Conflict`], [`Error::Exists`], [`Error::RolledBack`]: nothing was written. [`Error::Undetermined`]: nobody has answered in time, and the
    /// transaction may be committed or not.
    pub async fn commit(mut self) -> Result<u64> {
        let Some(primary) = self.primary().filter(|_| !self.writes.is_empty()) else { return Ok(self.start_ts()) };
        self.primary = Some(primary);
        if self.writes.len() > MANY_KEYS {
            self.stay_alive();
        }
        let mut budget = self.sender().budget();
        let may_promise = self.may_promise();
        // Behind all that was acknowledged before, even if the stores of its keys have not heard of that.
        let least_ts = if may_promise { self.sender().timestamp(&mut budget).await? + 1 } else { 0 };
        match self.prewrite(least_ts, &mut budget).await {
            Ok(Promise::Whole(commit_ts)) => Ok(commit_ts),
            Ok(Promise::Locked(commit_ts)) => {
                self.commit_rest(commit_ts, true);
                Ok(commit_ts)
            }
            Ok(Promise::Nothing) => {
                let commit_ts = self.commit_primary(&mut budget).await?;
                self.commit_rest(commit_ts, false);
                Ok(commit_ts)
            }
            // All keys may be locked by now, and then it is committed.
            Err(Error::TimedOut { spent, last }) if may_promise => {
                Err(Error::Undetermined(format!("{spent}; the last answer: {last}")))
            }
            Err(error) => {
                self.undo().await;
                Err(error)
            }
        }
    }

    fn may_promise(&self) -> bool {
        let (most_keys, most_bytes) = MOST_PROMISED;
        let bytes = || self.writes.keys().map(Bytes::len).sum::<usize>();
        self.mode.may_promise && self.writes.len() <= most_keys && bytes() <= most_bytes
    }

    async fn prewrite(&self, least_ts: u64, budget: &mut Budget) -> Result<Promise> {
        let mut left = Placed::all(self.writes.keys().cloned());
        // Of each request: whether it has committed everything, and from when on its keys may be committed.
        let mut promises: Vec<(u64, u64)> = Vec::new();
        while !left.is_empty() {
            let request = |part: &[Placed]| self.prewrite_request(part, least_ts);
            for (part, answer) in self.sender().ask_all(std::mem::take(&mut left), request, budget).await? {
                if answer.errors.is_empty() {
                    promises.push((answer.one_pc_commit_ts, answer.min_commit_ts));
                    continue;
                }
                for error in answer.errors {
                    match &error.locked {
                        Some(lock) => self.sender().make_way(lock, budget).await?,
                        None => return Err(Error::of_key(self.start_ts(), error)),
                    }
                }
                left.extend(part);
            }
        }
        let whole = promises.iter().map(|(whole, _)| *whole).max().unwrap_or_default();
        let are_all_promised = least_ts > 0 && promises.iter().all(|(_, least)| *least > 0);
        Ok(match whole {
            1.. => Promise::Whole(whole),
            0 if are_all_promised => {
                Promise::Locked(promises.iter().map(|(_, least)| *least).max().unwrap_or_default())
            }
            0 => Promise::Nothing,
        })
    }

    fn prewrite_request(&self, part: &[Placed], least_ts: u64) -> PrewriteRequest {
        let mutation = |key: &Placed| {
            let (op, value) = match &self.writes[&key.key] {
                Write::Put(value) => (Op::Put, value.clone()),
                Write::Insert(value) => (Op::Insert, value.clone()),
                Write::Delete => (Op::Del, Bytes::new()),
                Write::Lock => (Op::Lock, Bytes::new()),
            };
            Mutation { op: op as i32, key: key.key.clone(), value, ..Default::default() }
        };
        let primary = self.primary.clone().unwrap_or_default();
        let may_promise = least_ts > 0;
        // Only the primary key names the others.
        let names_others = may_promise && part.iter().any(|key| key.key == primary);
        let others = self.writes.keys().filter(|key| names_others && **key != primary);
        let check = PessimisticAction::DoPessimisticCheck as i32;
        PrewriteRequest {
            mutations: part.iter().map(mutation).collect(),
            secondaries: others.cloned().collect(),
            primary_lock: primary,
            start_version: self.start_ts(),
            lock_ttl: self.lock_ttl(),
            pessimistic_actions: if self.for_update_ts > 0 { vec![check; part.len()] } else { Vec::new() },
            txn_size: self.writes.len() as u64,
            for_update_ts: self.for_update_ts,
            min_commit_ts: least_ts,
            use_async_commit: may_promise,
            try_one_pc: may_promise && part.len() == self.writes.len(),
            ..Default::default()
        }
    }

    /// The transaction is committed as soon as its primary key is.
    async fn commit_primary(&self, budget: &mut Budget) -> Result<u64> {
        let primary = Placed::new(self.primary.clone().unwrap_or_default());
        loop {
            let commit_ts = self.sender().timestamp(budget).await?;
            let request = CommitRequest {
                start_version: self.start_ts(),
                commit_version: commit_ts,
                keys: vec![primary.key.clone()],
                ..Default::default()
            };
            match self.sender().ask(primary.place(), &request, budget).await {
                Ok(answer) => match answer.error {
                    None => return Ok(commit_ts),
                    // Somebody has read past its locks.
                    Some(error) if error.commit_ts_expired.is_some() => {}
                    Some(error) => return Err(Error::of_key(self.start_ts(), error)),
                },
                Err(Error::TimedOut { spent, last }) => {
                    return Err(Error::Undetermined(format!("{spent}; the last answer: {last}")));
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// The other keys are committed meanwhile. Nobody waits for that: whoever comes upon a lock finds out what to do.
    fn commit_rest(self, commit_version: u64, with_primary: bool) {
        let (sender, start_version) = (self.sender().clone(), self.start_ts());
        let is_left = |key: &Bytes| with_primary || Some(key) != self.primary.as_ref();
        let rest = Placed::all(self.writes.keys().filter(|key| is_left(key)).cloned());
        let cluster = sender.cluster().clone();
        cluster.spawn(Box::pin(async move {
            let request = |part: &[Placed]| CommitRequest {
                start_version,
                commit_version,
                keys: keys(part),
                ..Default::default()
            };
            let _left = sender.ask_all(rest, request, &mut sender.budget()).await;
            drop(self);
        }));
    }

    /// Removes what the first phase has left.
    async fn undo(self) {
        let (sender, start_version) = (self.sender().clone(), self.start_ts());
        let written = Placed::all(self.writes.into_keys());
        let request = |part: &[Placed]| BatchRollbackRequest { start_version, keys: keys(part), ..Default::default() };
        let _left = sender.ask_all(written, request, &mut sender.budget()).await;
    }
}
