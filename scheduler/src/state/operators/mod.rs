//! Operators: what people or [`super::placement`] want done with a region, carried out step by step by its leader.
//!
//! A region has one operator at a time. With each report of the region's leader the scheduler looks how far the operator has come, and orders
//! the next step in the answer; the same step again and again, until a report shows that it is done. So nothing is lost when a message, a
//! leader or a store is; and a step that is ordered twice is made once, because it names the epoch that it was made for.
//!
//! What the next step is depends on the region and the operator alone ([`Operator::next_step`]). Who has operators, and how they end, is in
//! [`super::orders`].
//!
//! | operator | steps |
//! |---|---|
//! | transfer the leadership | transfer |
//! | add a voter | add a learner, wait until it has caught up, make it a voter |
//! | add a learner | add it |
//! | remove a peer | transfer the leadership away from it, remove it |
//! | move a peer | add a learner, wait, swap the votes of both in one step, remove the old one |
//! | replace a peer on its store | as to remove it, then as to add a voter |
//! | split | split |

use std::fmt;

use bytes::Bytes;
use proto::eraftpb::ConfChangeType;
use proto::metapb::{Peer, PeerRole};
use proto::operatorpb;
use proto::pdpb::{ChangePeer, OperatorStatus};

use super::region::RegionInfo;

/// What is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperatorKind {
    /// The peer on this store leads.
    TransferLeader {
        /// The store.
        store_id: u64,
    },
    /// This store has a peer.
    AddPeer {
        /// The store.
        store_id: u64,
        /// The peer has no vote.
        learner: bool,
    },
    /// This store has no peer.
    RemovePeer {
        /// The store.
        store_id: u64,
    },
    /// One store has a peer instead of another.
    MovePeer {
        /// The store that has one.
        from: u64,
        /// The store that gets one.
        to: u64,
    },
    /// The peer on this store makes room for a new one there.
    ReplacePeer {
        /// The store.
        store_id: u64,
    },
    /// The region becomes several.
    Split,
}

impl fmt::Display for OperatorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TransferLeader { store_id } => write!(f, "transfer the leadership to store {store_id}"),
            Self::AddPeer { store_id, learner: false } => write!(f, "add a peer on store {store_id}"),
            Self::AddPeer { store_id, learner: true } => write!(f, "add a learner on store {store_id}"),
            Self::RemovePeer { store_id } => write!(f, "remove the peer on store {store_id}"),
            Self::MovePeer { from, to } => write!(f, "move the peer on store {from} to store {to}"),
            Self::ReplacePeer { store_id } => write!(f, "replace the peer on store {store_id}"),
            Self::Split => f.write_str("split the region"),
        }
    }
}

impl OperatorKind {
    /// As it is written in messages: with the store of the peer in question, and that to which it moves.
    pub(crate) fn ordered(kind: operatorpb::OperatorKind, store_id: u64, to: u64) -> Self {
        use operatorpb::OperatorKind as Kind;
        match kind {
            Kind::TransferLeader => Self::TransferLeader { store_id },
            Kind::AddPeer => Self::AddPeer { store_id, learner: false },
            Kind::AddLearner => Self::AddPeer { store_id, learner: true },
            Kind::RemovePeer => Self::RemovePeer { store_id },
            Kind::MovePeer => Self::MovePeer { from: store_id, to },
            Kind::ReplacePeer => Self::ReplacePeer { store_id },
            Kind::Split => Self::Split,
        }
    }

    /// The store that gets a replica.
    pub(super) fn comes_to(self) -> Option<u64> {
        match self {
            Self::AddPeer { store_id, .. } | Self::ReplacePeer { store_id } | Self::MovePeer { to: store_id, .. } => {
                Some(store_id)
            }
            Self::TransferLeader { .. } | Self::RemovePeer { .. } | Self::Split => None,
        }
    }

    /// The store that is to have one less.
    pub(super) fn leaves(self) -> Option<u64> {
        match self {
            Self::RemovePeer { store_id } | Self::MovePeer { from: store_id, .. } => Some(store_id),
            _ => None,
        }
    }
}

/// Who wants something done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Author {
    /// Somebody, with `tinykv-ctl`.
    People,
    /// The scheduler itself: a region lacks a replica, or has one too many or in the wrong place.
    Repair,
    /// It: some stores lead more regions than others.
    BalanceLeaders,
    /// It: some stores have more data than others.
    BalanceRegions,
    /// It: some stores have more to do than others, because of a few regions.
    BalanceLoad,
    /// It, because people want a store to lead nothing, or everything that it can.
    AssignLeaders,
    /// It, because a client wants some regions spread over all stores.
    Scatter,
}

impl Author {
    const ALL: [Self; 7] = [
        Self::People,
        Self::Repair,
        Self::BalanceLeaders,
        Self::BalanceRegions,
        Self::BalanceLoad,
        Self::AssignLeaders,
        Self::Scatter,
    ];

    /// The author with this name.
    pub(super) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|author| author.name() == name)
    }

    /// Its name in settings, logs and answers.
    pub fn name(self) -> &'static str {
        match self {
            Self::People => "people",
            Self::Repair => "repair",
            Self::BalanceLeaders => "balance-leaders",
            Self::BalanceRegions => "balance-regions",
            Self::BalanceLoad => "balance-load",
            Self::AssignLeaders => "assign-leaders",
            // Official clients look for this name while they wait.
            Self::Scatter => "scatter-region",
        }
    }
}

/// One operator. The ids of peers are fixed when it is made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operator {
    /// What is wanted.
    pub kind: OperatorKind,
    /// By whom.
    pub author: Author,
    /// The reason, for people; may be empty.
    pub why: String,
    /// How it stands.
    pub status: OperatorStatus,
    /// When it was begun, in milliseconds since 1970.
    pub begun_ms: u64,
    /// When it ended; 0 = it has not.
    pub ended_ms: u64,
    /// The store that was last told to lead, and since when, in milliseconds since 1970.
    pub(super) heir: (u64, u64),
    /// The peer that is to come; 0 = none.
    pub(super) new_peer: u64,
    /// The peer that is to go; 0 = none.
    pub(super) old_peer: u64,
    /// The region's version when it was begun.
    pub(super) version: u64,
    /// Where the region is to be split; none = in the middle.
    pub(super) split_keys: Vec<Bytes>,
    /// It was begun by another scheduler, or before a restart: nobody knows whether the id of its new peer was used.
    pub(super) is_resumed: bool,
    /// What the leader was told last.
    pub(super) told: Option<Step>,
}

/// What is to be done next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing: the region is as it was wanted.
    Done,
    /// Nothing: it can never be done. The text says why.
    Impossible(&'static str),
    /// Nothing now; the region is on its way.
    Wait,
    /// This peer is to lead.
    Transfer(Peer),
    /// The members are to change.
    Change(Vec<ChangePeer>),
    /// The region is to be split, at these keys or in the middle.
    Split(Vec<Bytes>),
}

impl Operator {
    /// How long it has taken so far, or in all.
    pub fn duration_ms(&self, now_ms: u64) -> u64 {
        let end = if self.status == OperatorStatus::Running { now_ms } else { self.ended_ms };
        end.saturating_sub(self.begun_ms)
    }

    /// What the leader of the region is to do next.
    pub fn next_step(&self, region: &RegionInfo) -> Step {
        if is_joint(region) {
            return Step::Wait; // the leader leaves it by itself
        }
        match self.kind {
            OperatorKind::TransferLeader { store_id } => transfer_to(region, store_id),
            OperatorKind::AddPeer { store_id, learner } => self.add(region, store_id, learner),
            OperatorKind::RemovePeer { .. } => self.remove(region),
            OperatorKind::MovePeer { to, .. } => self.move_peer(region, to),
            OperatorKind::ReplacePeer { .. } if peer(region, self.old_peer).is_some() => self.remove(region),
            OperatorKind::ReplacePeer { store_id } => self.add(region, store_id, false),
            OperatorKind::Split if region.epoch().version > self.version => Step::Done,
            OperatorKind::Split => Step::Split(self.split_keys.clone()),
        }
    }

    fn add(&self, region: &RegionInfo, store_id: u64, learner: bool) -> Step {
        let Some(known) = region.meta.peers.iter().find(|peer| peer.store_id == store_id) else {
            if self.new_peer == 0 {
                return Step::Impossible("the peer whose role should change no longer exists");
            }
            return change([(ConfChangeType::AddLearnerNode, learner_on(self.new_peer, store_id))]);
        };
        match known.role() {
            PeerRole::Voter if learner => without_leader(region, known, ConfChangeType::AddLearnerNode),
            PeerRole::Learner if !learner && lags(region, known) => Step::Wait,
            PeerRole::Learner if !learner => change([(ConfChangeType::AddNode, *known)]),
            _ => Step::Done,
        }
    }

    fn remove(&self, region: &RegionInfo) -> Step {
        let Some(old) = peer(region, self.old_peer) else { return Step::Done };
        without_leader(region, &old, ConfChangeType::RemoveNode)
    }

    fn move_peer(&self, region: &RegionInfo, to: u64) -> Step {
        let new = region.meta.peers.iter().find(|peer| peer.store_id == to).copied();
        match (peer(region, self.old_peer), new) {
            (None, Some(new)) if new.role() == PeerRole::Voter => Step::Done,
            (None, _) => Step::Impossible("the peer to move no longer exists"),
            (Some(_), None) => change([(ConfChangeType::AddLearnerNode, learner_on(self.new_peer, to))]),
            (Some(_), Some(new)) if new.role() == PeerRole::Learner && lags(region, &new) => Step::Wait,
            (Some(old), Some(new)) if new.role() == PeerRole::Learner && old.role() == PeerRole::Voter => {
                match leads(region, &old).then(|| successor(region, &old)) {
                    // It leads alone: the new one has to vote before it can lead.
                    Some(None) => change([(ConfChangeType::AddNode, new)]),
                    Some(Some(next)) => Step::Transfer(next),
                    None => change([(ConfChangeType::AddNode, new), (ConfChangeType::AddLearnerNode, old)]),
                }
            }
            (Some(_), Some(new)) if new.role() == PeerRole::Learner => change([(ConfChangeType::AddNode, new)]),
            (Some(_), Some(_)) => self.remove(region),
        }
    }
}

/// Is the region between two configurations?
pub(super) fn is_joint(region: &RegionInfo) -> bool {
    let joint = |peer: &Peer| matches!(peer.role(), PeerRole::IncomingVoter | PeerRole::DemotingVoter);
    region.meta.peers.iter().any(joint)
}

fn transfer_to(region: &RegionInfo, store_id: u64) -> Step {
    match region.meta.peers.iter().find(|peer| peer.store_id == store_id) {
        None => Step::Impossible("the store has no peer of the region"),
        Some(peer) if leads(region, peer) => Step::Done,
        Some(peer) if peer.role() == PeerRole::Learner => {
            Step::Impossible("the peer is a learner, which cannot become the leader")
        }
        Some(peer) => Step::Transfer(*peer),
    }
}

/// Takes a peer's vote away, or the peer itself, after it has handed over the leadership.
fn without_leader(region: &RegionInfo, old: &Peer, kind: ConfChangeType) -> Step {
    match leads(region, old).then(|| successor(region, old)) {
        None => change([(kind, *old)]),
        Some(Some(next)) => Step::Transfer(next),
        Some(None) => Step::Impossible("no other voter can take over the leadership"),
    }
}

fn learner_on(id: u64, store_id: u64) -> Peer {
    Peer { id, store_id, role: PeerRole::Learner as i32, ..Default::default() }
}

fn peer(region: &RegionInfo, id: u64) -> Option<Peer> {
    region.meta.peers.iter().find(|peer| peer.id == id).copied()
}

pub(super) fn leads(region: &RegionInfo, peer: &Peer) -> bool {
    region.leader.is_some_and(|leader| leader.id == peer.id)
}

pub(super) fn lags(region: &RegionInfo, peer: &Peer) -> bool {
    region.pending_peers.iter().any(|pending| pending.id == peer.id)
}

/// Who may lead in place of a peer: a voter, if possible one that does not lag behind.
fn successor(region: &RegionInfo, old: &Peer) -> Option<Peer> {
    let voters = || region.meta.peers.iter().filter(|peer| peer.id != old.id && peer.role() == PeerRole::Voter);
    voters().find(|peer| !lags(region, peer)).or_else(|| voters().next()).copied()
}

fn change<const N: usize>(changes: [(ConfChangeType, Peer); N]) -> Step {
    let change = |(kind, peer): (ConfChangeType, Peer)| ChangePeer { peer: Some(peer), change_type: kind as i32 };
    Step::Change(changes.into_iter().map(change).collect())
}
