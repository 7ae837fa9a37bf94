//! The record that a destroyed peer leaves.
//!
//! A tombstone replaces the region state. It names the peer, so that no late message for this id or a smaller one
//! creates a peer. It also responds to two kinds of sender that would otherwise wait forever:
//!
//! - A sender with an older `conf_ver` that is not a member is notified of its own removal.
//! - A member that requests the peer's vote has missed the removal, and may have no majority without that vote. The
//!   rejection says that the removing entry is committed. This is needed when a leader applies its own removal and is
//!   destroyed before its followers learn the commit index.
//!
//! The tombstone of an uninitialised peer never responds, because it cannot tell a member from a stale peer.

use proto::{
    eraftpb::{Message, MessageType},
    metapb::{Peer, Region, RegionEpoch},
    raft_serverpb::{PeerState, RaftMessage, RegionLocalState},
};

/// A destroyed peer, and its last knowledge of the region.
#[derive(Clone, Debug, PartialEq)]
pub struct Tombstone {
    /// The region.
    pub region_id: u64,
    /// The peer that was removed.
    pub peer: Peer,
    /// The region's `conf_ver`, as far as the peer knew it.
    pub conf_ver: u64,
    /// The region's `version`, as far as the peer knew it. A sender may have missed a split.
    pub version: u64,
    /// The members of the region, as far as the peer knew them.
    pub members: Vec<Peer>,
    /// Index and term of the entry that removed the peer, or zeros if the peer missed that entry.
    pub removed_by: (u64, u64),
}

impl Tombstone {
    /// The tombstone of a peer of `region`, which is as the peer knew it last.
    pub fn new(region: &Region, peer: Peer, removed_by: (u64, u64)) -> Self {
        let RegionEpoch { conf_ver, version } = region.region_epoch.unwrap_or_default();
        Tombstone { region_id: region.id, peer, conf_ver, version, members: region.peers.clone(), removed_by }
    }

    /// The tombstone in a region state, or `None` if the state is not one.
    pub fn of_state(state: &RegionLocalState) -> Option<Self> {
        let region = state.region.as_ref().filter(|_| state.state() == PeerState::Tombstone)?;
        let peer = state.removed_records.first().copied().unwrap_or_default();
        Some(Tombstone::new(region, peer, (state.removed_at_index, state.removed_at_term)))
    }

    /// The response to a message for this region, if it needs one.
    pub fn answer(&self, message: &RaftMessage) -> Option<RaftMessage> {
        // An uninitialised peer knew no members, and would tell a member that it was removed.
        if self.members.is_empty() {
            return None;
        }
        // lab:begin 3B tombstone::answer  hint="a sender that provably missed this peer's removal learns that it is no member itself or, when it campaigns, that the removing entry is committed"
        let (to, from) = (message.to_peer?, message.from_peer?);
        let sent = message.region_epoch.unwrap_or_default();
        if to.id != self.peer.id || sent.conf_ver == 0 || sent.conf_ver >= self.conf_ver {
            return None;
        }
        let mut answer = RaftMessage {
            region_id: self.region_id,
            from_peer: Some(self.peer),
            to_peer: Some(from),
            region_epoch: Some(RegionEpoch { conf_ver: self.conf_ver, version: self.version.max(sent.version) }),
            ..Default::default()
        };
        if self.members.iter().all(|member| member.id != from.id) {
            answer.is_tombstone = !message.is_tombstone;
            return answer.is_tombstone.then_some(answer);
        }
        let request = message.message.as_ref()?;
        let (msg_type, term) = match request.msg_type() {
            MessageType::MsgRequestVote => (MessageType::MsgRequestVoteResponse, request.term),
            // A pre-vote names the sender's next term. A rejection in that term would raise the sender's term at every
            // attempt.
            MessageType::MsgRequestPreVote => (MessageType::MsgRequestPreVoteResponse, request.term.saturating_sub(1)),
            _ => return None,
        };
        let (commit, commit_term) = self.removed_by;
        answer.message = Some(Message {
            msg_type: msg_type as i32,
            from: self.peer.id,
            to: from.id,
            term,
            reject: true,
            commit,
            commit_term,
            ..Default::default()
        });
        (commit_term != 0).then_some(answer)
        // lab:end
    }
}

#[cfg(test)]
mod tests;
