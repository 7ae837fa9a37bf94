//! Tests of one node whose peers the test plays, message by message. The invariants are checked as in any other test.
//!
//! Each expectation names its rule. Most are rules of conformance, because the observer judges whether a deviation is
//! unsafe. A script continues after a deviation unless its later messages would then be lies.

use std::collections::BTreeMap;

use design_harness::{Broken, Checked, MILLISECOND, World};
use prost::Message as _;
use raft_interface::eraftpb::MessageType::{self, *};
use raft_interface::eraftpb::{ConfChange, ConfChangeType, Entry, EntryType, Message};
use raft_interface::{CAMPAIGN_TRANSFER, ELECTION_TICKS, HEARTBEAT_TICKS, Start};

use crate::cluster::{Cluster, Event, TICK};
use crate::disk::position;
use crate::observer::Observed;
use crate::progress::PATIENCE;
use crate::size::{LARGEST_COMMAND, Size, command};
use crate::{basic, words};

/// The node under test.
pub const NODE: u64 = 1;

/// The ticks that the node gets to react. The specification allows one.
pub const SOON: u64 = 3;

/// More ticks than any election timeout.
pub const TIMEOUT: u64 = 2 * ELECTION_TICKS + 2;

/// A message to the node under test.
pub fn message(kind: MessageType, from: u64, term: u64) -> Message {
    Message { msg_type: kind.into(), from, to: NODE, term, ..Message::default() }
}

/// A request for a vote that a node must consider even if it has a leader.
pub fn vote_request(from: u64, term: u64, index: u64, log_term: u64) -> Message {
    Message { index, log_term, context: CAMPAIGN_TRANSFER.into(), ..message(MsgRequestVote, from, term) }
}

pub fn read_request(from: u64, term: u64, context: &str) -> Message {
    let entries = vec![Entry { data: context.to_owned().into(), ..Entry::default() }];
    Message { entries, ..message(MsgReadIndex, from, term) }
}

pub fn is_from_leader(sent: &Message) -> bool {
    matches!(sent.msg_type(), MsgHeartbeat | MsgAppend)
}

pub fn is_campaign(sent: &Message) -> bool {
    matches!(sent.msg_type(), MsgRequestVote | MsgRequestPreVote)
}

/// A leader that the test plays.
pub struct Peer {
    pub id: u64,
    pub term: u64,
    pub log: Vec<Entry>,
}

impl Peer {
    /// A leader whose log has entries of these terms, from index 1.
    pub fn new(id: u64, term: u64, terms: &[u64]) -> Self {
        let entry = |(index, &term)| Entry { index, term, data: format!("{index}@{term}").into(), ..Entry::default() };
        Self { id, term, log: (1..).zip(terms).map(entry).collect() }
    }

    /// Inserts the padding of `size` after the entry at `index`, in its term.
    pub fn padded(mut self, index: usize, size: Size) -> Self {
        let data = if size == Size::Wide { command(LARGEST_COMMAND) } else { "padding".into() };
        let entry = Entry { term: self.log[index - 1].term, data, ..Entry::default() };
        self.log.splice(index..index, vec![entry; size.padding() as usize]);
        (1..).zip(&mut self.log).for_each(|(index, entry)| entry.index = index);
        self
    }

    /// Makes the entry at `index` a conf change.
    pub fn changing(mut self, index: u64, kind: ConfChangeType, node_id: u64) -> Self {
        let entry = &mut self.log[index as usize - 1];
        entry.set_entry_type(EntryType::EntryConfChange);
        entry.data = ConfChange { change_type: kind.into(), node_id, ..ConfChange::default() }.encode_to_vec().into();
        self
    }

    pub fn heartbeat(&self, commit: u64) -> Message {
        Message { commit, ..message(MsgHeartbeat, self.id, self.term) }
    }

    /// The entries after `index`, up to `last`.
    pub fn append(&self, index: u64, last: u64, commit: u64) -> Message {
        let log_term = index.checked_sub(1).map_or(0, |offset| self.log[offset as usize].term);
        let entries = self.log[index as usize..last as usize].to_vec();
        Message { index, log_term, entries, commit, ..message(MsgAppend, self.id, self.term) }
    }
}

pub struct Script<'a> {
    pub cluster: Cluster<'a>,
    /// The node's messages that the script has not consumed.
    inbox: Vec<Message>,
    /// By term and peer, the highest index that the node has sent.
    pub received: BTreeMap<(u64, u64), u64>,
    /// The term in which the script has elected the node.
    pub term: u64,
    /// The last term in which the script has started a transfer.
    pub transfer_term: u64,
    /// The last milestone whose features the checks of `phases` use.
    pub milestone: u64,
    /// Whether the peers send only what the script says.
    pub is_quiet: bool,
    /// Whether the node has sent a pre-vote request.
    pub uses_pre_vote: bool,
    milliseconds: u64,
}

impl<'a> Script<'a> {
    pub fn new(world: &'a mut World<Event>, start: Start, voters: &[u64]) -> Checked<Self> {
        let mut cluster = Cluster::without_nodes(world, start, voters);
        cluster.add_node(NODE)?;
        Ok(Self {
            cluster,
            inbox: Vec::new(),
            received: BTreeMap::new(),
            term: 0,
            transfer_term: 0,
            milestone: 1,
            is_quiet: false,
            uses_pre_vote: false,
            milliseconds: 0,
        })
    }

    /// A script with `least` to seven voters. Consecutive seeds have each number in turn, from five.
    pub fn of_at_least(world: &'a mut World<Event>, start: Start, least: u64) -> Checked<Self> {
        let voters = least + world.seed().wrapping_add(5 - least) % (8 - least);
        Self::new(world, start, &Vec::from_iter(1..=voters))
    }

    /// Whether the checks of `phases` use the feature of this milestone.
    pub fn uses(&self, feature: u64) -> bool {
        basic::uses(self.milestone, feature)
    }

    /// The first peers, which are a bare majority with the node.
    pub fn majority(&self) -> Vec<u64> {
        self.peers()[..self.peers().len().div_ceil(2)].to_vec()
    }

    pub fn node(&self) -> &Observed {
        self.cluster.node(NODE)
    }

    /// The other voters of the node's configuration.
    pub fn peers(&self) -> Vec<u64> {
        self.node().machine.voters.iter().copied().filter(|&voter| voter != NODE).collect()
    }

    pub fn send(&mut self, message: Message) {
        self.cluster.observer.ledger.proposed.extend(message.entries.iter().map(|entry| (entry.index, entry.term)));
        self.cluster.send(message);
    }

    /// Declares that `leader` has committed its log up to `index`, with the help of other peers.
    pub fn commit(&mut self, leader: &Peer, index: u64) {
        let ledger = &mut self.cluster.observer.ledger;
        leader.log[ledger.last_index() as usize..index as usize].iter().for_each(|entry| ledger.push(entry));
    }

    pub fn snapshot(&self, leader: &Peer, index: u64) -> Message {
        let snapshot = Some(Box::new(self.cluster.observer.ledger.state(index).snapshot()));
        Message { snapshot, ..message(MsgSnapshot, leader.id, leader.term) }
    }

    /// Crashes and restarts the node.
    pub fn restart(&mut self) -> Checked {
        self.cluster.crash(NODE)?;
        self.cluster.restart(NODE)
    }

    /// Lets a millisecond pass. While the node leads, its peers show that they are alive, with heartbeat responses
    /// that have no context. They also grant every pre-vote.
    pub fn step(&mut self) -> Checked {
        self.milliseconds += 1;
        if self.node().leads()
            && !self.is_quiet
            && self.milliseconds.is_multiple_of(HEARTBEAT_TICKS * TICK / MILLISECOND)
        {
            for peer in self.peers() {
                self.cluster.send(message(MsgHeartbeatResponse, peer, self.term));
            }
        }
        self.cluster.run_for(MILLISECOND)?;
        for message in std::mem::take(&mut self.cluster.captured) {
            if matches!(message.msg_type(), MsgAppend | MsgSnapshot) {
                let start = message.snapshot.as_ref().map_or(message.index, |snapshot| position(snapshot).0);
                let received = self.received.entry((message.term, message.to)).or_default();
                *received = (start + message.entries.len() as u64).max(*received);
            }
            self.uses_pre_vote |= message.msg_type() == MsgRequestPreVote;
            if message.msg_type() == MsgRequestPreVote && !self.is_quiet {
                self.cluster.send(self::message(MsgRequestPreVoteResponse, message.to, message.term));
            }
            self.inbox.push(message);
        }
        Ok(())
    }

    /// Runs until `is_done` returns something, for `ticks` at most.
    pub fn poll<T>(&mut self, ticks: u64, mut is_done: impl FnMut(&mut Self) -> Option<T>) -> Checked<Option<T>> {
        for _ in 0..ticks * TICK / MILLISECOND {
            if let Some(result) = is_done(self) {
                return Ok(Some(result));
            }
            self.step()?;
        }
        Ok(is_done(self))
    }

    pub fn idle(&mut self, ticks: u64) -> Checked {
        self.poll(ticks, |_| None::<()>).map(drop)
    }

    /// Consumes the oldest message that matches.
    pub fn take(&mut self, matches: impl Fn(&Message) -> bool) -> Option<Message> {
        self.inbox.iter().position(matches).map(|at| self.inbox.remove(at))
    }

    pub fn clear(&mut self) {
        self.inbox.clear();
    }

    /// The report that the node does not do what `must` says.
    pub fn failure(&self, rule: &str, must: &str) -> Broken {
        let mut details = format!("the test plays the peers of node {NODE}, which must {must}");
        for message in &self.inbox[self.inbox.len().saturating_sub(5)..] {
            details += &format!("\nnode {NODE} sent {}", words::message(message));
        }
        Broken::contract("D-PROTOCOL", format!("{details}\n{}", self.cluster.describe())).rule(rule).at_node(NODE)
    }

    /// Records an expectation that fails in `work`, and lets the script continue.
    pub fn tolerate<T>(&mut self, work: impl FnOnce(&mut Self) -> Checked<T>) -> Checked {
        match work(self) {
            Err(broken) if broken.id == "D-PROTOCOL" => {
                self.cluster.record(broken);
                // A replay ends here.
                self.cluster.run_for(0)
            }
            other => other.map(drop),
        }
    }

    /// Records the breach unless the condition holds.
    pub fn check(&mut self, rule: &str, must: &str, holds: bool) -> Checked {
        self.tolerate(|script| script.require(rule, must, holds))
    }

    /// Ends the run unless the condition holds.
    pub fn require(&self, rule: &str, must: &str, holds: bool) -> Checked {
        if holds { Ok(()) } else { Err(self.failure(rule, must)) }
    }

    /// The node must send a matching message within `ticks`.
    pub fn expect(
        &mut self,
        rule: &str,
        must: &str,
        ticks: u64,
        matches: impl Fn(&Message) -> bool,
    ) -> Checked<Message> {
        let found = self.poll(ticks, |script| script.take(&matches))?;
        found.ok_or_else(|| self.failure(rule, &format!("{must} (the test waited {ticks} ticks)")))
    }

    /// The node must not have sent a matching message, nor send one for `ticks`.
    pub fn forbid(&mut self, rule: &str, must: &str, ticks: u64, matches: impl Fn(&Message) -> bool) -> Checked {
        let found = self.poll(ticks, |script| script.inbox.iter().any(&matches).then_some(()))?;
        self.require(rule, must, found.is_none())
    }

    /// Sends a request. The node must send its sender a matching response of the type `kind`.
    pub fn ask(
        &mut self,
        request: Message,
        kind: MessageType,
        rule: &str,
        must: &str,
        matches: impl Fn(&Message) -> bool,
    ) -> Checked {
        let from = request.from;
        self.clear();
        self.send(request);
        let must = format!("{must}, with a {}", kind.as_str_name());
        self.expect(rule, &must, SOON, |sent| sent.msg_type() == kind && sent.to == from && matches(sent)).map(drop)
    }

    /// The node must grant or reject a request for its vote.
    pub fn ask_vote(&mut self, request: Message, grant: bool, why: &str) -> Checked {
        let (term, must) = (request.term, format!("{} its vote {why}", if grant { "grant" } else { "deny" }));
        let asked = self
            .ask(request, MsgRequestVoteResponse, "raft-37", &must, |sent| sent.term == term && sent.reject != grant);
        self.tolerate_in_term(term, self.if_silent("raft-36", MsgRequestVoteResponse, asked))
    }

    /// Blames `rule` for a failed expectation if the node has sent no message of this type at all.
    fn if_silent(&self, rule: &str, kind: MessageType, asked: Checked) -> Checked {
        let is_silent = self.inbox.iter().all(|sent| sent.msg_type() != kind);
        asked.map_err(|broken| if is_silent && broken.id == "D-PROTOCOL" { broken.rule(rule) } else { broken })
    }

    fn tolerate_in_term(&mut self, term: u64, asked: Checked) -> Checked {
        if self.node().view.term == term { self.tolerate(|_| asked) } else { asked }
    }

    /// The node must acknowledge one of `indexes` in response to entries or a snapshot.
    pub fn replicate(&mut self, request: Message, indexes: &[u64], why: &str) -> Checked {
        let allowed = match indexes {
            [first, second, _, .., last] => format!("{first}, or {second} to {last},"),
            _ => Vec::from_iter(indexes.iter().map(u64::to_string)).join(" or "),
        };
        let (term, must) = (request.term, format!("acknowledge index {allowed} {why}"));
        let end = request.entries.last().map_or((request.index, request.log_term), |entry| (entry.index, entry.term));
        let (rule, end) = match &request.snapshot {
            Some(snapshot) => ("raft-82", position(snapshot)),
            None => (if request.index < self.node().view.truncated { "raft-87" } else { "raft-60" }, end),
        };
        let asked = self.ask(request, MsgAppendResponse, rule, &must, |sent| {
            sent.term == term && !sent.reject && indexes.contains(&sent.index)
        });
        if self.node().disk.written.holds(end.0, end.1) { self.tolerate_in_term(term, asked) } else { asked }
    }

    /// The node must acknowledge one of `indexes` for the leader's snapshot at `index`, and keep the leader's entries
    /// after it. The disk keeps them in any case, so only a probe shows whether the node still knows them.
    pub fn install(&mut self, leader: &Peer, index: u64, indexes: &[u64], why: &str) -> Checked {
        let log = &self.node().disk.written;
        let shared = leader.log[index as usize..].iter().rfind(|entry| log.term_at(entry.index) == Some(entry.term));
        let known = self.node().view.commit;
        // A probe must not repair a commit index that has fallen, which would hide the harm of an outdated snapshot.
        let (rule, commit) = if index <= known { ("raft-83", 0) } else { ("raft-84", known) };
        let probe = shared.map(|entry| leader.append(entry.index, entry.index, commit));
        let before = self.rejects(probe.clone())?;
        self.replicate(self.snapshot(leader, index), indexes, why)?;
        let has_forgotten = before == Some(false) && self.rejects(probe)? == Some(true);
        self.require(rule, &format!("keep its entries after a snapshot at index {index}"), !has_forgotten)
    }

    /// Whether the node rejects an empty `MsgAppend`, if there is one and the node responds.
    fn rejects(&mut self, probe: Option<Message>) -> Checked<Option<bool>> {
        let Some(probe @ Message { index, term, .. }) = probe else { return Ok(None) };
        self.clear();
        self.send(probe);
        let is_response = |sent: &&Message| {
            (sent.msg_type(), sent.term) == (MsgAppendResponse, term) && (sent.reject || sent.index >= index)
        };
        self.poll(SOON, |script| script.inbox.iter().find(is_response).map(|response| response.reject))
    }

    pub fn expect_rejection(&mut self, append: Message, hint: u64, hint_term: u64) -> Checked {
        let (term, expected) = (append.term, (true, append.index, hint, hint_term));
        let must = format!("reject index {} with reject_hint {hint} and log_term {hint_term}", append.index);
        let asked = self.ask(append, MsgAppendResponse, "raft-57", &must, |sent| {
            (sent.reject, sent.index, sent.reject_hint, sent.log_term) == expected
        });
        self.tolerate_in_term(term, self.if_silent("raft-56", MsgAppendResponse, asked))
    }

    /// The node must respond to a deposed leader's request with its own term.
    pub fn depose(&mut self, request: Message) -> Checked {
        let (term, must) = (self.node().view.term, "tell a deposed leader its term, with index 0 and without `reject`");
        let is_response = |sent: &Message| sent.term >= term && sent.index == 0 && !sent.reject;
        self.tolerate(|script| script.ask(request, MsgAppendResponse, "raft-8", must, is_response))
    }

    /// The node must accept a proposal, because its transfer has timed out.
    pub fn expect_aborted_transfer(&mut self) -> Checked {
        let must = "abort a transfer whose target does not campaign, and accept proposals again";
        for waited in 0..PATIENCE / TICK / TIMEOUT {
            if self.cluster.propose(NODE)?.is_some() {
                return self.check("raft-92", &format!("{must} within 20 ticks"), waited == 0);
            }
            // A leader that has stepped down blocks nothing.
            self.require("raft-90", "keep leading during a transfer", self.node().leads())?;
            self.idle(TIMEOUT)?;
        }
        Err(self.failure("raft-131", must))
    }

    pub fn transfer(&mut self, target: u64) -> Checked {
        self.transfer_term = self.term;
        self.cluster.transfer_leader(NODE, target)
    }

    pub fn beat(&mut self, heartbeat: Message) -> Checked {
        let (term, context) = (heartbeat.term, heartbeat.context.clone());
        let must = "respond to a heartbeat in its term and with its context";
        let asked = self
            .ask(heartbeat, MsgHeartbeatResponse, "raft-35", must, |sent| sent.term == term && sent.context == context);
        self.tolerate_in_term(term, self.if_silent("raft-40", MsgHeartbeatResponse, asked))
    }

    pub fn expect_applied(&mut self, rule: &str, index: u64, why: &str) -> Checked {
        let applied = self.poll(2 * SOON, |script| script.cluster.have_applied(&[NODE], index).then_some(()))?;
        let outcome = self.require(rule, &format!("apply index {index} {why}"), applied.is_some());
        let is_needed = self.node().leads() || !self.node().pending_conf_changes().is_empty();
        if is_needed { outcome } else { self.tolerate(|_| outcome) }
    }

    /// Waits for the node's next election, and returns its term.
    pub fn await_campaign(&mut self, peer: u64) -> Checked<u64> {
        let term = self.cluster.node(NODE).view.term;
        self.clear();
        let is_request = |sent: &Message| sent.msg_type() == MsgRequestVote && sent.term > term;
        let campaigns = |script: &mut Self| script.inbox.iter().any(is_request).then_some(());
        if self.poll(TIMEOUT, campaigns)?.is_none() {
            let is_only_late = self.poll(PATIENCE / TICK, campaigns)?.is_some();
            self.require("raft-25", "campaign when it hears from no leader (the test waited 10 s)", is_only_late)?;
            self.check("raft-26", "campaign within 19 ticks", false)?;
        }
        let must = format!("ask node {peer} for its vote");
        self.term = self.expect("raft-31", &must, SOON, |sent| is_request(sent) && sent.to == peer)?.term;
        Ok(self.term)
    }

    /// Grants the node these votes in its current election. It must then lead.
    pub fn grant(&mut self, voters: &[u64]) -> Checked {
        voters.iter().for_each(|&voter| self.send(message(MsgRequestVoteResponse, voter, self.term)));
        let has_led = |script: &mut Self| {
            script.inbox.iter().any(|sent| is_from_leader(sent) && sent.term == script.term).then_some(())
        };
        let has_led = self.poll(SOON + HEARTBEAT_TICKS, has_led)?.is_some();
        self.require("raft-2", "lead once a majority has voted for it, and send MsgHeartbeat or MsgAppend", has_led)
    }

    /// The new leader must have its empty entry at `index`. Otherwise a command takes its place.
    pub fn expect_empty_entry(&mut self, index: u64) -> Checked {
        let empty = Entry { index, term: self.term, ..Entry::default() };
        let found = self.poll(1, |script| (script.node().disk.written.entry(index) == Some(&empty)).then_some(()))?;
        self.check("raft-50", "append an empty entry when it becomes the leader", found.is_some())?;
        if self.node().view.last < index { self.cluster.must_propose(NODE).map(drop) } else { Ok(()) }
    }

    /// Elects the node with these votes when it next campaigns.
    pub fn elect(&mut self, voters: &[u64]) -> Checked {
        self.await_campaign(voters[0])?;
        self.grant(voters)
    }

    /// Has `peers` respond to all of their heartbeats for `ticks`, and returns the responses.
    pub fn echo(&mut self, peers: &[u64], ticks: u64) -> Checked<Vec<Message>> {
        let mut responses = Vec::new();
        self.poll(ticks, |script| {
            while let Some(sent) = script.take(|sent| sent.msg_type() == MsgHeartbeat && peers.contains(&sent.to)) {
                let response = Message { context: sent.context, ..message(MsgHeartbeatResponse, sent.to, sent.term) };
                responses.push(response.clone());
                script.send(response);
            }
            None::<()>
        })?;
        Ok(responses)
    }

    /// Has `peers`, which are a majority with the node, acknowledge `index`. The node must apply it.
    pub fn commit_with(&mut self, peers: &[u64], index: u64) -> Checked {
        peers.iter().try_for_each(|&peer| self.acknowledge(peer, index))?;
        self.expect_applied("raft-63", index, "when a majority has acknowledged it")
    }

    /// Plays a follower that accepts whatever the node sends, but acknowledges no more than `index`.
    pub fn acknowledge(&mut self, peer: u64, index: u64) -> Checked {
        let (term, mut acknowledged) = (self.term, None);
        let done = self.poll(ELECTION_TICKS * index.div_ceil(100).max(1), |script| {
            let held = script.received.get(&(term, peer)).map(|&received| received.min(index));
            if held > acknowledged {
                acknowledged = held;
                script.send(Message { index: held?, ..message(MsgAppendResponse, peer, term) });
            }
            held.filter(|&held| held == index)
        })?;
        self.require("raft-66", &format!("send its log up to index {index} to node {peer}"), done.is_some())?;
        self.step()
    }
}
