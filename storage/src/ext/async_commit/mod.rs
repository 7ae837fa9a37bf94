//! Async commit and one-phase commit, in which the store chooses a transaction's `min_commit_ts`.
//!
//! In two-phase commit the scheduler issues the commit timestamp after all keys are locked, so an earlier reader has a
//! smaller timestamp and a later reader meets the locks. The store must keep the same invariant: **a read at a
//! timestamp is repeatable.** Its [`Concurrency`] manager therefore keeps in memory:
//!
//! - `max_ts`, the highest timestamp at which the keyspace was read on this store. A `min_commit_ts` is above it.
//! - The *pending commits*: keys that have a `min_commit_ts`, but whose lock or version is not stored yet.
//!
//! # Reads and prewrites of one key
//!
//! A reader *registers*: it atomically raises `max_ts` and looks for pending commits. Only then does it take its
//! snapshot. A prewrite, with its latches and snapshot, atomically chooses its `min_commit_ts` and becomes pending.
//! Then it writes. So one of these holds:
//!
//! - The reader registered first. The transaction commits above its timestamp.
//! - The prewrite came first and is no longer pending. The reader's snapshot has its write.
//! - The prewrite is pending. Unless its `min_commit_ts` is above the read timestamp, the reader waits for its latch,
//!   which is released when no new snapshot can miss the write. One wait suffices, because later prewrites see the new
//!   `max_ts`.
//!
//! A reader that took its snapshot before it registered would miss a write between the two steps.
//!
//! # Follower reads
//!
//! A follower sends the read timestamp with its ReadIndex request, and the leader registers the read
//! ([`Concurrency::read_on_replica`]). It returns the read index only when the pending commits at or below that
//! timestamp are decided, so the follower's snapshot has their writes.
//!
//! # Other leaders
//!
//! `max_ts` does not cover reads on other stores. Before a region's first async commit in a term, and *after* it has a
//! snapshot of that term, the store takes a timestamp from the scheduler and raises `max_ts` to it.
//!
//! - An earlier leader served reads, by ReadIndex or lease, only while no successor could exist. A quorum confirmed
//!   this term before our snapshot, so those reads got their timestamps before we got ours.
//! - The prewrite is bound to its snapshot's term. A later leader applies it before its first read, or it never takes
//!   effect.
//! - A restarted store remembers nothing, and starts with a new term.
//! - After a split, the new region has never been led, and reads of its keys in the old region were confirmed before
//!   the split committed. Losing keys is harmless. A region that gains keys in a merge has a new version, and counts as
//!   new.
//!
//! # Timestamps
//!
//! `max_ts` holds only timestamps that the scheduler has issued. A `min_commit_ts` is at most one higher, so a
//! transaction that starts after the commit sees it. For that reason a `min_commit_ts` never raises `max_ts`, and
//! `Concurrency::check` rejects timestamps from the future. One that bypasses the check still cannot raise `max_ts`:
//! see `max_ts.rs`.
//!
//! A rollback record is stored at its transaction's `start_ts`, where an async commit could overwrite it. So a rollback
//! raises `max_ts` too, and is noted in an existing lock ([`Lock::rollback_ts`](crate::mvcc::Lock)).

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
use crate::ext::watchdog::Wait;
use crate::kv::AnyStorage;
use crate::mvcc::Key;
use crate::txn::command::real_ts;
use crate::txn::latches::Latches;
use crate::txn::steps::{Covers, Plan};
use crate::txn::{TxnStore, key_error};
use crate::{Error, Result};

pub(super) use self::max_ts::KeyScope;
use self::max_ts::MaxTs;

/// A source of timestamps: the scheduler, in a cluster.
pub trait Timestamps: Send + Sync + 'static {
    /// Returns a timestamp above all that were issued before the call.
    fn take(&self) -> Pin<Box<dyn Future<Output = Result<u64>> + Send + '_>>;
}

impl<F: Fn() -> u64 + Send + Sync + 'static> Timestamps for F {
    fn take(&self) -> Pin<Box<dyn Future<Output = Result<u64>> + Send + '_>> {
        Box::pin(ready(Ok(self())))
    }
}

/// The concurrency manager of a store: `max_ts` and the pending commits. Clones share them.
#[derive(Clone, Default)]
pub struct Concurrency {
    /// Without a source, every transaction uses two-phase commit.
    timestamps: Option<Arc<dyn Timestamps>>,
    state: Arc<Mutex<State>>,
    safe_point: SafePoint,
}

#[derive(Default)]
struct State {
    max_ts: MaxTs,
    /// The region id and `min_commit_ts` of each pending commit, by encoded key.
    pending: BTreeMap<Bytes, (u64, u64)>,
    /// Term and version of the regions for which a timestamp was taken.
    synced: BTreeMap<u64, (u64, u64)>,
}

/// Bounds `synced`, in which merged and removed regions stay. Forgetting a region costs one timestamp.
const MAX_SYNCED: usize = 1 << 18;

/// A commit that is pending until this is dropped.
pub(crate) struct PendingCommit {
    /// The transaction is committed at this timestamp or later.
    pub(crate) ts: u64,
    /// Whether it is a blind write that need not conflict with newer versions.
    pub(crate) passes_versions: bool,
    keys: Vec<Bytes>,
    concurrency: Concurrency,
}

#[cfg(not(core_only))]
impl PendingCommit {
    pub(super) fn passing_versions(mut self, passes_versions: bool) -> Self {
        self.passes_versions = passes_versions;
        self
    }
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

    /// Rejects a timestamp that the scheduler cannot have issued yet. A read at it would push all later commits into
    /// the future, where no other reader sees them.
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

    /// The newest timestamp that this store has taken itself. A scheduler that was restored from a backup resumes above
    /// it.
    pub fn newest(&self) -> u64 {
        self.state().max_ts.taken()
    }

    /// Takes a timestamp from the scheduler.
    pub(crate) async fn new_timestamp(&self) -> Result<u64> {
        let Some(timestamps) = &self.timestamps else {
            return Err(Error::Engine { message: "no timestamp source is configured".to_owned() });
        };
        let earlier = self.state().max_ts.earlier_reads();
        let ts = timestamps.take().await?;
        self.state().max_ts.cover(earlier, ts);
        Ok(ts)
    }

    /// Records a timestamp that the store has taken, possibly before a restart. Never pass one from a request.
    pub fn took(&self, ts: u64) {
        self.state().max_ts.took(ts);
    }

    /// Registers a read of `keys`, or without keys of all that it `covers` in the region. Returns the keys whose
    /// latches the reader must wait for.
    pub(crate) fn read(
        &self,
        scope: KeyScope,
        ts: u64,
        region_id: u64,
        keys: &[Bytes],
        covers: impl Fn(&[u8]) -> bool,
    ) -> Vec<Bytes> {
        let mut state = self.state();
        state.max_ts.read_at(scope, ts);
        let is_visible = |(region, min_commit_ts): &(u64, u64)| *region == region_id && *min_commit_ts <= ts;
        if state.pending.is_empty() {
            Vec::new()
        } else if keys.is_empty() {
            let found = state.pending.iter().filter(|(key, commit)| is_visible(commit) && covers(key));
            found.map(|(key, _)| key.clone()).collect()
        } else {
            keys.iter().filter(|key| state.pending.get(*key).is_some_and(is_visible)).cloned().collect()
        }
    }

    /// Registers a follower's read at `ts` in a region that this store leads. Returns false while the read must wait
    /// for pending commits; call it again until it returns true.
    pub fn read_on_replica(&self, region: &Region, ts: u64) -> bool {
        self.read(KeyScope::of(region.region_epoch), ts, region.id, &[], |_| true).is_empty()
    }

    /// Like [`read_on_replica`](Self::read_on_replica), but raises the `max_ts` of every keyspace.
    pub fn read_elsewhere(&self, region_id: u64, ts: u64) -> bool {
        self.read(KeyScope::Store, ts, region_id, &[], |_| true).is_empty()
    }

    /// Chooses a `min_commit_ts` of at least `least` for a prewrite that has its latches and a snapshot of `term`.
    /// `None` if it must use two-phase commit.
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
        let leadership = (term, ctx.region_epoch.unwrap_or_default().version);
        let is_current =
            |state: &State| state.synced.get(&ctx.region_id) == Some(&leadership) && state.max_ts.is_known();
        if !is_current(&self.state()) {
            self.new_timestamp().await?;
            let synced = &mut self.state().synced;
            if synced.len() >= MAX_SYNCED {
                synced.clear();
            }
            synced.insert(ctx.region_id, leadership);
        }
        let mut state = self.state();
        let Some(max_ts) = state.max_ts.get(KeyScope::of(ctx.region_epoch)) else { return Ok(None) };
        let ts = least.max(max_ts + 1);
        state.pending.extend(keys.iter().map(|key| (key.clone(), (ctx.region_id, ts))));
        Ok(Some(PendingCommit { ts, passes_versions: false, keys: keys.to_vec(), concurrency: self.clone() }))
    }
}

impl Drop for PendingCommit {
    fn drop(&mut self) {
        let mut state = self.concurrency.state();
        for key in &self.keys {
            state.pending.remove(key);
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
    ext.watched(ctx.region_id, Wait::Scheduler, ext.concurrency.check(plan.newest_ts)).await??;
    let ts = real_ts(plan.read_ts);
    if ts == 0 {
        return Ok(());
    }
    let covers = |key: &[u8]| Key::from_encoded(key).to_user().is_ok_and(|key| covers(&key));
    let pending = ext.concurrency.read(KeyScope::of(ctx.region_epoch), ts, ctx.region_id, &plan.keys, covers);
    if !plan.kind.writes() && !pending.is_empty() {
        drop(ext.watched(ctx.region_id, Wait::Keys, latches.take(pending)).await?);
    }
    Ok(())
}
