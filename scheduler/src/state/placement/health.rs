//! What people should look at: stores and regions that are not as they should be, and what helps.
//!
//! It decides nothing. What is said of regions comes from [`super::repair`], so nobody is sent to do what the scheduler does by itself.

use std::collections::{BTreeMap, BTreeSet};

use proto::metapb::Peer;
use storage::Engine;

use super::super::cluster::Cluster;
use super::super::error::{counted, stores_text};
use super::super::region::RegionInfo;
use super::super::stores::StoreInfo;
use super::repair::{Obstacle, Verdict, check};
use super::view::{Health, View};

/// A store with less room gets no more replicas, and will soon refuse writes.
const LITTLE_BYTES: u64 = 1 << 30;
/// Regions that a sentence names.
const NAMED: usize = 5;

/// Something that is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// What, in a sentence.
    pub what: String,
    /// What helps, in a sentence.
    pub remedy: String,
    /// The scheduler is at work on it: nobody has to do anything.
    pub heals: bool,
}

/// How the cluster is, at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    /// Each store's state, in the words of TiKV's scheduler: `Up`, `Disconnected`, `Offline` (it is to leave), `Down`, `Tombstone`.
    pub stores: BTreeMap<u64, &'static str>,
    /// What is wrong, the worst first.
    pub problems: Vec<Problem>,
}

impl<E: Engine> Cluster<E> {
    /// Looks at all stores, and at the first `regions` regions.
    pub fn condition(&self, regions: usize) -> Condition {
        let view = self.view();
        let stores = view.stores().map(|store| (store.id, name(store.health))).collect();
        if !self.bootstrapped {
            let (there, needed) = (view.stores().filter(|store| store.health == Health::Up).count(), view.replicas);
            let what =
                format!("The cluster is not bootstrapped yet: it needs {} and has {there}.", counted(needed, "store"));
            let problem =
                wrong(what, "Start more stores with tinykv-server --scheduler and the address of this scheduler.");
            return Condition { stores, problems: vec![problem] };
        }
        let mut problems = self.problems_of_regions(&view, regions);
        problems.extend(self.stores.iter().flat_map(|store| self.problems_of(&view, store)));
        problems.extend(self.regions.stores().into_iter().filter(|id| self.stores.get(*id).is_err()).map(|id| {
            wrong(
                format!("Store {id} holds replicas, but is not registered with the scheduler."),
                &format!("Start it. If it is permanently lost: tinykv-ctl store remove {id} --force"),
            )
        }));
        problems.extend(self.problems_of_links(&view));
        problems.extend(self.problems_of_features());
        problems.sort_by_key(|problem| problem.heals);
        Condition { stores, problems }
    }

    fn problems_of_regions(&self, view: &View<'_>, limit: usize) -> Vec<Problem> {
        let [mut gone, mut lost, mut left, mut damaged, mut stuck, mut waiting] = <[Named; 6]>::default();
        let mut wanted = BTreeSet::new();
        for region in self.regions.iter().take(limit) {
            let is_good = |store_id| !self.is_damaged(store_id, region);
            match check(view, region) {
                // It goes on already, and its lost replicas are to be replaced.
                _ if view.is_given_up(region) && is_led(view, region) => waiting.add(region),
                _ if view.is_given_up(region) => {
                    let is_gone = |peer: &Peer| view.health(peer.store_id) == Health::Gone;
                    // All stores are asked what they have: what was committed may be nowhere else.
                    let silent = || view.stores().map(|store| store.id).filter(|id| is_silent(view, *id));
                    match silent().next() {
                        _ if region.meta.peers.iter().all(is_gone) => gone.add(region),
                        None => left.add(region),
                        Some(_) => {
                            wanted.extend(silent());
                            lost.add(region);
                        }
                    }
                }
                _ if !region.has_majority(|store_id| answers(view, store_id)) => {
                    wanted.extend(region.meta.peers.iter().map(|peer| peer.store_id).filter(|id| is_silent(view, *id)));
                    lost.add(region);
                }
                _ if !region.has_majority(is_good) => damaged.add(region),
                Verdict::Wait(Obstacle::NoPlace) => stuck.add(region),
                Verdict::Wait(_) | Verdict::Order(..) => waiting.add(region),
                Verdict::Fine => {}
            }
        }
        let mut problems = Vec::new();
        if gone.count > 0 {
            problems.push(wrong(
                format!(
                    "{gone} without any replica: all replicas were on removed stores. The affected keys are \
                     unavailable."
                ),
                "Other stores may have old copies in quarantine: tinykv-ctl quarantine list --data DIR",
            ));
        }
        if lost.count > 0 {
            problems.push(wrong(
                format!("{lost} without a quorum: the affected keys cannot be read or written."),
                &format!(
                    "Restart {}. If a store is permanently lost: tinykv-ctl store remove ID --force --accept-loss",
                    stores_text(&wanted)
                ),
            ));
        }
        if left.count > 0 {
            problems.push(heals(
                format!(
                    "{left} with most replicas lost: the surviving replicas resume automatically within a few minutes."
                ),
                "If a region does not resume, start or remove every store that is down. If its surviving replicas \
                 missed a split, its keys stay unavailable.",
            ));
        }
        if damaged.count > 0 {
            problems.push(wrong(
                format!("{damaged} with most replicas corrupted: too few healthy replicas remain to replace them all."),
                "If the affected keys cannot be read, stop the corrupted stores and remove them: tinykv-ctl store \
                 remove ID --force --accept-loss",
            ));
        }
        if stuck.count > 0 {
            let what = format!(
                "{stuck} with fewer than {}, and no store can take another one.",
                counted(view.replicas, "healthy replica")
            );
            problems.push(wrong(what, "Add a store, or start those that are down."));
        }
        if waiting.count > 0 {
            let what = format!(
                "{waiting} awaiting repair, with a target of {} per region.",
                counted(view.replicas, "healthy replica")
            );
            problems.push(match self.schedule.repair {
                true => heals(what, "No action needed: the scheduler repairs this automatically."),
                false => wrong(what, "Repair is off: tinykv-ctl scheduler set repair on"),
            });
        }
        problems
    }

    fn problems_of_links(&self, view: &View<'_>) -> Vec<Problem> {
        let mut receivers = BTreeMap::<u64, BTreeSet<u64>>::new();
        for (receiver, sender) in self.broken_links().filter(|(to, from)| answers(view, *to) && answers(view, *from)) {
            receivers.entry(sender).or_default().insert(receiver);
        }
        let problem = |(sender, receivers)| {
            wrong(
                format!("Store {sender} is running, but its Raft messages do not reach {}.", stores_text(&receivers)),
                "The stores' logs name the cause. Check the network and the certificates, and upgrade any store of \
                 release 97be2a8.",
            )
        };
        receivers.into_iter().map(problem).collect()
    }

    fn problems_of_features(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let (ids, remedy) = self.unsplittable_regions();
        let mut oversized = Named::default();
        ids.iter().filter_map(|id| self.regions.get(*id)).for_each(|region| oversized.add(region));
        if oversized.count > 0 {
            let what = format!(
                "{oversized} above the size limit and not split: the raw keys share their first eight bytes, and exact \
                 splits are off."
            );
            problems.push(wrong(what, remedy));
        }
        let outdated = self.outdated_members().unwrap_or_default();
        if self.is_partly_upgraded() && !outdated.is_empty() {
            let features = match self.cluster_format() < proto::format::SECOND {
                true => {
                    "keyspaces, exact splits, shared locks and pipelined transactions are off. So are region merges"
                }
                false if self.cluster_format() < proto::format::THIRD => "region merges are off",
                false => "a scheduler recovery would discard all history",
            };
            problems.push(wrong(
                format!("The upgrade is incomplete: {features}."),
                &format!("Upgrade or remove {}.", outdated.join(", ")),
            ));
        }
        problems
    }

    /// Whether no store reports any more. How long each of them is silent counts only while others report, as the scheduler may be the one that is cut off.
    /// It listens since `since_ms`.
    pub fn silence(&self, since_ms: u64, now_ms: u64) -> Option<Problem> {
        let there = || self.stores.iter().filter(|store| !store.is_tombstone());
        let last_ms = there().map(|store| store.last_heartbeat_ms.unwrap_or_default().max(since_ms)).max()?;
        let patience_ms = 2 * there().map(StoreInfo::longest_silence_ms).min()?;
        let silent_ms = now_ms.saturating_sub(last_ms);
        let what = format!(
            "No store has sent a heartbeat for {} s: the store states shown may be outdated.",
            silent_ms / 1000
        );
        (silent_ms >= patience_ms)
            .then(|| wrong(what, "Start the stores, or check their network connection to this scheduler."))
    }

    fn is_damaged(&self, store_id: u64, region: &RegionInfo) -> bool {
        self.stores.get(store_id).is_ok_and(|store| store.damaged_regions().contains(&region.id()))
    }

    fn problems_of(&self, view: &View<'_>, store: &StoreInfo) -> Vec<Problem> {
        let (id, regions) = (store.meta.id, self.regions.load_of(store.meta.id).region_count);
        let (silent, limit) = (store.silent_ms() / 1000, store.patience_ms(self.max_down_ms()) / 1000);
        let mut problems = Vec::new();
        match view.health(id) {
            Health::Silent => problems.push(wrong(
                format!("Store {id} at {} is disconnected. Its last heartbeat was {silent} s ago.", store.meta.address),
                &format!("Restart it. After {limit} s without a heartbeat, its replicas are rebuilt on other stores."),
            )),
            Health::Down if regions > 0 => problems.push(heals(
                format!(
                    "Store {id} at {} is down. Replicas still to be rebuilt elsewhere: {regions}.",
                    store.meta.address
                ),
                "No action needed: the scheduler rebuilds them. If the store returns, it receives replicas again.",
            )),
            Health::Down => problems.push(wrong(
                format!("Store {id} at {} is down, and no longer holds any replicas.", store.meta.address),
                &format!("Restart it, or remove it permanently: tinykv-ctl store remove {id}"),
            )),
            Health::Leaving => problems.push(heals(
                format!("Store {id} is being removed. Replicas still to be moved: {regions}."),
                &format!("No action needed. To cancel the removal: tinykv-ctl store cancel-removal {id}"),
            )),
            Health::Up | Health::Gone => {}
        }
        let damaged = store.damaged_regions().len();
        if damaged > 0 && !store.is_tombstone() {
            let what =
                format!("Store {id} has {}, which the scheduler is replacing.", counted(damaged, "corrupted replica"));
            problems
                .push(heals(what, "Check the store's disk: a disk that has corrupted data is likely to do so again."));
        }
        let free = store.stats.as_ref().filter(|stats| stats.capacity > 0).map(|stats| stats.available);
        if let Some(free) = free.filter(|free| *free < LITTLE_BYTES && view.health(id) == Health::Up) {
            let what = format!("Store {id} has {} MiB of free disk space, and receives no new replicas.", free >> 20);
            problems.push(wrong(what, "Free up disk space, or add a store."));
        }
        problems
    }
}

fn wrong(what: String, remedy: &str) -> Problem {
    Problem { what, remedy: remedy.to_owned(), heals: false }
}

fn heals(what: String, remedy: &str) -> Problem {
    Problem { heals: true, ..wrong(what, remedy) }
}

fn name(health: Health) -> &'static str {
    match health {
        Health::Up => "Up",
        Health::Silent => "Disconnected",
        Health::Leaving => "Offline",
        Health::Down => "Down",
        Health::Gone => "Tombstone",
    }
}

fn answers(view: &View<'_>, store_id: u64) -> bool {
    matches!(view.health(store_id), Health::Up | Health::Leaving)
}

fn is_led(view: &View<'_>, region: &RegionInfo) -> bool {
    region.leader.is_some_and(|leader| answers(view, leader.store_id))
}

/// Might it answer again?
fn is_silent(view: &View<'_>, store_id: u64) -> bool {
    matches!(view.health(store_id), Health::Silent | Health::Down)
}

/// Some regions: how many, and the first of them by name.
#[derive(Default)]
struct Named {
    count: usize,
    first: Vec<String>,
}

impl Named {
    fn add(&mut self, region: &RegionInfo) {
        self.count += 1;
        if self.first.len() < NAMED {
            self.first.push(region.id().to_string());
        }
    }
}

impl std::fmt::Display for Named {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let regions = if self.count == 1 { "region" } else { "regions" };
        let more = if self.count > self.first.len() { ", …" } else { "" };
        write!(f, "{} {regions} ({}{more})", self.count, self.first.join(", "))
    }
}
