//! The interface of your client and server. `docs/lab/design/rpc-spec.md` specifies the behaviour.
//!
//! You implement [`Client`] and [`Server`]. The tests implement their hosts, and call one method at a time.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// What an application asks of the store. A `match` needs a last arm `_ => unreachable!()`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command {
    /// Returns the key's value, or `None` if the key is absent.
    Get { key: String },
    /// Sets the key's value. Returns `None`.
    Put { key: String, value: String },
    /// Makes the key absent. Returns `None`.
    Delete { key: String },
    /// Sets the value if the key holds `expected` (`None`: is absent). Either way, returns what it held before.
    CompareAndSwap { key: String, expected: Option<String>, value: String },
}

/// The server's disk: the contents of each record, by name. You choose both. A new disk is empty.
pub type Disk = BTreeMap<String, String>;

/// Creates a client.
pub type StartClient = fn() -> Box<dyn Client>;

/// Starts or restarts the server from the contents of its disk.
pub type StartServer = fn(disk: Disk) -> Box<dyn Server>;

/// The library through which one application uses the store.
pub trait Client {
    /// The application submits a command. Its previous one has completed.
    fn submit(&mut self, host: &mut dyn ClientHost, command: Command);

    /// A message from the server has arrived.
    fn receive(&mut self, host: &mut dyn ClientHost, message: String);

    /// 10 ms have passed. In milestone 1 there is nothing to do.
    fn tick(&mut self, host: &mut dyn ClientHost);
}

/// Everything that a client can do to its surroundings.
pub trait ClientHost {
    /// Sends a message to the server. The network may lose, delay, duplicate or reorder it.
    fn send(&mut self, message: String);

    /// Gives the application the result of its command.
    fn complete(&mut self, result: Option<String>);
}

/// The key-value store.
pub trait Server {
    /// A message from the client with this id has arrived.
    fn receive(&mut self, host: &mut dyn ServerHost, client: u32, message: String);
}

/// Everything that the server can do to its surroundings. It can crash before or after any of these calls.
pub trait ServerHost {
    /// Sends a message to a client, over the same network.
    fn send(&mut self, client: u32, message: String);

    /// Sets the records with these names, in order; `None` deletes one. The write is atomic, and durable on return.
    fn write(&mut self, records: Vec<(String, Option<String>)>);
}
