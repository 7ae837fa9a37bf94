//! The regions and stores, as their reports and heartbeats show them.
//!
//! Invariant: the known ranges are disjoint. They have a gap from a split until both halves have reported.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use store_interface::Region;

/// A store without a heartbeat, or a leader without a report, for this long is considered down.
const SILENCE: Duration = Duration::from_secs(1);

/// The state of a cluster.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Status {
    /// The stores that have a peer or have sent a heartbeat, by id.
    pub stores: Vec<StoreStatus>,
    /// The regions in the order of their ranges.
    pub regions: Vec<RegionStatus>,
}

impl Status {
    /// Whether every region has reported since the gateway's start, and since its latest split.
    pub fn covers_all_keys(&self) -> bool {
        // The last end is empty, like the first start.
        let starts = self.regions.iter().map(|it| &it.region.start).cycle().skip(1);
        !self.regions.is_empty() && self.regions.iter().zip(starts).all(|(it, next)| it.region.end == next)
    }
}

/// The state of a store.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StoreStatus {
    /// Its id.
    pub id: u64,
    /// Whether it sends heartbeats.
    pub is_up: bool,
    /// How many regions have a peer on it.
    pub peers: usize,
    /// How many regions it leads.
    pub leaders: usize,
}

/// The state of a region.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RegionStatus {
    /// Its latest report. [`crate::describe_boundary`] explains the keys.
    pub region: Region,
    /// The leader's store, unless its reports have stopped.
    pub leader: Option<u64>,
    /// The term of the latest leader.
    pub term: u64,
}

/// The latest report of a region.
#[derive(Clone)]
pub(crate) struct Route {
    pub region: Region,
    pub leader: u64,
    pub term: u64,
    reported: Duration,
}

#[derive(Default)]
pub(crate) struct Regions {
    /// By start key.
    routes: BTreeMap<Bytes, Route>,
    /// The latest heartbeat of each store.
    heartbeats: BTreeMap<u64, Duration>,
    /// By region id: the bytes that were written since the scheduler measured the region.
    pub written: BTreeMap<u64, usize>,
}

impl Regions {
    pub fn heartbeat(&mut self, store: u64, now: Duration) {
        self.heartbeats.insert(store, now);
    }

    /// Records a report, unless it is from a deposed leader or shows an earlier state.
    pub fn report(&mut self, leader: u64, mut region: Region, term: u64, now: Duration) {
        // A split allocates ids in this order, so both halves agree on which peer is the newest.
        region.peers.sort();
        let overlaps = |known: &Route| known.region.contains(&region.start) || region.contains(&known.region.start);
        let is_newer = |known: &Route| {
            let (old, new) = (known.region.epoch, region.epoch);
            let is_later_state = known.term > term || old.conf_ver > new.conf_ver;
            old.version > new.version || known.region.id == region.id && is_later_state
        };
        if !self.routes.values().any(|known| overlaps(known) && is_newer(known)) {
            self.routes.retain(|_, known| !overlaps(known));
            self.routes.insert(region.start.clone(), Route { region, leader, term, reported: now });
        }
    }

    pub fn route(&self, key: &[u8]) -> Option<Route> {
        let (_, route) = self.routes.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()?;
        route.region.contains(key).then(|| route.clone())
    }

    pub fn status(&self, now: Duration) -> Status {
        let regions = Vec::from_iter(self.routes.values().map(|route| RegionStatus {
            region: route.region.clone(),
            leader: (now - route.reported < SILENCE).then_some(route.leader),
            term: route.term,
        }));
        let mut peers = BTreeMap::from_iter(self.heartbeats.keys().map(|&store| (store, 0)));
        regions.iter().flat_map(|it| &it.region.peers).for_each(|peer| *peers.entry(peer.store).or_default() += 1);
        let stores = peers.into_iter().map(|(id, peers)| StoreStatus {
            id,
            is_up: self.heartbeats.get(&id).is_some_and(|&last| now - last < SILENCE),
            peers,
            leaders: regions.iter().filter(|region| region.leader == Some(id)).count(),
        });
        Status { stores: stores.collect(), regions }
    }
}
