//! Tests of one node whose peers the test plays, message by message. The invariants are checked as in any other test.

use std::collections::BTreeMap;

use design_harness::{Broken, Checked, MILLISECOND, World};
use prost::Message as _;
use raft_interface::eraftpb::MessageType::{self, *};
use raft_interface::eraftpb::{ConfChange, ConfChangeType, Entry, EntryType, Message};
use raft_interface::{CAMPAIGN_TRANSFER, ELECTION_TICKS, HEARTBEAT_TICKS, Start};

use crate::cluster::{Cluster, Event, TICK};
use crate::disk::position;
use crate::observer::Observed;
use crate::words;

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
    last_sent: Option<Message>,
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
            last_sent: None,
            milliseconds: 0,
        })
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
        self.last_sent = Some(message.clone());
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
    pub fn failure(&self, must: &str) -> Broken {
        let mut details = format!("the test plays the peers of node {NODE}, which must {must}");
        if let Some(sent) = &self.last_sent {
            details += &format!("\nthe test's last message, from node {}: {}", sent.from, words::message(sent));
        }
        for message in &self.inbox[self.inbox.len().saturating_sub(5)..] {
            details += &format!("\nnode {NODE} sent {}", words::message(message));
        }
        Broken::contract("D-PROTOCOL", format!("{details}\n{}", self.cluster.describe()))
    }

    pub fn require(&self, must: &str, holds: bool) -> Checked {
        if holds { Ok(()) } else { Err(self.failure(must)) }
    }

    /// The node must send a matching message within `ticks`.
    pub fn expect(&mut self, must: &str, ticks: u64, matches: impl Fn(&Message) -> bool) -> Checked<Message> {
        let found = self.poll(ticks, |script| script.take(&matches))?;
        found.ok_or_else(|| self.failure(&format!("{must} (the test waited {ticks} ticks)")))
    }

    /// The node must not have sent a matching message, nor send one for `ticks`.
    pub fn forbid(&mut self, must: &str, ticks: u64, matches: impl Fn(&Message) -> bool) -> Checked {
        let found = self.poll(ticks, |script| script.inbox.iter().any(&matches).then_some(()))?;
        self.require(must, found.is_none())
    }

    /// Sends a request. The node must send its sender a matching response of the type `kind`.
    pub fn ask(
        &mut self,
        request: Message,
        kind: MessageType,
        must: &str,
        matches: impl Fn(&Message) -> bool,
    ) -> Checked {
        let from = request.from;
        self.clear();
        self.send(request);
        let must = format!("{must}, with a {}", kind.as_str_name());
        self.expect(&must, SOON, |sent| sent.msg_type() == kind && sent.to == from && matches(sent)).map(drop)
    }

    /// The node must grant or reject a request for its vote.
    pub fn ask_vote(&mut self, request: Message, grant: bool, why: &str) -> Checked {
        let (term, must) = (request.term, format!("{} its vote {why}", if grant { "grant" } else { "deny" }));
        self.ask(request, MsgRequestVoteResponse, &must, |sent| sent.term == term && sent.reject != grant)
    }

    /// The node must acknowledge one of `indexes` in response to entries or a snapshot.
    pub fn replicate(&mut self, request: Message, indexes: &[u64], why: &str) -> Checked {
        let allowed = Vec::from_iter(indexes.iter().map(u64::to_string)).join(" or ");
        let (term, must) = (request.term, format!("acknowledge index {allowed} {why}"));
        self.ask(request, MsgAppendResponse, &must, |sent| {
            sent.term == term && !sent.reject && indexes.contains(&sent.index)
        })
    }

    pub fn expect_rejection(&mut self, append: Message, hint: u64, hint_term: u64) -> Checked {
        let expected = (true, append.index, hint, hint_term);
        let must = format!("reject index {} with reject_hint {hint} and log_term {hint_term}", append.index);
        self.ask(append, MsgAppendResponse, &must, |sent| {
            (sent.reject, sent.index, sent.reject_hint, sent.log_term) == expected
        })
    }

    pub fn transfer(&mut self, target: u64) -> Checked {
        self.transfer_term = self.term;
        self.cluster.transfer_leader(NODE, target)
    }

    pub fn beat(&mut self, heartbeat: Message) -> Checked {
        let (term, context) = (heartbeat.term, heartbeat.context.clone());
        let must = "respond to a heartbeat in its term and with its context";
        self.ask(heartbeat, MsgHeartbeatResponse, must, |sent| sent.term == term && sent.context == context)
    }

    pub fn expect_applied(&mut self, index: u64, why: &str) -> Checked {
        let applied = self.poll(2 * SOON, |script| script.cluster.have_applied(&[NODE], index).then_some(()))?;
        self.require(&format!("apply index {index} {why}"), applied.is_some())
    }

    /// Waits for the node's next election, and returns its term.
    pub fn await_campaign(&mut self, peer: u64) -> Checked<u64> {
        let term = self.cluster.node(NODE).view.term;
        self.clear();
        let must = format!("ask node {peer} for its vote when its election timeout has passed");
        let is_request = |sent: &Message| sent.msg_type() == MsgRequestVote && sent.to == peer && sent.term > term;
        self.term = self.expect(&must, TIMEOUT, is_request)?.term;
        Ok(self.term)
    }

    /// Grants the node these votes in its current election. It must then lead.
    pub fn grant(&mut self, voters: &[u64]) -> Checked {
        voters.iter().for_each(|&voter| self.send(message(MsgRequestVoteResponse, voter, self.term)));
        let has_led = |script: &mut Self| {
            script.inbox.iter().any(|sent| is_from_leader(sent) && sent.term == script.term).then_some(())
        };
        let has_led = self.poll(SOON + HEARTBEAT_TICKS, has_led)?.is_some();
        self.require("lead once a majority has voted for it, and send MsgHeartbeat or MsgAppend", has_led)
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
        self.expect_applied(index, "when a majority has acknowledged it")
    }

    /// Plays a follower that accepts whatever the node sends, but acknowledges no more than `index`.
    pub fn acknowledge(&mut self, peer: u64, index: u64) -> Checked {
        let (term, mut acknowledged) = (self.term, None);
        let done = self.poll(ELECTION_TICKS, |script| {
            let held = script.received.get(&(term, peer)).map(|&received| received.min(index));
            if held > acknowledged {
                acknowledged = held;
                script.send(Message { index: held?, ..message(MsgAppendResponse, peer, term) });
            }
            held.filter(|&held| held == index)
        })?;
        self.require(&format!("send its log up to index {index} to node {peer}"), done.is_some())?;
        self.step()
    }
}
