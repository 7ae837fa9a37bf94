//! Restores that others get in the way of, that a start makes up for, or that nobody can make up for.

use std::sync::{Arc, Mutex};

use prost::Message as _;
use proto::eraftpb::{HardState, Message, MessageType};
use proto::raft_serverpb::{PeerState, RaftLocalState, RaftMessage};
use raftstore::{Error, keys, snapshot::SnapshotDir, store::Layout};
use storage::{Cf, Engine, Reader, engine::mem::MemFault};

use crate::{
    common::Cluster,
    conf_change::region,
    exact_splits::router,
    snapshots::{caught_up, one_falls_behind, region_state, truncated},
    split::{header_of, on_disk, parts, split_at},
};

/// A store is about to restore a snapshot: the kv engine says Applying, and the tables are with a background worker. Returns it, the leader, and the
/// message with the snapshot.
pub(crate) fn about_to_restore() -> (Cluster, u64, u64, RaftMessage) {
    let (mut cluster, away, leader) = one_falls_behind(Layout::default());
    cluster.isolated.clear();
    let sent: Arc<Mutex<Option<RaftMessage>>> = Arc::default();
    let seen = sent.clone();
    cluster.lost = Box::new(move |message| {
        if message.message.as_ref().is_some_and(|inner| inner.snapshot.is_some()) {
            *seen.lock().unwrap() = Some(message.clone());
        }
        false
    });
    for _ in 0..10_000 {
        if region_state(&mut cluster, away) == PeerState::Applying {
            let message = sent.lock().unwrap().take().unwrap();
            return (cluster, away, leader, message);
        }
        if !cluster.settle_step(None) {
            cluster.stores.iter().for_each(|store| store.parts.as_ref().unwrap().router.tick());
        }
    }
    panic!("store {away} gets no snapshot");
}

/// The same store after a crash, and the meta file of the snapshot.
fn crashed_while_restoring() -> (Cluster, u64, u64, String) {
    let (mut cluster, away, leader, _) = about_to_restore();
    cluster.crash(away, 0);
    let files = cluster.store(away).dir.list().unwrap();
    let [meta] = &files[..] else { panic!("{files:?}") };
    (cluster, away, leader, meta.clone())
}

#[test]
fn a_snapshot_that_is_lost_while_it_is_restored_costs_the_replica_and_nothing_else_2c() {
    let (mut cluster, away, leader, _) = crashed_while_restoring();
    let region = cluster.regions[0].id;
    let kv = cluster.store(away).engines.kv.clone();
    let tables = kv.table_names().unwrap();
    assert_eq!(tables.len(), 1);
    kv.remove_tables(&tables[0]).unwrap();
    cluster.start(away);
    assert_eq!(region_state(&mut cluster, away), PeerState::Applying);
    let loaded = cluster.store(away).parts.as_ref().unwrap().router.region_ids();
    assert!(!loaded.contains(&region) && loaded.len() == 1, "the other region is served: {loaded:?}");
    cluster.tick(30);
    assert_eq!(cluster.leader(), Some(leader));
    cluster.must_put("k", "v");
}

#[test]
fn the_log_begins_after_a_restored_snapshot() {
    let (mut cluster, away, _, message) = about_to_restore();
    cluster.settle();
    cluster.tick(1); // refreshes the statuses
    let snapshot = message.message.unwrap().snapshot.unwrap();
    assert_eq!(truncated(&mut cluster, away), snapshot.metadata.unwrap().index);
}

/// A sender that did not hear of the end of its stream sends the same snapshot again, and gives up in the middle.
#[test]
fn a_snapshot_that_comes_again_leaves_the_one_that_is_being_restored_alone() {
    let (mut cluster, away, leader, message) = about_to_restore();
    // The background workers are busy with something else meanwhile.
    cluster.resting.insert(away);
    for _ in 0..3 {
        let to = cluster.snapshots(away);
        let mut sink = to.receive(message.clone()).unwrap();
        sink.write(&[0; 3]).unwrap();
        drop(sink);
        to.collect(0).unwrap();
    }
    cluster.resting.clear();
    cluster.tick(10);
    assert_eq!(region_state(&mut cluster, away), PeerState::Normal);
    caught_up(&mut cluster, away, leader);
}

/// The copy of the raft state that goes with a snapshot is older than a vote that is given while the snapshot is restored.
#[test]
fn a_vote_that_is_given_while_a_snapshot_is_restored_outlives_a_crash() {
    let (mut cluster, away, leader, message) = about_to_restore();
    cluster.resting.insert(away);
    cluster.settle();
    let members = region(&mut cluster).peers;
    let candidate = *members.iter().find(|peer| peer.store_id != away && peer.store_id != leader).unwrap();
    let (own, term) = (message.to_peer.unwrap(), message.message.as_ref().unwrap().term);
    let request = Message {
        msg_type: MessageType::MsgRequestVote as i32,
        from: candidate.id,
        to: own.id,
        term: term + 1,
        index: 1_000,
        log_term: term,
        // The leader itself has ordered the election.
        context: "CampaignTransfer".into(),
        ..Default::default()
    };
    let request = RaftMessage { from_peer: Some(candidate), message: Some(request), ..message };
    cluster.store(away).parts.as_ref().unwrap().router.raft_message(request);
    cluster.settle_step(Some(away));
    let promised = |cluster: &mut Cluster| {
        let key = keys::raft_state(cluster.regions[0].id);
        let state = cluster.store(away).engines.raft.get(Cf::Default, &key).unwrap().unwrap();
        let HardState { term, vote, .. } = RaftLocalState::decode(state).unwrap().hard_state.unwrap();
        (term, vote)
    };
    assert_eq!(promised(&mut cluster), (term + 1, candidate.id));
    assert_eq!(region_state(&mut cluster, away), PeerState::Applying);
    cluster.crash(away, 0);
    cluster.start(away);
    assert_eq!(region_state(&mut cluster, away), PeerState::Normal);
    assert_eq!(promised(&mut cluster), (term + 1, candidate.id));
}

/// A process may have too many files open at one start and not at the next.
#[test]
fn an_error_that_passes_costs_a_start_and_no_replica() {
    let (mut cluster, away, leader, _) = crashed_while_restoring();
    for calls in 1..=3 {
        cluster.store(away).dir.fail_next(calls);
        let error = cluster.try_start(away).unwrap_err();
        assert!(matches!(error, Error::SnapshotIo(_)), "{error}");
        cluster.store(away).dir.fail_next(0);
    }
    cluster.start(away);
    assert_eq!(region_state(&mut cluster, away), PeerState::Normal);
    caught_up(&mut cluster, away, leader);
}

/// The process ends then, and what it does in its last moments must not cost the snapshot.
#[test]
fn a_disk_that_fails_during_a_restore_costs_no_replica() {
    let (mut cluster, away, leader, _) = about_to_restore();
    cluster.store(away).engines.kv.faults().fail_next(MemFault::DiskFull, 1);
    let failed = (0..100).find_map(|_| cluster.step_store(away).err());
    assert!(matches!(failed, Some(Error::Engine(_))), "{failed:?}");
    cluster.snapshots(away).collect(0).unwrap();
    cluster.crash(away, 0);
    cluster.start(away);
    assert_eq!(region_state(&mut cluster, away), PeerState::Normal);
    caught_up(&mut cluster, away, leader);
}

/// Like [`crashed_while_restoring`], after a start that has not found the meta file.
fn started_without_meta_file() -> (Cluster, u64, u64, String) {
    let (mut cluster, away, leader, meta) = crashed_while_restoring();
    let dir = cluster.store(away).dir.clone();
    dir.rename(&meta, "elsewhere").unwrap();
    dir.sync().unwrap();
    cluster.start(away);
    assert_eq!(region_state(&mut cluster, away), PeerState::Applying);
    (cluster, away, leader, meta)
}

fn restart_with_meta_file(cluster: &mut Cluster, store: u64, meta: &str) {
    cluster.crash(store, 1000);
    let dir = cluster.store(store).dir.clone();
    dir.rename("elsewhere", meta).unwrap();
    dir.sync().unwrap();
    cluster.start(store);
}

#[test]
fn restoring_a_missing_snapshot_file_is_enough() {
    let (mut cluster, away, leader, meta) = started_without_meta_file();
    cluster.tick(5);
    assert_eq!(cluster.store(away).engines.kv.table_names().unwrap().len(), 1, "the other files are kept");
    restart_with_meta_file(&mut cluster, away, &meta);
    assert_eq!(region_state(&mut cluster, away), PeerState::Normal);
    caught_up(&mut cluster, away, leader);
}

#[cfg(not(core_only))]
#[test]
fn a_replica_that_was_reported_as_lost_is_not_restored() {
    use proto::raft_serverpb::{ExtraMessage, ExtraMessageType};

    let cases =
        [(false, false, PeerState::Normal), (true, false, PeerState::Applying), (false, true, PeerState::Applying)];
    for (is_loss_accepted, is_from_old_parent, expected) in cases {
        let (mut cluster, away, leader, meta) = started_without_meta_file();
        let mut asked = region(&mut cluster);
        if is_from_old_parent {
            asked.id += 100;
            asked.region_epoch.as_mut().unwrap().version -= 1;
        }
        let r#type = ExtraMessageType::MsgReplicaRequest as i32;
        let query = RaftMessage {
            from_peer: asked.peers.iter().find(|peer| peer.store_id == leader).copied(),
            to_peer: Some(proto::metapb::Peer { store_id: away, ..Default::default() }),
            region_epoch: asked.region_epoch,
            start_key: asked.start_key,
            end_key: asked.end_key,
            extra_msg: Some(ExtraMessage { r#type, index: asked.id, ..Default::default() }),
            ..Default::default()
        };
        let router = &cluster.store(away).parts.as_ref().unwrap().router;
        if is_loss_accepted {
            router.accept_loss();
        }
        router.raft_message(query);
        cluster.settle();
        restart_with_meta_file(&mut cluster, away, &meta);
        assert_eq!(region_state(&mut cluster, away), expected);
    }
}

/// A snapshot that was missing at one start is there at the next. Meanwhile the region was split, and the store has the new part.
#[test]
fn a_restore_that_was_given_up_wipes_out_no_neighbour() {
    let (mut cluster, away, leader, meta) = started_without_meta_file();
    let parent = region(&mut cluster);
    let answer = cluster.admin(header_of(&parent, leader), split_at(&["k5"]));
    cluster.settle();
    let child = parts(&answer).iter().find(|part| part.id != parent.id).unwrap().clone();
    cluster.tick(300);
    let has_child = |cluster: &mut Cluster| on_disk(cluster, away).iter().any(|region| region.id == child.id);
    assert!(!has_child(&mut cluster), "the parent's files may yet be restored");
    router(&cluster, away).accept_loss();
    cluster.tick(300);
    assert!(has_child(&mut cluster));
    let key = if child.start_key.is_empty() { "k1" } else { "k59" };
    let value = |cluster: &mut Cluster, store| cluster.store(store).engines.kv.get(Cf::Raw, key.as_bytes()).unwrap();
    let expected = value(&mut cluster, leader);
    assert_eq!(value(&mut cluster, away), expected);

    restart_with_meta_file(&mut cluster, away, &meta);
    cluster.tick(30);
    assert!(has_child(&mut cluster));
    assert!(expected.is_some() && value(&mut cluster, away) == expected);
}
