//! What the scheduler does by itself: it looks at the cluster as the stores report it, and orders what is missing.
//!
//! | file | what it decides |
//! |---|---|
//! | `view.rs` | nothing: it is what all decisions are made from |
//! | `repair.rs` | every region has as many replicas as are wanted, each on a store that is there |
//! | `labels.rs` | which store labels name failure domains |
//! | `location.rs` | how near two stores are to each other; who places replicas keeps them apart |
//! | `scatter.rs` | regions that a client wants spread are |
//! | `balance_regions.rs` | no store has much more data than another |
//! | `assign_leaders.rs` | a store leads nothing, or what it can, if people want that |
//! | `balance_load.rs` | hot regions are led from stores with little to do |
//! | `balance_leaders.rs` | no store leads many more regions than another |
//! | `merge/` | small neighbours become one region; it has a look and a memory of its own |
//! | `departure.rs` | a store leaves when nothing is left on it |
//! | `why.rs` | the same decisions in words |
//! | `health.rs` | nothing: it is what people should look at |
//! | `settings.rs` | what is switched on, and how much happens at a time |
//!
//! A decision is a function of the view, which has what is under way: no clock, no memory. So after a restart, or on another scheduler, it comes out the same. The
//! scheduler looks whenever a store has reported or an operator has ended; that is often enough, and nobody who is cut off from all stores decides
//! anything.
//!
//! What holds for all of them: a region has one operator at a time, and what people have ordered comes first; a new replica is there before the old one
//! goes; what is counted includes what is under way, so that many decisions at once do not run in the same direction.

mod assign_leaders;
mod balance_leaders;
mod balance_load;
mod balance_regions;
mod departure;
pub(crate) mod health;
pub(crate) mod labels;
mod location;
pub(crate) mod merge;
mod repair;
mod scatter;
pub(crate) mod settings;
mod view;
mod why;

pub(super) use scatter::Scatter;

use proto::pdpb::OperatorStatus;
use storage::Engine;

use super::cluster::Cluster;
use super::error::Result;
use super::operators::{Author, Operator, OperatorKind};
use super::region::RegionInfo;
use repair::Verdict;
use view::{CANDIDATES, View};

/// Most regions that are looked at in one go, whatever is wrong with them. The next look, with the next store's report, goes on where this one has ended.
const REGIONS_AT_A_TIME: usize = 500;
/// The same for the regions of each store that is lost, which come first.
const LOST_AT_A_TIME: usize = 5_000;

/// How far the last look has come: ids of regions. It decides which regions are looked at first if there are many, and what is done about one never.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reach {
    repair: u64,
    balance: u64,
}

/// Something that is to be done with a region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The region.
    pub region_id: u64,
    /// What.
    pub kind: OperatorKind,
    /// Who wants it.
    pub author: Author,
    /// Why, for people.
    pub why: String,
}

impl<E: Engine> Cluster<E> {
    /// Looks at the cluster, and gives operators to the regions that need one. To be called when a store has reported or an operator has ended.
    /// Returns what was decided; [`Cluster::order_now`] tells the leaders.
    ///
    /// # Errors
    /// [`Error::StoresNotHeard`](super::Error::StoresNotHeard) for a moment after a start, when there are no ids for new replicas; a failing disk.
    pub fn look_around(&mut self, now_ms: u64) -> Result<Vec<Decision>> {
        if !self.bootstrapped {
            return Ok(Vec::new());
        }
        self.scatter.forget_old(now_ms);
        self.operators.has_news = false;
        self.give_up_hopeless(now_ms);
        self.bury_empty_stores()?;
        let mut started = Vec::new();
        for decision in self.decide() {
            match self.start_operator(decision.clone(), Vec::new(), now_ms) {
                Ok(_) => started.push(decision),
                // A region with a corrupted replica must not delay the others.
                Err(super::Error::InvalidRequest { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(started)
    }

    /// Has an operator ended since the last look? Then there may be more to do.
    pub fn wants_look(&self) -> bool {
        self.operators.has_news
    }

    /// Everything that may be done now, the most urgent first.
    fn decide(&mut self) -> Vec<Decision> {
        let mut view = self.view();
        let mut decisions = Vec::new();
        if self.schedule.repair {
            let unfit = view.stores().map(|store| store.id).filter(|store_id| !view.may_hold(*store_id));
            let unfit: Vec<u64> = unfit.collect();
            let lost = unfit.iter().flat_map(|store_id| self.regions.all_on_store(*store_id).take(LOST_AT_A_TIME));
            for region in lost.chain(self.regions.from_id(self.reach.repair).take(REGIONS_AT_A_TIME)) {
                if let Verdict::Order(kind, why) = repair::check(&view, region) {
                    view.take_in(region, kind);
                    decisions.push(Decision { region_id: region.id(), kind, author: Author::Repair, why });
                }
            }
        }
        let (spread, done) = scatter::decide(&mut view);
        decisions.extend(spread);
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
                view.take_in(region, decision.kind);
            }
            decisions.push(decision);
        }
        let after = |first: u64, count: usize| self.regions.from_id(first).nth(count).map_or(0, RegionInfo::id);
        // Balance has looked at no fewer: at so many of each store.
        let (repair, balance) = (after(self.reach.repair, REGIONS_AT_A_TIME), after(self.reach.balance, CANDIDATES));
        self.reach = Reach { repair, balance };
        self.scatter.done(&done);
        decisions
    }

    /// Ends operators that can come to nothing: the region has become part of another one, or the store of the new replica or leader is gone. And what was wanted
    /// of a region before most of its replicas were lost: it could take the last one away.
    fn give_up_hopeless(&mut self, now_ms: u64) {
        let view = self.view();
        let is_hopeless = |region_id: u64, operator: &Operator| {
            let Some(region) = self.regions.get(region_id) else { return true };
            let needed = match operator.kind {
                OperatorKind::TransferLeader { store_id } => Some(store_id),
                kind => kind.comes_to(),
            };
            let repair = repair::after_loss(&view, region).filter(|_| self.schedule.repair);
            let is_in_the_way = repair.is_some_and(|kind| kind != operator.kind);
            is_in_the_way || needed.is_some_and(|store_id| !view.may_hold(store_id))
        };
        let running = self.operators.running().filter(|(region_id, operator)| is_hopeless(*region_id, operator));
        let hopeless: Vec<u64> = running.map(|(region_id, _)| region_id).collect();
        for region_id in hopeless {
            self.end_operator(region_id, OperatorStatus::Cancel, now_ms);
        }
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
