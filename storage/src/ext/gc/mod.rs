//! Garbage collection (GC): the safe point as this store knows it, and the removal of older versions.
//!
//! The scheduler owns the safe point, which never decreases. A store rejects older requests at once, but removes
//! versions only when all stores have had time to learn it, because any of them may lead the region next. A store that
//! cannot reach the scheduler assumes that the safe point has advanced, and makes the affected clients retry.
//!
//! Each keyspace has its own safe point, and a request is checked against that of its region's keyspace. A keyspace
//! that the scheduler has not listed yet had the safe point 0 at the last poll, so nothing is removed from it.
//!
//! A sweep's write [names its safe point](marked_safe_point), so that a replica rejects older reads from the moment at
//! which it applies the deletions, whatever the scheduler has reported.

#[cfg(not(core_only))]
mod command;
#[cfg(not(core_only))]
mod sweep;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, PoisonError, RwLock,
        atomic::{AtomicU64, Ordering},
    },
};

use proto::keyspace;
use proto::kvrpcpb::Context;

use crate::txn::key_error;
use crate::{Cf, Error, Modify, Result};

#[cfg(not(core_only))]
pub use self::sweep::{Swept, sweep};

/// Ends the key of a sweep's marker.
const MARKER: &[u8] = b"swept";

/// The last change of a sweep: the deletion of a key that cannot exist, made of a swept key, the safe point and
/// [`MARKER`]. It is in the same region, and has no effect on a release that does not know it.
fn marker(swept_key: &[u8], safe_point: u64) -> Modify {
    Modify::Delete { cf: Cf::Default, key: [swept_key, &safe_point.to_be_bytes(), MARKER].concat().into() }
}

/// The safe point of a sweep, if `change` is its marker.
pub fn marked_safe_point(change: &Modify) -> Option<u64> {
    let Modify::Delete { cf: Cf::Default, key } = change else { return None };
    let (swept_key, safe_point) = key.strip_suffix(MARKER)?.split_last_chunk()?;
    // A real key has groups of 9 bytes and a timestamp of 8, so none has the length of a marker.
    (swept_key.len() % 9 == 8).then(|| u64::from_be_bytes(*safe_point))
}

/// The oldest readable timestamps: one for API V1 data, and one for each keyspace. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct SafePoint(Arc<Known>);

#[derive(Debug, Default)]
struct Known {
    /// The safe point that the scheduler has published.
    published: AtomicU64,
    /// An upper bound while the scheduler is unreachable; otherwise 0.
    suspected: AtomicU64,
    /// An earlier safe point, which all stores know by now.
    shared: AtomicU64,
    keyspaces: RwLock<Keyspaces>,
}

/// The same three timestamps for the keyspaces.
#[derive(Debug, Default)]
struct Keyspaces {
    published: BTreeMap<u32, u64>,
    suspected: u64,
    shared: BTreeMap<u32, u64>,
}

impl SafePoint {
    /// The safe point of API V1 data; 0 = nothing was removed yet.
    pub fn get(&self) -> u64 {
        self.0.published.load(Ordering::Acquire)
    }

    /// Records the published safe point of API V1 data. It never decreases.
    pub fn advance(&self, ts: u64) {
        self.0.published.fetch_max(ts, Ordering::AcqRel);
        self.0.suspected.store(0, Ordering::Release);
    }

    /// Records the published safe points of *all* keyspaces, by id. None decreases.
    pub fn advance_keyspaces(&self, safe_points: &BTreeMap<u32, u64>) {
        self.change_keyspaces(|keyspaces| {
            raise(&mut keyspaces.published, safe_points);
            keyspaces.suspected = 0;
        });
    }

    /// Rejects requests below `ts` in a keyspace, or in API V1 data. The scheduler's safe point may still be higher.
    pub fn reject_below(&self, keyspace: Option<u32>, ts: u64) {
        match keyspace {
            None => _ = self.0.published.fetch_max(ts, Ordering::AcqRel),
            Some(id) => self.change_keyspaces(|keyspaces| raise(&mut keyspaces.published, &[(id, ts)].into())),
        }
    }

    /// Assumes, until the scheduler is reachable again, that any safe point may have advanced to `ts`.
    pub fn suspect(&self, ts: u64) {
        self.0.suspected.store(ts, Ordering::Release);
        self.change_keyspaces(|keyspaces| keyspaces.suspected = ts);
    }

    /// All stores know this safe point of API V1 data by now: older versions may be removed.
    pub fn share(&self, ts: u64) {
        self.0.shared.fetch_max(ts, Ordering::AcqRel);
    }

    /// Like [`share`](Self::share), for keyspaces.
    pub fn share_keyspaces(&self, safe_points: &BTreeMap<u32, u64>) {
        self.change_keyspaces(|keyspaces| raise(&mut keyspaces.shared, safe_points));
    }

    /// The safe point up to which the region of `ctx` may be swept; 0 = not at all.
    pub fn shared_in(&self, ctx: &Context) -> u64 {
        match keyspace::of_context(ctx) {
            None => self.0.shared.load(Ordering::Acquire),
            Some(id) => self.read_keyspaces(|keyspaces| keyspaces.shared.get(&id).copied().unwrap_or(0)),
        }
    }

    /// Rejects a request that may miss a version. Call it after taking the snapshot: that has whatever is removed
    /// later, and has verified the epoch in `ctx`.
    pub(crate) fn check(&self, ctx: &Context, start_ts: Option<u64>) -> Result<()> {
        let Some(ts) = start_ts else { return Ok(()) };
        match self.published_and_suspected(ctx) {
            (published, _) if ts < published => Err(too_old(ts, published)),
            (_, suspected) if ts < suspected => Err(perhaps_too_old(ts)),
            _ => Ok(()),
        }
    }

    fn published_and_suspected(&self, ctx: &Context) -> (u64, u64) {
        let Some(id) = keyspace::of_context(ctx) else {
            // In this order: `advance` ends the suspicion only after it has raised the safe point.
            let suspected = self.0.suspected.load(Ordering::Acquire);
            return (self.get(), suspected);
        };
        self.read_keyspaces(|keyspaces| (keyspaces.published.get(&id).copied().unwrap_or(0), keyspaces.suspected))
    }

    fn read_keyspaces<T>(&self, read: impl FnOnce(&Keyspaces) -> T) -> T {
        read(&self.0.keyspaces.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn change_keyspaces(&self, change: impl FnOnce(&mut Keyspaces)) {
        change(&mut self.0.keyspaces.write().unwrap_or_else(PoisonError::into_inner));
    }
}

fn raise(known: &mut BTreeMap<u32, u64>, safe_points: &BTreeMap<u32, u64>) {
    for (id, ts) in safe_points {
        known.entry(*id).and_modify(|known| *known = (*known).max(*ts)).or_insert(*ts);
    }
}

/// The request's timestamp is older than the GC safe point. The message starts like that of the official Go client.
fn too_old(start_ts: u64, safe_point: u64) -> Error {
    key_error::abort(format!(
        "GC life time is shorter than transaction duration: timestamp {start_ts} is older than the GC safe point \
         {safe_point}"
    ))
}

/// The store does not know the GC safe point yet. The client retries.
fn perhaps_too_old(start_ts: u64) -> Error {
    Error::server_is_busy(format!(
        "this store cannot get the GC safe point from the scheduler; versions at timestamp {start_ts} may have \
         been deleted"
    ))
}
