//! A cluster without stores: regions whose leaders report, and do what the scheduler orders, as far as a majority of their members is there.

use std::collections::{BTreeMap, BTreeSet};

use proto::eraftpb::ConfChangeType;
use proto::metapb::{Peer, PeerRole, Region, RegionEpoch, Store};
use proto::operatorpb::Schedule;
use proto::pdpb::{ChangePeer, RegionHeartbeatRequest, RegionHeartbeatResponse, StoreStats};
use scheduler::state::{Cluster, DEFAULT_SCHEDULE, Decision, MANUAL, Options, RegionInfo};
use storage::MemEngine;

/// Between two reports of a store, in seconds.
const ROUND: u64 = 10;
const GIBIBYTE: u64 = 1 << 30;

pub fn store(id: u64) -> Store {
    Store { id, address: format!("127.0.0.1:{}", 20_000 + id), ..Default::default() }
}

/// A region with one peer on each store, whose peer ids are region id * 100 + store id.
pub fn region(id: u64, range: (&str, &str), stores: &[u64]) -> Region {
    let peer = |store_id: &u64| Peer { id: id * 100 + store_id, store_id: *store_id, ..Default::default() };
    Region {
        id,
        start_key: range.0.to_owned().into(),
        end_key: range.1.to_owned().into(),
        region_epoch: Some(RegionEpoch { conf_ver: 2, version: 2 }),
        peers: stores.iter().map(peer).collect(),
        ..Default::default()
    }
}

/// As its leader, on the first of its stores, reports it.
pub fn report(meta: &Region, mebibytes: u64) -> RegionHeartbeatRequest {
    RegionHeartbeatRequest {
        leader: meta.peers.first().copied(),
        region: Some(meta.clone()),
        approximate_size: mebibytes << 20,
        ..Default::default()
    }
}

/// Regions that cover all keys, one for each list of stores; their ids count from 1.
pub fn cut(stores: &[Vec<u64>]) -> Vec<Region> {
    let key =
        |number: usize| if number == 0 || number == stores.len() { String::new() } else { format!("{number:06}") };
    let region = |(at, stores): (usize, &Vec<u64>)| region(at as u64 + 1, (&key(at), &key(at + 1)), stores);
    stores.iter().enumerate().map(region).collect()
}

/// See the module.
pub struct Park {
    pub cluster: Cluster<MemEngine>,
    disk: MemEngine,
    pub regions: BTreeMap<u64, RegionHeartbeatRequest>,
    /// Stores that run.
    pub alive: BTreeSet<u64>,
    pub now_ms: u64,
    /// No order may leave a region with fewer good replicas. Nobody can promise that while stores die in the middle of a move: the new replica may be
    /// on one that has died a moment ago.
    pub is_strict: bool,
    /// Stores whose disks are full.
    pub full: BTreeSet<u64>,
    /// The stores whose replicas take up space: the size of each disk, and of the other files on it, in GiB.
    pub disks: BTreeMap<u64, (u64, u64)>,
    pub catching_up: BTreeSet<u64>,
    /// All that was decided.
    pub decisions: Vec<Decision>,
}

impl Park {
    /// These stores with room, and regions of ten mebibytes, one for each list of stores.
    pub fn new(replicas: u32, stores: u64, regions: &[Vec<u64>]) -> Self {
        let options = Options { new_cluster_id: Some(7), max_peer_count: replicas, schedule: MANUAL };
        let disk = MemEngine::new();
        let mut cluster = Cluster::open(disk.clone(), options).unwrap();
        for id in 1..=stores {
            cluster.put_store(&store(id)).unwrap();
        }
        let regions = cut(regions);
        cluster.bootstrap(&store(1), regions.clone()).unwrap();
        let regions = regions.iter().map(|region| (region.id, report(region, 10))).collect();
        let alive = (1..=stores).collect();
        let (now_ms, decisions, full, catching_up) = (1_000_000, Vec::new(), BTreeSet::new(), BTreeSet::new());
        let mut park = Self {
            cluster,
            disk,
            regions,
            alive,
            now_ms,
            is_strict: true,
            full,
            disks: BTreeMap::new(),
            catching_up,
            decisions,
        };
        park.round();
        park
    }

    /// From now on the scheduler decides by itself.
    pub fn on(mut self) -> Self {
        self.cluster.put_schedule(DEFAULT_SCHEDULE).unwrap();
        self
    }

    /// The same with other settings.
    pub fn with(mut self, change: impl FnOnce(&mut Schedule)) -> Self {
        self.change_schedule(change);
        self
    }

    pub fn change_schedule(&mut self, change: impl FnOnce(&mut Schedule)) {
        let mut schedule = *self.cluster.schedule();
        change(&mut schedule);
        self.cluster.put_schedule(schedule).unwrap();
    }

    /// Another scheduler takes over, with what is on disk. It has heard the stores, and no leader yet.
    pub fn succeed(&mut self) {
        let (max_peer_count, schedule) = (self.cluster.config().max_peer_count, *self.cluster.schedule());
        let options = Options { new_cluster_id: None, max_peer_count, schedule };
        self.cluster = Cluster::open(self.disk.clone(), options).unwrap();
        for store_id in self.alive.clone() {
            self.store_reports(store_id);
        }
    }

    /// A new store comes.
    pub fn join(&mut self, id: u64) {
        self.cluster.put_store(&store(id)).unwrap();
        self.alive.insert(id);
    }

    /// How many of a region's voters run and have its data.
    pub fn healthy(&self, region: &RegionHeartbeatRequest) -> usize {
        let peers = &region.region.as_ref().unwrap().peers;
        let has_data = |peer: &&Peer| !region.pending_peers.iter().any(|pending| pending.id == peer.id);
        let runs = |peer: &&Peer| peer.role() == PeerRole::Voter && self.alive.contains(&peer.store_id);
        peers.iter().filter(runs).filter(has_data).count()
    }

    /// Some time passes: every store that runs reports itself, every leader its region.
    pub fn round(&mut self) {
        self.now_ms += 1000 * ROUND;
        for store_id in self.alive.clone() {
            match self.store_reports(store_id) {
                true => self.look(),
                false => drop(self.alive.remove(&store_id)), // a tombstone: its process ends
            }
        }
        for id in self.regions.keys().copied().collect::<Vec<_>>() {
            self.region_reports(id);
        }
    }

    /// Is the store still wanted?
    pub fn store_reports(&mut self, store_id: u64) -> bool {
        let has_peer = |region: &&RegionHeartbeatRequest| {
            region.region.as_ref().unwrap().peers.iter().any(|peer| peer.store_id == store_id)
        };
        let region_count = self.regions.values().filter(has_peer).count() as u32;
        let data: u64 = self.regions.values().filter(has_peer).map(|region| region.approximate_size).sum();
        let (capacity, used_size) = match self.disks.get(&store_id) {
            Some((size, other_files)) => (size * GIBIBYTE, other_files * GIBIBYTE + data),
            None => (200 * GIBIBYTE, if self.full.contains(&store_id) { 200 } else { 100 } * GIBIBYTE),
        };
        let available = capacity.saturating_sub(used_size);
        let stats = StoreStats { store_id, region_count, capacity, used_size, available, ..Default::default() };
        let stats = StoreStats { is_apply_busy: self.catching_up.contains(&store_id), ..stats };
        self.cluster.store_heartbeat(stats, self.now_ms).is_ok()
    }

    /// The scheduler looks at what it has been told.
    pub fn look(&mut self) {
        let decided = self.cluster.schedule_round(self.now_ms).unwrap();
        self.decisions.extend(decided);
    }

    /// The leader of a region reports it, and does what it is told.
    pub fn region_reports(&mut self, id: u64) {
        let mut region = self.regions[&id].clone();
        let peers = region.region.as_ref().unwrap().peers.clone();
        let is_removed = |peer: &Peer| self.cluster.stores().get(peer.store_id).is_ok_and(|store| store.is_tombstone());
        let all = || peers.iter().filter(|peer| peer.role() == PeerRole::Voter);
        // If most are lost for good, the others go on without them, and learners vote, too.
        let has_lost_majority = 2 * all().filter(|peer| is_removed(peer)).count() >= all().count();
        let votes = |peer: &&Peer| if has_lost_majority { !is_removed(peer) } else { peer.role() == PeerRole::Voter };
        let voters = || peers.iter().filter(votes);
        let running = || voters().filter(|peer| self.alive.contains(&peer.store_id));
        if 2 * running().count() <= voters().count() {
            return; // nobody can lead
        }
        if !running().any(|peer| Some(peer.id) == region.leader.map(|leader| leader.id)) {
            let is_pending = |peer: &&Peer| region.pending_peers.iter().any(|pending| pending.id == peer.id);
            region.leader = running().find(|peer| !is_pending(peer)).copied();
            region.term += 1;
        }
        let answer = self.cluster.region_heartbeat(region.clone()).unwrap();
        let answer = self.cluster.dispatch(answer, self.now_ms);
        // Who runs has caught up by the next time.
        region.pending_peers.retain(|peer| !self.alive.contains(&peer.store_id));
        let before = self.healthy(&self.regions[&id]);
        carry_out(&mut region, answer);
        let after = self.healthy(&region);
        let wanted = self.cluster.config().max_peer_count as usize;
        assert!(
            !self.is_strict || after >= before.min(wanted),
            "{after} good replicas instead of {before}: {region:?}"
        );
        self.regions.insert(id, region);
    }

    /// Lets time pass until nothing has been done for a while.
    pub fn settle(&mut self) {
        let mut quiet = 0;
        for _ in 0..10_000 {
            let before = (self.decisions.len(), self.regions.clone());
            self.round();
            quiet = if before == (self.decisions.len(), self.regions.clone()) { quiet + 1 } else { 0 };
            if quiet > 5 {
                return;
            }
        }
        panic!("it does not come to rest: {:?}", &self.decisions[self.decisions.len().saturating_sub(10)..]);
    }

    /// Lets seconds pass.
    pub fn wait(&mut self, seconds: u64) {
        (0..seconds.div_ceil(ROUND)).for_each(|_| self.round());
    }

    /// The stores of a region, in order.
    pub fn stores_of(&self, id: u64) -> Vec<u64> {
        let peers = &self.regions[&id].region.as_ref().unwrap().peers;
        peers.iter().map(|peer| peer.store_id).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// What each store that runs has: regions, and leaderships.
    pub fn loads(&self) -> BTreeMap<u64, (usize, usize)> {
        let load = |id: &u64| (*id, self.cluster.regions().load_of(*id));
        self.alive.iter().map(load).map(|(id, load)| (id, (load.region_count, load.leader_count))).collect()
    }

    /// Is every region where its replicas should be: so many, all of them voters, on stores that run?
    pub fn check_complete(&self) {
        for region in self.cluster.regions().iter() {
            let RegionInfo { meta, .. } = region;
            let wanted = self.cluster.config().max_peer_count as usize;
            let is_good = |peer: &Peer| peer.role() == PeerRole::Voter && self.alive.contains(&peer.store_id);
            assert!(meta.peers.len() == wanted && meta.peers.iter().all(is_good), "{meta:?}, {:?} run", self.alive);
        }
    }
}

/// Does what an answer orders, if the members can agree on it. New peers lag behind at first.
fn carry_out(region: &mut RegionHeartbeatRequest, answer: RegionHeartbeatResponse) {
    if let Some(transfer) = answer.transfer_leader {
        region.leader = transfer.peer;
        region.term += 1;
    }
    let more = answer.change_peer_v2.into_iter().flat_map(|v2| v2.changes);
    let changes: Vec<ChangePeer> = answer.change_peer.into_iter().chain(more).collect();
    let Some(meta) = &mut region.region else { return };
    for change in &changes {
        let wanted = change.peer.unwrap();
        let known = meta.peers.iter_mut().find(|peer| peer.id == wanted.id);
        match (change.change_type(), known) {
            (ConfChangeType::RemoveNode, _) => {
                meta.peers.retain(|peer| peer.id != wanted.id);
                region.pending_peers.retain(|peer| peer.id != wanted.id);
            }
            (ConfChangeType::AddNode, Some(peer)) => peer.set_role(PeerRole::Voter),
            (ConfChangeType::AddLearnerNode, Some(peer)) => peer.set_role(PeerRole::Learner),
            (_, None) => {
                meta.peers.push(wanted);
                region.pending_peers.push(wanted);
            }
        }
    }
    meta.region_epoch.as_mut().unwrap().conf_ver += changes.len() as u64;
}
