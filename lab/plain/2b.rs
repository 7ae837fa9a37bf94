//! A store that thinks of nothing but the order of things: no counters, no write saved, one loop after the other.

// lab:begin 2B peer::propose  hint="nothing is counted"
match self.node.propose(Default::default(), entry::encode_proposed_write(&self.region, write)) {
    Ok((index, term)) => {
        let waiting = Waiting::Writes(callbacks);
        self.proposals.proposed.push_back(Proposal { index, term, waiting });
    }
    Err(error) => {
        let refusal = self.proposal_error(&error);
        Waiting::Writes(callbacks).refuse(refusal);
    }
}
// lab:end

// lab:begin 2B peer::persist  hint="every Ready goes to the log writer, and takes its messages along"
self.readies.last = ready.number;
let mut messages = Vec::new();
for message in ready.persisted_messages.clone() {
    self.push_message(message, &mut messages);
}
if let Some(hard_state) = ready.hard_state {
    self.node.mut_store().set_hard_state(hard_state);
}
let restore = match &ready.snapshot {
    Some(snapshot) => self.begin_restore(snapshot, ready.number),
    None => None,
};
let stale = self.node.mut_store().append(&ready.entries);
let raft_state = if ready.has_write() { Some(*self.node.store().raft_state()) } else { None };
effects.persist.push(PersistTask {
    region_id: self.region.id,
    ready: ready.number,
    entries: ready.entries,
    raft_state,
    stale,
    restore,
    messages,
    clear: false,
});
// lab:end

// lab:begin 2B proposals::take_decided  hint="each proposal is compared with each entry"
let mut won = Vec::new();
for proposal in std::mem::take(&mut self.proposed) {
    if entries.iter().any(|entry| entry.index == proposal.index && entry.term == proposal.term) {
        won.push(proposal);
    } else if entries.iter().any(|entry| entry.index >= proposal.index || entry.term > proposal.term) {
        proposal.waiting.refuse(Refusal::StaleCommand);
    } else {
        self.proposed.push_back(proposal);
    }
}
won
// lab:end

// lab:begin 2B apply::apply_entries  hint="the proposals are searched, and nothing is counted"
for entry in entries {
    let outcome = self.execute(region, &entry)?;
    let position = proposals.iter().position(|proposal| proposal.index == entry.index);
    let waiting = match position.and_then(|at| proposals.remove(at)) {
        Some(proposal) => proposal.waiting,
        None => Waiting::Nobody,
    };
    region.state.applied_index = entry.index;
    region.changed = true;
    self.queue_response(waiting, outcome);
    if region.removed_by.is_some() {
        break;
    }
}
while let Some(proposal) = proposals.pop_front() {
    proposal.waiting.refuse(Refusal::OutcomeUnknown { region_id: region.region.id });
}
Ok(())
// lab:end

// lab:begin 2B read::release  hint="one request at a time; the reads that arrive meanwhile share the next"
for response in responses {
    if self.phase == Phase::Sent(response.request) {
        self.phase = Phase::Confirmed(response.index);
    }
}
if matches!(self.phase, Phase::Confirmed(index) if index <= applied) {
    self.served = self.covered;
    self.phase = Phase::Idle;
}
if self.phase == Phase::Idle && self.served < arrived {
    self.phase = send().map_or(Phase::Idle, Phase::Sent);
    self.covered = arrived;
}
self.served
// lab:end

// lab:begin FIELDS read::release  hint="the one request, and two counts of reads"
phase: Phase,
covered: u64,
served: u64,
// lab:end

// lab:begin FIELDS read::release::types  hint="what the one request waits for"
#[derive(Default, PartialEq)]
enum Phase {
    #[default]
    Idle,
    Sent(u64),
    Confirmed(u64),
}
// lab:end
