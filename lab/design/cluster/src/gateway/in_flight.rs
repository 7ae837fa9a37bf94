//! What the links know about requests without a response.
//!
//! Invariant: a write stays listed for as long as a running node might still propose it.

use std::collections::BTreeMap;
use std::sync::Mutex;

use bytes::Bytes;
use design_stack::Event;
use store_interface::{Command, Input, Refusal, Request};
use tokio::sync::Notify;

use crate::member::Member;
use crate::net::link::Observer;
use crate::net::wire::Payload;

#[derive(Default)]
pub struct InFlight {
    /// By request id: the receiver and the key.
    writes: Mutex<BTreeMap<u64, (Member, Bytes)>>,
    refusals: Mutex<Vec<Event>>,
    has_refusals: Notify,
}

impl InFlight {
    pub fn sent(&self, to: Member, input: &Input) {
        if let Input::Request(Request { id, command, .. }) = input
            && let Command::Put { key, .. } | Command::Delete { key } | Command::CompareAndSwap { key, .. } = command
        {
            self.writes.lock().unwrap().insert(*id, (to, key.clone()));
        }
    }

    pub fn received(&self, event: &Event) {
        if let Event::Response { request_id, .. } = event {
            self.writes.lock().unwrap().remove(request_id);
        }
    }

    /// Whether a running node might still propose a write of this raw key.
    pub fn has_write(&self, raw_key: &[u8]) -> bool {
        // A store's key is the raw key after a prefix. A false match only prevents a retry.
        self.writes.lock().unwrap().values().any(|(_, key)| key.ends_with(raw_key))
    }

    /// Waits for requests that never left, and refuses them in their stores' name, so that the gateway retries them.
    pub async fn refusals(&self) -> Vec<Event> {
        self.has_refusals.notified().await;
        std::mem::take(&mut self.refusals.lock().unwrap())
    }
}

impl Observer for InFlight {
    fn unsent(&self, payload: Payload) {
        if let Payload::Request(request) = payload {
            let refusal = Event::Response { request_id: request.id, response: Err(Refusal::NotLeader(None)) };
            self.refusals.lock().unwrap().push(refusal);
            self.has_refusals.notify_one();
        }
    }

    fn exited(&self, receiver: Member) {
        self.writes.lock().unwrap().retain(|_, (to, _)| *to != receiver);
    }
}
