//! A program's client and server, behind the interface of the RPC project.

use rpc_interface::{Client, ClientHost, Command, Disk, Server, ServerHost};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::call::{Effect, no_host_calls};
use crate::session::Remote;

#[derive(Serialize)]
#[serde(tag = "op", rename_all = "snake_case")]
enum ClientCall {
    StartClient,
    Submit { command: Value },
    Tick,
    Receive { message: String },
}

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
enum ClientLine {
    Send { message: String },
    Complete { result: Option<String> },
    Return { value: Option<u64> },
}

#[derive(Serialize)]
#[serde(tag = "op", rename_all = "snake_case")]
enum ServerCall {
    StartServer { disk: Disk },
    Receive { client: u32, message: String },
}

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
enum ServerLine {
    Send { client: u32, message: String },
    Write { records: Vec<(String, Option<String>)> },
    Return { value: Option<u64> },
}

/// Creates a client in the supervised program.
pub fn start_client() -> Box<dyn Client> {
    let client = Remote::new("a client".to_owned(), false);
    client.call(&ClientCall::StartClient, no_host_calls);
    Box::new(client)
}

/// Starts the server in the supervised program.
pub fn start_server(disk: Disk) -> Box<dyn Server> {
    let server = Remote::new("the server".to_owned(), true);
    server.call(&ServerCall::StartServer { disk }, no_host_calls);
    Box::new(server)
}

fn call_client(client: &Remote, host: &mut dyn ClientHost, call: &ClientCall) {
    client.call(call, |line| {
        match line {
            ClientLine::Send { message } => host.send(message),
            ClientLine::Complete { result } => host.complete(result),
            ClientLine::Return { value } => return Effect::Return(value),
        }
        Effect::Done
    });
}

impl Client for Remote {
    fn submit(&mut self, host: &mut dyn ClientHost, command: Command) {
        let command = match command {
            Command::Get { key } => json!({"kind": "get", "key": key}),
            Command::Put { key, value } => json!({"kind": "put", "key": key, "value": value}),
            Command::Delete { key } => json!({"kind": "delete", "key": key}),
            Command::CompareAndSwap { key, expected, value } => {
                json!({"kind": "compare_and_swap", "key": key, "expected": expected, "value": value})
            }
            other => unreachable!("the protocol has no form for {other:?}"),
        };
        call_client(self, host, &ClientCall::Submit { command });
    }

    fn receive(&mut self, host: &mut dyn ClientHost, message: String) {
        call_client(self, host, &ClientCall::Receive { message });
    }

    fn tick(&mut self, host: &mut dyn ClientHost) {
        call_client(self, host, &ClientCall::Tick);
    }
}

impl Server for Remote {
    fn receive(&mut self, host: &mut dyn ServerHost, client: u32, message: String) {
        self.call(&ServerCall::Receive { client, message }, |line| {
            match line {
                ServerLine::Send { client, message } => host.send(client, message),
                ServerLine::Write { records } => host.write(records),
                ServerLine::Return { value } => return Effect::Return(value),
            }
            Effect::Done
        });
    }
}
