//! A program's Raft node, behind the interface of the Raft project.

mod opaque;
mod wire;

use std::num::NonZeroU64;

use raft_interface::eraftpb::{ConfChange, Message};
use raft_interface::{Bytes, Host, Node, Stored};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use self::opaque::describe;
use self::wire::Base64;
use crate::call::Effect;
use crate::session::Remote;

#[derive(Serialize)]
#[serde(tag = "op", rename_all = "snake_case")]
enum Call {
    Start { id: u64, stored: wire::Disk },
    Tick,
    Receive { message: wire::Message },
    ReceiveOpaque { from: u64, body: Value },
    Synced { token: u64 },
    Propose { data: Base64 },
    Compact,
    TransferLeader { target: u64 },
    ProposeConfChange { change: wire::ConfChange },
    Read { context: Base64 },
}

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
enum Line {
    Send { message: wire::Message },
    SendOpaque { to: u64, body: Value },
    Write { write: wire::Disk },
    Sync { token: u64 },
    Apply { entry: wire::Entry },
    Snapshot {},
    Restore { snapshot: wire::Snapshot },
    ReadReady { context: Option<Base64>, index: u64 },
    Random { bound: NonZeroU64 },
    Return { value: Option<u64> },
}

/// Starts a node in the supervised program.
pub fn start(id: u64, stored: Stored, host: &mut dyn Host) -> Box<dyn Node> {
    let node = Remote::new(format!("node {id}"), true);
    call(&node, host, &Call::Start { id, stored: stored.into() });
    Box::new(node)
}

fn call(node: &Remote, host: &mut dyn Host, call: &Call) -> Option<u64> {
    node.call(call, |line| {
        match line {
            Line::Send { message } => host.send(message.into()),
            Line::SendOpaque { to, body } => host.send(opaque::wrap(to, &body)),
            Line::Write { write } => host.write(write.into()),
            Line::Sync { token } => host.sync(token),
            Line::Apply { entry } => host.apply(entry.into()),
            Line::Restore { snapshot } => host.restore(snapshot.into()),
            Line::ReadReady { context, index } => host.read_ready(context.unwrap_or_default().0, index),
            Line::Snapshot {} => return Effect::respond(wire::Snapshot::from(host.snapshot())),
            Line::Random { bound } => return Effect::respond(host.random(bound.get())),
            Line::Return { value } => return Effect::Return(value),
        }
        Effect::Done
    })
}

impl Node for Remote {
    fn tick(&mut self, host: &mut dyn Host) {
        call(self, host, &Call::Tick);
    }

    fn receive(&mut self, host: &mut dyn Host, message: Message) {
        match opaque::body(&message) {
            Some(body) => call(self, host, &Call::ReceiveOpaque { from: message.from, body }),
            None => call(self, host, &Call::Receive { message: message.into() }),
        };
    }

    fn synced(&mut self, host: &mut dyn Host, token: u64) {
        call(self, host, &Call::Synced { token });
    }

    fn propose(&mut self, host: &mut dyn Host, data: Bytes) -> Option<u64> {
        call(self, host, &Call::Propose { data: Base64(data) })
    }

    fn compact(&mut self, host: &mut dyn Host) {
        call(self, host, &Call::Compact);
    }

    fn transfer_leader(&mut self, host: &mut dyn Host, target: u64) {
        call(self, host, &Call::TransferLeader { target });
    }

    fn propose_conf_change(&mut self, host: &mut dyn Host, change: ConfChange) -> Option<u64> {
        call(self, host, &Call::ProposeConfChange { change: change.into() })
    }

    fn read(&mut self, host: &mut dyn Host, context: Bytes) {
        call(self, host, &Call::Read { context: Base64(context) });
    }
}
