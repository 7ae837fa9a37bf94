//! Decides which store gives up a replica next, while several are short of space.
//!
//! Moves are scarce: few run at a time, and each region can move to a new store only once. A region takes writes again
//! when a majority of its stores has space, so those stores go first, and each only as far as it needs.
//!
//! Owner: the [`Cluster`], in memory. Invariant: a move counts from its start, although its store frees the space much
//! later.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use storage::Engine;

use super::hooks;
use crate::state::placement::view::{Health, Store, View};
use crate::state::{Cluster, RegionInfo};

/// The regions that are inspected on each store that rejects writes.
const SAMPLED_REGIONS: usize = 1_000;

/// By store that is short of space: its state before it began to give up replicas.
#[derive(Debug, Default)]
pub(super) struct Shortages(BTreeMap<u64, Baseline>);

#[derive(Clone, Copy, Debug)]
struct Baseline {
    free_bytes: i128,
    data_mib: u64,
    /// A heartbeat has shown that it has no space, but no report yet how much it lacks.
    is_guessed: bool,
}

/// How much it helps to move a replica off a store, in descending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    /// Regions wait for it, and its moves so far will not be enough.
    BlocksWrites,
    /// They should be enough. But sizes are estimates, so it stays ahead of the others until it reports the space.
    Unconfirmed,
    Ordinary,
}

/// The bytes above the store's reserve; negative while it rejects writes.
fn free_bytes(store: &Store<'_>) -> i128 {
    if store.missing > 0 { -i128::from(store.missing) } else { i128::from(store.available) }
}

/// The same, once the replicas that have left the store, or are leaving it, are deleted.
fn expected_bytes(view: &View<'_>, store: &Store<'_>) -> i128 {
    let Some(before) = view.ext.shortages.0.get(&store.id) else { return free_bytes(store) };
    free_bytes(store).max(before.free_bytes + ((i128::from(before.data_mib) - i128::from(store.data_mib())) << 20))
}

impl<E: Engine> Cluster<E> {
    /// Called before each round.
    pub(super) fn update_shortages(&mut self) {
        let view = self.view();
        let baseline = |store: &Store<'_>| {
            let is_guessed = store.available == 0 && hooks::missing_bytes(self, store.id).unwrap_or(0) == 0;
            let now = Baseline { free_bytes: free_bytes(store), data_mib: store.data_mib(), is_guessed };
            let baseline = match self.ext.shortages.0.get(&store.id).filter(|before| now.data_mib < before.data_mib) {
                Some(before) if before.is_guessed => Baseline { data_mib: before.data_mib, ..now },
                // Otherwise the disk has filled up despite the moves.
                Some(before) if before.free_bytes < 0 || now.free_bytes >= 0 => *before,
                _ => now,
            };
            (store.id, baseline)
        };
        self.ext.shortages.0 = view.stores().filter(|store| view.is_short_of_space(store, 0)).map(baseline).collect();
    }
}

/// The stores without which regions have no majority that takes writes. Where there is a choice, those that lack least.
pub(super) fn needed_stores(view: &View<'_>) -> BTreeSet<u64> {
    let needed_by = |region: &RegionInfo| {
        let voters = region.voters().filter_map(|peer| view.store(peer.store_id));
        let (mut full, writable): (Vec<_>, Vec<_>) =
            voters.filter(|store| store.health == Health::Up).partition(|store| store.missing > 0);
        full.sort_by_key(|store| Reverse(expected_bytes(view, store)));
        full.truncate((region.voters().count() / 2 + 1).saturating_sub(writable.len()));
        full.into_iter().map(|store| store.id)
    };
    let full = view.stores().filter(|store| store.missing > 0);
    full.flat_map(|store| view.regions.all_on_store(store.id).take(SAMPLED_REGIONS)).flat_map(needed_by).collect()
}

/// The lowest rank gives up a replica first. Among equally urgent stores, that is the one with the least space.
pub(super) fn rank(view: &View<'_>, needed: &BTreeSet<u64>, store: &Store<'_>) -> (Urgency, i128) {
    let expected = expected_bytes(view, store);
    let urgency = match needed.contains(&store.id) {
        true if expected < 0 => Urgency::BlocksWrites,
        true => Urgency::Unconfirmed,
        false => Urgency::Ordinary,
    };
    (urgency, expected)
}
