//! A node whose disk writes and syncs whatever there is.

// lab:begin 2AC raw_node::ready  hint="every write is synced, also one of the commit index alone"
let mut ready = Ready { number, ..Ready::default() };
let soft_state = self.raft.soft_state();
if soft_state != self.prev_soft_state {
    self.prev_soft_state = soft_state;
    ready.soft_state = Some(soft_state);
}
let hard_state = self.raft.hard_state();
if hard_state != self.prev_hard_state {
    self.prev_hard_state = hard_state;
    ready.hard_state = Some(hard_state);
}
let (snapshot, entries) = self.raft.log.next_unstable(number);
ready.snapshot = snapshot;
ready.entries = entries;
ready.committed_entries = self.raft.log.next_committed(self.raft.config.max_committed_size_per_ready);
ready.read_states.append(&mut self.raft.read_states);
ready.must_sync = ready.has_write();
ready
// lab:end
