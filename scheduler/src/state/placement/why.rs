//! Why something moves, or does not, in words. The words come from the very functions that decide.

use std::fmt::Write as _;

use proto::metapb::Leadership;
use proto::pdpb::OperatorStatus;
use storage::Engine;

use super::super::cluster::Cluster;
use super::super::error::{Error, Result};
use super::super::operators::{Operator, Step};
use super::super::region::RegionInfo;
use super::repair::{Obstacle, Verdict, check, state};
use super::view::{Health, Store, View, weight};
use super::{balance_leaders, balance_load, balance_regions};

impl<E: Engine> Cluster<E> {
    /// What is done about a region, and why nothing else.
    ///
    /// # Errors
    /// [`Error::UnknownRegion`].
    pub fn why_region(&self, region_id: u64, now_ms: u64) -> Result<String> {
        let region = self.regions.get(region_id).ok_or(Error::UnknownRegion { region_id })?;
        if let Some(operator) = self.operator(region_id).filter(|operator| operator.status == OperatorStatus::Running) {
            return Ok(format!("region {region_id}: {}", under_way(operator, region, now_ms)));
        }
        let view = self.view();
        let off = |is_on: bool, name: &str| if is_on { String::new() } else { switched_off(name) };
        let text = match check(&view, region) {
            Verdict::Order(kind, why) => {
                format!("to be done: {kind}, because {why}{}", off(self.schedule.repair, "repair"))
            }
            Verdict::Wait(obstacle) => explain(&view, region, obstacle),
            Verdict::Fine => {
                let mut text = format!("it has its {} replicas on stores that are there", view.replicas);
                if !view.is_measured {
                    text += ". Balance waits: the sizes of many regions are not known yet, and their leaders tell them within a minute";
                    return Ok(format!("region {region_id}: {text}"));
                }
                text += &place_of(&view, region, &off(self.schedule.balance_regions, "balance-regions"));
                text += &leader_of(&view, region, &off(self.schedule.balance_leaders, "balance-leaders"));
                if self.scatter.has(region_id) {
                    let state = if self.is_scattering(region_id) { "is not done yet" } else { "is done" };
                    let _ = write!(
                        text,
                        ". A client wants it spread with its group, which {state}: for some minutes balance leaves it"
                    );
                }
                text
            }
        };
        Ok(format!("region {region_id}: {text}"))
    }

    /// How a store is, what comes to it and leaves it, and what it waits for.
    ///
    /// # Errors
    /// [`Error::UnknownStore`].
    pub fn why_store(&self, store_id: u64) -> Result<String> {
        let info = self.stores.get(store_id)?;
        let view = self.view();
        let Some(store) = view.store(store_id) else { return Err(Error::UnknownStore { store_id }) };
        let load = self.regions.load_of(store_id);
        let mut text = format!("store {store_id} {}", state(store.health));
        let (silent, limit) = (info.silent_ms() / 1000, info.patience_ms(self.max_down_ms()) / 1000);
        let rebuilt = if self.schedule.repair { String::new() } else { switched_off("repair") };
        let _ = match store.health {
            Health::Silent => write!(
                text,
                " for {silent} s: its replicas are rebuilt elsewhere if it has not come back after {limit} s{rebuilt}"
            ),
            Health::Down => write!(text, " for {silent} s: its replicas are rebuilt on other stores{rebuilt}"),
            Health::Leaving => write!(text, ": its replicas move to other stores, then it is removed{rebuilt}"),
            Health::Gone => write!(text, ", and does not come back"),
            Health::Up => Ok(()),
        };
        let _ = write!(text, "; {} regions have a replica there ({} MiB)", load.region_count, load.region_size);
        let _ =
            write!(text, ", {} are led from it; {} replicas are on their way to it", load.leader_count, store.coming);
        let _ = write!(text, ", {} away from it", store.leaving);
        if store.leadership != Leadership::Balanced {
            let cure = match store.is_full {
                true => "room on its disk".to_owned(),
                false => format!("tinykv-ctl store leaders {store_id} balanced"),
            };
            let _ = write!(text, "; it {} ({cure} ends that)", store.leads());
        }
        if let Some(waiting) = (!view.may_hold(store_id)).then(|| self.first_stuck(&view, store_id)).flatten() {
            let _ = write!(text, ". {waiting}");
        }
        Ok(text)
    }

    /// A region that cannot leave a store, and why.
    fn first_stuck(&self, view: &View<'_>, store_id: u64) -> Option<String> {
        self.regions.all_on_store(store_id).find_map(|region| match check(view, region) {
            Verdict::Wait(obstacle) if obstacle != Obstacle::Operator => {
                Some(format!("Region {} waits: {}", region.id(), explain(view, region, obstacle)))
            }
            _ => None,
        })
    }
}

fn switched_off(name: &str) -> String {
    format!("; but {name} is off: tinykv-ctl scheduler set {name} on")
}

fn under_way(operator: &Operator, region: &RegionInfo, now_ms: u64) -> String {
    let seconds = operator.duration_ms(now_ms) / 1000;
    let because = if operator.why.is_empty() { String::new() } else { format!(", because {}", operator.why) };
    let next = match operator.next_step(region) {
        Step::Done => "done, with the next report of its leader".to_owned(),
        Step::Impossible(reason) => reason.to_owned(),
        Step::Split(_) => "it is cut".to_owned(),
        Step::Wait => "it waits for a new replica to catch up, or for the old configuration to be left".to_owned(),
        Step::Transfer(peer) => format!("the leadership goes to store {}", peer.store_id),
        Step::Change(changes) => {
            let stores: Vec<String> =
                changes.iter().filter_map(|change| change.peer).map(|peer| peer.store_id.to_string()).collect();
            format!("its members change on stores {}", stores.join(" and "))
        }
    };
    format!("{}{because}; ordered by {} {seconds} s ago. Now: {next}", operator.kind, operator.author.name())
}

fn explain(view: &View<'_>, region: &RegionInfo, obstacle: Obstacle) -> String {
    match obstacle {
        Obstacle::Operator => "something is under way for it".to_owned(),
        Obstacle::NoLeader => {
            "nobody has reported to lead it, so nothing can be ordered: most of its stores must be there. tinykv-ctl status names those that are missing".to_owned()
        }
        Obstacle::NoQuorum => {
            "it has no quorum, so it cannot be repaired: most of its stores must be there. tinykv-ctl status names those that are missing".to_owned()
        }
        Obstacle::Joint => "its members are changing".to_owned(),
        Obstacle::Limit(store_id) => format!(
            "store {store_id} has {} replicas on their way to it, and may not have more at a time (replicas-at-a-time)",
            view.schedule.replicas_at_a_time
        ),
        Obstacle::NoPlace => {
            let reasons = view.stores().filter_map(|store| Some((store.id, view.obstacle(region, store)?)));
            let reasons: Vec<String> = reasons.map(|(id, reason)| format!("store {id} {reason}")).collect();
            format!("it needs another replica, and no store can take it: {}. Add a store", reasons.join(", "))
        }
    }
}

/// Why its data stays where it is.
fn place_of(view: &View<'_>, region: &RegionInfo, off: &str) -> String {
    let here = region.meta.peers.iter().filter_map(|peer| view.store(peer.store_id));
    let Some(fullest) = here.max_by_key(|store| store.weight) else { return String::new() };
    if let Some(to) = balance_regions::better_place(view, region, fullest) {
        return match view.has_surplus(fullest) {
            true => format!(". Its data would be better on store {} than on store {}{off}", to.id, fullest.id),
            false => {
                format!(". Its data stays: store {} has no more than its share, and fuller ones give first", fullest.id)
            }
        };
    }
    let leaving = Some(fullest.id);
    let Some(to) = view.place_for(region, leaving) else {
        return ". Its data stays: no other store could take it".to_owned();
    };
    if view.nearness(region, to, leaving) > view.nearness(region, fullest, leaving) {
        let shared = view.shared_place(region, to).unwrap_or_default();
        return format!(". Its data stays: store {} could take it, but another replica is in {shared}, too", to.id);
    }
    let (Store { id, weight: full, .. }, weight) = (fullest, weight(region));
    let (other, empty) = (to.id, to.weight);
    format!(
        ". Its data stays: store {id} carries {full} MiB, store {other} {empty} MiB, and the region is {weight} of them"
    )
}

/// Why its leader stays.
fn leader_of(view: &View<'_>, region: &RegionInfo, off: &str) -> String {
    let leader = region.leader.and_then(|leader| view.store(leader.store_id));
    if let Some(store) = leader.filter(|_| view.is_hot(region)) {
        let traffic = region.traffic;
        return match balance_load::calmer_leader(view, region, store) {
            Some(to) => {
                format!(". It is hot ({traffic} keys a second): store {} has less to do and should lead it", to.id)
            }
            None => format!(". It is hot ({traffic} keys a second), and its leader is where least is lost by it"),
        };
    }
    if let Some(store) = leader.filter(|store| store.leadership != Leadership::Balanced) {
        return format!(". It is led from store {}, which {}", store.id, store.leads());
    }
    match leader.map(|store| (store, balance_leaders::better_leader(view, region, store))) {
        None => ". Nobody has reported to lead it yet".to_owned(),
        Some((_, Some(to))) => format!(". Store {} leads fewer regions and should lead this one{off}", to.id),
        Some((store, None)) => {
            format!(
                ". Its leader stays: store {} leads {} regions, and none of the others much fewer",
                store.id, store.leaders
            )
        }
    }
}
