//! Applying conf changes and splits, and destroying peers.

use std::collections::BTreeSet;

use proto::{
    eraftpb::{
        ConfChangeSingle,
        ConfChangeType::{AddLearnerNode, AddNode, RemoveNode},
        ConfChangeV2,
    },
    metapb::{PeerRole, Region},
    raft_serverpb::{PeerState, RaftLocalState, RegionLocalState},
};
use storage::{Cf, Reader, codec::encode_bytes};

use super::{Applier, TERM, task};
use crate::{
    event::{ChangeCause, EventKind, RegionChange, RegionEvent},
    fixture::{REGION, conf_change, epoch, keys_in, no_op, outcome, peer, put, raw_put, region, split},
    keys,
    message::{ApplyWork, DestroyTask, Waiting},
    records::{applied_index, put_applying, put_tombstone, region_in, region_state},
};

/// Checks what a crash would leave of a destroyed peer: its tombstone, no other record, and these keys of the store.
#[track_caller]
fn assert_tombstone(applier: &Applier, region: &Region, peer_id: u64, removed_by: (u64, u64), remaining: &str) {
    let kv = applier.store.durable_kv();
    let tombstone = RegionLocalState {
        state: PeerState::Tombstone as i32,
        region: Some(region.clone()),
        removed_records: vec![peer(peer_id)],
        removed_at_index: removed_by.0,
        removed_at_term: removed_by.1,
        ..Default::default()
    };
    assert_eq!(region_state(&kv, REGION).unwrap(), Some(tombstone), "the durable region state is not this tombstone");
    for (name, key) in [("apply", keys::apply_state(REGION)), ("snapshot's Raft", keys::snapshot_raft_state(REGION))] {
        assert!(kv.get(Cf::Raft, &key).unwrap().is_none(), "the {name} state of the destroyed peer remains");
    }
    for cf in Cf::DATA {
        assert_eq!(keys_in(&kv, cf), remaining, "exactly the destroyed peer's keys must be deleted from {cf:?}");
    }
}

/// Like [`assert_tombstone`], and also checks that the peer is notified.
#[track_caller]
fn assert_destroyed(applier: &Applier, region: &Region, peer_id: u64, removed_by: (u64, u64), remaining: &str) {
    assert_tombstone(applier, region, peer_id, removed_by, remaining);
    let removed = RegionEvent { region_id: REGION, index: removed_by.0, term: removed_by.1, kind: EventKind::Removed };
    assert_eq!(applier.events(), [removed], "the peer must get the event Removed, and no other");
}

fn destroy(applier: &mut Applier, region: &Region, peer_id: u64) {
    applier.run([ApplyWork::Destroy(DestroyTask { region: region.clone(), peer: peer(peer_id) })]).unwrap();
}

#[test]
fn apply_conf_change_updates_the_region_or_marks_the_removal_3b() {
    let old = region(&[11, 12, 13]);
    let removed = Region { region_epoch: epoch(6, 5), ..region(&[12, 13]) };
    let mut demoted = Region { region_epoch: epoch(6, 5), ..old.clone() };
    demoted.peers[0].set_role(PeerRole::Learner);
    for (kind, expected, new, removed_by) in [
        (AddLearnerNode, "Ok", &demoted, None),
        (RemoveNode, "Ok", &removed, Some((7, TERM))),
        (AddNode, "AdminRefused", &old, None),
    ] {
        let (mut applier, case) = (Applier::of(&old), format!("voter 11 applies {kind:?} for itself"));
        let mut state = applier.worker.take_region(REGION).unwrap().unwrap();
        let changes = vec![ConfChangeSingle { change_type: kind as i32, node_id: 11 }];
        let (raft, request) = (ConfChangeV2 { changes, ..Default::default() }, conf_change(kind, 11).change_peer);
        let result = applier.worker.apply_conf_change(&mut state, &no_op(7, TERM), request.as_slice(), raft.clone());
        assert_eq!(outcome(&result), expected, "{case}: wrong result");
        assert_eq!(result.as_deref().unwrap_or(&old), new, "{case}: wrong region in the result");
        assert_eq!((&*state.region, state.removed_by), (new, removed_by), "{case}: wrong region or removed_by");
        if kind != AddLearnerNode {
            assert!(applier.worker.batch.is_empty(), "{case}: nothing must be written");
            assert_eq!(state.events, [], "{case}: no event must be recorded");
            continue;
        }
        assert_eq!(state.peer, new.peers[0], "{case}: region.peer must have the new role");
        let change = RegionChange::new(ChangeCause::ConfChange(raft), old.clone().into(), new.clone().into());
        let event = RegionEvent::new(REGION, 7, TERM, EventKind::Changed(change));
        assert_eq!(state.events, [event], "{case}: wrong events");
        applier.worker.flush().unwrap();
        let durable = region_in(&applier.store.durable_kv(), REGION).unwrap();
        assert_eq!(durable.as_ref(), Some(new), "{case}: the batch must have the new region, and be synced");
    }
}

#[test]
fn put_tombstone_replaces_records_and_data_3b() {
    let uninitialised = Region { id: REGION, ..Default::default() };
    let unbounded = Region { peers: vec![peer(12)], ..uninitialised.clone() };
    for (region, remaining) in [(region(&[12, 13]), "a t"), (unbounded, ""), (uninitialised, "a c d t")] {
        let applier = Applier::new();
        applier.store.put_keys(&["a", "c", "d", "t"]);
        applier.store.write_kv(|batch| put_applying(batch, &region, (7, TERM), &RaftLocalState::default()));
        applier.store.write_kv(|batch| put_tombstone(batch, &region, peer(11), (8, TERM)));
        assert_tombstone(&applier, &region, 11, (8, TERM), remaining);
    }
}

#[test]
fn tombstone_follows_earlier_writes_and_events_3b() {
    let region = region(&[11, 12, 13]);
    let mut applier = Applier::of(&region);
    let mut state = applier.worker.take_region(REGION).unwrap().unwrap();
    let earlier = RegionEvent::new(REGION, 7, TERM, EventKind::LogCompacted(Default::default()));
    state.events.push(earlier.clone());
    // Key d is in this region, and key x in another.
    applier.worker.batch.extend(Cf::DATA.into_iter().flat_map(|cf| [put(cf, "d"), put(cf, "x")]));
    applier.worker.destroy_loaded(state, (8, TERM)).unwrap();
    assert_tombstone(&applier, &region, 11, (8, TERM), "x");
    let reports = Vec::from_iter(applier.worker.destroyed.drain(..).map(|(id, it)| (id, it.index, it.events)));
    let events = vec![earlier, RegionEvent::new(REGION, 8, TERM, EventKind::Removed)];
    assert_eq!(reports, [(REGION, 8, events)], "wrong reports in self.destroyed, as (region, index, events)");
}

#[test]
fn a_conf_change_is_durable_when_it_is_reported_3b() {
    let mut learning = region(&[11, 12, 13]);
    learning.peers[0].set_role(PeerRole::Learner);
    let mut applier = Applier::of(&learning);
    applier.store.put_keys(&["a", "d", "x"]);

    applier.apply([applier.admin(6, &learning, conf_change(AddNode, 11))]);
    let promoted = Region { region_epoch: epoch(6, 5), ..region(&[11, 12, 13]) };
    let durable = region_in(&applier.store.durable_kv(), REGION).unwrap();
    assert_eq!(durable.as_ref(), Some(&promoted), "the new region must be synced with the entry that promotes peer 11");
    match &applier.events()[..] {
        [
            RegionEvent {
                kind: EventKind::Changed(RegionChange { cause: ChangeCause::ConfChange(_), before, after }),
                ..
            },
        ] => {
            assert_eq!((&**before, &**after), (&learning, &promoted), "the event must have the old and the new region");
        }
        other => panic!("expected one Changed event with ChangeCause::ConfChange, got {other:?}"),
    }

    applier
        .apply([applier.admin(7, &promoted, conf_change(RemoveNode, 11)), applier.write(8, &promoted, raw_put("e"))]);
    let without = Region { region_epoch: epoch(7, 5), ..region(&[12, 13]) };
    assert_destroyed(&applier, &without, 11, (7, TERM), "a x");
    assert_eq!(applier.responses.take(), ["6: Ok", "7: Ok", "8: OutcomeUnknown"], "entry 8 follows the peer's removal");
}

#[test]
fn a_stale_peer_is_destroyed_once_with_the_range_that_the_worker_knows_3b() {
    let before_split = region(&[11, 12, 13]);
    let current = Region { end_key: "m".into(), region_epoch: epoch(5, 6), ..before_split.clone() };
    let mut applier = Applier::of(&current);
    applier.store.put_keys(&["a", "d", "p"]);
    let destruction = ApplyWork::Destroy(DestroyTask { region: before_split.clone(), peer: peer(11) });
    applier.run([destruction, task([applier.write(6, &current, raw_put("e"))])]).unwrap();
    let responses = applier.responses.take();
    assert_eq!(responses, ["6: OutcomeUnknown"], "the tombstone must be written before the round's next task starts");
    assert_destroyed(&applier, &current, 11, (0, 0), "a p");

    let version = applier.store.kv.version();
    destroy(&mut applier, &before_split, 11);
    assert_eq!(applier.store.kv.version(), version, "a peer that already has its tombstone must be left alone");
    assert_eq!(applier.events(), [], "a peer that is already destroyed must get no second event");
}

#[test]
#[should_panic(expected = "S-TOMB")]
fn destroy_task_for_another_peer_panics_3b() {
    destroy(&mut Applier::of(&region(&[21, 12, 13])), &region(&[11, 12, 13]), 11);
}

#[test]
fn a_peer_that_a_split_has_just_initialised_is_destroyed_with_its_data() {
    let parent = region(&[11, 12, 13]);
    let mut applier = Applier::of(&parent);
    let (left, right) = (encode_bytes(b"d"), encode_bytes(b"p"));
    applier.store.write_kv(|batch| [&left, &right].into_iter().for_each(|key| batch.put(Cf::Raw, key.clone(), "v")));
    let uninitialised = DestroyTask { region: Region { id: 20, ..Default::default() }, peer: peer(21) };
    let split = task([applier.admin(6, &parent, split(&[("g", 20)]))]);
    applier.run([split, ApplyWork::Destroy(uninitialised)]).unwrap();

    let kv = applier.store.durable_kv();
    assert_eq!(region_state(&kv, 20).unwrap().map(|record| record.state()), Some(PeerState::Tombstone));
    assert_eq!(kv.get(Cf::Raw, &left).unwrap(), None, "the destroyed part's data remains, and no region owns it");
    assert!(kv.get(Cf::Raw, &right).unwrap().is_some(), "the parent's data was deleted");
}

#[test]
fn destroying_an_uninitialised_peer_deletes_no_data_3b() {
    let mut applier = Applier::new();
    applier.store.put_keys(&["a", "d"]);
    // The second peer finds the tombstone of the first.
    for (peer_id, conf_ver) in [(11, 5), (21, 7)] {
        let unknown = Region { id: REGION, region_epoch: epoch(conf_ver, 0), ..Default::default() };
        destroy(&mut applier, &unknown, peer_id);
        assert_destroyed(&applier, &unknown, peer_id, (0, 0), "a d");
    }
}

#[test]
fn destroying_a_peer_after_a_failed_restore_clears_both_ranges_3b() {
    let old = region(&[11, 12, 13]);
    let restored = Region { end_key: "m".into(), region_epoch: epoch(5, 6), ..old.clone() };
    let mut applier = Applier::of(&old);
    applier.apply([(no_op(6, TERM), Waiting::Nobody)]);
    applier.store.put_keys(&["a", "d", "p", "x"]);
    applier.store.write_kv(|batch| put_applying(batch, &restored, (20, TERM), &RaftLocalState::default()));
    destroy(&mut applier, &old, 11);
    assert_destroyed(&applier, &restored, 11, (0, 0), "a x");

    applier.apply([applier.write(7, &old, raw_put("e"))]);
    assert_eq!(
        applier.responses.take(),
        ["7: OutcomeUnknown"],
        "the worker must forget the region of a destroyed peer"
    );

    // An uninitialised peer has no old range.
    let mut applier = Applier::new();
    applier.store.put_keys(&["a", "d", "p"]);
    applier.store.write_kv(|batch| put_applying(batch, &restored, (20, TERM), &RaftLocalState::default()));
    destroy(&mut applier, &Region { id: REGION, region_epoch: epoch(5, 0), ..Default::default() }, 11);
    assert_destroyed(&applier, &restored, 11, (0, 0), "a p");
}

#[test]
fn a_split_is_durable_and_skips_a_region_that_already_has_a_record_3b() {
    let parent = region(&[11, 12, 13]);
    let mut applier = Applier::of(&parent);
    let destroyed = Region { id: 30, ..Default::default() };
    applier.store.write_kv(|batch| put_tombstone(batch, &destroyed, peer(31), (0, 0)));
    let tombstone = region_state(&applier.store.kv, 30).unwrap();
    applier.store.router.meta().lock().put_uninitialized(40, 51);
    applier.apply([applier.admin(6, &parent, split(&[("g", 20), ("m", 30), ("p", 40)]))]);

    let events = applier.events();
    let [
        RegionEvent {
            kind: EventKind::Changed(RegionChange { cause: ChangeCause::Split(split), before, after }), ..
        },
    ] = &events[..]
    else {
        panic!("expected one Changed event with ChangeCause::Split, got {events:?}");
    };
    let ids: Vec<u64> = split.parts.iter().map(|part| part.id).collect();
    assert_eq!(ids, [20, 30, 40, REGION], "the event must have all parts in key order");
    let skipped = BTreeSet::from_iter(split.skipped.iter().copied());
    assert_eq!(skipped, [30, 40].into(), "exactly the parts with a tombstone or a newer peer here must be skipped");
    assert_eq!(**before, parent, "the event must start from the parent");
    assert_eq!(after, &split.parts[3], "the event must end in the part that keeps the parent's id");
    let state = &applier.worker.regions[&REGION];
    assert_eq!(&state.region, after, "region.region must be the part that keeps the parent's id");
    let split_off = BTreeSet::from_iter(state.split_off.iter().map(|part| part.id));
    assert_eq!(split_off, [20, 30, 40].into(), "region.split_off must have all other parts");
    let kv = applier.store.durable_kv();
    for (part, applied) in [(&split.parts[0], 5), (&split.parts[3], 6)] {
        let id = part.id;
        assert_eq!(region_in(&kv, id).unwrap().as_ref(), Some(&**part), "the state of region {id} must be synced");
        assert_eq!(applied_index(&kv, id).unwrap(), applied, "wrong applied index of region {id}");
    }
    assert_eq!(region_state(&kv, 30).unwrap(), tombstone, "the split must not overwrite the record of region 30");
}
