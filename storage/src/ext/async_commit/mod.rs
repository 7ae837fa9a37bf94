//! Promised commit timestamps: what lets a transaction be committed without asking the scheduler again, and keeps readers right.
//!
//! With async commit and one-phase commit the answer to a prewrite promises when the transaction is committed. Without them the commit
//! timestamp comes from the scheduler after all keys are locked: an earlier reader has a smaller one, a later reader meets the locks. A
//! promise has to give readers the same: **what was read at a timestamp stays as it was read.** The store remembers for that, in memory:
//!
//! - `max_ts`, the newest timestamp at which anything of the same keyspace was read here. A promise is larger.
//! - The promises that are under way: keys whose lock, or version, the storage does not have yet.
//!
//! # Readers and prewrites of one key
//!
//! A reader raises `max_ts` and looks for promises under way, in one step, and *then* takes its snapshot. A prewrite has its latches and its
//! snapshot; it makes its promise and enters its keys, in one step, and then writes. So for every two of them one of these holds:
//!
//! - The reader's step came first. The promise is larger than its timestamp: the transaction has nothing for it.
//! - The promise came first and has left the list: the storage had taken the write by then, and the snapshot, which is younger, shows it.
//! - The promise came first and is under way. If it is not larger than the reader's timestamp, the reader waits for the latch, which
//!   the prewrite gives back when its write is decided, and then takes its snapshot. To wait once is enough: promises made since the
//!   reader's step are larger.
//!
//! With the snapshot before the step, a write that takes effect between the two would be seen by neither.
//!
//! # Readers of other replicas
//!
//! Who reads a follower's data leaves no trace there that a prewrite would find. So the follower tells the leader the timestamp when it asks up to where
//! it has to have applied the log, and the leader takes the reader's step in its place ([`Concurrency::read_on_replica`]): it raises `max_ts`, and gives
//! the place in the log only when the promises that were under way, and are not larger, are decided. The follower's snapshot has their writes then.
//!
//! # Other leaders
//!
//! What other stores have read has left no trace here. Before its first promise for a region in a term the store takes a timestamp from the
//! scheduler, *after* it got a snapshot in this term, and raises `max_ts` to it.
//!
//! - Earlier leaders: they answer a read only while nobody can have been elected after them, be it that a quorum has just said so or that they have a
//!   lease. A quorum has confirmed this term before our snapshot. So those reads had their timestamps before we took ours.
//! - Later leaders: the prewrite is written for the term of its snapshot. Either it is in the log of whoever leads next, who applies it
//!   before the first read, or it never takes effect.
//! - A restarted store remembers nothing, and begins with a new term.
//! - A split: the new region is one that was never led before. Reads of its keys under the old region were confirmed before the split was
//!   committed. The old region loses keys, which needs nothing. A region that gets keys, by a merge, has a new version, and counts as
//!   new.
//!
//! # Time
//!
//! `max_ts` holds only what the scheduler has given out, so a promise is at most one larger than that, and whoever asks the scheduler after
//! the commit gets a timestamp that sees it. Therefore promises themselves never raise `max_ts`, and timestamps that clients make up are
//! refused: see `Concurrency::check`. A timestamp that bypasses that check still cannot raise `max_ts`: see `max_ts.rs`.
//!
//! A rollback stands at the start timestamp of its transaction, where a promised commit could take its place. So whoever rolls back raises
//! `max_ts`, too; promises that exist already take a note ([`Lock::rollback_ts`](crate::mvcc::Lock)).

#[cfg(not(core_only))]
mod check_secondary_locks;
mod max_ts;
pub(super) mod prewrite;

use std::{
    collections::BTreeMap,
    future::{Future, ready},
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use proto::{kvrpcpb::Context, metapb::Region};

use crate::ext::Extensions;
use crate::ext::gc::SafePoint;
use crate::kv::AnyStorage;
use crate::mvcc::Key;
use crate::txn::command::real_ts;
use crate::txn::latches::Latches;
use crate::txn::steps::{Covers, Plan};
use crate::txn::{TxnStore, key_error};
use crate::{Error, Result};

use self::max_ts::MaxTs;
pub(super) use self::max_ts::Scope;

/// Where timestamps come from: the scheduler, in a cluster.
pub trait Timestamps: Send + Sync + 'static {
    /// One that is larger than all that were given out before the call.
    fn take(&self) -> Pin<Box<dyn Future<Output = Result<u64>> + Send + '_>>;
}

impl<F: Fn() -> u64 + Send + Sync + 'static> Timestamps for F {
    fn take(&self) -> Pin<Box<dyn Future<Output = Result<u64>> + Send + '_>> {
        Box::pin(ready(Ok(self())))
    }
}

/// See the module. Clones share everything.
#[derive(Clone, Default)]
pub struct Concurrency {
    /// Without them nothing is promised.
    timestamps: Option<Arc<dyn Timestamps>>,
    state: Arc<Mutex<State>>,
    safe_point: SafePoint,
}

#[derive(Default)]
struct State {
    max_ts: MaxTs,
    /// The promises under way, by the encoded key, with the region that the key is written in.
    under_way: BTreeMap<Bytes, (u64, u64)>,
    /// Term and version of the regions for which a timestamp was taken.
    led: BTreeMap<u64, (u64, u64)>,
}

/// A promise under way. It has left the list when this is dropped.
pub(crate) struct PendingCommit {
    /// The transaction is committed at this timestamp or later.
    pub(crate) ts: u64,
    keys: Vec<Bytes>,
    concurrency: Concurrency,
}

impl Concurrency {
    /// The GC safe points of the store's commands. A replica raises them before it applies a sweep.
    pub fn safe_point(&self) -> &SafePoint {
        &self.safe_point
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Only a command's `covers` can panic under this lock, and it runs after the state has changed.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Refuses a timestamp that the scheduler cannot have given out yet. Readers would make all later promises as large, and nobody would see
    /// what is committed until time has caught up.
    pub(crate) async fn check(&self, ts: u64) -> Result<()> {
        let is_ahead = || !self.state().max_ts.is_plausible(ts);
        if self.timestamps.is_none() || !is_ahead() {
            return Ok(());
        }
        self.new_timestamp().await?;
        match is_ahead() {
            true => Err(key_error::abort(format!("timestamp {ts} is from the future: take one from the scheduler"))),
            false => Ok(()),
        }
    }

    /// The newest timestamp that this store has taken itself. A scheduler that was set back to an older state learns from it what was given out.
    pub fn newest(&self) -> u64 {
        self.state().max_ts.taken()
    }

    /// A timestamp behind all that were given out.
    pub(crate) async fn new_timestamp(&self) -> Result<u64> {
        let Some(timestamps) = &self.timestamps else {
            return Err(Error::Engine { message: "no timestamp source is configured".to_owned() });
        };
        let earlier = self.state().max_ts.earlier_reads();
        let ts = timestamps.take().await?;
        self.state().max_ts.cover(earlier, ts);
        Ok(ts)
    }

    /// The store has taken this timestamp, now or before its last start. Never pass a timestamp from a request.
    pub fn took(&self, ts: u64) {
        self.state().max_ts.took(ts);
    }

    /// The reader's step, for `keys`, or for all keys of the region that it `covers` if none are named. Returns those whose latches it has to
    /// wait for.
    pub(crate) fn read(
        &self,
        scope: Scope,
        ts: u64,
        region_id: u64,
        keys: &[Bytes],
        covers: impl Fn(&[u8]) -> bool,
    ) -> Vec<Bytes> {
        let mut state = self.state();
        state.max_ts.read_at(scope, ts);
        let is_visible = |(region, promised): &(u64, u64)| *region == region_id && *promised <= ts;
        if state.under_way.is_empty() {
            Vec::new()
        } else if keys.is_empty() {
            let found = state.under_way.iter().filter(|(key, promise)| is_visible(promise) && covers(key));
            found.map(|(key, _)| key.clone()).collect()
        } else {
            keys.iter().filter(|key| state.under_way.get(*key).is_some_and(is_visible)).cloned().collect()
        }
    }

    /// The reader's step for a region that this store leads, and somebody reads at `ts` elsewhere. False if he has to wait: this is to be asked again
    /// until it is true, when the storage has what was promised.
    pub fn read_on_replica(&self, region: &Region, ts: u64) -> bool {
        self.read(Scope::of(region.region_epoch), ts, region.id, &[], |_| true).is_empty()
    }

    /// Like [`read_on_replica`](Self::read_on_replica), but raises the `max_ts` of every keyspace.
    pub fn read_elsewhere(&self, region_id: u64, ts: u64) -> bool {
        self.read(Scope::Store, ts, region_id, &[], |_| true).is_empty()
    }

    /// The step of a prewrite whose snapshot of `term` was taken, and whose keys are latched. `least` is what the transaction itself
    /// demands. `None` if nothing can be promised here.
    pub(crate) async fn begin_commit(
        &self,
        ctx: &Context,
        term: u64,
        keys: &[Bytes],
        least: u64,
    ) -> Result<Option<PendingCommit>> {
        if self.timestamps.is_none() {
            return Ok(None);
        }
        let leads = (term, ctx.region_epoch.unwrap_or_default().version);
        let is_current = |state: &State| state.led.get(&ctx.region_id) == Some(&leads) && state.max_ts.is_known();
        if !is_current(&self.state()) {
            self.new_timestamp().await?;
            self.state().led.insert(ctx.region_id, leads);
        }
        let mut state = self.state();
        let Some(max_ts) = state.max_ts.get(Scope::of(ctx.region_epoch)) else { return Ok(None) };
        let ts = least.max(max_ts + 1);
        state.under_way.extend(keys.iter().map(|key| (key.clone(), (ctx.region_id, ts))));
        Ok(Some(PendingCommit { ts, keys: keys.to_vec(), concurrency: self.clone() }))
    }
}

impl Drop for PendingCommit {
    fn drop(&mut self) {
        let mut state = self.concurrency.state();
        for key in &self.keys {
            state.under_way.remove(key);
        }
    }
}

impl<S: AnyStorage> TxnStore<S> {
    /// Enables async commit and one-phase commit, for which the store needs timestamps. Without them, clients that
    /// request either fall back to two-phase commit.
    pub fn with_timestamps(mut self, timestamps: Arc<dyn Timestamps>) -> Self {
        self.ext.concurrency.timestamps = Some(timestamps);
        self
    }
}

/// Raises `max_ts` to the command's read timestamp. A reader then waits for the pending commits that it must see.
pub(crate) async fn before_latches(
    ext: &Extensions,
    latches: &Latches,
    ctx: &Context,
    plan: &Plan,
    covers: Covers<'_>,
) -> Result<()> {
    if ctx.stale_read && !plan.kind.writes() {
        return Ok(()); // the region is resolved up to the timestamp, or the read is rejected
    }
    ext.concurrency.check(plan.newest_ts).await?;
    let ts = real_ts(plan.read_ts);
    if ts == 0 {
        return Ok(());
    }
    let covers = |key: &[u8]| Key::from_encoded(key).to_user().is_ok_and(|key| covers(&key));
    let pending = ext.concurrency.read(Scope::of(ctx.region_epoch), ts, ctx.region_id, &plan.keys, covers);
    if !plan.kind.writes() && !pending.is_empty() {
        drop(latches.take(pending).await);
    }
    Ok(())
}
