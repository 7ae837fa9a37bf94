//! A peer's part in an applied split: starting the new peers, and being initialised by it.

use std::{collections::BTreeSet, sync::Arc};

use proto::metapb::Region;
use raft_core::Role;

use super::{Effects, Peer, follower, leader, settle};
use crate::{
    event::{ChangeCause, EventKind, RegionChange, RegionEvent, Split},
    fixture::{Fixture, REGION, region, split},
    peer::snapshot::Origin,
    records::put_first_state,
    split::parts_of,
};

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
