//! Adds faulty stores to [`Park`], and runs it second by second with the default intervals of all reports.
//!
//! Invariant: the advice of the health model is checked after every store heartbeat.

use std::collections::BTreeMap;

use proto::featurepb::StoreReport;
use proto::healthpb::{CompareClocksRequest, DiskCondition, ReplicaReport, StoreHealth};
use proto::metapb::{Peer, PeerRole};
use proto::pdpb::{RegionHeartbeatRequest, StoreStats};
use scheduler::ext::clocks::LeaderClocks;
use scheduler::ext::health::{HealthProblem, Kind};

use crate::obedient::Park;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// No other store reaches its address.
    Unreachable,
    /// It reaches no other store.
    Mute,
    /// It reaches the other stores, but not the scheduler.
    CutOff,
    /// No report shows this fault, or the next.
    DropsSnapshots,
    SendsNoSnapshots,
    /// A snapshot to it takes this many seconds.
    SlowLink(u64),
    /// The same on a release that reports no progress.
    SlowAndOld(u64),
    SlowDisk,
    /// Its heartbeats stop, and its health reports continue.
    HungDisk,
    FullDisk,
    /// Its disk has few inodes left.
    NoInodes,
    /// It has committed entries that the leader of region 1 lacks.
    Diverged,
    /// It has got SIGTERM, and still works.
    Stopping,
    /// Its followers stay behind, which only their leaders notice.
    Lagging,
    /// Like a hung disk that no report shows.
    NoHeartbeats,
    /// It runs the first release, which sends only heartbeats.
    Outdated,
    /// It cannot read the peer with this id, which still votes.
    Corrupted(u64),
    /// Only an exact split could divide region 1.
    Unsplittable,
    FastClock,
}

pub struct Faulty {
    pub park: Park,
    pub faults: BTreeMap<u64, Fault>,
    /// By peer and term: the seconds for which it has received its snapshot.
    received: BTreeMap<(u64, u64), u64>,
    /// By store: whether a snapshot has advanced since its last heartbeat.
    advanced: BTreeMap<u64, bool>,
    /// When a peer last changed, a snapshot advanced, or health promised no repair.
    pub progress_ms: u64,
    /// Whether the survivors of a majority loss continue without the removed stores.
    pub survivors_resume: bool,
}

pub fn peers(region: &RegionHeartbeatRequest) -> &[Peer] {
    &region.region.as_ref().unwrap().peers
}

impl Faulty {
    /// The regions are on stores 1 to 3. A store is down after 40 s.
    pub fn new(stores: u64, regions: usize, balances: bool, faults: &[(u64, Fault)]) -> Self {
        let park = Park::new(3, stores, &vec![vec![1, 2, 3]; regions]).on();
        let mut park = park.with(|it| (it.max_store_down_seconds, it.balance_regions) = (40, balances));
        park.is_strict = false;
        let (faults, progress_ms) = (faults.iter().copied().collect(), park.now_ms);
        Self {
            park,
            faults,
            received: BTreeMap::new(),
            advanced: BTreeMap::new(),
            progress_ms,
            survivors_resume: false,
        }
    }

    pub fn has(&self, store: u64, fault: Fault) -> bool {
        self.faults.get(&store) == Some(&fault)
    }

    pub fn problem(&self, kind: Kind) -> Option<HealthProblem> {
        self.park.cluster.problems().into_iter().find(|problem| problem.kind == kind)
    }

    /// Stops a store, and runs until its repair is due.
    pub fn lose(&mut self, store: u64) {
        self.park.alive.remove(&store);
        self.run_until(60, |world| world.park.cluster.store_states()[&store] == "Down");
    }

    pub fn is_repaired(&self) -> bool {
        self.park.regions.values().all(|region| self.park.healthy(region) >= 3)
    }

    pub fn run(&mut self, seconds: u64) {
        (0..seconds).for_each(|_| self.second());
    }

    #[track_caller]
    pub fn run_until(&mut self, seconds: u64, is_done: impl Fn(&Self) -> bool) {
        for _ in 0..seconds {
            if is_done(self) {
                return;
            }
            self.second();
        }
        assert!(is_done(self), "not within {seconds} s: {:?}\n{:?}", self.park.cluster.problems(), self.park.decisions);
    }

    fn second(&mut self) {
        self.park.now_ms += 1000;
        self.park.alive.retain(|id| self.park.cluster.stores().get_live(*id).is_ok());
        let stores = Vec::from_iter(self.park.alive.iter().copied().filter(|id| !self.has(*id, Fault::CutOff)));
        stores.iter().for_each(|id| self.report(*id));
        self.park.cluster.tick_health();
        for id in stores {
            let is_blocked = self.has(id, Fault::HungDisk) || self.has(id, Fault::NoHeartbeats) || self.is_removed(id);
            if (self.park.now_ms / 1000 + id / 2).is_multiple_of(10) && !is_blocked {
                self.heartbeat(id);
            }
        }
        for id in Vec::from_iter(self.park.regions.keys().copied()) {
            self.step_region(id);
        }
    }

    fn is_removed(&self, store: u64) -> bool {
        self.park.cluster.stores().get(store).is_ok_and(|store| store.is_tombstone())
    }

    fn reaches(&self, from: u64, to: u64) -> bool {
        let both_run = self.park.alive.contains(&from) && self.park.alive.contains(&to);
        both_run && (from == to || !(self.has(from, Fault::Mute) || self.has(to, Fault::Unreachable)))
    }

    /// The regions of which a store has the data.
    fn replicas(&self, store: u64) -> impl Iterator<Item = &RegionHeartbeatRequest> {
        let is_there = move |peers: &[Peer]| peers.iter().any(|peer| peer.store_id == store);
        self.park.regions.values().filter(move |it| is_there(peers(it)) && !is_there(&it.pending_peers))
    }

    fn has_quorum(&self, region: &RegionHeartbeatRequest, leader: u64) -> bool {
        let voters = || peers(region).iter().filter(|peer| peer.role() == PeerRole::Voter).map(|peer| peer.store_id);
        let works =
            |id: &u64| self.reaches(leader, *id) && self.reaches(*id, leader) && !self.has(*id, Fault::HungDisk);
        let (all, removed) = (voters().count(), voters().filter(|id| self.is_removed(*id)).count());
        let counted = if self.survivors_resume && 2 * removed >= all { all - removed } else { all };
        works(&leader) && 2 * voters().filter(works).count() > counted
    }

    pub fn report(&mut self, store_id: u64) {
        if self.has(store_id, Fault::Outdated) {
            return;
        }
        let pings = |other| self.reaches(store_id, other) || self.replicas(other).next().is_some();
        let others = self.replicas(store_id).flat_map(peers).map(|peer| peer.store_id);
        let unheard_stores = others.filter(|other| !(self.reaches(*other, store_id) && pings(*other))).collect();
        let led = self
            .replicas(store_id)
            .filter(|it| it.leader.unwrap().store_id == store_id && self.has_quorum(it, store_id));
        let (mut serving_regions, mut read_only_regions, mut replicas) =
            (Vec::new(), Vec::new(), ReplicaReport::default());
        (replicas.store_id, replicas.lacks_space) = (store_id, self.has(store_id, Fault::FullDisk));
        (replicas.lacks_inodes, replicas.is_stopping) =
            (self.has(store_id, Fault::NoInodes), self.has(store_id, Fault::Stopping));
        replicas.diverged.extend(self.has(store_id, Fault::Diverged).then_some(1));
        for region in led {
            let id = region.region.as_ref().unwrap().id;
            serving_regions.push(id);
            let voters = || peers(region).iter().filter(|it| it.role() == PeerRole::Voter);
            let full = voters().filter(|it| self.has(it.store_id, Fault::FullDisk)).count();
            if replicas.lacks_space || 2 * full >= voters().count() {
                read_only_regions.push(id);
            }
            for other in peers(region).iter().filter(|it| !region.pending_peers.contains(it)).map(|peer| peer.store_id)
            {
                let is_linked = self.reaches(store_id, other) && self.reaches(other, store_id);
                if other == store_id || is_linked && !self.has(other, Fault::Lagging) {
                    replicas.current.entry(other).or_default().ids.push(id);
                }
            }
        }
        let disk = match self.faults.get(&store_id) {
            Some(Fault::SlowDisk) => DiskCondition::Slow,
            Some(Fault::HungDisk) => DiskCondition::Hung,
            _ => DiskCondition::Healthy,
        };
        let unsplittable_regions = Vec::from_iter(self.has(store_id, Fault::Unsplittable).then_some(1));
        let now_ms = self.park.now_ms;
        let wall_ms = now_ms + if self.has(store_id, Fault::FastClock) { 60_000 } else { 0 };
        let clock = CompareClocksRequest { store_id, wall_ms, token: now_ms, ..Default::default() };
        let (cluster, format) = (&mut self.park.cluster, proto::format::CURRENT);
        cluster.compare_clocks(&clock, LeaderClocks::new(1, now_ms, now_ms, now_ms), &[(1, Default::default())].into());
        cluster
            .report_store(StoreReport { store_id, format, unheard_stores, unsplittable_regions, ..Default::default() })
            .unwrap();
        cluster.report_replicas(replicas).unwrap();
        cluster.report_health(StoreHealth { store_id, serving_regions, read_only_regions, disk: disk.into() }).unwrap();
    }

    fn heartbeat(&mut self, store_id: u64) {
        let created = self.park.regions.values().flat_map(peers).filter(|peer| peer.store_id == store_id).count();
        let count = if self.has(store_id, Fault::Unreachable) { self.replicas(store_id).count() } else { created };
        let is_corrupted = |peer: &Peer| self.has(store_id, Fault::Corrupted(peer.id));
        let corrupted = self.park.regions.iter().filter(|(_, region)| peers(region).iter().any(is_corrupted));
        let stats = StoreStats {
            store_id,
            damaged_regions_id: corrupted.map(|(id, _)| *id).collect(),
            region_count: count as u32,
            capacity: 200 << 30,
            available: match self.faults.get(&store_id) {
                Some(Fault::FullDisk) => 0,
                Some(Fault::NoInodes) => 100 << 20,
                _ => 100 << 30,
            },
            receiving_snap_count: self.advanced.remove(&store_id).unwrap_or_default().into(),
            ..Default::default()
        };
        self.park.cluster.store_heartbeat(stats, self.park.now_ms).unwrap();
        // Until then, the scheduler has no ids for new peers.
        if self.park.cluster.check_stores_reported().is_ok() {
            self.park.cluster.replace_corrupted(store_id, self.park.now_ms).unwrap();
            self.park.look();
        }
        if !crate::advice::check(self) {
            self.progress_ms = self.park.now_ms;
        }
    }

    fn step_region(&mut self, id: u64) {
        let mut before = self.park.regions[&id].clone();
        let mut voters = before.leader.iter().chain(peers(&before)).filter(|peer| peer.role() == PeerRole::Voter);
        let Some(&leader) = voters.find(|peer| self.has_quorum(&before, peer.store_id)) else { return };
        before.term += u64::from(before.leader.replace(leader) != Some(leader));
        self.park.regions.insert(id, before.clone());
        if self.has(leader.store_id, Fault::CutOff) {
            return;
        }
        self.park.region_reports(id);
        // `Park` lets every running peer catch up at once.
        for peer in &before.pending_peers {
            let is_complete = self.copy(leader.store_id, peer, before.term);
            let region = self.park.regions.get_mut(&id).unwrap();
            if !is_complete && peers(region).contains(peer) && !region.pending_peers.contains(peer) {
                region.pending_peers.push(*peer);
            }
        }
        if peers(&before) != peers(&self.park.regions[&id]) {
            self.progress_ms = self.park.now_ms;
        }
        if self.park.cluster.is_round_due() {
            self.park.look();
        }
    }

    /// One second of a snapshot transfer. Returns whether it is complete.
    fn copy(&mut self, from: u64, peer: &Peer, term: u64) -> bool {
        let (seconds, is_reported) = match self.faults.get(&peer.store_id) {
            _ if !self.reaches(from, peer.store_id) || self.has(from, Fault::SendsNoSnapshots) => return false,
            Some(Fault::Mute | Fault::DropsSnapshots | Fault::HungDisk | Fault::FullDisk) => return false,
            Some(Fault::SlowLink(seconds)) => (*seconds, true),
            Some(Fault::SlowAndOld(seconds)) => (*seconds, false),
            _ => (1, true),
        };
        self.advanced.insert(peer.store_id, is_reported);
        self.progress_ms = self.park.now_ms;
        let received = self.received.entry((peer.id, term)).or_default();
        *received += 1;
        *received >= seconds
    }
}
