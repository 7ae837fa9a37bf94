//! Tests of a background worker alone: deleting log entries, and generating and restoring a snapshot.

use bytes::Bytes;
use prost::Message as _;
use proto::{
    eraftpb::{Message, MessageType, Snapshot},
    metapb::Region,
    raft_serverpb::{PeerState, RaftLocalState, RaftMessage},
};
use storage::{Cf, Durability, Engine, MemEngine, Reader, WriteBatch, engine::mem::MemFault};

use super::{GenerateTask, LogDeleter, LogGcTask, RestoreTask, Task, Ticket, Worker};
use crate::{
    Result,
    fixture::{EngineSnapshot, Fixture, REGION, envelope, keys_in, message, no_op, put, region, write},
    keys,
    message::PeerMessage,
    records::{put_applying, region_in, region_state},
    snapshot::{ReceivedTables, SnapshotId},
};

const ID: SnapshotId = SnapshotId { region_id: REGION, term: 6, index: 20 };

fn store() -> Fixture {
    let store = Fixture::new();
    store.open_mailbox();
    store
}

fn worker(store: &Fixture) -> Worker<MemEngine> {
    let (context, queue) = (&store.context, crossbeam_channel::never());
    let (engines, router, snapshots) = (context.engines.clone(), store.router.clone(), store.snapshots.clone());
    Worker::new(&context.config, engines, router, snapshots, queue, context.logger.clone())
}

fn run(store: &Fixture, task: Task<EngineSnapshot>) -> Result<()> {
    worker(store).round_from(task).map(drop)
}

/// The snapshot that the worker reports to the peer, or `None` if it reports a failure.
fn generate(store: &Fixture, region: Region, ticket: Ticket) -> Option<Box<Snapshot>> {
    let task = GenerateTask { snapshot: store.kv.snapshot(), region, index: ID.index, term: ID.term, ticket };
    // A later write, which must not be in the snapshot.
    store.put_keys(&["later"]);
    run(store, Task::Generate(Box::new(task))).unwrap();
    store.delivered().into_iter().find_map(|message| match message {
        PeerMessage::SnapshotGenerated { snapshot, .. } => snapshot,
        _ => None,
    })
}

#[test]
fn log_entries_are_deleted_only_after_the_kv_engine_is_synced_2c() {
    let store = store();
    for index in 6..=9 {
        let (key, entry) = (keys::raft_log(REGION, index), no_op(index, 6).encode_to_vec());
        write(&store.raft, |batch| {
            batch.put(Cf::Default, key, entry);
        });
    }
    let has = |index: &u64| store.raft.get(Cf::Default, &keys::raft_log(REGION, *index)).unwrap().is_some();
    let log = || (6..=9).filter(has).collect::<Vec<u64>>();
    // Region 9 has no peer any more.
    let tasks = || [9, REGION].map(|region_id| LogGcTask { region_id, entries: 6..8 });
    let delete = || worker(&store).delete_logs(tasks().into());
    let mut applied = WriteBatch::new();
    applied.extend([put(Cf::Raw, "d")]);
    store.kv.write(applied, Durability::Buffered).unwrap();

    store.kv.faults().fail_next(MemFault::Io, 1);
    assert!(delete().is_err(), "the KV engine must be synced, and the error of that sync returned");
    assert_eq!(log(), [6, 7, 8, 9], "WRITE-ORDER: entries were deleted although the KV engine could not be synced");

    store.raft.faults().set_free_bytes(Some(0));
    let result = delete();
    assert_eq!(store.delivered().len(), 0, "the peer was notified of a failed deletion, with result {result:?}");
    store.raft.faults().clear();

    delete().unwrap();
    assert_eq!(log(), [8, 9], "exactly the entries 6..8 must be deleted");
    let is_notified = store.delivered().iter().any(|message| matches!(message, PeerMessage::LogDeleted { to: 8 }));
    assert!(is_notified, "the peer must get LogDeleted with the end of the range, or it never deletes entries again");
}

#[test]
fn a_read_error_or_a_cancellation_produces_no_snapshot_2c() {
    let (store, region) = (store(), region(&[11, 12, 13]));
    store.write_kv(|batch| {
        for number in 0..1000 {
            batch.put(Cf::Raw, format!("k{number:03}").into_bytes(), "value");
        }
    });
    let cancelled = Ticket::default();
    cancelled.cancel();
    assert!(
        generate(&store, region.clone(), cancelled).is_none(),
        "the ticket is cancelled, but all files were written"
    );

    store.kv.damage_pairs(Cf::Raw, b"k500", b"k501");
    let incomplete = generate(&store, region, Ticket::default());
    assert!(incomplete.is_none(), "a cursor ended with an error, so this snapshot lacks half of the region's keys");
}

/// Sends a snapshot of `region` from a store that has the keys a, d, e and q.
fn send_to(receiver: &Fixture, region: &Region) -> ReceivedTables {
    let sender = store();
    sender.put_keys(&["a", "d", "e", "q"]);
    let snapshot = generate(&sender, region.clone(), Ticket::default());
    assert!(snapshot.is_some(), "the generation of the snapshot failed");
    let inner = Message { snapshot, ..message(MessageType::MsgSnapshot, 12, 11, 6) };
    let sent = RaftMessage { message: Some(inner), ..envelope(MessageType::MsgSnapshot, 12, 11, 5) };
    let (mut source, mut sink) = (sender.snapshots.source(ID).unwrap(), receiver.snapshots.receive(sent).unwrap());
    while let Some(chunk) = source.next_chunk(1000).unwrap() {
        sink.write(&chunk).unwrap();
    }
    sink.finish().unwrap().tables
}

#[test]
fn snapshot_files_hold_the_region_as_of_the_engine_snapshot_2c() {
    for (end, expected) in [("q", "d e"), ("", "d e q")] {
        let receiver = store();
        let tables = send_to(&receiver, &Region { end_key: end.into(), ..region(&[11, 12, 13]) });
        receiver.kv.ingest(tables.name(), tables.cfs()).unwrap();
        for cf in Cf::DATA {
            assert_eq!(keys_in(&receiver.kv, cf), expected, "wrong keys in {cf:?} for the range c..{end}");
            assert_eq!(receiver.kv.get(cf, b"d").unwrap().unwrap(), "value", "wrong value in {cf:?}");
        }
    }
}

/// Gives a store the keys b, f, p and x, a received snapshot of `new`, and the state `Applying`.
fn restore_task(receiver: &Fixture, new: &Region, old_range: Option<(Bytes, Bytes)>) -> Task<EngineSnapshot> {
    let tables = send_to(receiver, new);
    receiver.put_keys(&["b", "f", "p", "x"]);
    receiver.write_kv(|batch| put_applying(batch, new, (ID.index, ID.term), &RaftLocalState::default()));
    let task = Box::new(RestoreTask { id: ID, region: new.clone(), old_range, tables });
    Task::Restore { task, last_copies: Vec::new() }
}

#[test]
fn a_restore_durably_replaces_the_old_and_the_new_range_2c() {
    let new = Region { end_key: "m".into(), ..region(&[11, 12, 13]) };
    for (old_end, expected) in [(None, "b d e p x"), (Some("t"), "b d e x"), (Some("e"), "b d e p x")] {
        let old_range = old_end.map(|end| ("c".into(), end.into()));
        let receiver = store();
        let case = format!("the snapshot has d and e in the range c..m, and the old range is {old_range:?}");
        run(&receiver, restore_task(&receiver, &new, old_range)).unwrap();

        let kv = receiver.durable_kv();
        for cf in Cf::DATA {
            assert_eq!(keys_in(&kv, cf), expected, "{case}: wrong durable keys in {cf:?}");
        }
        assert_eq!(region_in(&kv, REGION).unwrap().as_ref(), Some(&new), "{case}: the state must be durably Normal");
        let copy = kv.get(Cf::Raft, &keys::snapshot_raft_state(REGION)).unwrap();
        assert!(copy.is_none(), "{case}: the copy of the Raft state must be deleted");
    }
}

#[test]
fn an_interrupted_restore_stays_in_the_applying_state_2c() {
    // With more and more free space, each write of the restore fails in turn.
    for free in (0..4096).step_by(4) {
        let (store, case) = (store(), format!("the disk is full after {free} bytes"));
        let task = restore_task(&store, &region(&[11, 12, 13]), None);
        store.kv.faults().set_free_bytes(Some(free));
        let (result, failures) = (run(&store, task), store.kv.faults().injected());
        assert_eq!(failures, u64::from(result.is_err()), "{case}: a failed write was ignored, with result {result:?}");
        if result.is_ok() {
            return;
        }
        let state = region_state(&store.kv, REGION).unwrap().unwrap().state();
        assert_eq!(state, PeerState::Applying, "{case}: only the last write may change the state");
        let copy = store.kv.get(Cf::Raft, &keys::snapshot_raft_state(REGION)).unwrap();
        assert!(copy.is_some(), "{case}: the state is Applying, but the copy of the Raft state is deleted");
    }
    panic!("the restore fails even with 4 KiB of free space");
}

#[test]
fn logs_are_deleted_while_earlier_tasks_wait_for_a_worker() {
    let (store, (tasks, queue)) = (store(), crossbeam_channel::bounded(2));
    let context = &store.context;
    let (engines, router, snapshots) = (context.engines.clone(), store.router.clone(), store.snapshots.clone());
    let mut workers = [Worker::new(&context.config, engines, router, snapshots, queue, context.logger.clone())];
    tasks.send(Task::CollectSnapshots).unwrap();
    tasks.send(Task::LogGc(LogGcTask { region_id: REGION, entries: 6..8 })).unwrap();
    drop(tasks);

    LogDeleter::in_front_of(&mut workers).unwrap().run().unwrap();
    assert!(matches!(store.delivered()[..], [PeerMessage::LogDeleted { to: 8 }]));
    assert!(matches!(Vec::from_iter(workers[0].tasks())[..], [Task::CollectSnapshots]));
}
