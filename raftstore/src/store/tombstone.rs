//! The record that a destroyed peer leaves.
//!
//! A tombstone replaces the region state. It names the peer, so that no late message for this id or a smaller one
//! creates a peer. It also responds to two kinds of sender that would otherwise wait forever:
//!
//! - A sender with an older `conf_ver` that is not a member is notified of its own removal.
//! - A member that requests the peer's vote has missed the removal, and may have no majority without that vote. The
//!   rejection says that the removing entry is committed. This is needed when a leader applies its own removal and is
//!   destroyed before its followers learn the commit index.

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
mod tests {
    use proto::raft_serverpb::ExtraMessageType;

    use super::*;

    /// Otherwise a member with a short election timeout stays ahead in terms, and no member with a better log is ever
    /// elected.
    #[test]
    fn a_rejected_pre_vote_does_not_raise_the_term_of_its_sender() {
        let epoch = |conf_ver| Some(RegionEpoch { conf_ver, version: 1 });
        let (to, from) = (Peer { id: 2, ..Default::default() }, Peer { id: 3, ..Default::default() });
        let region = Region { id: 1, region_epoch: epoch(7), peers: vec![from], ..Default::default() };
        let message = Some(Message { msg_type: MessageType::MsgRequestPreVote as i32, term: 10, ..Default::default() });
        let (to_peer, from_peer) = (Some(to), Some(from));
        let request = RaftMessage { to_peer, from_peer, region_epoch: epoch(6), message, ..Default::default() };
        let response = Tombstone::new(&region, to, (20, 9)).answer(&request).unwrap().message.unwrap();
        assert_eq!((response.reject, response.term, response.commit), (true, 9, 20));
    }

    #[test]
    fn a_stale_peer_check_tells_only_a_member_the_commit_index() {
        let epoch = |conf_ver| Some(RegionEpoch { conf_ver, version: 1 });
        let [removed, member, non_member] = [2, 3, 4].map(|id| Peer { id, ..Default::default() });
        let region = Region { id: 1, region_epoch: epoch(7), peers: vec![member], ..Default::default() };
        let commit_sent_to = |from| {
            let (to_peer, from_peer) = (Some(removed), Some(from));
            let mut check = RaftMessage { to_peer, from_peer, region_epoch: epoch(6), ..Default::default() };
            check.extra_msg.get_or_insert_default().set_type(ExtraMessageType::MsgCheckStalePeer);
            let response = Tombstone::new(&region, removed, (20, 9)).answer_stale_check(&check)?;
            response.message.map(|it| (it.term, it.commit, it.commit_term))
        };
        assert_eq!([member, non_member].map(commit_sent_to), [Some((9, 20, 9)), None]);
    }

    /// It may have keys that now belong to others, and has to ask the scheduler before it goes.
    #[test]
    fn who_has_missed_a_split_is_told_so() {
        let epoch = |conf_ver, version| Some(RegionEpoch { conf_ver, version });
        let region = Region {
            id: 1,
            region_epoch: epoch(7, 3),
            peers: vec![Peer { id: 4, ..Default::default() }],
            ..Default::default()
        };
        let (to, from) = (Peer { id: 2, ..Default::default() }, Peer { id: 3, ..Default::default() });
        let tombstone = Tombstone::new(&region, to, (9, 9));
        let (to_peer, from_peer) = (Some(to), Some(from));
        let sent = RaftMessage { to_peer, from_peer, region_epoch: epoch(5, 2), ..Default::default() };
        let answer = tombstone.answer(&sent).unwrap();
        assert!(answer.is_tombstone && answer.region_epoch == epoch(7, 3), "{answer:?}");
    }
}
