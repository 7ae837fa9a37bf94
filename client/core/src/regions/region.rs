//! One region as a client knows it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use proto::kvrpcpb::Context;
use proto::metapb::{self, Peer, RegionEpoch};

use super::DownPeers;
use crate::response::LeaderCheck;

/// What has gone wrong with a store. All regions that have a peer there share it.
#[derive(Debug, Default)]
pub(super) struct Failures {
    /// How often it has not answered so far.
    pub(super) count: AtomicU64,
    /// The client's clock in milliseconds up to which it gets no reads that others can answer.
    pub(super) avoided_until: AtomicU64,
}

/// A cached region and its presumed leader. The range, epoch and peers are immutable: a change creates a new entry.
#[derive(Debug)]
#[repr(C)] // what every lookup reads comes first, beside the counters of the `Arc`
pub struct Region {
    /// The client's clock in milliseconds at which the region is forgotten.
    ends: AtomicU64,
    /// The failures of all stores when those of its leader's were looked at last.
    seen: AtomicU64,
    /// The place among the peers of the one that leads, as far as is known.
    leader: AtomicUsize,
    /// The failures of its store when it was taken for the leader. If there are more, the region is looked up again.
    failures_then: AtomicU64,
    /// How often in a row there was a reason to think that it is not as it is known.
    doubts: AtomicUsize,
    /// The failures of each peer's store.
    failures: Vec<Arc<Failures>>,
    meta: metapb::Region,
    pub(crate) leader_check: LeaderCheck,
    pub(crate) down_peers: DownPeers,
}

impl Region {
    /// A region whose leader is the first peer if nobody knows better.
    pub(super) fn new(
        meta: metapb::Region,
        leader: Option<Peer>,
        down_peers: DownPeers,
        ends: Duration,
        failures: impl FnMut(u64) -> Arc<Failures>,
    ) -> Self {
        let failures = meta.peers.iter().map(|peer| peer.store_id).map(failures).collect();
        let leader = leader.and_then(|leader| meta.peers.iter().position(|peer| peer.store_id == leader.store_id));
        let region = Self {
            meta,
            failures,
            leader_check: LeaderCheck::default(),
            down_peers,
            leader: AtomicUsize::new(0),
            failures_then: AtomicU64::new(0),
            seen: AtomicU64::new(u64::MAX),
            doubts: AtomicUsize::new(0),
            ends: AtomicU64::new(ends.as_millis() as u64),
        };
        region.set_leader(leader.unwrap_or_default());
        region
    }

    /// The region's range, epoch and peers.
    pub fn meta(&self) -> &metapb::Region {
        &self.meta
    }

    /// The region's id.
    pub fn id(&self) -> u64 {
        self.meta.id
    }

    /// The exclusive end of the region's range; empty if it is unbounded.
    pub fn end(&self) -> &Bytes {
        &self.meta.end_key
    }

    /// Whether the region contains a key, which is in the encoding of region boundaries.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.meta.start_key <= key && (self.meta.end_key.is_empty() || key < &self.meta.end_key[..])
    }

    /// The presumed leader; `None` only if the region has no peers.
    pub fn leader(&self) -> Option<Peer> {
        self.meta.peers.get(self.leader.load(Ordering::Relaxed)).copied()
    }

    /// The peers whose stores have not failed lately.
    pub(crate) fn answering(&self, now: Duration) -> impl Iterator<Item = Peer> {
        let now = now.as_millis() as u64;
        let peers = self.meta.peers.iter().zip(&self.failures);
        peers.filter(move |(_, failures)| failures.avoided_until.load(Ordering::Relaxed) <= now).map(|(peer, _)| *peer)
    }

    /// For whom a request is.
    pub(crate) fn context(&self, peer: Peer, rest: Context) -> Context {
        Context { region_id: self.meta.id, region_epoch: self.meta.region_epoch, peer: Some(peer), ..rest }
    }

    fn set_leader(&self, place: usize) {
        let failures = self.failures.get(place).map_or(0, |failures| failures.count.load(Ordering::Relaxed));
        self.failures_then.store(failures, Ordering::Relaxed);
        self.leader.store(place, Ordering::Relaxed);
    }

    /// Somebody says that this store leads. False if the region has no peer there.
    pub(super) fn is_led_by(&self, store: u64) -> bool {
        let place = self.meta.peers.iter().position(|peer| peer.store_id == store);
        place.is_some_and(|place| {
            self.set_leader(place);
            true
        })
    }

    /// This store does not lead, and nobody says who does. False if it was not thought to lead: of many tasks that ask one store only the first moves on.
    pub(super) fn try_another_than(&self, store: u64) -> bool {
        let (place, count) = (self.leader.load(Ordering::Relaxed), self.meta.peers.len());
        let was_asked = self.meta.peers.get(place).is_some_and(|peer| peer.store_id == store);
        if was_asked {
            self.set_leader((place + 1) % count);
        }
        was_asked
    }

    /// It may not be as it is known. After as many doubts as it has peers it is looked up again, and no longer stands in the way of what is older: when most
    /// replicas of a region were lost for good, the others go on with what they have.
    pub(super) fn doubt(&self) {
        if self.doubts.fetch_add(1, Ordering::Relaxed) + 1 >= self.meta.peers.len() {
            self.disbelieve();
        }
    }

    /// It is looked up again before anybody asks it.
    pub(super) fn disbelieve(&self) {
        self.ends.store(0, Ordering::Relaxed);
    }

    /// One of its peers has carried a command out.
    pub(super) fn confirm(&self, now: Duration, life: Duration) {
        if self.doubts.load(Ordering::Relaxed) > 0 || !self.is_believed(now) {
            self.doubts.store(0, Ordering::Relaxed);
            self.ends.store((now + life).as_millis() as u64, Ordering::Relaxed);
        }
    }

    /// Whether it is not to be looked up again anyway.
    pub(super) fn is_believed(&self, now: Duration) -> bool {
        (now.as_millis() as u64) < self.ends.load(Ordering::Relaxed)
    }

    /// Whether it may be asked: its leader's store has not failed since, and it is not too old. Using it makes it live on. `all_failures` are those of
    /// all stores.
    pub(super) fn is_usable(&self, now: Duration, life: Duration, all_failures: u64) -> bool {
        let (now, life, ends) = (now.as_millis() as u64, life.as_millis() as u64, self.ends.load(Ordering::Relaxed));
        if now >= ends || (self.seen.load(Ordering::Relaxed) != all_failures && self.has_failed()) {
            return false;
        }
        if self.seen.load(Ordering::Relaxed) != all_failures {
            self.seen.store(all_failures, Ordering::Relaxed);
        }
        // Seldom, so that threads do not take the line from each other.
        if ends - now < life / 2 {
            self.ends.store(now + life, Ordering::Relaxed);
        }
        true
    }

    /// Takes another peer for the leader if that one's store has failed since.
    pub(super) fn avoid_failed(&self) {
        if self.has_failed() {
            self.leader().map(|leader| self.try_another_than(leader.store_id));
        }
    }

    fn has_failed(&self) -> bool {
        let failures = self.failures.get(self.leader.load(Ordering::Relaxed));
        failures.map_or(0, |failures| failures.count.load(Ordering::Relaxed))
            != self.failures_then.load(Ordering::Relaxed)
    }

    fn epoch(&self) -> RegionEpoch {
        self.meta.region_epoch.unwrap_or_default()
    }

    /// Whether this tells of a later time than `other`, with which it has keys in common.
    pub(super) fn is_newer_than(&self, other: &Region) -> bool {
        let (own, its) = (self.epoch(), other.epoch());
        own.version > its.version || (self.meta.id == other.meta.id && own.conf_ver > its.conf_ver)
    }
}
