//! How a peer records proposals, and how it decides them.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message as _;
use proto::eraftpb::{Entry, MessageType};
use raft_core::{Role, Storage};

use super::{acknowledge, follower, leader, report_applied, settle};
use crate::{
    Refusal,
    entry::{self, ProposedWrite},
    epoch::EpochRule,
    fixture::{Fixture, Responses, message, no_op, raw_put, split},
    message::{Proposal, Waiting},
    peer::write::proposals::Proposals,
};

#[test]
fn a_write_is_one_entry_and_one_proposal_2b() {
    let (mut peer, responses) = (follower(&Fixture::new()), Responses::default());
    // The election bypasses `handle_ready`, which is a later exercise.
    peer.campaign();
    for response in [MessageType::MsgRequestPreVoteResponse, MessageType::MsgRequestVoteResponse] {
        let ready = peer.node.ready();
        peer.node.advance(ready);
        peer.step(message(response, 12, 11, 6));
    }
    (peer.leadership.role, peer.leadership.leader_id, peer.leadership.term) = (Role::Leader, 11, 6);

    peer.propose(raw_put("d").into(), vec![responses.callback(1), responses.callback(2)]);
    let mut with_id = ProposedWrite::from(raw_put("e"));
    with_id.ids.push(Some(Default::default()), 1);
    peer.propose(with_id.clone(), vec![responses.callback(3)]);
    let put = |index, write| Entry { data: entry::encode_proposed_write(&peer.region, write), ..no_op(index, 6) };
    let expected = [no_op(6, 6), put(7, raw_put("d").into()), put(8, with_id)];
    let wanted = "each write must be one entry, with an empty context and the data of encode_proposed_write";
    assert_eq!(peer.node.ready().entries, expected, "{wanted}");
    assert_eq!(Vec::from_iter(peer.proposed()), [(7, 6), (8, 6)], "wrong proposals, as (index, term)");
    peer.proposals.proposed.pop_front().unwrap().waiting.refuse(Refusal::StaleCommand);
    assert_eq!(responses.take(), ["1: StaleCommand", "2: StaleCommand"], "the callbacks must wait in their proposal");
}

#[test]
fn a_write_that_raft_rejects_fails_at_once_2b() {
    let (mut peer, responses) = (follower(&Fixture::new()), Responses::default());
    peer.propose(raw_put("d").into(), vec![responses.callback(1), responses.callback(2)]);
    assert_eq!(responses.take(), ["1: NotLeader", "2: NotLeader"], "S-CB-ONCE: every callback must get Raft's error");
    assert_eq!(peer.proposed().count(), 0, "a rejected write must not be recorded as a proposal");
}

#[test]
fn a_proposal_is_decided_by_its_index_and_its_term_2b() {
    type Positions = &'static [(u64, u64)];
    // The proposals and the committed entries as (index, term); the proposals that win, fail and stay.
    let cases: [(Positions, Positions, [Positions; 3]); 5] = [
        (&[(7, 6), (8, 6), (9, 6), (10, 6)], &[(7, 6), (8, 6)], [&[(7, 6), (8, 6)], &[], &[(9, 6), (10, 6)]]),
        (&[(7, 6), (8, 6)], &[(6, 6), (7, 6)], [&[(7, 6)], &[], &[(8, 6)]]),
        (&[(7, 6), (8, 6), (9, 6)], &[(7, 6), (8, 7)], [&[(7, 6)], &[(8, 6), (9, 6)], &[]]),
        (&[(9, 6), (8, 8), (9, 8)], &[(7, 8), (8, 8)], [&[(8, 8)], &[(9, 6)], &[(9, 8)]]),
        (&[(9, 8)], &[(6, 6), (7, 7)], [&[], &[], &[(9, 8)]]),
    ];
    for (proposed, committed, [won, lost, pending]) in cases {
        let case = format!("proposals {proposed:?}, committed entries {committed:?}, each as (index, term)");
        let (mut proposals, responses) = (Proposals::default(), Responses::default());
        for &(index, term) in proposed {
            let waiting = Waiting::Writes(vec![responses.callback(index)]);
            proposals.proposed.push_back(Proposal { index, term, waiting });
        }
        let entries: Vec<_> = committed.iter().map(|&(index, term)| no_op(index, term)).collect();
        let position = |proposal: &Proposal| (proposal.index, proposal.term);
        assert_eq!(Vec::from_iter(proposals.take_decided(&entries).iter().map(position)), won, "{case}: wrong result");
        let failures: Vec<_> = lost.iter().map(|(index, _)| format!("{index}: StaleCommand")).collect();
        assert_eq!(responses.take(), failures, "{case}: exactly the lost proposals must fail");
        assert_eq!(Vec::from_iter(proposals.proposed.iter().map(position)), pending, "{case}: wrong pending proposals");
    }
}

#[test]
fn an_admin_command_is_tracked_until_it_is_applied_or_fails_at_once_2c() {
    let (mut peer, responses) = (follower(&Fixture::new()), Responses::default());
    peer.propose_admin(split(&[("g", 20)]), Waiting::Admin(responses.callback(1)));
    assert_eq!(responses.take(), ["1: NotLeader"], "S-CB-ONCE: the callback must get Raft's error");

    let mut peer = leader(&Fixture::new());
    peer.propose(raw_put("d").into(), vec![responses.callback(3)]);
    peer.propose_admin(split(&[("g", 20)]), Waiting::Admin(responses.callback(2)));
    assert_eq!(Vec::from_iter(peer.proposed()), [(7, 6), (8, 6)], "the command must be the last proposal");
    let pending = peer.proposals.changes.overtaking(EpochRule::DATA);
    assert_eq!(pending, Some(8), "a command that changes the epoch must be recorded in proposals.changes");

    settle(&mut peer);
    let data = Bytes::from(entry::admin_command(&peer.region, split(&[("g", 20)])).encode_to_vec());
    let logged = peer.node.store().entries(8, 9, u64::MAX).unwrap();
    assert_eq!(logged, [Entry { data, ..no_op(8, 6) }], "the entry must have the command and an empty context");
    acknowledge(&mut peer, 8);
    report_applied(&mut peer, 8, Vec::new());
    let sent = settle(&mut peer).into_iter().filter_map(|sent| sent.message);
    let notified: BTreeSet<u64> = sent.filter(|sent| sent.commit == 8).map(|sent| sent.to).collect();
    assert_eq!(notified, [12, 13].into(), "both followers must learn of a committed epoch change at once");
}

/// A store that stops waits for its clients, and not for a compaction.
#[test]
fn no_client_waits_for_a_log_compaction() {
    let mut peer = leader(&Fixture::new());
    assert!(peer.propose_compaction(6));
    assert_eq!((peer.proposed().count(), peer.waiting_clients()), (1, 0));
}
