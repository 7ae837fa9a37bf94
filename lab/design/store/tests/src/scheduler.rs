//! The scheduler: requests conf changes, transfers and splits, and learns their results from reports.
//!
//! Invariant: its regions cover the key space, and each is the result of the requests that have taken effect.

use std::collections::BTreeMap;

use bytes::Bytes;
use design_harness::Checked;
use design_harness::sim_kit::external::External;
use design_harness::sim_kit::history::text;
use design_harness::sim_kit::rng::SeededRng;
use store_interface::{Action, Admin, Epoch, Input, Peer, Region};

use crate::cluster::{Cluster, PATIENCE, TICK};
use crate::size::Occasion;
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
    /// Each reported state that has a wrong epoch, with the specified one.
    pub aliases: Vec<(Region, Epoch)>,
    /// Two states may have one epoch, which does no harm in a run without stale requests.
    pub accepts_reused_epochs: bool,
    /// The reports that no message has confirmed yet, by region and term.
    pub claims: BTreeMap<(u64, u64), BTreeMap<Peer, Region>>,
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
            aliases: Vec::new(),
            accepts_reused_epochs: false,
            claims: BTreeMap::new(),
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
}

fn sorted(mut region: Region) -> Region {
    region.peers.sort();
    region
}

/// The regions that replace `region` if `admin` takes effect on it.
pub fn outcome(region: &Region, admin: &Admin) -> Vec<Region> {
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

    /// Sends requests to a store, in one step.
    pub fn send_admin(&mut self, store: u64, requests: &[Admin]) -> Checked {
        for admin in requests {
            let what = format!("receives from the scheduler: {}", describe_admin(admin));
            self.note_input(store, admin.region_id, what);
        }
        let Some(Admin { region_id, action, .. }) = requests.first() else { return Ok(()) };
        let inputs = requests.iter().cloned().map(Input::Admin).collect();
        self.input_on(Occasion::Admin(std::mem::discriminant(action)), store, *region_id, inputs)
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
        let what = format!("no report shows the result of: {}", describe_admin(admin));
        let store = match admin.action {
            Action::TransferLeader(peer) if !self.wire.has_caught_up(admin.region_id, peer) => peer.store,
            _ => self.scheduler.leader(admin.region_id).unwrap_or(1),
        };
        Err(self.stuck_at(store, "L-CONF", what))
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

pub fn quote(key: &[u8]) -> String {
    format!("\"{}\"", abbreviate(&text(key)))
}

pub fn describe_admin(Admin { region_id, epoch, action }: &Admin) -> String {
    let action = match action {
        Action::TransferLeader(peer) => format!("transfer leadership to {}", name(*peer)),
        Action::AddPeer(peer) => format!("add {}", name(*peer)),
        Action::RemovePeer(peer) => format!("remove {}", name(*peer)),
        Action::Split { key, new_region_id, .. } => format!("split off region {new_region_id} at {}", quote(key)),
    };
    format!("{action} (region {region_id} at conf_ver {}, version {})", epoch.conf_ver, epoch.version)
}
