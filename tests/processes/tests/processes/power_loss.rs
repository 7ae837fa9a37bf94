//! Power losses at random moments, while data directories are created and snapshots are received.
//!
//! Every resulting state must open, with all that was acknowledged. The tests of `storage` cover the engines' writes.

#[path = "../../../../storage/tests/suite/power_failure/volatile_disk.rs"]
mod volatile_disk;

use std::fs;
use std::sync::Arc;

use prost::Message as _;
use proto::eraftpb::{Message, Snapshot, SnapshotMetadata};
use proto::raft_serverpb::{RaftMessage, RaftSnapshotData};
use raftstore::snapshot::{MemDir, ReceivedSnapshot, SnapshotId, SnapshotStore};
use scheduler::shell::data_dir::DataDir as SchedulerDir;
use server::data_dir::{DataDir, Kind, Owner};
use server::snapshot_folder::SnapshotFolder;
use storage::engine::durable;
use storage::{Cf, Durability, Engine, MemEngine, Reader, RocksEngine, RocksOptions, WriteBatch};

use self::volatile_disk::{Disk, for_each_seed};

const FAMILIES: [Cf; 2] = [Cf::Write, Cf::Raw];

#[test]
fn a_store_keeps_its_directory_and_its_received_snapshots() {
    for_each_seed(1, |seed| {
        let (mut disk, mut owner, mut received) = (Disk::new(seed), None, Vec::new());
        for index in 1..=6 {
            disk.run(150, |mount| {
                let mut dir = DataDir::open(&mount.path.join("data/store"), Kind::Replicated).expect("it opens");
                assert!(owner.is_none() || dir.owner() == owner, "KIND is lost");
                let kv = RocksEngine::open(dir.kv(), RocksOptions::kv()).expect("the KV engine opens");
                let options = RocksOptions { write_buffer_bytes: 64 << 10, ..RocksOptions::raft_log() };
                RocksEngine::open(dir.raft(), options).expect("the Raft engine opens");
                dir.mark_complete(Some(Owner { cluster_id: 7, store_id: 1 })).unwrap();
                if mount.step() {
                    owner = dir.owner();
                }
                let folder = SnapshotFolder::open(dir.path().join("snap")).unwrap();
                let meta_of = |name: &str| fs::read(dir.path().join(format!("snap/{name}.meta"))).expect("it is kept");
                let snapshot = receive(&SnapshotStore::new(Arc::new(folder), kv.clone()), index);
                if mount.step() {
                    received.push((index, snapshot.tables.name().to_owned(), meta_of(snapshot.tables.name())));
                }
                for (index, name, meta) in &received {
                    assert_eq!(meta_of(name), *meta);
                    kv.ingest(name, &FAMILIES).expect("a received snapshot can be restored");
                    assert!(FAMILIES.iter().all(|cf| kv.get(*cf, b"k").unwrap().unwrap() == index.to_string()));
                }
            });
        }
    });
}

fn receive(receiver: &SnapshotStore, index: u64) -> ReceivedSnapshot {
    let id = SnapshotId { region_id: 1, term: 1, index };
    let sender = SnapshotStore::new(Arc::new(MemDir::default()), MemEngine::new());
    let mut builder = sender.build(id);
    FAMILIES.iter().for_each(|cf| builder.add(*cf, b"k", index.to_string().as_bytes()).unwrap());
    let meta = Some(builder.finish().unwrap());
    let data = RaftSnapshotData { region: Some(Default::default()), meta, ..Default::default() };
    let metadata = Some(SnapshotMetadata { index, term: id.term, ..Default::default() });
    let snapshot = Some(Box::new(Snapshot { data: data.encode_to_vec().into(), metadata }));
    let message = Some(Message { snapshot, ..Default::default() });
    let mut sink = receiver.receive(RaftMessage { region_id: id.region_id, message, ..Default::default() }).unwrap();
    let mut source = sender.source(id).unwrap();
    while let Some(chunk) = source.next_chunk(1024).unwrap() {
        sink.write(&chunk).unwrap();
    }
    sink.finish().unwrap()
}

/// Even seeds create the directory as `tinykv-ctl scheduler recover` does.
#[test]
fn a_scheduler_keeps_its_directory() {
    for_each_seed(1, |seed| {
        let (mut disk, mut acknowledged) = (Disk::new(seed), None);
        for round in 0..4 {
            disk.run(70, |mount| {
                let is_recovering = seed % 2 == 0 && acknowledged.is_none();
                let open = if is_recovering { SchedulerDir::open_for_recovery } else { SchedulerDir::open };
                let mut dir = open(&mount.path.join("data/scheduler")).expect("it opens");
                let found = dir.engine.get(Cf::Default, b"round").unwrap().map(|value| value[0]);
                assert!(found >= acknowledged, "a write is lost");
                assert!(if dir.is_new() { acknowledged.is_none() } else { found.is_some() }, "the label is wrong");
                let mut batch = WriteBatch::new();
                batch.put(Cf::Default, "round", vec![round]);
                dir.engine.write(batch, Durability::Sync).unwrap();
                dir.confirm(7).unwrap();
                if mount.step() {
                    acknowledged = Some(round);
                }
            });
        }
    });
}

/// `STARTS`, `STORES` and `DAMAGED` are written and removed like this.
#[test]
fn a_marker_file_has_its_old_or_its_new_content() {
    for_each_seed(3, |seed| {
        let (mut disk, mut allowed) = (Disk::new(seed), [None, None]);
        for round in 0..10 {
            disk.run(20, |mount| {
                let marker = mount.path.join("data/MARKER");
                let mut current = fs::read(&marker).ok();
                assert!(allowed.contains(&current), "the marker is torn or stale");
                durable::create_dir_all(&mount.path.join("data")).unwrap();
                for step in (1..).take_while(|_| mount.step()) {
                    let next = (step % 3 > 0).then(|| vec![round; 400 * step]);
                    match &next {
                        Some(bytes) => durable::replace_file(&marker, bytes).unwrap(),
                        None => assert!(durable::remove_file(&marker).unwrap()),
                    }
                    allowed = [std::mem::replace(&mut current, next.clone()), next];
                }
            });
        }
    });
}
