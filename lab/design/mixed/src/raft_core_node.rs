//! raft-core behind the interface of the Raft design project.

use raft_core::{Config, Error, RaftState, RawNode, Result, Storage};
use raft_interface::eraftpb::{ConfChange, Entry, Message, Snapshot};
use raft_interface::{Bytes, ELECTION_TICKS, HEARTBEAT_TICKS, Host, Node, Stored, Write};
use test_design_raft::disk::position;

use crate::adapter::{Pending, Pipeline, Store, send};

/// Starts a node of raft-core.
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
        check_quorum: true,
        pre_vote,
        seed: host.random(u64::MAX),
        ..Config::default()
    };
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let raw = RawNode::new(&config, Store::new(stored), &logger).expect("raft-core restarts from what it has written");
    let mut node = Adapter { raw, pipeline: Pipeline::default() };
    node.work(host);
    Box::new(node)
}

struct Adapter {
    raw: RawNode<Store>,
    pipeline: Pipeline,
}

impl Adapter {
    fn work(&mut self, host: &mut dyn Host) {
        loop {
            if let Some(Pending { number, snapshot, messages, .. }) = self.pipeline.pop_durable() {
                self.raw.on_persisted(number);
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
        let ready = self.raw.ready();
        let snapshot = ready.snapshot.map(|snapshot| *snapshot);
        let pending = Pending {
            number: ready.number,
            is_syncing: ready.must_sync,
            snapshot: snapshot.as_ref().map(|snapshot| position(snapshot).0),
            messages: ready.persisted_messages,
        };
        let store = self.raw.mut_store();
        store.write(host, Write { hard_state: ready.hard_state, snapshot: snapshot.clone(), entries: ready.entries });
        snapshot.into_iter().for_each(|snapshot| store.restore(host, snapshot));
        self.pipeline.push(host, pending);
        self.send(host, ready.messages);
        for entry in ready.committed_entries {
            self.raw.mut_store().apply(host, entry.clone());
            if raft_core::is_conf_change(&entry) {
                let change = raft_core::decode_conf_change(&entry).expect("a committed conf change decodes");
                self.raw.apply_conf_change(change).expect("a committed conf change is valid");
            }
            self.raw.advance_apply_to(entry.index);
        }
        ready.read_states.into_iter().for_each(|read| host.read_ready(read.request_ctx, read.index));
    }

    fn send(&mut self, host: &mut dyn Host, messages: Vec<Message>) {
        send(host, messages).into_iter().for_each(|receiver| self.raw.report_snapshot(receiver, true));
    }
}

impl Node for Adapter {
    fn tick(&mut self, host: &mut dyn Host) {
        self.raw.tick();
        self.work(host);
    }

    fn receive(&mut self, host: &mut dyn Host, message: Message) {
        match self.raw.step(message) {
            Ok(()) | Err(Error::StepPeerNotFound(_)) => self.work(host),
            Err(error) => panic!("raft-core cannot use a message: {error}"),
        }
    }

    fn synced(&mut self, host: &mut dyn Host, token: u64) {
        self.pipeline.synced(token);
        self.work(host);
    }

    fn propose(&mut self, host: &mut dyn Host, data: Bytes) -> Option<u64> {
        let (index, _) = self.raw.propose(Bytes::new(), data).ok()?;
        self.work(host);
        Some(index)
    }

    fn compact(&mut self, host: &mut dyn Host) {
        self.raw.mut_store().compact(host);
    }

    fn transfer_leader(&mut self, host: &mut dyn Host, target: u64) {
        if self.raw.transfer_leader(target).is_ok() {
            self.work(host);
        }
    }

    fn propose_conf_change(&mut self, host: &mut dyn Host, change: ConfChange) -> Option<u64> {
        let (index, _) = self.raw.propose_conf_change(Bytes::new(), change).ok()?;
        self.work(host);
        Some(index)
    }

    fn read(&mut self, host: &mut dyn Host, context: Bytes) {
        if self.raw.forward_read(context).is_ok() {
            self.work(host);
        }
    }
}

impl Store {
    fn missing(&self, index: u64) -> Error {
        let (first, last) = (self.log.snapshot_index() + 1, self.log.last_index());
        if index < first { Error::Compacted { index, first } } else { Error::Unavailable { index, last } }
    }
}

impl Storage for Store {
    fn initial_state(&self) -> Result<RaftState> {
        Ok(RaftState { hard_state: self.hard_state(), conf_state: self.conf_state() })
    }

    fn entries(&self, low: u64, high: u64, max_size: u64) -> Result<Vec<Entry>> {
        let mut entries = Vec::from_iter(self.entries(low, high).ok_or_else(|| self.missing(low))?.cloned());
        entries.truncate(raft_core::limit_size(entries.iter(), max_size));
        Ok(entries)
    }

    fn term(&self, index: u64) -> Result<u64> {
        self.log.term_at(index).ok_or_else(|| self.missing(index))
    }

    fn first_index(&self) -> Result<u64> {
        Ok(self.log.snapshot_index() + 1)
    }

    fn last_index(&self) -> Result<u64> {
        Ok(self.log.last_index())
    }

    fn snapshot(&self, _request_index: u64, _to: u64) -> Result<Snapshot> {
        Ok(self.snapshot.clone())
    }
}
