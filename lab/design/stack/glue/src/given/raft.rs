//! `raft-core` as a node for the given store, whose voters never change. A student's store uses `raft-core` directly.

use bytes::Bytes;
use eraftpb::{ConfChange, Message};
use raft_core::{Config, MemStorage, RawNode, Ready};
use raft_interface::{Host, Node, Stored, Write};

const CONSISTENT: &str = "the given store keeps what raft-core writes";

struct CoreNode {
    raw: RawNode<MemStorage>,
    /// The Ready whose sync is in progress. The next one waits for it.
    syncing: Option<Ready>,
}

pub fn start(id: u64, stored: Stored, host: &mut dyn Host) -> Box<dyn Node> {
    let mut storage = MemStorage::new();
    storage.set_hard_state(stored.hard_state);
    storage.apply_snapshot(stored.snapshot).expect(CONSISTENT);
    storage.append(&stored.entries);
    let config = Config { id, seed: host.random(u64::MAX), pre_vote: true, check_quorum: true, ..Config::default() };
    let raw = RawNode::new(&config, storage, &slog::Logger::root(slog::Discard, slog::o!())).expect(CONSISTENT);
    Box::new(CoreNode { raw, syncing: None })
}

impl CoreNode {
    /// Gives an input to the node. The interface has no errors: an input that the node rejects has no effect.
    fn input<T>(
        &mut self,
        host: &mut dyn Host,
        input: impl FnOnce(&mut RawNode<MemStorage>) -> raft_core::Result<T>,
    ) -> Option<T> {
        let result = input(&mut self.raw).ok();
        self.take_ready(host);
        result
    }

    fn take_ready(&mut self, host: &mut dyn Host) {
        if self.syncing.is_some() || !self.raw.has_ready() {
            return;
        }
        let ready = self.raw.ready();
        let snapshot = ready.snapshot.as_deref().cloned();
        if let Some(snapshot) = &snapshot {
            self.raw.mut_store().apply_snapshot(snapshot.clone()).expect(CONSISTENT);
            host.restore(snapshot.clone());
        }
        self.raw.mut_store().append(&ready.entries);
        if ready.must_sync {
            host.write(Write {
                hard_state: Some(self.raw.raft.hard_state()),
                snapshot,
                entries: ready.entries.clone(),
            });
        }
        host.sync(ready.number);
        self.syncing = Some(ready);
    }
}

impl Node for CoreNode {
    fn tick(&mut self, host: &mut dyn Host) {
        self.input(host, |raw| Ok(raw.tick()));
    }

    fn receive(&mut self, host: &mut dyn Host, message: Message) {
        self.input(host, |raw| raw.step(message));
    }

    fn synced(&mut self, host: &mut dyn Host, _token: u64) {
        let mut ready = self.syncing.take().expect("a sync is in progress");
        for message in ready.messages.drain(..).chain(ready.persisted_messages.drain(..)) {
            if message.snapshot.is_some() {
                self.raw.report_snapshot(message.to, true);
            }
            host.send(message);
        }
        ready.committed_entries.iter().for_each(|entry| host.apply(entry.clone()));
        ready.read_states.drain(..).for_each(|read| host.read_ready(read.request_ctx, read.index));
        self.raw.advance(ready);
        self.take_ready(host);
    }

    fn propose(&mut self, host: &mut dyn Host, data: Bytes) -> Option<u64> {
        self.input(host, |raw| raw.propose(Bytes::new(), data)).map(|(index, _)| index)
    }

    /// The given store calls this only while no sync is in progress.
    fn compact(&mut self, host: &mut dyn Host) {
        let (index, snapshot) = (self.raw.raft.applied(), host.snapshot());
        self.raw.mut_store().create_snapshot(index, snapshot.data.clone()).expect(CONSISTENT);
        self.raw.mut_store().compact(index);
        host.write(Write { snapshot: Some(snapshot), ..Write::default() });
    }

    fn transfer_leader(&mut self, host: &mut dyn Host, target: u64) {
        self.input(host, |raw| raw.transfer_leader(target));
    }

    fn propose_conf_change(&mut self, _host: &mut dyn Host, _change: ConfChange) -> Option<u64> {
        None
    }

    fn read(&mut self, host: &mut dyn Host, context: Bytes) {
        self.input(host, |raw| raw.read_index(context));
    }
}
