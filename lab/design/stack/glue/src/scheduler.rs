//! Splits large regions, and spreads peers and leaders over the stores.
//!
//! Each decision follows from the latest reports alone, so a restarted gateway finishes the moves of its predecessor. A
//! move adds a peer, makes it the leader as proof that it has caught up, and then removes another.
//!
//! Invariants, on which stores may rely: ids increase, store 1 keeps its peers, and a region has three or four peers.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use store_interface::{Action, Admin, Input, Peer, Region};

use crate::gateway::Shared;
use crate::layers::REPLICAS;
use crate::{Error, Layer, RegionStatus, Status};

/// The time between two rounds of decisions, and between two copies of a request.
const PERIOD: Duration = Duration::from_millis(100);
/// A region takes no writes during a transfer, which fails if its target lags. So transfers are this far apart.
const TRANSFER_PAUSE: Duration = Duration::from_secs(3);
/// Regions never merge, and each costs heartbeats. Once there are this many, they grow instead of splitting.
const MOST_REGIONS: usize = 64;

pub fn start(shared: &Rc<Shared>) {
    shared.runtime.spawn(balance(shared.clone()));
    if shared.has_regions() {
        shared.runtime.spawn(split_large_regions(shared.clone()));
    }
}

impl Shared {
    pub fn status(&self) -> Status {
        self.regions.borrow().status(self.runtime.now())
    }

    /// Makes `key` the start of a region.
    pub async fn split(&self, key: &Bytes) -> Result<(), Error> {
        let split = |region: &Region| Action::Split {
            key: key.clone(),
            new_region_id: self.ids.next(),
            new_peers: region.peers.iter().map(|peer| self.new_peer(peer.store)).collect(),
        };
        self.change(key, |region| region.start == key, |region| Some(split(region))).await
    }

    /// Starts to move a peer of the region of `key` to `store`. [`balance`] removes the surplus peer.
    pub async fn add_peer(&self, key: &[u8], store: u64) -> Result<(), Error> {
        let add = |region: &Region| (!is_moving(region)).then(|| Action::AddPeer(self.new_peer(store)));
        self.change(key, |region| region.peer_on(store).is_some(), add).await
    }

    /// Repeats a request until the region of `key` is as wanted. Each epoch gets its own request, with new ids.
    async fn change(
        &self,
        key: &[u8],
        is_done: impl Fn(&Region) -> bool,
        plan: impl Fn(&Region) -> Option<Action>,
    ) -> Result<(), Error> {
        if !self.has_regions() {
            return Err(Error::OneRegion);
        }
        let (deadline, mut planned_for, mut action) = (self.deadline(), None, None);
        while self.runtime.now() < deadline {
            if let Some(route) = self.route(key) {
                if is_done(&route.region) {
                    return Ok(());
                }
                if planned_for.replace(route.region.epoch) != Some(route.region.epoch) {
                    action = plan(&route.region);
                }
                action.iter().for_each(|action| self.request(route.leader, &route.region, action.clone()));
            }
            self.runtime.sleep(PERIOD).await;
        }
        Err(Error::Undetermined)
    }

    fn request(&self, leader: u64, region: &Region, action: Action) {
        let admin = Admin { region_id: region.id, epoch: region.epoch, action };
        self.outbox.borrow_mut().push((leader, Input::Admin(admin)));
    }

    fn new_peer(&self, store: u64) -> Peer {
        Peer { id: self.ids.next(), store }
    }

    fn has_regions(&self) -> bool {
        !self.settings.layers.is_given(Layer::Store)
    }
}

async fn split_large_regions(shared: Rc<Shared>) {
    let limit = shared.settings.region_bytes;
    loop {
        shared.runtime.sleep(PERIOD).await;
        for RegionStatus { region, .. } in shared.status().regions {
            let written = shared.regions.borrow().written.get(&region.id).copied().unwrap_or(0);
            if written < limit / 2 || shared.status().regions.len() >= MOST_REGIONS {
                continue;
            }
            shared.regions.borrow_mut().written.remove(&region.id);
            // After a failure, further writes cause another attempt.
            let Ok(pairs) = shared.scan(region.start, region.end, usize::MAX, shared.deadline()).await else {
                continue;
            };
            for key in split_keys(&pairs, limit) {
                if shared.status().regions.len() >= MOST_REGIONS || shared.split(key).await.is_err() {
                    break;
                }
            }
        }
    }
}

/// Keys that divide the pairs into equal parts of about `limit` bytes at most.
fn split_keys(pairs: &[(Bytes, Bytes)], limit: usize) -> impl Iterator<Item = &Bytes> {
    let total: usize = pairs.iter().map(|(key, value)| key.len() + value.len()).sum();
    let (part, mut size) = (total.div_ceil(total / limit + 1), 0);
    pairs.iter().filter_map(move |(key, value)| {
        let starts_part = size >= part;
        size = key.len() + value.len() + if starts_part { 0 } else { size };
        starts_part.then_some(key)
    })
}

async fn balance(shared: Rc<Shared>) {
    // By region id: when it may have its next transfer.
    let mut transfers = BTreeMap::new();
    // A store may report a change only ten ticks later. Until then, the counts of peers and leaders are not current.
    for round in 1..=u64::MAX {
        shared.runtime.sleep(PERIOD).await;
        let (status, now) = (shared.status(), shared.runtime.now());
        let mut may_start = round.is_multiple_of(7);
        for RegionStatus { region, leader, .. } in &status.regions {
            let Some(leader) = *leader else { continue };
            let action = match is_moving(region) {
                true => status.continue_move(region, leader),
                false if !may_start => None,
                false => match status.store_for_peer(region) {
                    Some(store) => Some(Action::AddPeer(shared.new_peer(store))),
                    None => status.better_leader(region, leader).map(Action::TransferLeader),
                },
            };
            let Some(action) = action else { continue };
            if let Action::TransferLeader(_) = action {
                if transfers.get(&region.id).is_some_and(|&next| now < next) {
                    continue;
                }
                transfers.insert(region.id, now + TRANSFER_PAUSE);
            }
            may_start &= is_moving(region);
            shared.request(leader, region, action);
        }
    }
}

fn is_moving(region: &Region) -> bool {
    region.peers.len() as u64 > REPLICAS
}

/// The peers that a move may take away.
fn movable(region: &Region) -> impl Iterator<Item = Peer> {
    region.peers.iter().copied().filter(|peer| peer.store != 1)
}

impl Status {
    fn store_of(&self, peer: &Peer) -> &crate::StoreStatus {
        self.stores.iter().find(|store| store.id == peer.store).expect("the status lists the stores of all peers")
    }

    fn continue_move(&self, region: &Region, leader: u64) -> Option<Action> {
        let newest = movable(region).max_by_key(|peer| peer.id)?;
        let followers = movable(region).filter(|peer| peer.store != leader);
        let surplus = followers.max_by_key(|peer| (!self.store_of(peer).is_up, self.store_of(peer).peers))?;
        let may_remove = newest.store == leader || !self.store_of(&surplus).is_up;
        Some(if may_remove { Action::RemovePeer(surplus) } else { Action::TransferLeader(newest) })
    }

    /// A store that should take over a peer of the region. One healthy region moves at a time.
    fn store_for_peer(&self, region: &Region) -> Option<u64> {
        let is_healthy = region.peers.iter().all(|peer| self.store_of(peer).is_up);
        let is_quiet = self.regions.iter().all(|other| !is_moving(&other.region));
        let most = movable(region).map(|peer| self.store_of(&peer).peers).max()?;
        let others = self.stores.iter().filter(|store| store.is_up && region.peer_on(store.id).is_none());
        let emptiest = others.min_by_key(|store| store.peers)?;
        (is_healthy && is_quiet && emptiest.peers + 1 < most).then_some(emptiest.id)
    }

    fn better_leader(&self, region: &Region, leader: u64) -> Option<Peer> {
        let leaders = |peer: &Peer| self.store_of(peer).leaders;
        let best = region.peers.iter().copied().filter(|peer| self.store_of(peer).is_up).min_by_key(leaders)?;
        (leaders(&best) + 1 < leaders(&region.peer_on(leader)?)).then_some(best)
    }
}
