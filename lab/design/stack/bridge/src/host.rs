//! The node's [`Host`]. It records the output of one call, which the store executes later, through a Ready.

use std::collections::VecDeque;

use bytes::Bytes;
use eraftpb::{ConfChangeType, Entry, Message, Snapshot, SnapshotMetadata};
use raft_interface::{Host, Write};
use rand::RngExt;
use rand_pcg::Pcg64;

use crate::entries;

/// The output of a call that depends on the node's configuration.
#[derive(Default)]
pub struct Output {
    /// In the store's form.
    pub applied: VecDeque<Entry>,
    pub messages: Vec<Message>,
    pub read_indexes: Vec<(Bytes, u64)>,
}

pub struct Recorder {
    pub writes: Vec<Write>,
    pub syncs: Vec<u64>,
    pub output: Output,
    /// The state machine as the node believes it to be. The store's own lags by a Ready or more.
    machine: SnapshotMetadata,
    rng: Pcg64,
}

impl Recorder {
    pub fn new(seed: u64, id: u64) -> Self {
        Self {
            writes: Vec::new(),
            syncs: Vec::new(),
            output: Output::default(),
            machine: SnapshotMetadata::default(),
            rng: Pcg64::new(seed.into(), id.into()),
        }
    }
}

impl Host for Recorder {
    fn send(&mut self, message: Message) {
        self.output.messages.push(message);
    }

    fn write(&mut self, write: Write) {
        self.writes.push(write);
    }

    fn sync(&mut self, token: u64) {
        self.syncs.push(token);
    }

    fn apply(&mut self, entry: Entry) {
        let (index, last) = (entry.index, self.machine.index);
        assert!(index == last + 1, "the Raft node applied index {index} after index {last}");
        (self.machine.index, self.machine.term) = (index, entry.term);
        if let Some(change) = entries::conf_change_in(&entry) {
            let voters = &mut self.machine.conf_state.get_or_insert_default().voters;
            voters.retain(|&voter| voter != change.node_id);
            voters.extend((change.change_type() == ConfChangeType::AddNode).then_some(change.node_id));
        }
        self.output.applied.push_back(entries::to_store(entry));
    }

    /// A snapshot without data. If the node sends it, the store's own snapshot takes its place.
    fn snapshot(&mut self) -> Snapshot {
        Snapshot { data: Bytes::new(), metadata: Some(self.machine.clone()) }
    }

    /// The store gets the data with the snapshot's write.
    fn restore(&mut self, snapshot: Snapshot) {
        self.machine = metadata(&snapshot).clone();
    }

    fn read_ready(&mut self, context: Bytes, index: u64) {
        self.output.read_indexes.push((context, index));
    }

    fn random(&mut self, bound: u64) -> u64 {
        self.rng.random_range(0..bound)
    }
}

pub fn metadata(snapshot: &Snapshot) -> &SnapshotMetadata {
    snapshot.metadata.as_ref().expect("a snapshot has metadata")
}
