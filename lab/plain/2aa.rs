//! Elections, as figure 2 of the paper has them.

// lab:begin 2AA quorum::vote_result  hint="yes and no are counted, and nothing else"
let (mut yes, mut no) = (0, 0);
for voter in &self.voters {
    match vote(*voter) {
        Some(true) => yes += 1,
        Some(false) => no += 1,
        None => {}
    }
}
if yes >= self.quorum() {
    return VoteResult::Won;
}
if self.voters.len() - no < self.quorum() {
    return VoteResult::Lost;
}
VoteResult::Pending
// lab:end

// lab:begin 2AA election::tick_election  hint="whoever times out campaigns; campaign() knows who may not"
self.election_elapsed += 1;
if self.election_elapsed < self.election_timeout {
    return false;
}
self.election_elapsed = 0;
self.campaign();
true
// lab:end

// lab:begin 2AA election::become_follower  hint="without a log for people"
self.reset(term);
self.role = Role::Follower;
self.leader_id = leader;
// lab:end

// lab:begin 2AA election::become_leader  hint="the leader learns what is on its own disk when the empty entry is"
self.reset(self.term);
self.role = Role::Leader;
self.leader_id = self.id;
self.append_entry(Entry::default());
// lab:end

// lab:begin 2AA election::start_election  hint="the others are asked first, and the own vote is counted as one of many"
self.become_candidate();
self.request_votes(MessageType::MsgRequestVote, self.term);
if self.tracker.record_vote(self.id, true) == VoteResult::Won {
    self.become_leader();
}
// lab:end

// lab:begin 2AA election::handle_request_vote  hint="the paper's rule: votedFor is null or the candidate; who leads does not matter"
let has_vote = self.vote == 0 || self.vote == request.from;
let mut response = self.message(MessageType::MsgRequestVoteResponse, request.from);
if has_vote && self.log.is_up_to_date(request.index, request.log_term) {
    self.vote = request.from;
    self.election_elapsed = 0;
} else {
    response.reject = true;
}
self.msgs.push(response);
// lab:end

// lab:begin 2AA election::handle_vote_response  hint="a candidate that cannot win any more waits for a leader or its next timeout, as in the paper"
if self.tracker.record_vote(response.from, !response.reject) == VoteResult::Won {
    self.become_leader();
}
// lab:end

// lab:begin 2AA replication::handle_heartbeat  hint="the leader is believed"
self.log.commit_to(heartbeat.commit);
let mut response = self.message(MessageType::MsgHeartbeatResponse, heartbeat.from);
response.context = heartbeat.context;
self.msgs.push(response);
// lab:end
