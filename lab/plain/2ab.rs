//! Replication without a window: an append has all that the follower has not acknowledged, and whatever gets lost is sent again with the next one.

// lab:begin 2AB quorum::committed_index  hint="sorted in a vector"
let mut acknowledged: Vec<u64> = self.voters.iter().map(|voter| acked(*voter).unwrap_or(0)).collect();
acknowledged.sort();
acknowledged[(acknowledged.len() - 1) / 2]
// lab:end

// lab:begin 2AB log::maybe_append  hint="one entry after the other; append() cuts off what is behind a conflict"
if !self.match_term(index, log_term) {
    return None;
}
let last_new = index + entries.len() as u64;
for entry in entries {
    if !self.match_term(entry.index, entry.term) {
        self.append(vec![entry]);
    }
}
self.commit_to(commit.min(last_new));
Some(last_new)
// lab:end

// lab:begin 2AB replication::broadcast_append  hint="an append to everybody, with or without entries"
let mut id = 0;
while let Some(to) = self.next_follower(id) {
    self.send_append(to, true);
    id = to;
}
// lab:end

// lab:begin 2AB replication::send_append  hint="nothing is noted: next moves when the follower has answered"
let next = progress.next;
let before = self.log.term(next - 1);
let entries = self.log.entries(next, self.config.max_size_per_msg);
if matches!(before, Err(Error::Compacted { .. })) || matches!(entries, Err(Error::Compacted { .. })) {
    return self.send_snapshot(to);
}
let (Ok(log_term), Ok(entries)) = (before, entries) else { return false };
let mut append = self.message(MessageType::MsgAppend, to);
append.index = next - 1;
append.log_term = log_term;
append.entries = entries;
append.commit = self.commit_to_send();
self.msgs.push(append);
true
// lab:end

// lab:begin 2AB replication::handle_append  hint="a rejection leads one entry back, or to the end of a short log"
let mut response = self.message(MessageType::MsgAppendResponse, append.from);
if self.log.unstable().snapshot().is_some() || append.index < self.log.committed() {
    response.index = self.log.committed();
} else {
    match self.log.maybe_append(append.index, append.log_term, append.commit, append.entries) {
        Some(last_new) => response.index = last_new,
        None => {
            response.reject = true;
            response.index = append.index;
            response.reject_hint = self.log.last_index().min(append.index.saturating_sub(1));
        }
    }
}
self.msgs.push(response);
// lab:end

// lab:begin 2AB replication::handle_append_response  hint="after a commit everybody is told; otherwise the follower gets what did not fit into one message"
if progress.maybe_update(response.index) && !self.maybe_commit() {
    self.send_append(response.from, false);
}
// lab:end

// lab:begin 2AB replication::handle_append_rejection  hint="the hint is taken as it is"
let Some(progress) = self.tracker.get_mut(response.from) else { return };
if progress.maybe_decrease(response.index, response.reject_hint) {
    self.send_append(response.from, true);
}
// lab:end

// lab:begin 2AB replication::handle_heartbeat_response  hint="who is behind gets an append"
progress.paused = false;
if progress.matched < last_index {
    self.send_append(response.from, true);
}
// lab:end
