//! A region as the scheduler sees it: its metadata and what its leader last said about it.

use bytes::Bytes;
use proto::metapb::{Peer, PeerRole, Region, RegionEpoch};
use proto::pdpb::{self, PeerStats, RegionHeartbeatRequest, TimeInterval};

use super::error::{Error, Result, epoch_text};
use super::limits::{MAX_BOUND_BYTES, MAX_PEERS};

/// What a peer does for its region, in the order in which it can be done without.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Duty {
    /// It has to catch up first.
    Lags,
    /// It follows, with or without a vote.
    Follows,
    /// It leads.
    Leads,
}

impl Duty {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Lags, Self::Follows, Self::Leads];
}

/// One region. Only `meta` is kept on disk; the rest is learnt again from heartbeats.
///
/// There may be a million of them, so every byte counts.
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
    /// In mebibytes, rounded up; 0 as long as no leader has told it.
    pub approximate_size: u32,
    /// Number of keys, about.
    pub approximate_keys: u64,
    /// The leader's term; 0 = not known.
    pub term: u64,
    /// Keys read and written a second, in the time before the last report.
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
        // What is said of peers that are none is of no use to anybody.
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

    /// A leader that has just taken over does not know how large the region is. Then it counts as what it was.
    pub(super) fn keep_size_of(&mut self, known: &Self) {
        if self.approximate_size == 0 {
            (self.approximate_size, self.approximate_keys) = (known.approximate_size, known.approximate_keys);
        }
    }

    /// Do the two have a key in common?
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

    /// Does the range hold `key`?
    pub fn contains(&self, key: &[u8]) -> bool {
        self.meta.start_key.as_ref() <= key && (self.meta.end_key.is_empty() || key < self.meta.end_key.as_ref())
    }

    /// What one of its peers does.
    pub fn duty_of(&self, peer: &Peer) -> Duty {
        match peer.id {
            id if self.leader.is_some_and(|leader| leader.id == id) => Duty::Leads,
            id if self.pending_peers.iter().any(|pending| pending.id == id) => Duty::Lags,
            _ => Duty::Follows,
        }
    }

    /// The peers with a vote, for now or from the next change of members on.
    pub(super) fn voters(&self) -> impl Iterator<Item = &Peer> {
        self.meta.peers.iter().filter(|peer| peer.role() != PeerRole::Learner)
    }

    /// Is that true of the stores of most of its voters?
    pub(super) fn has_majority(&self, is_true: impl Fn(u64) -> bool) -> bool {
        2 * self.voters().filter(|peer| is_true(peer.store_id)).count() > self.voters().count()
    }

    /// The same without memory that it shares with others: a bound would keep the whole message that it came with. The two bounds have one piece.
    pub(super) fn with_own_memory(mut self) -> Self {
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

    /// Does the report make sense by itself?
    pub fn validate(&self) -> Result<()> {
        let Region { id, start_key, end_key, region_epoch, peers, .. } = &self.meta;
        let refuse = |reason: &str| Err(Error::invalid(format!("region {id}: {reason}")));
        if start_key.len().max(end_key.len()) > MAX_BOUND_BYTES || peers.len() > MAX_PEERS {
            return refuse("a boundary key is too long, or there are too many peers");
        }
        if *id == 0 {
            return refuse("the id is 0");
        }
        if region_epoch.is_none_or(|epoch| epoch.conf_ver == 0 || epoch.version == 0) {
            return refuse("the epoch is missing or 0");
        }
        if !end_key.is_empty() && start_key >= end_key {
            return refuse("the range is empty or reversed");
        }
        if peers.is_empty() {
            return refuse("there are no peers");
        }
        for (at, peer) in peers.iter().enumerate() {
            if peer.id == 0 || peer.store_id == 0 {
                return refuse("a peer has no id or no store id");
            }
            if peers[..at].iter().any(|other| other.id == peer.id || other.store_id == peer.store_id) {
                return refuse("two peers share an id or a store");
            }
        }
        match &self.leader {
            Some(leader) if !peers.iter().any(|peer| peer.id == leader.id && peer.store_id == leader.store_id) => {
                refuse("the leader is not among the peers")
            }
            _ => Ok(()),
        }
    }

    /// The region as the region lookups answer.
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

    /// Epoch and term for messages.
    pub(crate) fn standing(&self) -> String {
        format!("{}, term {}", epoch_text(self.epoch()), self.term)
    }
}

/// Keys a second. Who does not say in which time does not say anything.
fn traffic(read: u64, written: u64, interval: Option<TimeInterval>) -> u32 {
    let seconds = interval.map_or(0, |interval| interval.end_timestamp.saturating_sub(interval.start_timestamp));
    narrow(read.saturating_add(written).checked_div(seconds).unwrap_or(0))
}

/// Nobody needs to tell larger numbers apart.
fn narrow(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
