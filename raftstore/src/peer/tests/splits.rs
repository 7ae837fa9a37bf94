//! A peer's part in a split: proposing it, starting the new peers, and being initialised by it.

use std::{
    collections::BTreeSet,
    sync::{Arc, mpsc},
};

use prost::Message;
use proto::{metapb::Region, pdpb::SplitId, raft_cmdpb::RaftCmdRequest};
use raft_core::Role;

use super::{Effects, Peer, follower, leader, settle};
use crate::{
    Refusal,
    env::SplitIds,
    event::{ChangeCause, EventKind, RegionChange, RegionEvent, Split},
    fixture::{Fixture, REGION, Responses, epoch, region, split},
    peer::snapshot::Origin,
    records::put_first_state,
    split::parts_of,
};

/// A leader that has asked for the ids of one new region, and the number of its request.
fn waiting_leader(responses: &Responses) -> (Peer, u64) {
    let (mut peer, mut effects) = (leader(&Fixture::new()), Effects::default());
    peer.on_split_request(split(&[("g", 0)]).splits.unwrap(), responses.callback(1), &mut effects);
    let sequence = effects.questions.pop().expect("the leader must accept the split key and ask for ids").number;
    (peer, sequence)
}

/// The error of a split whose ids arrive after the region's version has increased by `increase`.
#[allow(clippy::disallowed_methods, reason = "the test bounds its messages")]
fn split_error(mut peer: Peer, ids: SplitIds, increase: u64) -> Refusal {
    let ((sender, response), mut effects) = (mpsc::channel(), Effects::default());
    let callback = Box::new(move |result| drop(sender.send(result)));
    peer.on_split_request(split(&[("g", 0)]).splits.unwrap(), callback, &mut effects);
    Arc::make_mut(&mut peer.region).region_epoch = epoch(5, 5 + increase);
    peer.on_split_ids(effects.questions[0].number, ids);
    response.try_recv().expect("S-CB-ONCE: a split that fails must get a response").unwrap_err()
}

#[test]
fn a_split_is_proposed_only_with_usable_ids_and_an_unchanged_epoch_3b() {
    let ids = |count| Ok(vec![SplitId { new_region_id: 20, new_peer_ids: vec![21, 22, 23] }; count]);
    let responses = Responses::default();
    for (case, ids, current, expected) in [
        ("the scheduler returns an error", Err("unavailable".to_owned()), epoch(5, 5), "1: ServerIsBusy"),
        ("there are too few ids", ids(0), epoch(5, 5), "1: AdminRefused"),
        ("there are too many ids", ids(2), epoch(5, 5), "1: AdminRefused"),
        ("conf_ver has changed", ids(1), epoch(6, 5), "1: EpochNotMatch"),
        ("version has changed", ids(1), epoch(5, 6), "1: EpochNotMatch"),
    ] {
        let (mut peer, sequence) = waiting_leader(&responses);
        Arc::make_mut(&mut peer.region).region_epoch = current;
        peer.on_split_ids(sequence, ids);
        assert_eq!(responses.take(), [expected], "wrong response if {case}");
        assert!(!peer.is_splitting(), "the split must be neither proposed nor kept if {case}");
    }
    let error = split_error(leader(&Fixture::new()), Err("no quorum".to_owned()), 0);
    assert!(format!("{error:?}").contains("no quorum"), "{error:?} must include the scheduler's error, `no quorum`");
    let error = split_error(follower(&Fixture::new()), ids(1), 0);
    assert!(matches!(error, Refusal::NotLeader { .. }), "expected NotLeader from a follower, got {error:?}");
    let error = split_error(leader(&Fixture::new()), ids(1), 1);
    let expected = [Region { region_epoch: epoch(5, 6), ..region(&[11, 12, 13]) }];
    let has_current = matches!(&error, Refusal::EpochNotMatch { current } if *current == expected);
    assert!(has_current, "expected EpochNotMatch with {expected:?}, got {error:?}");

    let (mut peer, sequence) = waiting_leader(&responses);
    peer.on_split_ids(sequence - 1, ids(1));
    assert!(peer.is_splitting() && peer.proposed().count() == 0, "the ids for an earlier request must change nothing");
    peer.on_split_ids(sequence, ids(1));
    assert_eq!(peer.proposed().count(), 1, "the split must be proposed when its own ids arrive");
    let entry = peer.node.raft.log_entries(7, 8, u64::MAX).unwrap().remove(0);
    let proposed = RaftCmdRequest::decode(entry.data).unwrap().admin_request;
    assert_eq!(proposed, Some(split(&[("g", 20)])), "the entry must have the request with its ids");
}

#[test]
fn new_regions_start_elections_only_on_the_store_of_the_parents_leader_3b() {
    for leads in [true, false] {
        let store = Fixture::new();
        let parent = if leads { leader(&store) } else { follower(&store) };
        let request = split(&[("g", 20), ("k", 30), ("m", 40)]).splits.unwrap();
        let parts: Vec<Arc<Region>> = parts_of(&parent.region, &request).unwrap().into_iter().map(Arc::new).collect();
        store.write_kv(|batch| parts[..2].iter().for_each(|part| put_first_state(batch, part)));
        let (before, after) = (parent.region.clone(), parts[3].clone());
        let kind = EventKind::Changed(RegionChange {
            cause: ChangeCause::Split(Split { parts, skipped: vec![40] }),
            before,
            after,
        });
        let (event, mut effects) = (RegionEvent { region_id: REGION, index: 7, term: 6, kind }, Effects::default());
        parent.start_new_peers(&event, &BTreeSet::from([30]), &mut effects).unwrap();

        let case = format!("region 30 has an uninitialised peer, region 40 is skipped, and the parent leads: {leads}");
        let campaigns = |peer: &Peer| peer.node.raft.role() != Role::Follower;
        let created: Vec<_> = effects.created.iter().map(|peer| (peer.region_id(), campaigns(peer))).collect();
        assert_eq!(created, [(20, leads)], "{case}; wrong created peers, as (region, campaigns)");
        let adopted: Vec<_> = effects.adopted.iter().map(|(region, campaign)| (region.id, *campaign)).collect();
        assert_eq!(adopted, [(30, leads)], "{case}; wrong adopted peers, as (region, campaigns)");
    }
}

#[test]
fn a_split_initialises_only_a_peer_that_has_no_region_and_no_snapshot_3b() {
    let part = region(&[11, 12, 13]);
    let mut peer = Fixture::new().uninitialized(11);
    peer.on_split_off(&part, true);
    assert_eq!(peer.node.raft.pending_snapshot(), Some((5, 5)), "Raft must accept a snapshot at the initial index");
    peer.on_split_off(&part, false);
    let is_first = matches!(peer.snapshots.accepted, Some(Origin::Split { campaign: true }));
    assert!(is_first, "snapshots.accepted must be Origin::Split, and must stay so while that snapshot is pending");

    settle(&mut peer);
    assert_eq!(peer.region(), &part, "the restore must initialise the peer with the split's region");
    peer.on_split_off(&part, false);
    assert!(peer.snapshots.is_idle(), "a split must not change a peer that is already initialised");

    let mut peer = Fixture::new().uninitialized(11);
    peer.on_split_off(&part, false);
    let waits = matches!(peer.snapshots.accepted, Some(Origin::Split { campaign: false }));
    assert!(waits, "snapshots.accepted must be Origin::Split with the argument `campaign`, which is false");
}
