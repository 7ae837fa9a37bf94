//! The client. Invariant: all requests for one command have the same sequence number, higher than any before.

use rpc_interface::{Client, ClientHost, Command};

use crate::{Request, Response, decode, encode};

const RETRY_TICKS: u64 = 10;

#[derive(Default)]
pub struct RetryingClient {
    sequence: u64,
    pending: Option<Command>,
    ticks_since_send: u64,
}

impl RetryingClient {
    fn send_pending(&mut self, host: &mut dyn ClientHost) {
        self.ticks_since_send = 0;
        if let Some(command) = self.pending.clone() {
            host.send(encode(&Request { sequence: self.sequence, command }));
        }
    }
}

impl Client for RetryingClient {
    fn submit(&mut self, host: &mut dyn ClientHost, command: Command) {
        self.sequence += 1;
        self.pending = Some(command);
        self.send_pending(host);
    }

    fn receive(&mut self, host: &mut dyn ClientHost, message: String) {
        let response: Response = decode(&message);
        if response.sequence == self.sequence && self.pending.take().is_some() {
            host.complete(response.result);
        }
    }

    fn tick(&mut self, host: &mut dyn ClientHost) {
        self.ticks_since_send += 1;
        if self.ticks_since_send >= RETRY_TICKS {
            self.send_pending(host);
        }
    }
}
