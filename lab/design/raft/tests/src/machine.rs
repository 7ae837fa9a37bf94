//! The application's state machine: a digest of the applied entries, and the voters that they lead to.

use std::hash::{DefaultHasher, Hash, Hasher};

use prost::Message as _;
use raft_interface::Bytes;
use raft_interface::eraftpb::{ConfChange, ConfChangeType, ConfState, Entry, EntryType, Snapshot, SnapshotMetadata};

/// The state after the entry at `index`.
#[derive(Clone, Default, PartialEq)]
pub struct Machine {
    /// The index of the last applied entry.
    pub index: u64,
    /// The voters, in ascending order.
    pub voters: Vec<u64>,
    term: u64,
    digest: u64,
}

pub fn digest(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

pub fn conf_change(entry: &Entry) -> Option<ConfChange> {
    (entry.entry_type() == EntryType::EntryConfChange).then(|| ConfChange::decode(entry.data.clone()).ok())?
}

impl Machine {
    pub(crate) fn new(voters: &[u64]) -> Self {
        Self { voters: voters.to_vec(), ..Self::default() }
    }

    pub(crate) fn from_snapshot(snapshot: &Snapshot) -> Self {
        let SnapshotMetadata { conf_state, index, term } = snapshot.metadata.clone().unwrap_or_default();
        let digest = snapshot.data[..].try_into().map_or(0, u64::from_be_bytes);
        Self { index, term, digest, voters: conf_state.unwrap_or_default().voters }
    }

    pub(crate) fn apply(&mut self, entry: &Entry) {
        (self.index, self.term) = (entry.index, entry.term);
        if !entry.data.is_empty() {
            self.digest = digest((self.digest, &entry.data));
        }
        if let Some(change) = conf_change(entry) {
            self.voters.retain(|&voter| voter != change.node_id);
            if change.change_type() == ConfChangeType::AddNode {
                self.voters.push(change.node_id);
                self.voters.sort_unstable();
            }
        }
    }

    pub(crate) fn snapshot(&self) -> Snapshot {
        let conf_state = Some(ConfState { voters: self.voters.clone(), ..ConfState::default() });
        Snapshot {
            data: Bytes::copy_from_slice(&self.digest.to_be_bytes()),
            metadata: Some(SnapshotMetadata { conf_state, index: self.index, term: self.term }),
        }
    }
}
