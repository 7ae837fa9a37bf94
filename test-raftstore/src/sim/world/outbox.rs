//! The transport of a store: it collects what is sent, and looks whether it may leave.

use std::sync::{Arc, Mutex};

use proto::raft_serverpb::RaftMessage;
use raftstore::{Engines, Transport};

use super::lock;
use crate::sim::checks::durability::check_promise;
use crate::sim::disk::SimDisk;
use crate::sim::store::durable::Durable;

/// Collects what a store sends, for the driver to hand to the network.
#[derive(Clone, Default)]
pub struct Outbox {
    sent: Arc<Mutex<Sent>>,
    /// The store and its disks.
    disks: Option<(u64, Engines<SimDisk>)>,
}

#[derive(Default)]
struct Sent {
    messages: Vec<RaftMessage>,
    broken: Option<String>,
}

impl Outbox {
    /// Takes what was sent since the last call.
    pub fn take(&self) -> Vec<RaftMessage> {
        std::mem::take(&mut lock(&self.sent).messages)
    }

    /// The first message that has broken R-PROMISE.
    pub fn broken(&self) -> Option<String> {
        lock(&self.sent).broken.clone()
    }

    /// That of a store with these disks.
    pub fn of(store: u64, engines: Engines<SimDisk>) -> Self {
        Self { sent: Arc::default(), disks: Some((store, engines)) }
    }
}

impl Transport for Outbox {
    fn send(&mut self, message: RaftMessage) {
        let checked =
            self.disks.as_ref().map(|(store, engines)| check_promise(Durable { store: *store, engines }, &message));
        let mut sent = lock(&self.sent);
        sent.broken = sent.broken.take().or(checked.and_then(Result::err));
        sent.messages.push(message);
    }

    fn flush(&mut self) {}
}
