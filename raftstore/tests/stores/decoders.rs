//! Bytes from disks and from other stores that are not what they should be: an error says what is wrong, and nothing panics.

use std::sync::Arc;

use fuzz::{Edits, bytes_like, proptest::prelude::*};
use prost::Message;
use proto::{
    eraftpb::{self, Entry, EntryType, MessageType, Snapshot, SnapshotMetadata},
    metapb::Region,
    raft_cmdpb::{AdminCmdType, AdminRequest, ChangePeerRequest, CompactLogRequest, RaftCmdRequest},
    raft_serverpb::{RaftMessage, RaftSnapshotData, RegionLocalState, SnapshotMeta},
};
use raftstore::{
    Error, Write,
    entry::{self, Body},
    keys, membership,
    snapshot::{MemDir, SnapshotId, SnapshotStore},
};
use storage::{Cf, Cursor, Durability, Engine, MemEngine, Reader, WriteBatch};

use crate::{
    common::{delete, put},
    untrusted_input::at_work,
};

const ID: SnapshotId = SnapshotId { region_id: 7, term: 3, index: 42 };

/// Commands of every kind that stands in logs.
fn commands() -> Vec<RaftCmdRequest> {
    let write = entry::encode_write(&Region::default(), Write::Changes(vec![put("a", "1"), delete("b")]));
    let admin = |request| RaftCmdRequest { admin_request: Some(request), ..Default::default() };
    let compact = CompactLogRequest { compact_index: 7, compact_term: 6, ..Default::default() };
    let peer = proto::metapb::Peer { id: 9, store_id: 4, ..Default::default() };
    vec![
        RaftCmdRequest::decode(write).unwrap(),
        admin(AdminRequest {
            cmd_type: AdminCmdType::CompactLog as i32,
            compact_log: Some(compact),
            ..Default::default()
        }),
        admin(AdminRequest {
            cmd_type: AdminCmdType::ChangePeer as i32,
            change_peer: Some(ChangePeerRequest { change_type: 0, peer: Some(peer) }),
            ..Default::default()
        }),
        admin(crate::split::split_at(&["m"])),
    ]
}

fn entry_of(command: &RaftCmdRequest) -> Entry {
    let (entry_type, data) = match membership::encode(command) {
        Some(raft_core::membership::Change::V1(change)) => (EntryType::EntryConfChange, change.encode_to_vec()),
        Some(raft_core::membership::Change::V2(change)) => (EntryType::EntryConfChangeV2, change.encode_to_vec()),
        None => (EntryType::EntryNormal, command.encode_to_vec()),
    };
    Entry { entry_type: entry_type as i32, index: 9, term: 6, data: data.into(), ..Default::default() }
}

#[test]
fn what_is_written_into_a_log_can_be_read_again() {
    for command in commands() {
        let decoded = entry::decode(&entry_of(&command)).unwrap_or_else(|what| panic!("{command:?}: {what}"));
        match (decoded.body, command.admin_request) {
            (Body::Admin(admin, _), Some(wanted)) => assert_eq!(*admin, wanted),
            (Body::Write(write), None) => assert_eq!(write, Write::Changes(vec![put("a", "1"), delete("b")])),
            _ => panic!("a command became another one"),
        }
    }
}

/// A snapshot with two column families, and its bytes.
fn snapshot() -> (SnapshotMeta, Vec<u8>) {
    let store = SnapshotStore::new(Arc::new(MemDir::new()), MemEngine::new());
    let mut builder = store.build(ID);
    for cf in [Cf::Default, Cf::Raw] {
        for number in 0..20_u8 {
            builder.add(cf, &[b'k', number], &[number; 30]).unwrap();
        }
    }
    let meta = builder.finish().unwrap();
    let mut source = store.source(ID).unwrap();
    let mut bytes = Vec::new();
    while let Some(chunk) = source.next_chunk(1 << 20).unwrap() {
        bytes.extend_from_slice(&chunk);
    }
    (meta, bytes)
}

/// The message that announces a snapshot.
fn message(meta: SnapshotMeta) -> RaftMessage {
    let region = Region { id: ID.region_id, start_key: "k".into(), end_key: "l".into(), ..Default::default() };
    let data = RaftSnapshotData { region: Some(region), meta: Some(meta), ..Default::default() }.encode_to_vec().into();
    let metadata = Some(SnapshotMetadata { index: ID.index, term: ID.term, ..Default::default() });
    let snapshot = Some(Box::new(Snapshot { data, metadata }));
    let message = eraftpb::Message { msg_type: MessageType::MsgSnapshot as i32, snapshot, ..Default::default() };
    RaftMessage { region_id: ID.region_id, message: Some(message), ..Default::default() }
}

proptest! {
    #![proptest_config(fuzz::cases(500))]

    #[test]
    fn entries(which: prop::sample::Index, edits: Edits, noise in bytes_like(entry_of(&commands()[0]).data.to_vec())) {
        let valid = entry_of(which.get(&commands()));
        for entry in [edits.of(&valid), Entry { data: noise.into(), ..valid.clone() }] {
            if let Err(what) = entry::decode(&entry) {
                prop_assert!(!what.is_empty());
            }
        }
        // The command is changed, and what raft is told along with it.
        let command = edits.of(which.get(&commands()));
        match entry::decode(&entry_of(&command)).map(|decoded| decoded.body) {
            Ok(Body::Admin(admin, _)) => prop_assert_eq!(Some(*admin), command.admin_request),
            Ok(Body::Write(write)) => {
                let again = Entry { data: entry::encode_write(&Region::default(), write.clone()), ..Default::default() };
                prop_assert!(matches!(entry::decode(&again).unwrap().body, Body::Write(same) if same == write));
            }
            Err(what) => prop_assert!(!what.is_empty()),
        }
    }

    #[test]
    fn keys_of_records(noise in bytes_like(keys::region_state(7))) {
        match keys::region_id_of_state(&noise) {
            Ok(id) => prop_assert_eq!(keys::region_state(id), noise),
            Err(error) => prop_assert!(matches!(error, Error::Corrupted(_))),
        }
    }

    #[test]
    fn received_snapshots(bytes in bytes_like(snapshot().1), edits: Edits, cut in 1..300_usize) {
        let (meta, valid) = snapshot();
        for (announced, bytes) in [(meta.clone(), &bytes), (edits.of(&meta), &valid)] {
            let store = SnapshotStore::new(Arc::new(MemDir::new()), MemEngine::new());
            let taken = store.receive(message(announced.clone())).and_then(|mut sink| {
                bytes.chunks(cut).try_for_each(|chunk| sink.write(chunk))?;
                sink.finish()
            });
            match taken {
                Ok(_) => prop_assert!(*bytes == valid || announced.cf_files.is_empty(), "what is damaged was taken"),
                Err(error) => prop_assert!(!error.to_string().is_empty()),
            }
        }
    }
}

/// All records of a store, with the engine and column family that they are in.
fn records(engines: &[MemEngine; 2]) -> Vec<(usize, Cf, Vec<u8>, Vec<u8>)> {
    let mut records = Vec::new();
    for (number, cf) in [(0, Cf::Raft), (1, Cf::Default)] {
        let mut cursor = engines[number].cursor(cf, None, None).unwrap();
        cursor.seek_to_first();
        while cursor.valid() {
            records.push((number, cf, cursor.key().to_vec(), cursor.value().to_vec()));
            cursor.next();
        }
    }
    records
}

proptest! {
    #![proptest_config(fuzz::cases(60))]

    /// A start with a record that is not what was written: the store starts, or says why not.
    #[test]
    #[ignore = "slow: make test-all PARTS=ci"]
    fn records_of_a_store(which: prop::sample::Index, edits: Edits, noise: Option<Vec<u8>>) {
        let (mut cluster, _) = at_work();
        cluster.crash(1, usize::MAX);
        let engines = [cluster.store(1).engines.kv.clone(), cluster.store(1).engines.raft.clone()];
        let (engine, cf, key, value) = which.get(&records(&engines)).clone();
        let damaged = match noise {
            Some(noise) => noise,
            // Records of one engine are of several types; most of them are about a region.
            None => match RegionLocalState::decode(&value[..]) {
                Ok(state) => edits.of(&state).encode_to_vec(),
                Err(_) => edits.of(&Entry::decode(&value[..]).unwrap_or_default()).encode_to_vec(),
            },
        };
        let mut batch = WriteBatch::new();
        batch.put(cf, key, damaged);
        engines[engine].write(batch, Durability::Sync).unwrap();
        if let Err(error) = cluster.try_start(1) {
            prop_assert!(!error.to_string().is_empty());
        }
    }
}
