//! The network between the stores. It delivers messages and snapshots in order, unless the test drops them.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use proto::{eraftpb::MessageType, raft_serverpb::RaftMessage};
use raftstore::{
    Result, Transport,
    snapshot::{ReceivedSnapshot, SnapshotDir, SnapshotId},
};

use super::Cluster;

/// Messages on their way, shared by all stores.
#[derive(Clone, Default)]
pub struct Network {
    queue: Arc<Mutex<VecDeque<RaftMessage>>>,
}

impl Transport for Network {
    fn send(&mut self, message: RaftMessage) {
        self.queue.lock().unwrap().push_back(message);
    }

    fn flush(&mut self) {}
}

impl Cluster {
    /// From now on, drops every message of this type, and no other.
    pub fn lose(&mut self, kind: MessageType) {
        self.lost = Box::new(move |message| message.message.as_ref().is_some_and(|inner| inner.msg_type() == kind));
    }

    /// Carries a snapshot to another store.
    pub fn carry(&self, message: &RaftMessage, from: u64, to: u64) -> Result<ReceivedSnapshot> {
        let snapshot = message.message.as_ref().unwrap().snapshot.as_ref().unwrap();
        let mut source = self.snapshots(from).source(SnapshotId::of(message.region_id, snapshot))?;
        let mut sink = self.snapshots(to).receive(message.clone())?;
        while let Some(chunk) = source.next_chunk(100)? {
            sink.write(&chunk)?;
        }
        sink.finish()
    }

    pub(super) fn deliver(&mut self) -> bool {
        let messages = std::mem::take(&mut *self.network.queue.lock().unwrap());
        let busy = !messages.is_empty();
        for message in messages {
            let (from, to) = (message.from_peer.unwrap().store_id, message.to_peer.unwrap().store_id);
            let lost = (self.lost)(&message);
            let reachable = !self.isolated.contains(&from) && !self.isolated.contains(&to) && !lost;
            if let Some(inner) = message.message.as_ref().filter(|inner| inner.snapshot.is_some()) {
                if std::mem::take(&mut self.damage) {
                    let dir = &self.store(from).dir;
                    let file = dir.list().unwrap().into_iter().find(|name| name.starts_with("gen_")).unwrap();
                    dir.damage(&file, 20).unwrap();
                }
                let (to_peer, up) = (inner.to, self.stores[to as usize - 1].parts.is_some());
                let carried = (reachable && up).then(|| self.carry(&message, from, to));
                if let Some(parts) = &self.store(from).parts {
                    parts.router.snapshot_status(message.region_id, to_peer, matches!(carried, Some(Ok(_))));
                }
                match carried {
                    Some(Ok(received)) => {
                        self.stores[to as usize - 1].parts.as_ref().unwrap().router.snapshot(received)
                    }
                    Some(Err(error)) => self.not_taken = Some((to, error)),
                    None => {}
                }
                continue;
            }
            if !reachable {
                continue;
            }
            if let Some(parts) = &self.store(to).parts {
                parts.router.raft_message(message);
            }
        }
        busy
    }
}
