//! What the workloads and checkers of one seed share.
//!
//! Owner: the simulator's thread. Invariant: no borrow of a cell is held across an `await`.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::rc::{Rc, Weak};

use bytes::Bytes;
use client_core::Layout;
use proto::metapb::Region;

use super::coverage::Pair;
use super::features::{Feature, Features};
use super::history_check::Claims;
use crate::ext::swarm::commit_log::CommitLog;
use crate::ext::transactions::own_client::raw::SUFFIX;

/// A keyspace id, or `None` for API V1.
pub(super) type Scope = Option<u32>;

/// A call in flight, with the first and last key that it concerns, encoded like region boundaries.
pub(super) struct Call(Feature, RangeInclusive<Bytes>);

#[derive(Default)]
pub(super) struct Run {
    pub(super) features: Features,
    /// The transactional keys that all programs share, sorted. Every scope has its own copy of them.
    pub(super) keys: Vec<Bytes>,
    /// One entry for each keyspace of the run: its id, once it exists.
    pub(super) keyspaces: Vec<Cell<Option<u32>>>,
    pub(super) commits: CommitLog,
    pub(super) claims: RefCell<Claims>,
    /// The programs that have not finished, by client: what each does, and its last error.
    pub(super) programs: RefCell<BTreeMap<u64, String>>,
    /// For each scope that has passed its acceptance test, the timestamp below which GC must delete all garbage.
    pub(super) final_safe_points: RefCell<BTreeMap<Scope, u64>>,
    /// Whether GC and expiry have deleted all that they must.
    pub(super) are_jobs_done: Cell<bool>,
    /// The stores that are being removed, as the scheduler last knew them.
    pub(super) leaving: RefCell<Vec<u64>>,
    /// The regions in which a follower has requested a snapshot at this turn.
    pub(super) requesting: RefCell<Vec<u64>>,
    /// The store that stays down after healing.
    pub(super) outage: Cell<Option<u64>>,
    /// The store whose wall clock is wrong, or 0 for the scheduler.
    pub(super) wrong_clock: Cell<Option<u64>>,
    /// Whether a region was unavailable for so long that health had to name it.
    pub(super) had_long_outage: Cell<bool>,
    /// The regions that a consistency check is scanning.
    pub(super) checked_regions: RefCell<BTreeSet<u64>>,
    pub(super) pairs: RefCell<BTreeSet<Pair>>,
    pub(super) calls: RefCell<Vec<Weak<Call>>>,
}

impl Run {
    /// API V1, and the keyspaces that exist.
    pub(super) fn scopes(&self) -> Vec<Scope> {
        [None].into_iter().chain(self.keyspaces.iter().filter_map(Cell::get).map(Some)).collect()
    }

    /// Marks a call on these sorted keys as in flight, until the result is dropped.
    pub(super) fn begin_call(&self, feature: Feature, layout: Layout, keys: &[Bytes]) -> Rc<Call> {
        let call = Rc::new(Call(feature, layout.place(&keys[0])..=layout.place(&keys[keys.len() - 1])));
        let mut calls = self.calls.borrow_mut();
        calls.retain(|call| call.strong_count() > 0);
        calls.push(Rc::downgrade(&call));
        call
    }

    /// The feature of each call in flight that concerns a region.
    pub(super) fn calls_in(&self, region: &Region) -> Vec<Feature> {
        let concerns = |call: &Rc<Call>| {
            *call.1.end() >= region.start_key && (region.end_key.is_empty() || *call.1.start() < region.end_key)
        };
        self.calls.borrow().iter().filter_map(Weak::upgrade).filter(concerns).map(|call| call.0).collect()
    }
}

/// Sorted keys, raw or transactional, that belong to one program. They directly follow the shared keys, so that both
/// are often in one region.
pub(super) fn private_keys(client: u64, round: u64) -> Vec<Bytes> {
    let key = |number| [format!("tworkload_s{client:02}.{round:03}.{number}").as_bytes(), SUFFIX].concat().into();
    (0..3).map(key).collect()
}

/// The range from the first to the last of these sorted keys.
pub(super) fn span(keys: &[Bytes]) -> RangeInclusive<Bytes> {
    keys[0].clone()..=keys[keys.len() - 1].clone()
}
