//! The node goes on while its disk works: a thread writes and syncs the log, and what came meanwhile shares the next sync.
//!
//! `cargo run -p raft-core --example async_disk`

use std::collections::VecDeque;
use std::error::Error;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::iter;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;

use bytes::Buf;
use prost::Message as _;
use raft_core::eraftpb::{Entry, HardState};
use raft_core::{Config, MemStorage, RawNode, Ready, Storage};

const PROPOSALS: usize = 2000;

#[allow(clippy::disallowed_methods, reason = "the example makes a fixed number of proposals")]
fn main() -> Result<(), Box<dyn Error>> {
    let path = std::env::temp_dir().join(format!("raft-core-async-disk-{}", std::process::id()));
    let file = File::create(&path)?;
    let (writes, to_write) = mpsc::channel();
    let (done, reports) = mpsc::channel();
    let disk = thread::spawn(move || run_disk(file, to_write, done));
    let (readies, syncs) = propose(writes, reports)?;
    disk.join().expect("the disk's thread does not panic")?;
    println!("{PROPOSALS} proposals, {readies} Readies with writes, {syncs} syncs");

    // What was applied is durable: a node that starts on the file has all of it.
    let store = read_log(&fs::read(&path)?)?;
    println!("after the restart, the last index is {}", store.last_index()?);
    let node = start(store)?;
    assert_eq!(node.raft.last_index(), PROPOSALS as u64 + 1, "the proposals and the leader's first entry");
    fs::remove_file(&path)?;
    Ok(())
}

/// A write of one Ready.
struct Write {
    number: u64,
    record: Vec<u8>,
}

/// The thread of the disk. Reports how far everything is durable.
fn run_disk(mut file: File, to_write: Receiver<Write>, done: Sender<u64>) -> io::Result<()> {
    while let Ok(first) = to_write.recv() {
        let mut last = first.number;
        for write in iter::once(first).chain(to_write.try_iter()) {
            file.write_all(&write.record)?;
            last = write.number;
        }
        file.sync_data()?;
        if done.send(last).is_err() {
            break;
        }
    }
    Ok(())
}

fn start(store: MemStorage) -> raft_core::Result<RawNode<MemStorage>> {
    let config = Config { id: 1, ..Config::default() };
    RawNode::new(&config, store, &slog::Logger::root(slog::Discard, slog::o!()))
}

/// The thread of the node, a group of one. Returns how many writes there were, and how many syncs.
fn propose(writes: Sender<Write>, reports: Receiver<u64>) -> Result<(usize, usize), Box<dyn Error>> {
    let mut node = start(MemStorage::with_voters([1]))?;
    node.campaign()?;
    let (mut proposed, mut applied, mut readies, mut syncs) = (0, 0, 0, 0);
    let mut on_their_way: VecDeque<Ready> = VecDeque::new();
    while applied < PROPOSALS {
        if proposed < PROPOSALS {
            node.propose("".into(), format!("proposal {proposed}").into())?;
            proposed += 1;
        }
        while node.has_ready() {
            let ready = node.ready();
            // `ready.messages` would leave here: a leader replicates while it writes.
            if let Some(last) = ready.committed_entries.last() {
                applied += ready.committed_entries.iter().filter(|entry| !entry.data.is_empty()).count();
                node.advance_apply_to(last.index);
            }
            readies += usize::from(ready.has_write());
            writes.send(Write { number: ready.number, record: record(&ready) })?;
            on_their_way.push_back(ready);
        }
        // With nothing left to propose there is nothing to do but wait for the disk.
        let report = if proposed < PROPOSALS { reports.try_recv().ok() } else { Some(reports.recv()?) };
        let Some(durable) = report else { continue };
        syncs += 1;
        while let Some(ready) = on_their_way.front().filter(|ready| ready.number <= durable) {
            // From now on the node reads these from its storage.
            node.mut_store().append(&ready.entries);
            if let Some(hard_state) = ready.hard_state {
                node.mut_store().set_hard_state(hard_state);
            }
            // `ready.persisted_messages` would leave here.
            on_their_way.pop_front();
        }
        node.on_persisted(durable);
    }
    Ok((readies, syncs))
}

const ENTRY: u8 = b'e';
const HARD_STATE: u8 = b'h';

/// What a Ready has to write, as bytes. A log for real use has checksums, too: the end of the file may be half written.
fn record(ready: &Ready) -> Vec<u8> {
    let mut record = Vec::new();
    for entry in &ready.entries {
        record.push(ENTRY);
        record.extend(entry.encode_length_delimited_to_vec());
    }
    if let Some(hard_state) = &ready.hard_state {
        record.push(HARD_STATE);
        record.extend(hard_state.encode_length_delimited_to_vec());
    }
    record
}

/// Reads the log after a restart. An entry replaces what was written at its index before, and all behind it.
fn read_log(mut file: &[u8]) -> Result<MemStorage, prost::DecodeError> {
    let mut store = MemStorage::with_voters([1]);
    while file.has_remaining() {
        match file.get_u8() {
            ENTRY => store.append(&[Entry::decode_length_delimited(&mut file)?]),
            _ => store.set_hard_state(HardState::decode_length_delimited(&mut file)?),
        }
    }
    Ok(store)
}

#[test]
fn what_is_applied_is_durable() -> Result<(), Box<dyn Error>> {
    main()
}
