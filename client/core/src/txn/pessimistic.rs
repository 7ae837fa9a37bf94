//! The pessimistic locks of a transaction: acquiring them, keeping them alive, and releasing them.
//!
//! Owned by the transaction. Invariants:
//!
//! - The primary key is one whose lock was acquired. A call that fails or is cancelled does not choose it.
//! - A held key is never requested again. If its lock was lost, a second request would succeed and hide from the
//!   prewrite that another transaction wrote the key in between.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::kvrpcpb::PessimisticLockWakeUpMode::{WakeUpModeForceLock, WakeUpModeNormal};
use proto::kvrpcpb::{
    LockInfo, Mutation, Op, PessimisticLockRequest, PessimisticRollbackRequest, ScanLockRequest, TxnHeartBeatRequest,
};

use super::blockers::Blocker;
use super::buffer::Write;
use super::locks::is_expired;
use super::{HEARTBEAT_INTERVAL, LOCK_LIFE, Transaction, WithPrimary};
use crate::budget::{Budget, Reason};
use crate::error::{Error, Result};
use crate::oversize::Largest;
use crate::scan::after;
use crate::sender::Item;
use crate::{Cluster, Event};

/// How long a store queues a lock request. The client then checks whether the holder is alive, and asks again at once:
/// stores detect deadlocks only among queued requests.
const LOCK_WAIT: Duration = Duration::from_millis(100);
/// The wait grows if those checks are slow, up to the longest that a store allows.
const MAX_LOCK_WAIT: Duration = Duration::from_secs(1);
/// For more keys, a scan finds the locks faster than one lock request after another.
const FEW_KEYS: usize = 4;
const SCANNED_LOCKS: u32 = 4096;

impl<C: Cluster> Transaction<C> {
    /// Locks keys that the transaction does not hold yet, and adds them to its buffer.
    pub(super) async fn acquire(&mut self, wanted: Vec<Bytes>, return_values: bool) -> Result<()> {
        let largest = Largest::check_keys(&wanted)?;
        let Some(first) = wanted.first() else { return Ok(()) };
        let primary = self.primary.clone().unwrap_or_else(|| first.clone());
        self.unconfirmed.extend(wanted.iter().cloned());
        let requested = self.request_in_parts(&primary, &wanted, return_values).await;
        let mut values =
            requested.inspect_err(|_| self.release_unconfirmed()).map_err(|error| largest.explain(error))?;
        for key in wanted {
            self.unconfirmed.remove(&key);
            let value = values.remove(&key);
            self.buffer.set(key, Write::Lock(value));
        }
        (self.primary, self.for_update_ts) = (Some(primary), self.requested_ts);
        self.stay_alive();
        Ok(())
    }

    /// Locks all keys at once, or else part after part, as many as their values fit into a response.
    async fn request_in_parts(
        &mut self,
        primary: &Bytes,
        mut wanted: &[Bytes],
        return_values: bool,
    ) -> Result<BTreeMap<Bytes, Bytes>> {
        let (mut values, mut part_len, mut heartbeats) = (BTreeMap::new(), wanted.len(), None);
        while !wanted.is_empty() {
            let (part, rest) = wanted.split_at(part_len.min(wanted.len()));
            match self.request_locks(primary, part, return_values).await {
                Err(error) if error.is_response_too_large() && part.len() > 1 => part_len = part.len().div_ceil(4),
                found => {
                    values.append(&mut found?);
                    if self.is_strict {
                        Box::pin(self.reconcile_locks(part, return_values)).await?;
                    }
                    if !rest.is_empty() {
                        heartbeats.get_or_insert_with(|| self.heartbeats_for(primary));
                    }
                    wanted = rest;
                }
            }
        }
        Ok(values)
    }

    async fn request_locks(
        &mut self,
        primary: &Bytes,
        wanted: &[Bytes],
        return_values: bool,
    ) -> Result<BTreeMap<Bytes, Bytes>> {
        let lock = |key: &Bytes| Mutation { op: Op::PessimisticLock as i32, key: key.clone(), ..Default::default() };
        let wanted: Vec<_> = wanted.iter().map(|key| WithPrimary::new(lock(key), primary)).collect();
        let is_forced = self.forces_locks() && wanted.len() == 1;
        let wake_up_mode = if is_forced { WakeUpModeForceLock } else { WakeUpModeNormal };
        let (mut budget, mut wait) = (self.lock_budget(), LOCK_WAIT);
        let may_wait = !self.stops_waiting(wanted.len(), Duration::ZERO);
        let (mut holder, mut blocked_since) = (None, Duration::ZERO);
        loop {
            let began = self.sender().cluster().now();
            self.requested_ts = self.sender().timestamp(&mut budget).await?;
            let (asked, waits) = (self.sender().cluster().now(), may_wait && !self.has_met_dead_client);
            let request = |part: &[WithPrimary]| PessimisticLockRequest {
                mutations: part.iter().map(|item| item.mutation.clone()).collect(),
                primary_lock: primary.clone(),
                start_version: self.start_ts(),
                lock_ttl: self.lock_ttl(),
                for_update_ts: self.requested_ts,
                wait_timeout: if waits { wait.as_millis() as i64 } else { -1 },
                wake_up_mode: wake_up_mode as i32,
                return_values,
                min_commit_ts: self.requested_ts + 1,
                ..Default::default()
            };
            let answers = self.sender().ask_all(wanted.clone(), request, &mut budget).await?;
            let (mut found, mut errors) = (BTreeMap::new(), Vec::new());
            for (part, answer) in answers {
                errors.extend(answer.errors);
                // A forced lock is as of the newest version, and the transaction must commit above that.
                let passed = answer.results.iter().map(|result| result.locked_with_conflict_ts);
                self.requested_ts = passed.fold(self.requested_ts, u64::max);
                let values = answer.values.into_iter().zip(answer.not_founds);
                let present = part.into_iter().zip(values).filter(|(_, (_, absent))| !absent);
                found.extend(present.map(|(item, (value, _))| (item.mutation.key, value)));
            }
            if errors.is_empty() {
                return Ok(found);
            }
            let has_waited = self.sender().cluster().now() - asked >= LOCK_WAIT / 2;
            let mut locks = Vec::new();
            for mut error in errors {
                match error.locked.take() {
                    Some(lock) => locks.push(lock),
                    // The next attempt has a newer timestamp, and sees the conflicting write.
                    None if error.conflict.is_some() => {
                        budget.check(&**self.sender().cluster(), "other transactions keep writing the key")?;
                    }
                    None => return Err(Error::of_key(self.start_ts(), error)),
                }
            }
            let backs_off = !locks.is_empty() && waits && !has_waited;
            if !backs_off {
                self.sender().cluster().observe(Event::Retry(Reason::Lock));
            }
            let previous_holder = std::mem::replace(&mut holder, locks.first().map(|lock| lock.lock_version));
            if holder.is_none() || holder != previous_holder {
                blocked_since = asked;
            }
            if !locks.is_empty() {
                Box::pin(self.pass_holders(locks, &wanted, backs_off, &mut budget)).await?;
            }
            let has_cleared_way = holder.is_some() && self.has_met_dead_client;
            if !has_cleared_way && self.stops_waiting(wanted.len(), self.sender().cluster().now() - blocked_since) {
                return Err(Error::Conflict { txn: self.start_ts(), key: wanted[0].key().clone(), written: 0 });
            }
            if has_waited {
                // Requests that are queued for most of the time overlap, whatever their phases.
                let unqueued = (self.sender().cluster().now() - began).saturating_sub(wait);
                wait = (3 * unqueued).clamp(LOCK_WAIT, MAX_LOCK_WAIT);
            }
            // Request all keys again: a lock of this attempt may be lost by now, and its value out of date.
        }
    }

    /// Removes the locks of decided transactions from the `wanted` keys, which are sorted.
    async fn pass_holders(
        &mut self,
        locks: Vec<LockInfo>,
        wanted: &[WithPrimary],
        backs_off: bool,
        budget: &mut Budget,
    ) -> Result<()> {
        let blockers = self.sender().check_blockers(locks, None, budget).await?;
        // A response names only the first lock in its way.
        if blockers.iter().any(Blocker::is_decided) && wanted.len() > FEW_KEYS {
            let others = self.other_locks(wanted, budget).await?;
            self.sender().check_blockers(others, None, budget).await?;
        }
        self.has_met_dead_client = blockers.iter().all(Blocker::is_decided)
            && blockers.iter().any(|blocker| is_expired(&blocker.locks[0], self.requested_ts));
        if backs_off { self.sender().wait_for(&blockers, budget).await } else { Ok(()) }
    }

    /// A page of other transactions' locks among each region's `wanted` keys.
    async fn other_locks(&self, wanted: &[WithPrimary], budget: &mut Budget) -> Result<Vec<LockInfo>> {
        let request = |part: &[WithPrimary]| ScanLockRequest {
            max_version: self.requested_ts,
            start_key: part[0].key().clone(),
            end_key: after(part[part.len() - 1].key()),
            limit: SCANNED_LOCKS,
            context: None,
        };
        let responses = self.sender().ask_all(wanted.to_vec(), request, budget).await?;
        let locks = responses.into_iter().flat_map(|(_, response)| response.locks);
        let is_wanted = |key: &Bytes| wanted.binary_search_by(|item| item.key().cmp(key)).is_ok();
        Ok(locks.filter(|lock| lock.lock_version != self.start_ts() && is_wanted(&lock.key)).collect())
    }

    /// Releases, in the background, the locks that failed or cancelled calls may have left.
    pub(super) fn release_unconfirmed(&mut self) {
        let unconfirmed = std::mem::take(&mut self.unconfirmed);
        if !unconfirmed.is_empty() {
            self.sender().cluster().spawn(Box::pin(self.release(unconfirmed)));
        }
    }

    /// Releases pessimistic locks, but none that a later call acquires. A lock that cannot be reached expires.
    pub(super) fn release<K: IntoIterator<Item = Bytes>>(&self, locked: K) -> impl Future<Output = ()> + use<C, K> {
        let (sender, start_version, for_update_ts) = (self.sender().clone(), self.start_ts(), self.requested_ts);
        let locked = if for_update_ts > 0 { Vec::from_iter(locked) } else { Vec::new() };
        async move {
            let request = |part: &[Bytes]| PessimisticRollbackRequest {
                start_version,
                for_update_ts,
                keys: part.to_vec(),
                ..Default::default()
            };
            let _left = sender.ask_all(locked, request, &mut sender.budget()).await;
        }
    }

    /// The time to live of its locks, in milliseconds from its start.
    pub(super) fn lock_ttl(&self) -> u64 {
        ttl(self.began, &**self.sender().cluster())
    }

    /// Sends heartbeats for the primary lock until the transaction is dropped.
    pub(super) fn stay_alive(&mut self) {
        self.heartbeat_guard = self.heartbeats();
    }

    /// Sends heartbeats while the result exists.
    pub(super) fn heartbeats(&self) -> Option<Arc<()>> {
        self.heartbeat_guard.clone().or_else(|| Some(self.heartbeats_for(self.primary.as_ref()?)))
    }

    fn heartbeats_for(&self, primary: &Bytes) -> Arc<()> {
        let guard = Arc::new(());
        let (is_alive, sender, began) = (Arc::downgrade(&guard), self.sender().clone(), self.began);
        let (primary, start_version) = (primary.clone(), self.start_ts());
        let cluster = self.sender().cluster().clone();
        cluster.clone().spawn(Box::pin(async move {
            loop {
                cluster.sleep(HEARTBEAT_INTERVAL).await;
                if is_alive.strong_count() == 0 {
                    return;
                }
                let request = TxnHeartBeatRequest {
                    primary_lock: primary.clone(),
                    start_version,
                    advise_lock_ttl: ttl(began, &*cluster),
                    ..Default::default()
                };
                // If another client has rolled the transaction back, its commit fails.
                let _late = sender.ask_key(&primary, &request, &mut Budget::new(&*cluster, LOCK_LIFE)).await;
            }
        }));
        guard
    }
}

fn ttl(began: Duration, cluster: &impl Cluster) -> u64 {
    (cluster.now() - began + LOCK_LIFE).as_millis() as u64
}
