//! Vetoes: reasons to avoid a store that is up.
//!
//! They are constants, which the view attaches to its stores. Invariant: a veto never changes a store's state.

use storage::Engine;

use crate::ext::hooks;
use crate::state::{Cluster, StoreInfo};

/// How suitable a store is for a new replica, from the best to the worst. Balancing uses only `Fit` stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fitness {
    Fit,
    /// The replica would work, but slowly.
    Slow,
    /// The replica would probably not catch up.
    Doubtful,
    /// Not even a repair without another target uses it.
    Unfit,
}

/// Why a store gets no new leaders, and perhaps no new replicas, while a better store exists.
#[derive(Debug)]
pub(crate) struct Veto {
    /// Follows "store N" in a sentence.
    pub(crate) reason: &'static str,
    pub(crate) remedy: &'static str,
    pub(crate) fitness: Fitness,
    /// Why even a requested leader transfer to it is cancelled, as a whole clause.
    pub(crate) transfer_error: Option<&'static str>,
}

const MISSED_TRANSFER: Veto = Veto {
    reason: "has missed a leader transfer",
    remedy: "check its load and its network latency",
    fitness: Fitness::Slow,
    transfer_error: None,
};
/// It has sent a heartbeat since, so it is alive.
const TRANSFER_BACKOFF: Veto = Veto { fitness: Fitness::Fit, ..MISSED_TRANSFER };
const CATCHING_UP: Veto = Veto {
    reason: "is catching up",
    remedy: "wait, or check its network and disk if this lasts",
    fitness: Fitness::Fit,
    transfer_error: None,
};

impl<E: Engine> Cluster<E> {
    /// The strongest veto against a store.
    pub(crate) fn veto(&self, store: &StoreInfo) -> Option<&'static Veto> {
        hooks::store_veto(self, store.meta.id)
            .or(store.has_missed_transfer().then_some(&MISSED_TRANSFER))
            .or(store.is_catching_up.then_some(&CATCHING_UP))
            .or(store.is_in_transfer_backoff().then_some(&TRANSFER_BACKOFF))
    }
}
