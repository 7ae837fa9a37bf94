//! Drives a node for the lab's playground, before the exercises of `RawNode` are written.
//!
//! Invariant: the node's state is in its storage before any of its messages is returned.

use crate::{MemStorage, RawNode, Ready};

impl RawNode<MemStorage> {
    /// Persists the node's state, and returns its messages and committed entries. Unless the node `replicates`, no
    /// exercise of project 2AB runs. Do not mix this with [`RawNode::ready`].
    #[doc(hidden)]
    pub fn persist_directly(&mut self, replicates: bool) -> Ready {
        self.number += 1;
        let (_, entries) = self.raft.log.next_unstable(self.number);
        self.mut_store().append(&entries);
        if replicates {
            self.raft.on_persisted(self.number);
            self.raft.flush();
        } else {
            self.raft.log.on_persisted(self.number);
        }
        let state = self.raft.hard_state();
        self.mut_store().set_hard_state(state);
        let (messages, committed_entries) = (self.raft.msgs.split_off(0), self.raft.log.next_committed(u64::MAX));
        Ready { messages, committed_entries, ..Ready::default() }
    }
}
