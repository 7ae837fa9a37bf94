//! One call of a solution: its outputs in order, and the heap blocks that it keeps.

use design_harness::sim_kit::panics::capture;
use design_harness::{Broken, Checked};
use rpc_interface::{ClientHost, ServerHost};

#[derive(Clone)]
pub enum Output {
    Request(String),
    Complete(Option<String>),
    Response(u32, String),
    Write(Vec<(String, Option<String>)>),
}

#[derive(Default)]
pub struct Host(Vec<Output>);

impl ClientHost for Host {
    fn send(&mut self, message: String) {
        self.0.push(Output::Request(message));
    }

    fn complete(&mut self, result: Option<String>) {
        self.0.push(Output::Complete(result));
    }
}

impl ServerHost for Host {
    fn send(&mut self, client: u32, message: String) {
        self.0.push(Output::Response(client, message));
    }

    fn write(&mut self, records: Vec<(String, Option<String>)>) {
        self.0.push(Output::Write(records));
    }
}

/// Adds to `blocks` those that `call` allocates and does not free. So `call` must clone the inputs that it passes.
pub fn measure(blocks: &mut i64, call: impl FnOnce(&mut Host)) -> Checked<Vec<Output>> {
    let mut outputs = Ok(Vec::new());
    let allocations = allocation_counter::measure(|| {
        let mut host = Host::default();
        let outcome = capture(|| call(&mut host));
        allocation_counter::opt_out(|| outputs = outcome.map(|()| host.0.clone()));
    });
    *blocks += allocations.count_current;
    outputs.map_err(|message| Broken::contract("PANIC", message))
}
