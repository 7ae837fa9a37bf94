//! A region as the scheduler sees it: its metadata and the contents of its last heartbeat.

use bytes::Bytes;
use proto::metapb::{Peer, PeerRole, Region, RegionEpoch};
use proto::pdpb::{self, PeerStats, RegionHeartbeatRequest, TimeInterval};

use super::error::{Error, Result, epoch_text};
use super::limits::{MAX_BOUND_BYTES, MAX_PEERS};

/// A replica's state, ordered from the cheapest to move to the most expensive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ReplicaState {
    /// It lags, for example because it waits for a snapshot.
    Pending,
    /// An up-to-date voter or learner.
    Follower,
    /// The leader.
    Leader,
}

impl ReplicaState {
    /// All states, in that order.
    pub const ALL: [Self; 3] = [Self::Pending, Self::Follower, Self::Leader];
}

/// One region. Only `meta` is kept on disk; the rest is learnt again from heartbeats.
///
/// A scheduler may hold a million of these, so the struct is kept small.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RegionInfo {
    /// Range, epoch and peers.
    pub meta: Region,
    /// The peer that leads, if a leader has reported since the start.
    pub leader: Option<Peer>,
    /// Peers that the leader has not heard from for a while.
    pub down_peers: Box<[PeerStats]>,
    /// Peers that lag behind, e.g. because they wait for a snapshot.
    pub pending_peers: Box<[Peer]>,
    /// The size in MiB, rounded up; 0 until a leader has reported it.
    pub approximate_size: u32,
    /// The estimated number of keys.
    pub approximate_keys: u64,
    /// The leader's term; 0 = not known.
    pub term: u64,
    /// Keys read and written per second, in the last heartbeat's interval.
    pub traffic: u32,
}

impl RegionInfo {
    /// A region of which nothing but its metadata is known.
    pub fn without_leader(meta: Region) -> Self {
        Self { meta, ..Self::default() }
    }

    /// The region as its leader reports it.
    ///
    /// # Errors
    /// [`Error::InvalidRequest`] when the heartbeat contradicts itself, see [`RegionInfo::validate`].
    pub fn from_heartbeat(heartbeat: RegionHeartbeatRequest) -> Result<Self> {
        const MEBIBYTE: u64 = 1 << 20;
        let mut info = Self {
            meta: heartbeat.region.ok_or_else(|| Error::invalid("a region heartbeat needs a region"))?,
            leader: heartbeat.leader,
            approximate_size: narrow(heartbeat.approximate_size.div_ceil(MEBIBYTE)),
            approximate_keys: heartbeat.approximate_keys,
            term: heartbeat.term,
            traffic: traffic(heartbeat.keys_read, heartbeat.keys_written, heartbeat.interval),
            ..Self::default()
        };
        if info.leader.is_none() {
            return Err(Error::invalid(format!("heartbeat of region {} names no leader", info.meta.id)));
        }
        info.validate()?;
        // Ignore entries for peers that the region does not have.
        let peers = &info.meta.peers;
        let is_peer = |id: u64| peers.iter().any(|peer| peer.id == id);
        let down = heartbeat.down_peers.into_iter().filter(|down| down.peer.is_some_and(|peer| is_peer(peer.id)));
        let pending = heartbeat.pending_peers.into_iter().filter(|peer| is_peer(peer.id));
        info.down_peers = down.take(peers.len()).collect();
        info.pending_peers = pending.take(peers.len()).collect();
        Ok(info)
    }

    /// All ids that the region names: its own, those of its peers and of their stores.
    pub fn ids(&self) -> impl Iterator<Item = u64> {
        self.meta.peers.iter().flat_map(|peer| [peer.id, peer.store_id]).chain([self.meta.id])
    }

    /// Keeps the known size if the heartbeat has none, as that of a new leader does.
    pub(super) fn keep_size_of(&mut self, known: &Self) {
        if self.approximate_size == 0 {
            (self.approximate_size, self.approximate_keys) = (known.approximate_size, known.approximate_keys);
        }
    }

    /// Whether the two ranges share a key.
    pub fn overlaps(&self, other: &Self) -> bool {
        let begins_before_end = |a: &Region, b: &Region| b.end_key.is_empty() || a.start_key < b.end_key;
        begins_before_end(&self.meta, &other.meta) && begins_before_end(&other.meta, &self.meta)
    }

    /// The id.
    pub fn id(&self) -> u64 {
        self.meta.id
    }

    /// The epoch; `validate` makes sure that there is one.
    pub fn epoch(&self) -> RegionEpoch {
        self.meta.region_epoch.unwrap_or_default()
    }

    /// Whether the range contains `key`.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.meta.start_key.as_ref() <= key && (self.meta.end_key.is_empty() || key < self.meta.end_key.as_ref())
    }

    /// The state of one of its peers.
    pub fn replica_state(&self, peer: &Peer) -> ReplicaState {
        match peer.id {
            id if self.leader.is_some_and(|leader| leader.id == id) => ReplicaState::Leader,
            id if self.pending_peers.iter().any(|pending| pending.id == id) => ReplicaState::Pending,
            _ => ReplicaState::Follower,
        }
    }

    /// The voters, including the incoming and outgoing ones of a joint configuration.
    pub(crate) fn voters(&self) -> impl Iterator<Item = &Peer> {
        self.meta.peers.iter().filter(|peer| peer.role() != PeerRole::Learner)
    }

    /// Whether a condition holds for the stores of a majority of the voters.
    pub(crate) fn has_majority(&self, is_true: impl Fn(u64) -> bool) -> bool {
        2 * self.voters().filter(|peer| is_true(peer.store_id)).count() > self.voters().count()
    }

    /// Copies both boundary keys into one new buffer. As slices, they would keep their whole message alive.
    pub(crate) fn with_owned_keys(mut self) -> Self {
        let Region { start_key, end_key, peers, .. } = &mut self.meta;
        let (bounds, middle) = (Bytes::from([&start_key[..], &end_key[..]].concat()), start_key.len());
        (*start_key, *end_key) = (bounds.slice(..middle), bounds.slice(middle..));
        peers.shrink_to_fit();
        self
    }

    /// The stores of all peers but the leader's.
    pub fn follower_stores(&self) -> impl Iterator<Item = u64> {
        let leader = self.leader.as_ref().map(|leader| leader.id);
        self.meta.peers.iter().filter(move |peer| Some(peer.id) != leader).map(|peer| peer.store_id)
    }

    /// Checks that the region is well-formed.
    pub fn validate(&self) -> Result<()> {
        let Region { id, start_key, end_key, region_epoch, peers, .. } = &self.meta;
        let reject = |reason: &str| Err(Error::invalid(format!("region {id}: {reason}")));
        if start_key.len().max(end_key.len()) > MAX_BOUND_BYTES || peers.len() > MAX_PEERS {
            return reject("a boundary key is too long, or there are too many peers");
        }
        if *id == 0 {
            return reject("the id is 0");
        }
        if region_epoch.is_none_or(|epoch| epoch.conf_ver == 0 || epoch.version == 0) {
            return reject("the epoch is missing or 0");
        }
        if !end_key.is_empty() && start_key >= end_key {
            return reject("the range is empty or reversed");
        }
        if peers.is_empty() {
            return reject("there are no peers");
        }
        for (at, peer) in peers.iter().enumerate() {
            if peer.id == 0 || peer.store_id == 0 {
                return reject("a peer has no id or no store id");
            }
            if peers[..at].iter().any(|other| other.id == peer.id || other.store_id == peer.store_id) {
                return reject("two peers share an id or a store");
            }
        }
        match &self.leader {
            Some(leader) if !peers.iter().any(|peer| peer.id == leader.id && peer.store_id == leader.store_id) => {
                reject("the leader is not among the peers")
            }
            _ => Ok(()),
        }
    }

    /// The region in the form that lookups return.
    pub fn to_wire(&self) -> pdpb::Region {
        pdpb::Region {
            region: Some(self.meta.clone()),
            leader: self.leader,
            down_peers: self.down_peers.to_vec(),
            pending_peers: self.pending_peers.to_vec(),
            approximate_size: self.approximate_size.into(),
            approximate_keys: self.approximate_keys,
        }
    }

    /// The epoch and term, for error messages.
    pub(crate) fn epoch_and_term(&self) -> String {
        format!("{}, term {}", epoch_text(self.epoch()), self.term)
    }
}

/// Keys per second; 0 without an interval.
fn traffic(read: u64, written: u64, interval: Option<TimeInterval>) -> u32 {
    let seconds = interval.map_or(0, |interval| interval.end_timestamp.saturating_sub(interval.start_timestamp));
    narrow(read.saturating_add(written).checked_div(seconds).unwrap_or(0))
}

/// A saturating conversion.
fn narrow(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
