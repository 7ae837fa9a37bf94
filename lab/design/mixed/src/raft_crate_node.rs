//! TiKV's `raft` crate behind the interface of the Raft design project.
//!
//! The crate has its own generated types, so every message crosses the adapter in its protobuf encoding. The adapter
//! does what the crate leaves to its owner:
//!
//! - It replaces the election timeouts, which the crate draws from an unseeded generator, before each tick.
//! - It keeps the crate from campaigning while a snapshot is being written.
//! - It makes a removed leader step down.
//! - It keeps a follower from forwarding proposals, transfers and other nodes' reads.
//! - It drops a duplicated `MsgReadIndex`. The crate would queue its context a second time, and a delayed heartbeat
//!   response with that context would then confirm all reads before it in the queue.

use std::collections::BTreeSet;

use raft::{
    Config, GetEntriesContext, INVALID_ID, RaftState, RawNode, SnapshotStatus, StateRole, Storage, StorageError,
};
use raft_interface::eraftpb::{ConfChange, Entry, EntryType, Message, MessageType, Snapshot};
use raft_interface::{Bytes, ELECTION_TICKS, HEARTBEAT_TICKS, Host, Node, Stored, Write};
use test_design_raft::disk::position;

use crate::adapter::{Pending, Pipeline, Store, send};

/// Starts a node of the `raft` crate.
pub fn start(id: u64, stored: Stored, host: &mut dyn Host) -> Box<dyn Node> {
    start_with(false, id, stored, host)
}

/// Starts a node that uses pre-vote or not. Either kind responds to pre-vote requests.
pub fn start_with(pre_vote: bool, id: u64, stored: Stored, host: &mut dyn Host) -> Box<dyn Node> {
    let config = Config {
        id,
        election_tick: ELECTION_TICKS as usize,
        heartbeat_tick: HEARTBEAT_TICKS as usize,
        applied: position(&stored.snapshot).0,
        max_size_per_msg: 1 << 20,
        check_quorum: true,
        pre_vote,
        ..Config::default()
    };
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let raw = RawNode::new(&config, Store::new(stored), &logger).expect("the crate restarts from what it has written");
    let mut node = Adapter { raw, pipeline: Pipeline::default(), timeout: None, forwarded_reads: BTreeSet::new() };
    node.work(host);
    Box::new(node)
}

fn to_crate<T: prost_011::Message + Default>(value: &impl prost::Message) -> T {
    T::decode(&value.encode_to_vec()[..]).expect("both sides have the same protobuf schema")
}

fn from_crate<T: prost::Message + Default>(value: &impl prost_011::Message) -> T {
    T::decode(&value.encode_to_vec()[..]).expect("both sides have the same protobuf schema")
}

struct Adapter {
    raw: RawNode<Store>,
    pipeline: Pipeline,
    /// The term for which the election timeout was drawn, and the timeout.
    timeout: Option<(u64, usize)>,
    forwarded_reads: BTreeSet<Bytes>,
}

impl Adapter {
    fn leads(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    fn work(&mut self, host: &mut dyn Host) {
        loop {
            if let Some(Pending { number, snapshot, messages, .. }) = self.pipeline.pop_durable() {
                self.raw.on_persist_ready(number);
                snapshot.into_iter().for_each(|index| self.raw.advance_apply_to(index));
                self.send(host, messages);
            } else if self.raw.has_ready() {
                self.take_ready(host);
            } else {
                return;
            }
        }
    }

    fn take_ready(&mut self, host: &mut dyn Host) {
        let mut ready = self.raw.ready();
        let snapshot: Option<Snapshot> = (!ready.snapshot().is_empty()).then(|| from_crate(ready.snapshot()));
        let pending = Pending {
            number: ready.number(),
            is_syncing: ready.must_sync(),
            snapshot: snapshot.as_ref().map(|snapshot| position(snapshot).0),
            messages: ready.persisted_messages().iter().map(from_crate).collect(),
        };
        let entries = ready.entries().iter().map(from_crate).collect();
        let store = self.raw.mut_store();
        store.write(host, Write { hard_state: ready.hs().map(from_crate), snapshot: snapshot.clone(), entries });
        snapshot.into_iter().for_each(|snapshot| store.restore(host, snapshot));
        self.pipeline.push(host, pending);
        ready.take_read_states().into_iter().for_each(|read| host.read_ready(read.request_ctx.into(), read.index));
        let (messages, committed) = (ready.messages().iter().map(from_crate).collect(), ready.take_committed_entries());
        self.raw.advance_append_async(ready);
        self.send(host, messages);
        committed.iter().for_each(|entry| self.apply(host, from_crate(entry)));
    }

    fn apply(&mut self, host: &mut dyn Host, entry: Entry) {
        self.raw.mut_store().apply(host, entry.clone());
        if entry.entry_type() == EntryType::EntryConfChange {
            let change: raft::eraftpb::ConfChange =
                prost_011::Message::decode(entry.data).expect("a committed conf change decodes");
            self.raw.apply_conf_change(&change).expect("a committed conf change is valid");
            if self.leads() && !self.raw.raft.promotable() {
                let term = self.raw.raft.term;
                self.raw.raft.become_follower(term, INVALID_ID);
            }
        }
        self.raw.advance_apply_to(entry.index);
    }

    fn send(&mut self, host: &mut dyn Host, messages: Vec<Message>) {
        for receiver in send(host, messages) {
            self.raw.report_snapshot(receiver, SnapshotStatus::Finish);
        }
    }

    fn proposed(&mut self, host: &mut dyn Host) -> u64 {
        let index = self.raw.raft.raft_log.last_index();
        self.work(host);
        index
    }
}

impl Node for Adapter {
    fn tick(&mut self, host: &mut dyn Host) {
        if self.pipeline.has_snapshot() {
            return;
        }
        let term = self.raw.raft.term;
        let drawn = self.timeout.filter(|&(drawn_in, _)| drawn_in == term);
        let (_, timeout) = drawn.unwrap_or_else(|| (term, (ELECTION_TICKS + host.random(ELECTION_TICKS)) as usize));
        self.timeout = Some((term, timeout));
        self.raw.raft.set_randomized_election_timeout(timeout);
        self.raw.tick();
        self.work(host);
    }

    fn receive(&mut self, host: &mut dyn Host, message: Message) {
        let is_dropped = match message.msg_type() {
            MessageType::MsgTimeoutNow => self.pipeline.has_snapshot(),
            MessageType::MsgReadIndex if message.term <= self.raw.raft.term => {
                !self.leads() || !self.forwarded_reads.insert(message.entries[0].data.clone())
            }
            _ => false,
        };
        if is_dropped {
            return;
        }
        match self.raw.step(to_crate(&message)) {
            Ok(()) | Err(raft::Error::StepPeerNotFound) => self.work(host),
            Err(error) => panic!("the raft crate cannot use a message: {error}"),
        }
    }

    fn synced(&mut self, host: &mut dyn Host, token: u64) {
        self.pipeline.synced(token);
        self.work(host);
    }

    fn propose(&mut self, host: &mut dyn Host, data: Bytes) -> Option<u64> {
        (self.leads() && self.raw.propose(Vec::new(), data.to_vec()).is_ok()).then(|| self.proposed(host))
    }

    fn compact(&mut self, host: &mut dyn Host) {
        self.raw.mut_store().compact(host);
    }

    fn transfer_leader(&mut self, host: &mut dyn Host, target: u64) {
        if self.leads() {
            self.raw.transfer_leader(target);
            self.work(host);
        }
    }

    fn propose_conf_change(&mut self, host: &mut dyn Host, change: ConfChange) -> Option<u64> {
        // The crate would replace a conf change that comes too early with an empty entry.
        let may_propose = self.leads() && !self.raw.raft.has_pending_conf();
        let change: raft::eraftpb::ConfChange = to_crate(&change);
        (may_propose && self.raw.propose_conf_change(Vec::new(), change).is_ok()).then(|| self.proposed(host))
    }

    fn read(&mut self, host: &mut dyn Host, context: Bytes) {
        self.raw.read_index(context.to_vec());
        self.work(host);
    }
}

impl Storage for Store {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(to_crate(&self.hard_state()), to_crate(&self.conf_state())))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<raft::eraftpb::Entry>> {
        let mut entries = self.entries(low, high).ok_or(StorageError::Compacted)?.map(to_crate).collect();
        raft::util::limit_size(&mut entries, max_size.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        let is_compacted = index < self.log.snapshot_index();
        Ok(self.log.term_at(index).ok_or(if is_compacted {
            StorageError::Compacted
        } else {
            StorageError::Unavailable
        })?)
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.log.snapshot_index() + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.log.last_index())
    }

    fn snapshot(&self, _request_index: u64, _to: u64) -> raft::Result<raft::eraftpb::Snapshot> {
        Ok(to_crate(&self.snapshot))
    }
}
