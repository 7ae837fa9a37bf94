//! Snapshots are whole or not there at all, whatever breaks when, and belong to one owner.

use std::sync::Arc;

use prost::Message as _;
use proto::{
    eraftpb::{Message, MessageType, Snapshot, SnapshotMetadata},
    metapb::Region,
    raft_serverpb::{RaftMessage, RaftSnapshotData, SnapshotMeta},
};
use storage::{Cf, Cursor, Engine, MemEngine, Reader, TableWriter};

use super::{MemDir, ReceivedSnapshot, SnapshotDir, SnapshotId, SnapshotSink, SnapshotStore, decode_data};
use crate::error::Error;

const ID: SnapshotId = SnapshotId { region_id: 7, term: 3, index: 42 };

/// What a store has: a folder and an engine.
#[derive(Clone, Default)]
struct Disk {
    dir: MemDir,
    kv: MemEngine,
}

impl Disk {
    fn store(&self) -> SnapshotStore {
        SnapshotStore::new(Arc::new(self.dir.clone()), self.kv.clone())
    }

    /// What is found after a crash.
    fn crash(&self, survivors: usize) -> Disk {
        Disk { dir: self.dir.crash(survivors), kv: self.kv.crash(survivors) }
    }

    fn is_empty(&self) -> bool {
        self.dir.list().unwrap().is_empty() && self.kv.table_names().unwrap().is_empty()
    }
}

fn message(meta: SnapshotMeta) -> RaftMessage {
    let region = Region { id: ID.region_id, start_key: "k".into(), end_key: "x".into(), ..Default::default() };
    let data = RaftSnapshotData { region: Some(region), meta: Some(meta), ..Default::default() }.encode_to_vec().into();
    let metadata = Some(SnapshotMetadata { index: ID.index, term: ID.term, ..Default::default() });
    let snapshot = Some(Box::new(Snapshot { data, metadata }));
    let message = Message { msg_type: MessageType::MsgSnapshot as i32, snapshot, ..Default::default() };
    RaftMessage { region_id: ID.region_id, message: Some(message), ..Default::default() }
}

fn receive(from: &SnapshotStore, to: &SnapshotStore) -> SnapshotSink {
    to.receive(message(from.offered(ID).unwrap())).unwrap()
}

fn build(store: &SnapshotStore) -> SnapshotMeta {
    let mut builder = store.build(ID);
    for i in 0..200_u32 {
        builder.add(Cf::Default, format!("k{i:03}").as_bytes(), &[1; 100]).unwrap();
    }
    builder.add(Cf::Write, b"w", b"").unwrap();
    builder.finish().unwrap()
}

/// Sends a snapshot from one store to another in pieces; `change` may change one.
fn send(
    from: &SnapshotStore,
    to: &SnapshotStore,
    mut change: impl FnMut(usize, &mut Vec<u8>),
) -> crate::Result<ReceivedSnapshot> {
    let mut sink = receive(from, to);
    let mut source = from.source(ID)?;
    let mut number = 0;
    while let Some(chunk) = source.next_chunk(1000)? {
        let mut chunk = chunk.to_vec();
        change(number, &mut chunk);
        sink.write(&chunk)?;
        number += 1;
    }
    sink.finish()
}

fn send_whole(from: &SnapshotStore, to: &SnapshotStore) -> ReceivedSnapshot {
    build(from);
    send(from, to, |_, _| ()).unwrap()
}

#[test]
fn what_was_built_arrives_pair_by_pair() {
    let (from, to) = (Disk::default().store(), Disk::default());
    let meta = build(&from);
    assert_eq!(meta.cf_files.iter().map(|file| file.cf.as_str()).collect::<Vec<_>>(), ["default", "write"]);
    let received = send(&from, &to.store(), |_, _| ()).unwrap();
    assert_eq!(received.message, message(meta));
    assert_eq!(received.tables.cfs(), [Cf::Default, Cf::Write]);
    to.kv.ingest(received.tables.name(), received.tables.cfs()).unwrap();
    let counts = received.tables.cfs().iter().map(|cf| {
        let mut cursor = to.kv.cursor(*cf, None, None).unwrap();
        cursor.seek_to_first();
        let mut count = 0;
        while cursor.valid() {
            assert_eq!(
                (*cf, cursor.value().len()),
                if cursor.key()[0] == b'k' { (Cf::Default, 100) } else { (Cf::Write, 0) }
            );
            count += 1;
            cursor.next();
        }
        count
    });
    assert_eq!(counts.collect::<Vec<_>>(), [200, 1]);
    received.tables.remove().unwrap();
    assert!(to.is_empty());
}

/// A crash may bring back what is being removed, and a removal that failed is tried again later.
#[test]
fn no_name_comes_again_after_a_restart() {
    let (from, disk) = (Disk::default().store(), Disk::default());
    let first = send_whole(&from, &disk.store()).tables.name().to_owned();
    let restarted = disk.crash(0).store();
    restarted.clear(&[]).unwrap();
    assert_ne!(send_whole(&from, &restarted).tables.name(), first);
}

#[test]
fn an_empty_snapshot_is_one_too() {
    let (from, to) = (Disk::default().store(), Disk::default().store());
    assert!(from.build(ID).finish().unwrap().cf_files.is_empty());
    assert_eq!(send(&from, &to, |_, _| ()).unwrap().tables.cfs(), []);
    assert!(to.find(ID).unwrap().is_some());
}

#[test]
fn pairs_that_are_not_of_the_region_or_not_in_order_make_no_snapshot() {
    for keys in [["k", "x"], ["j", "k"], ["l", "k"], ["k", "k"]] {
        let (from, to) = (Disk::default().store(), Disk::default());
        let mut builder = from.build(ID);
        keys.iter().for_each(|key| builder.add(Cf::Raw, key.as_bytes(), b"v").unwrap());
        builder.finish().unwrap();
        assert!(matches!(send(&from, &to.store(), |_, _| ()), Err(Error::Snapshot(_))), "{keys:?}");
        assert!(to.is_empty(), "{keys:?}: nothing is left behind");
    }
}

#[test]
fn a_region_that_ends_before_it_begins_has_no_snapshot() {
    let region = Region { start_key: "x".into(), end_key: "k".into(), ..Default::default() };
    let data = RaftSnapshotData { region: Some(region), meta: Some(SnapshotMeta::default()), ..Default::default() };
    let snapshot = Snapshot { data: data.encode_to_vec().into(), ..Default::default() };
    assert!(matches!(decode_data(&snapshot), Err(Error::Snapshot(_))));
}

#[test]
fn a_damaged_short_or_long_stream_makes_no_snapshot() {
    let changes: [fn(usize, &mut Vec<u8>); 4] = [
        |number, chunk| chunk[0] ^= u8::from(number == 3),
        |number, chunk| chunk.truncate(if number == 5 { 10 } else { chunk.len() }),
        |number, chunk| chunk.truncate(if number > 4 { 0 } else { chunk.len() }),
        |_, chunk| chunk.extend_from_slice(b"more"),
    ];
    for (case, change) in changes.into_iter().enumerate() {
        let (from, to) = (Disk::default().store(), Disk::default());
        build(&from);
        assert!(matches!(send(&from, &to.store(), change), Err(Error::Snapshot(_))), "case {case}");
        assert!(to.store().find(ID).unwrap().is_none(), "case {case}");
    }
}

#[test]
fn a_crash_leaves_a_whole_snapshot_or_none() {
    let from = Disk::default().store();
    let full = Disk::default();
    let received = send_whole(&from, &full.store());
    assert!(full.crash(0).store().find(ID).unwrap().is_some(), "a finished one survives");
    drop(received);
    for stop in 0..22 {
        for survivors in 0..4 {
            let disk = Disk::default();
            build(&from);
            let mut sink = receive(&from, &disk.store());
            let mut source = from.source(ID).unwrap();
            for _ in 0..stop {
                if let Some(chunk) = source.next_chunk(1000).unwrap() {
                    sink.write(&chunk).unwrap();
                }
            }
            assert!(disk.crash(survivors).store().find(ID).unwrap().is_none(), "nobody has finished it");
        }
    }
}

#[test]
fn what_is_damaged_when_the_store_starts_is_not_found() {
    let arrived = || {
        let disk = Disk::default();
        let received = send_whole(&Disk::default().store(), &disk.store());
        let name = received.tables.name().to_owned();
        let found = disk.crash(0);
        drop(received);
        (found, name)
    };
    let is_found = |disk: &Disk| disk.store().find(ID).unwrap().is_some();
    let (disk, name) = arrived();
    assert!(is_found(&disk));
    disk.dir.damage(&format!("{name}.meta"), 6).unwrap();
    assert!(!is_found(&disk));
    let (disk, name) = arrived();
    assert!(disk.kv.damage_tables(&name) && !is_found(&disk));
    let (disk, name) = arrived();
    disk.kv.remove_tables(&name).unwrap();
    assert!(!is_found(&disk));
    let (disk, name) = arrived();
    disk.dir.remove(&format!("{name}.meta")).unwrap();
    assert!(!is_found(&disk));
}

/// Streams of the same snapshot may overlap, break, and come again while a peer holds what the first one has brought.
#[test]
fn no_stream_touches_what_another_one_has_brought() {
    let (from, disk) = (Disk::default().store(), Disk::default());
    let to = disk.store();
    build(&from);
    let mut broken = receive(&from, &to);
    broken.write(&from.source(ID).unwrap().next_chunk(1500).unwrap().unwrap()).unwrap();
    let held = send_whole(&from, &to);
    let is_whole = || held.tables.cfs().iter().all(|cf| disk.kv.check_tables(held.tables.name(), *cf).is_ok());
    // The thread of the broken stream notices late.
    drop(broken);
    to.collect(0).unwrap();
    assert!(is_whole());
    for _ in 0..2 {
        let again = send_whole(&from, &to);
        assert_ne!(again.tables.name(), held.tables.name());
        drop(again);
        to.collect(0).unwrap();
        assert!(is_whole());
    }
    drop(held);
    assert_eq!(to.collect(0).unwrap(), 2, "its tables and their meta file");
    assert!(disk.is_empty());
}

/// A collection may take long, and others go on meanwhile.
#[test]
fn a_collection_removes_nothing_that_comes_while_it_runs() {
    let (from, disk) = (Disk::default().store(), Disk::default());
    let to = disk.store();
    drop(send_whole(&from, &to));
    build(&to);
    let garbage = to.garbage(0);
    let held = send_whole(&from, &to);
    build(&to);
    assert_eq!(garbage.remove().unwrap(), 2 + 2, "tables and meta file, two files of data");
    held.tables.cfs().iter().for_each(|cf| disk.kv.check_tables(held.tables.name(), *cf).unwrap());
    send(&to, &from, |_, _| ()).unwrap();
}

#[test]
fn an_offer_ends_with_the_transfer_that_has_read_it() {
    let disk = Disk::default();
    let store = disk.store();
    build(&store);
    drop(store.source(ID).unwrap());
    let (mut one, mut other) = (store.source(ID).unwrap(), store.source(ID).unwrap());
    one.next_chunk(10).unwrap();
    drop(one);
    assert!(store.offered(ID).is_none(), "whatever has come of it, the next one is made anew");
    while other.next_chunk(10_000).unwrap().is_some() {}
    drop(other);
    assert!(disk.is_empty(), "its files are gone at once");
}

#[test]
fn an_offer_that_nobody_fetches_ends_after_a_while() {
    let disk = Disk::default();
    let store = disk.store();
    build(&store);
    assert_eq!(store.collect(1).unwrap(), 0);
    let mut waiting = store.source(ID).unwrap();
    assert_eq!(store.collect(1).unwrap(), 0, "a transfer waits for its turn");
    assert!(store.offered(ID).is_none());
    while waiting.next_chunk(10_000).unwrap().is_some() {}
    drop(waiting);
    assert!(disk.is_empty());
}

/// What cannot be removed now is removed later.
#[test]
fn a_start_removes_what_earlier_lives_have_left() {
    let disk = Disk::default();
    let store = disk.store();
    build(&store);
    let received = send_whole(&store, &store);
    let unfinished = disk.kv.table_writer("rev_9_1_1_17", Cf::Raw).unwrap();
    unfinished.finish().unwrap();
    let aside = disk.kv.table_writer("aside-1", Cf::Raw).unwrap();
    aside.finish().unwrap();
    let found = disk.crash(usize::MAX);
    drop(received);
    let store = found.store();
    assert_eq!(store.clear(&[]).unwrap(), 3);
    assert!(found.dir.list().unwrap().is_empty());
    assert_eq!(found.kv.table_names().unwrap(), ["aside-1"], "that is not ours");
    // A crash could bring the removed files back.
    assert!(send_whole(&store, &store).tables.name().ends_with("_19"), "names are not used again");
}

#[test]
#[cfg(not(without_compat))]
#[allow(deprecated)]
fn the_released_methods_find_a_snapshot_by_its_id() {
    use super::Origin;

    let (from, disk) = (Disk::default().store(), Disk::default());
    let meta = build(&from);
    assert_eq!(from.meta(Origin::Generated, ID).unwrap(), meta);
    drop(send(&from, &disk.store(), |_, _| ()).unwrap());
    let restarted = disk.store();
    assert_eq!(restarted.collect_at_start(|id| id == ID).unwrap(), 0);
    assert_eq!(restarted.meta(Origin::Received, ID).unwrap(), meta);
    assert_eq!(restarted.verify(ID).unwrap().1, [Cf::Default, Cf::Write]);
    restarted.collect_at_start(|_| false).unwrap();
    assert!(disk.is_empty() && matches!(restarted.verify(ID), Err(Error::SnapshotIo(_))));
}
