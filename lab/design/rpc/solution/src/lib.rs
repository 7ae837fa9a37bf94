//! The reference solution: a client numbers its commands and retries, and the server remembers each client's last one.

mod client;
mod server;

use rpc_interface::{Client, Command, Disk, Server};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Creates a client.
pub fn start_client() -> Box<dyn Client> {
    Box::new(client::RetryingClient::default())
}

/// Starts or restarts the server from the contents of its disk.
pub fn start_server(disk: Disk) -> Box<dyn Server> {
    Box::new(server::Store::recover(disk))
}

#[derive(Serialize, Deserialize)]
struct Request {
    sequence: u64,
    command: Command,
}

#[derive(Serialize, Deserialize)]
struct Response {
    sequence: u64,
    result: Option<String>,
}

fn encode(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("strings and numbers can be serialised")
}

fn decode<T: DeserializeOwned>(text: &str) -> T {
    serde_json::from_str(text).expect("neither the network nor the disk corrupts data")
}
