//! The scheduler: requests conf changes, transfers and splits, and learns their results from reports.
//!
//! Invariant: its regions cover the key space, and each is the result of the requests that have taken effect.

use std::collections::BTreeMap;

use bytes::Bytes;
use design_harness::sim_kit::external::External;
use design_harness::sim_kit::history::text;
use design_harness::sim_kit::rng::SeededRng;
use design_harness::{Broken, Checked};
use store_interface::{Action, Admin, Epoch, Input, Peer, Region};

use crate::cluster::{Cluster, PATIENCE, TICK};
use crate::wire::name;
use crate::workload::abbreviate;

/// A change, before the scheduler has allocated ids for it. The numbers are stores.
#[derive(Clone, Copy, Debug)]
pub enum Goal<'a> {
    Transfer(u64),
    Add(u64),
    Remove(u64),
    Split(&'a [u8]),
}

pub struct Scheduler {
    /// The newest state of each region, with its peers sorted.
    pub regions: BTreeMap<u64, Region>,
    /// The term and store of each region's newest reported leader.
    pub leaders: BTreeMap<u64, (u64, u64)>,
    /// Every request so far.
    pub requests: Vec<Admin>,
    /// The term in each peer's latest report.
    pub reported_terms: BTreeMap<u64, u64>,
    pub last_id: u64,
    pub id_increment: u64,
    /// Shuffles the peers of a split, which otherwise have the order of the parent's.
    pub peer_order: Option<SeededRng>,
    /// Every state that a region has had.
    pub states: Vec<Region>,
    wishes: u64,
}

impl Scheduler {
    pub fn new(regions: &[Region]) -> Self {
        let regions = Vec::from_iter(regions.iter().cloned().map(sorted));
        Self {
            regions: regions.iter().map(|region| (region.id, region.clone())).collect(),
            leaders: BTreeMap::new(),
            requests: Vec::new(),
            reported_terms: BTreeMap::new(),
            last_id: 100,
            id_increment: 1,
            peer_order: None,
            states: regions,
            wishes: 0,
        }
    }

    pub fn region_of(&self, key: impl AsRef<[u8]>) -> &Region {
        self.regions.values().find(|region| region.contains(key.as_ref())).expect("the regions cover all keys")
    }

    pub fn leader(&self, region_id: u64) -> Option<u64> {
        self.leaders.get(&region_id).map(|&(_, store)| store)
    }

    /// Allocates the ids of a request for the region's current epoch.
    pub fn plan(&mut self, region_id: u64, goal: Goal) -> Admin {
        let region = &self.regions[&region_id];
        // Two splits at one key would leave the same left half, so a report could not tell them apart.
        let is_same_split = |admin: &&Admin| match (&admin.action, goal) {
            (Action::Split { key, .. }, Goal::Split(wanted)) => {
                (admin.region_id, admin.epoch) == (region_id, region.epoch) && key == wanted
            }
            _ => false,
        };
        if let Some(earlier) = self.requests.iter().find(is_same_split) {
            return earlier.clone();
        }
        let member = |store| region.peer_on(store).expect("the scenario names a member");
        let mut allocate = || {
            self.last_id += self.id_increment;
            while self.regions.contains_key(&self.last_id) {
                self.last_id += self.id_increment;
            }
            self.last_id
        };
        let mut action = match goal {
            Goal::Transfer(store) => Action::TransferLeader(member(store)),
            Goal::Add(store) => Action::AddPeer(Peer { id: allocate(), store }),
            Goal::Remove(store) => Action::RemovePeer(member(store)),
            Goal::Split(key) => Action::Split {
                key: Bytes::copy_from_slice(key),
                new_region_id: allocate(),
                new_peers: region.peers.iter().map(|peer| Peer { id: allocate(), store: peer.store }).collect(),
            },
        };
        if let (Action::Split { new_peers, .. }, Some(rng)) = (&mut action, &mut self.peer_order) {
            rng.shuffle(new_peers);
        }
        let admin = Admin { region_id, epoch: region.epoch, action };
        self.requests.push(admin.clone());
        admin
    }

    /// Accepts a known state, or the result of one request for a current state.
    fn learn(&mut self, store: u64, reported: &Region) -> Checked {
        if self.states.contains(reported) {
            return Ok(());
        }
        let mut outcomes = self.requests.iter().map(|admin| outcome(&self.regions[&admin.region_id], admin));
        let Some(regions) = outcomes.find(|regions| regions.contains(reported)) else {
            let mut details = format!("store {store} reports {}\nThe scheduler knows:", describe(reported));
            self.regions.values().for_each(|region| details += &format!("\n  {}", describe(region)));
            details += "\nNo request leads from there to the report. The latest requests were:";
            self.requests.iter().rev().take(4).for_each(|admin| details += &format!("\n  {}", describe_admin(admin)));
            return Err(Broken::safety("D-REPORT", details));
        };
        self.states.extend(regions.clone());
        self.regions.extend(regions.into_iter().map(|region| (region.id, region)));
        Ok(())
    }
}

fn sorted(mut region: Region) -> Region {
    region.peers.sort();
    region
}

/// The regions that replace `region` if `admin` takes effect on it.
fn outcome(region: &Region, admin: &Admin) -> Vec<Region> {
    let Epoch { conf_ver, version } = region.epoch;
    let with_peers =
        |peers| vec![sorted(Region { peers, epoch: Epoch { conf_ver: conf_ver + 1, version }, ..region.clone() })];
    match &admin.action {
        _ if admin.epoch != region.epoch => Vec::new(),
        Action::AddPeer(peer) => with_peers([&region.peers[..], &[*peer]].concat()),
        Action::RemovePeer(peer) => with_peers(region.peers.iter().copied().filter(|other| other != peer).collect()),
        Action::Split { key, new_region_id, new_peers } if region.contains(key) && *key != region.start => {
            let both = Region { epoch: Epoch { conf_ver, version: version + 1 }, ..region.clone() };
            let right = Region { id: *new_region_id, start: key.clone(), peers: new_peers.clone(), ..both.clone() };
            vec![Region { end: key.clone(), ..both }, sorted(right)]
        }
        Action::Split { .. } | Action::TransferLeader(_) => Vec::new(),
    }
}

impl Cluster<'_> {
    pub fn region(&self, region_id: u64) -> Region {
        self.scheduler.regions[&region_id].clone()
    }

    pub fn on_report(&mut self, store: u64, mut region: Region, term: u64) -> Checked {
        region.peers.sort();
        let is_new = !self.scheduler.states.contains(&region);
        if is_new {
            self.world.note(
                "report",
                store,
                region.id,
                vec![("what", format!("reports {}", describe(&region)).into())],
            );
        }
        let known = self.scheduler.states.len();
        self.scheduler.learn(store, &region)?;
        self.scheduler.states[known..].iter().for_each(|state| self.panel.change(&mut self.world.trace, state));
        // A leader that has just applied its own removal may report the result.
        let Some(peer) = region.peer_on(store) else { return Ok(()) };
        self.panel.report(&mut self.world.trace, &region, peer, term);
        self.scheduler.reported_terms.insert(peer.id, term);
        self.wire.check_leader(region.id, peer, term)?;
        if self.scheduler.leaders.get(&region.id).is_none_or(|&(known, _)| known < term) {
            self.scheduler.leaders.insert(region.id, (term, store));
            self.world.leader = Some(store);
            let fields = vec![("peer", peer.id.into()), ("role", "leader".into()), ("term", term.into())];
            self.world.note("role", store, region.id, fields);
        }
        Ok(())
    }

    /// Sends requests to a store, in one step.
    pub fn send_admin(&mut self, store: u64, requests: &[Admin]) -> Checked {
        for admin in requests {
            let what = format!("receives from the scheduler: {}", describe_admin(admin));
            self.world.begin("admin", store, admin.region_id, vec![("what", what.into())]);
        }
        self.input(store, requests.iter().cloned().map(Input::Admin))
    }

    /// Sends a request to the reported leader. Shrinking may remove it.
    pub fn wish(&mut self, admin: Admin) -> Checked {
        self.scheduler.wishes += 1;
        let is_admitted = self.world.admits(External::Wish(self.scheduler.wishes));
        let leader = self.scheduler.leader(admin.region_id).filter(|_| is_admitted);
        leader.map_or(Ok(()), |store| self.send_admin(store, &[admin]))
    }

    /// Repeats a request until a report shows its result, for at most `limit`. Returns whether one did.
    pub fn pursue(&mut self, admin: &Admin, limit: u64) -> Checked<bool> {
        let is_done = |cluster: &Self| match admin.action {
            Action::TransferLeader(peer) => cluster.scheduler.leader(admin.region_id) == Some(peer.store),
            _ => cluster.scheduler.regions[&admin.region_id].epoch != admin.epoch,
        };
        let deadline = self.world.now() + limit;
        while !is_done(self) && self.world.now() < deadline {
            if let Some(store) = self.scheduler.leader(admin.region_id) {
                self.send_admin(store, std::slice::from_ref(admin))?;
            }
            self.run_until(2 * TICK, is_done)?;
        }
        Ok(is_done(self))
    }

    /// Repeats a request until a report shows its result.
    pub fn complete(&mut self, admin: &Admin) -> Checked {
        if self.pursue(admin, PATIENCE)? {
            return Ok(());
        }
        Err(self.stuck("L-CONF", format!("no report shows the result of: {}", describe_admin(admin))))
    }

    pub fn change(&mut self, region_id: u64, goal: Goal) -> Checked {
        let admin = self.scheduler.plan(region_id, goal);
        self.complete(&admin)
    }

    /// Splits the region that contains `key`, and returns the new region's id.
    pub fn split(&mut self, key: impl AsRef<[u8]>) -> Checked<u64> {
        let key = key.as_ref();
        self.change(self.scheduler.region_of(key).id, Goal::Split(key))?;
        Ok(self.scheduler.region_of(key).id)
    }
}

pub fn describe(region: &Region) -> String {
    let Region { id, start, end, epoch: Epoch { conf_ver, version }, peers } = region;
    let peers = Vec::from_iter(peers.iter().map(|peer| name(*peer))).join(", ");
    format!("region {id} [{}, {}) at conf_ver {conf_ver}, version {version}: {peers}", quote(start), quote(end))
}

fn quote(key: &[u8]) -> String {
    format!("\"{}\"", abbreviate(&text(key)))
}

fn describe_admin(Admin { region_id, epoch, action }: &Admin) -> String {
    let action = match action {
        Action::TransferLeader(peer) => format!("transfer leadership to {}", name(*peer)),
        Action::AddPeer(peer) => format!("add {}", name(*peer)),
        Action::RemovePeer(peer) => format!("remove {}", name(*peer)),
        Action::Split { key, new_region_id, .. } => format!("split off region {new_region_id} at {}", quote(key)),
    };
    format!("{action} (region {region_id} at conf_ver {}, version {})", epoch.conf_ver, epoch.version)
}
