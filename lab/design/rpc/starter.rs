//! Your client and server. Start with `docs/lab/design/rpc.md`, and add modules and types as you see fit.

use rpc_interface::{Client, Disk, Server};

/// Creates a client.
pub fn start_client() -> Box<dyn Client> {
    todo!("milestone 1: return your implementation of `Client`")
}

/// Starts or restarts the server from the contents of its disk, which you can ignore until milestone 3.
pub fn start_server(_disk: Disk) -> Box<dyn Server> {
    todo!("milestone 1: return your implementation of `Server`")
}
