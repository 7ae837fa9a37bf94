//! Operators: tasks for one region, which its leader executes step by step. Administrators and [`super::placement`]
//! create them.
//!
//! A region has at most one running operator. Each heartbeat response carries its next step, until a heartbeat shows
//! that the step is done. So a lost message or leader only delays it. A repeated step runs once, because it names the
//! epoch for which it was made.
//!
//! This file derives the next step from the operator and the region alone ([`Operator::next_step`]). `controller.rs`
//! starts and ends operators, `dispatch.rs` sends their steps, and `persistence.rs` stores them.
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

pub(super) mod controller;
mod dispatch;
pub(super) mod persistence;

use std::fmt;

use bytes::Bytes;
use proto::eraftpb::ConfChangeType;
use proto::metapb::{Peer, PeerRole};
use proto::operatorpb;
use proto::pdpb::{ChangePeer, OperatorStatus};

use super::region::RegionInfo;

/// An operator's goal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperatorKind {
    /// Make the peer on this store the leader.
    TransferLeader {
        /// The store.
        store_id: u64,
    },
    /// Add a peer on this store, or change the role of its peer.
    AddPeer {
        /// The store.
        store_id: u64,
        /// The peer has no vote.
        learner: bool,
    },
    /// Remove the peer on this store.
    RemovePeer {
        /// The store.
        store_id: u64,
    },
    /// Move a peer to another store.
    MovePeer {
        /// The source.
        from: u64,
        /// The target.
        to: u64,
    },
    /// Replace the peer on this store with a new one on the same store.
    ReplacePeer {
        /// The store.
        store_id: u64,
    },
    /// Split the region.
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
    /// Converts the protocol's form. `to` is the target of a move.
    pub(crate) fn from_wire(kind: operatorpb::OperatorKind, store_id: u64, to: u64) -> Self {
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
    pub(crate) fn added_store(self) -> Option<u64> {
        match self {
            Self::AddPeer { store_id, .. } | Self::ReplacePeer { store_id } | Self::MovePeer { to: store_id, .. } => {
                Some(store_id)
            }
            Self::TransferLeader { .. } | Self::RemovePeer { .. } | Self::Split => None,
        }
    }

    /// The store that loses a replica.
    pub(crate) fn removed_store(self) -> Option<u64> {
        match self {
            Self::RemovePeer { store_id } | Self::MovePeer { from: store_id, .. } => Some(store_id),
            _ => None,
        }
    }
}

/// What created an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Author {
    /// An administrator's or a client's request.
    People,
    /// Repair: a replica is missing, surplus or misplaced.
    Repair,
    /// Leader balancing.
    BalanceLeaders,
    /// Region balancing.
    BalanceRegions,
    /// Hot region balancing.
    BalanceLoad,
    /// A store must lead no regions, or all of its regions.
    AssignLeaders,
    /// A client's request to scatter regions.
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
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|author| author.name() == name)
    }

    /// Its name in settings, logs and responses.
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

/// One operator. The peer ids are fixed when it is created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operator {
    /// Its goal.
    pub kind: OperatorKind,
    /// What created it.
    pub author: Author,
    /// The reason, for display; may be empty.
    pub why: String,
    /// Whether it runs, or how it ended.
    pub status: OperatorStatus,
    /// When it started, in milliseconds since the Unix epoch.
    pub begun_ms: u64,
    /// When it ended, or 0 while it runs.
    pub ended_ms: u64,
    /// The target store of the current leader transfer, and when that was first dispatched.
    pub(crate) transfer: (u64, u64),
    /// The id of the peer to add, or 0.
    pub(super) new_peer: u64,
    /// The id of the peer to remove, or 0.
    pub(crate) old_peer: u64,
    /// The region's version when the operator started.
    pub(crate) version: u64,
    /// The split keys; empty to split in the middle.
    pub(super) split_keys: Vec<Bytes>,
    /// Whether it was loaded from disk, so that `new_peer` may have been used already.
    pub(super) is_resumed: bool,
    /// The `conf_ver` in which a step may have added `new_peer`.
    pub(super) offered_in: Option<u64>,
    /// The step that was dispatched last.
    pub(crate) last_step: Option<Step>,
    /// The number of the stores' last contact when it started; 0 if it was resumed.
    pub(crate) begun_at_contact: u64,
    /// The region's `conf_ver` and the time when it last made progress; `None` until it is dispatched.
    pub(super) progress: Option<(u64, u64)>,
    /// The `conf_ver` in which the leader has rejected its step.
    pub(super) rejected_in: Option<u64>,
}

/// An operator's next step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The goal is reached.
    Done,
    /// The goal is unreachable, for this reason.
    Impossible(&'static str),
    /// An earlier step is still taking effect.
    Wait,
    /// Transfer the leadership to this peer.
    Transfer(Peer),
    /// Propose this conf change.
    Change(Vec<ChangePeer>),
    /// Split at these keys, or in the middle if there are none.
    Split(Vec<Bytes>),
}

impl Operator {
    /// The time that it has run so far, or its total duration if it has ended.
    pub fn duration_ms(&self, now_ms: u64) -> u64 {
        let end = if self.status == OperatorStatus::Running { now_ms } else { self.ended_ms };
        end.saturating_sub(self.begun_ms)
    }

    /// The peer that this operator has added to the region, if any.
    pub(crate) fn added_peer<'a>(&self, region: &'a RegionInfo) -> Option<&'a Peer> {
        region.meta.peers.iter().find(|peer| Some(peer.store_id) == self.kind.added_store() && peer.id != self.old_peer)
    }

    /// The next step for the region's leader.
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
            PeerRole::Voter if learner => after_leader_transfer(region, known, ConfChangeType::AddLearnerNode),
            PeerRole::Learner if !learner && lags(region, known) => Step::Wait,
            PeerRole::Learner if !learner => change([(ConfChangeType::AddNode, *known)]),
            _ => Step::Done,
        }
    }

    /// The step that lets the new peer of a move take over from the old one, if no other voter can.
    fn early_promotion(&self, region: &RegionInfo) -> Option<Step> {
        let OperatorKind::MovePeer { to, .. } = self.kind else { return None };
        let new = region.meta.peers.iter().find(|peer| peer.store_id == to && peer.role() == PeerRole::Learner)?;
        Some(change([(ConfChangeType::AddNode, *new)]))
    }

    fn remove(&self, region: &RegionInfo) -> Step {
        let Some(old) = peer(region, self.old_peer) else { return Step::Done };
        after_leader_transfer(region, &old, ConfChangeType::RemoveNode)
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
                    // The leader is the only voter, so the new peer must be promoted before it can take over.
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

/// Whether the region is in a joint configuration.
pub(crate) fn is_joint(region: &RegionInfo) -> bool {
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

/// Demotes or removes a peer. If it is the leader, transfers the leadership first.
fn after_leader_transfer(region: &RegionInfo, old: &Peer, kind: ConfChangeType) -> Step {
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

pub(crate) fn leads(region: &RegionInfo, peer: &Peer) -> bool {
    region.leader.is_some_and(|leader| leader.id == peer.id)
}

pub(crate) fn lags(region: &RegionInfo, peer: &Peer) -> bool {
    region.pending_peers.iter().any(|pending| pending.id == peer.id)
}

/// Another voter to take over the leadership, preferably one that is not pending.
fn successor(region: &RegionInfo, old: &Peer) -> Option<Peer> {
    let voters = || region.meta.peers.iter().filter(|peer| peer.id != old.id && peer.role() == PeerRole::Voter);
    voters().find(|peer| !lags(region, peer)).or_else(|| voters().next()).copied()
}

fn change<const N: usize>(changes: [(ConfChangeType, Peer); N]) -> Step {
    let change = |(kind, peer): (ConfChangeType, Peer)| ChangePeer { peer: Some(peer), change_type: kind as i32 };
    Step::Change(changes.into_iter().map(change).collect())
}
