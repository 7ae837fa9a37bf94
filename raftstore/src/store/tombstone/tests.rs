//! How a tombstone responds for its destroyed peer.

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
