//! Which snapshots a peer accepts, and how it begins to restore one.

use crossbeam_channel::{Sender, unbounded};
use proto::{eraftpb::SnapshotMetadata, raft_serverpb::SnapshotMeta};
use storage::{Cf, MemEngine};

use super::*;
use crate::{
    event::EventSubscriber,
    fixture::{Fixture, REGION, envelope, epoch, message, region},
    keys,
    message::PersistTask,
    records::read,
};

/// A snapshot of `region` whose Raft configuration has the peers of `configured`.
fn snapshot(region: Region, configured: &Region) -> Snapshot {
    let metadata = SnapshotMetadata { conf_state: Some(conf_state_of(configured)), index: 20, term: 6 };
    let data = RaftSnapshotData { region: Some(region), meta: Some(SnapshotMeta::default()), ..Default::default() };
    Snapshot { data: data.encode_to_vec().into(), metadata: Some(metadata) }
}

#[test]
fn a_peer_accepts_only_a_current_snapshot_of_its_own_region_2c() {
    // The peer has only c..g, so that a reservation of c..t can be observed.
    let sent = region(&[11, 12, 13]);
    let own = Region { end_key: "g".into(), ..sent.clone() };
    let of = |region: Region| snapshot(region.clone(), &region);
    let at = |conf_ver, version| of(Region { region_epoch: epoch(conf_ver, version), ..sent.clone() });
    for (case, snapshot, is_valid) in [
        ("the same epoch", at(5, 5), true),
        ("a newer epoch", at(6, 6), true),
        ("an older conf_ver", at(4, 6), false),
        ("an older version", at(6, 4), false),
        ("data that does not decode", Snapshot { data: "?".into(), ..at(5, 5) }, false),
        ("another region id", of(Region { id: 9, start_key: "m".into(), ..sent.clone() }), false),
        ("another peer on this store", of(region(&[21, 12, 13])), false),
        ("a Raft configuration of other peers", snapshot(sent.clone(), &region(&[11, 12])), false),
        ("keys of another region", of(Region { start_key: "a".into(), ..sent.clone() }), false),
    ] {
        let store = Fixture::new();
        let peer = store.load(&own);
        let other = |id, start: &'static str, end: &'static str| {
            Arc::new(Region { id, start_key: start.into(), end_key: end.into(), ..Default::default() })
        };
        store.context.meta.lock().put(other(7, "a", "c"));
        assert_eq!(peer.accept(&snapshot), is_valid, "S-SNAP-RANGE: wrong result for a snapshot with {case}");
        let is_reserved = store.context.meta.lock().reserve(other(8, "p", "q")).is_err();
        assert_eq!(is_reserved, is_valid, "a snapshot with {case}: only an accepted one must reserve its range");
    }
}

/// A peer that has received a snapshot of `new` from the leader of term 7, and its task for the log writer.
fn receiver(store: &Fixture, new: &Region) -> (Peer<MemEngine>, PersistTask) {
    let (mut peer, mut effects) = (store.load(&region(&[11, 12, 13])), Effects::default());
    let snapshot = Some(Box::new(snapshot(new.clone(), new)));
    let inner = eraftpb::Message { snapshot, ..message(MessageType::MsgSnapshot, 12, 11, 7) };
    let sent = RaftMessage { message: Some(inner.clone()), ..envelope(MessageType::MsgSnapshot, 12, 11, 5) };
    peer.on_snapshot_message(inner, store.snapshots.receive(sent).unwrap().finish().unwrap().tables);
    peer.handle_ready(&mut effects).unwrap();
    (peer, effects.persist.pop().expect("a snapshot needs a PersistTask"))
}

#[test]
fn a_snapshot_is_persisted_with_the_new_raft_state_2c() {
    let store = Fixture::new();
    let (_, task) = receiver(&store, &region(&[11, 12, 13]));
    let records = task.restore.expect("the PersistTask has no restore; see the addition to peer::persist");
    store.write_kv(|batch| batch.append(records));
    let copy = read(&store.kv, Cf::Raft, &keys::snapshot_raft_state(REGION)).unwrap();
    for (name, state) in [("the task's Raft state", task.raft_state), ("begin_restore's copy", copy)] {
        let found = state.and_then(|state| state.hard_state.map(|hard| (hard.term, hard.commit, state.last_index)));
        assert_eq!(found, Some((7, 20, 20)), "wrong (term, commit, last index) in {name}");
    }
}

#[allow(clippy::disallowed_methods, reason = "the test bounds its messages")]
#[test]
fn a_finished_restore_emits_one_event_and_reloads_the_region_2c() {
    struct Recorder(Sender<RegionEvent>);
    impl EventSubscriber for Recorder {
        fn on_event(&self, event: &RegionEvent) {
            self.0.send(event.clone()).unwrap();
        }
    }
    let (store, (sender, events), old) = (Fixture::new(), unbounded(), region(&[11, 12, 13]));
    let new = Region { end_key: "m".into(), region_epoch: epoch(5, 6), ..old.clone() };
    let ((mut peer, task), mut effects) = (receiver(&store, &new), Effects::default());
    store.context.subscribers.subscribe(Arc::new(Recorder(sender)));
    peer.on_persisted(task.ready);
    peer.continue_restore(&mut effects).unwrap();
    peer.finish_restore(&mut effects).unwrap();
    assert!(peer.snapshots.restoring.is_none(), "snapshots.restoring must be None after the restore");
    peer.finish_restore(&mut effects).expect("without a restore, there is nothing to do");

    let cause = ChangeCause::Snapshot(SnapshotId { region_id: REGION, index: 20, term: 6 });
    let kind = EventKind::Changed(RegionChange::new(cause, old.into(), new.into()));
    assert_eq!(Vec::from_iter(events.try_iter()), [RegionEvent::new(REGION, 20, 6, kind)], "wrong events");
    let is_reloaded = effects.apply.iter().any(|work| matches!(work, ApplyWork::Reload(REGION)));
    assert!(is_reloaded, "effects.apply has no ApplyWork::Reload for the region");
}

#[test]
fn a_stale_peer_leaves_once_and_not_during_a_restore_3b() {
    let store = Fixture::new();
    let (mut peer, _) = receiver(&store, &region(&[11, 12, 13]));
    let leaves = |peer: &mut Peer<MemEngine>| {
        let mut effects = Effects::default();
        peer.start_destroy("test", &mut effects);
        effects.apply.iter().any(|work| matches!(work, ApplyWork::Destroy(_)))
    };
    assert!(!leaves(&mut peer) && peer.is_serving(), "a running restore would write after the tombstone");
    let id = SnapshotId { region_id: REGION, term: 6, index: 20 };
    peer.on_snapshot_restored(id, false, &mut Effects::default()).unwrap();
    assert!(leaves(&mut peer), "a peer whose restore has failed must be able to leave");
    assert!(!leaves(&mut peer), "that peer must not be destroyed a second time");
}
