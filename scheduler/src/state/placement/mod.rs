//! Automatic scheduling. A *round* inspects the cluster and starts operators; one runs after each store heartbeat and
//! each finished operator. A timer runs one too while an operator waits for health reports.
//!
//! | File | Purpose |
//! |---|---|
//! | `view.rs` | the input of all decisions |
//! | `veto.rs`, `space.rs` | reasons to avoid a store that is up |
//! | `repair.rs` | keeps the configured number of replicas on live stores |
//! | `premises.rs` | cancels the operators whose reason has gone |
//! | `balance_regions.rs` | evens out the stores' data (project 3C) |
//! | `assign_leaders.rs` | evicts or grants a store's leaders |
//! | `balance_load.rs` | spreads hot regions |
//! | `balance_leaders.rs` | evens out the leader counts |
//! | `labels.rs`, `location.rs` | failure domains |
//! | `settings.rs` | switches and concurrency limits |
//!
//! A decision is a pure function of the view, so another scheduler would make the same one.
//!
//! Invariants: an administrator's operator has priority; a move adds the new replica before it removes the old one; the
//! view counts running operators, so successive decisions do not overshoot.

mod assign_leaders;
pub(crate) mod balance_leaders;
pub(crate) mod balance_load;
pub(crate) mod balance_regions;
pub(crate) mod labels;
pub(crate) mod location;
pub(crate) mod premises;
pub(crate) mod repair;
pub(crate) mod settings;
pub(crate) mod space;
#[cfg(test)]
mod tests;
pub(crate) mod veto;
pub(crate) mod view;

use storage::Engine;

use super::cluster::Cluster;
use super::error::Result;
use super::operators::{Author, OperatorKind};
use super::region::{RegionInfo, ReplicaState};
use super::stores::StoreInfo;
use crate::ext::hooks;
use repair::Verdict;
use view::{CANDIDATES, View};

/// The most regions that repair checks per round. The next round continues after them.
const REGIONS_PER_ROUND: usize = 500;
/// The limit for each store that must lose its replicas. Those regions are checked first.
const LOST_REGIONS_PER_ROUND: usize = 5_000;

/// The region ids at which the next round starts. They affect which regions are inspected, but no verdict.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cursors {
    repair: u64,
    balance: u64,
}

/// A decision to start an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The region.
    pub region_id: u64,
    /// The operator's goal.
    pub kind: OperatorKind,
    /// The rule that decided.
    pub author: Author,
    /// The reason, for display.
    pub why: String,
}

impl<E: Engine> Cluster<E> {
    /// Runs one scheduling round, and returns the operators that it started. Call it after a store heartbeat or when
    /// [`Cluster::is_round_due`], and send the first steps with [`Cluster::dispatch_now`].
    ///
    /// # Errors
    /// [`Error::StoresNotHeard`](super::Error::StoresNotHeard) for a moment after a start, when there are no ids for
    /// new replicas; a failing disk.
    pub fn schedule_round(&mut self, now_ms: u64) -> Result<Vec<Decision>> {
        if !self.bootstrapped {
            return Ok(Vec::new());
        }
        let mut started = hooks::before_round(self, now_ms);
        self.operators.is_round_due = false;
        self.cancel_obsolete_operators(now_ms);
        self.tombstone_empty_stores()?;
        for decision in self.decide() {
            match self.start_operator(decision.clone(), Vec::new(), now_ms) {
                Ok(_) => started.push(decision),
                // An impossible operator must not delay the others.
                Err(super::Error::InvalidRequest { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(started)
    }

    /// Whether an operator or a merge has ended since the last round, which may allow another.
    pub fn is_round_due(&self) -> bool {
        self.operators.is_round_due
    }

    /// This round's decisions, the most urgent first.
    fn decide(&mut self) -> Vec<Decision> {
        let mut view = self.view();
        let mut decisions = Vec::new();
        if self.schedule.repair {
            let unfit = view.stores().map(|store| store.id).filter(|store_id| !view.may_hold(*store_id));
            let unfit: Vec<u64> = unfit.collect();
            let lost =
                unfit.iter().flat_map(|store_id| self.regions.all_on_store(*store_id).take(LOST_REGIONS_PER_ROUND));
            // A cancelled move leaves a pending learner behind.
            let pending = |store: &StoreInfo| {
                self.regions.with_replica(store.meta.id, ReplicaState::Pending, self.cursors.repair).take(CANDIDATES)
            };
            let urgent = lost.chain(self.stores.iter().flat_map(pending));
            for region in urgent.chain(self.regions.from_id(self.cursors.repair).take(REGIONS_PER_ROUND)) {
                if let Verdict::Repair(kind, why) = repair::check(&view, region) {
                    view.count_operator(region, kind);
                    decisions.push(Decision { region_id: region.id(), kind, author: Author::Repair, why });
                }
            }
        }
        let finished = hooks::before_balance(&mut view, &mut decisions);
        let (may_balance, schedule) = (view.is_measured, &self.schedule);
        let next = |view: &View<'_>| {
            let regions = (may_balance && schedule.balance_regions).then(|| balance_regions::next(view)).flatten();
            let regions = regions.filter(|decision| !is_premature(view, decision));
            let load = || may_balance.then(|| balance_load::next(view)).flatten();
            let leaders = || (may_balance && schedule.balance_leaders).then(|| balance_leaders::next(view)).flatten();
            regions.or_else(|| assign_leaders::next(view)).or_else(load).or_else(leaders)
        };
        while let Some(decision) = next(&view) {
            if let Some(region) = self.regions.get(decision.region_id) {
                view.count_operator(region, decision.kind);
            }
            decisions.push(decision);
        }
        let after = |first: u64, count: usize| self.regions.from_id(first).nth(count).map_or(0, RegionInfo::id);
        // Balancing has inspected at least `CANDIDATES` regions, because that limit is per store.
        let (repair, balance) =
            (after(self.cursors.repair, REGIONS_PER_ROUND), after(self.cursors.balance, CANDIDATES));
        self.cursors = Cursors { repair, balance };
        hooks::after_round(self, &decisions, &finished);
        decisions
    }
}

/// Whether a decision of region balancing has to wait; see [`View::awaits_lighter_store`].
fn is_premature(view: &View<'_>, decision: &Decision) -> bool {
    let OperatorKind::MovePeer { from, to } = decision.kind else { return false };
    match (view.regions.get(decision.region_id), view.store(from), view.store(to)) {
        (Some(region), Some(from), Some(to)) => view.awaits_lighter_store(region, from, to),
        _ => false,
    }
}
