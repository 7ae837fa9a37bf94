//! The server. Invariant: a command's effect and its response reach the disk in one write, before the response is sent.

use std::collections::BTreeMap;

use rpc_interface::{Command, Disk, Server, ServerHost};

use crate::{Request, Response, decode, encode};

const DATA_PREFIX: &str = "data/";
const SESSION_PREFIX: &str = "session/";

type Records = Vec<(String, Option<String>)>;

#[derive(Default)]
pub struct Store {
    data: BTreeMap<String, String>,
    /// Each client's last response. A client has one command at a time, so it needs no earlier one.
    sessions: BTreeMap<u32, Response>,
}

impl Store {
    pub fn recover(disk: Disk) -> Self {
        let mut store = Self::default();
        for (name, contents) in disk {
            if let Some(key) = name.strip_prefix(DATA_PREFIX) {
                store.data.insert(key.to_owned(), contents);
            } else if let Some(client) = name.strip_prefix(SESSION_PREFIX) {
                store.sessions.insert(decode(client), decode(&contents));
            }
        }
        store
    }

    /// Returns the command's result, and the records that make its effect durable.
    fn execute(&mut self, command: Command) -> (Option<String>, Records) {
        match command {
            Command::Get { key } => (self.data.get(&key).cloned(), Vec::new()),
            Command::Put { key, value } => (None, self.set(key, Some(value))),
            Command::Delete { key } => (None, self.set(key, None)),
            Command::CompareAndSwap { key, expected, value } => {
                let previous = self.data.get(&key).cloned();
                let records = if previous == expected { self.set(key, Some(value)) } else { Vec::new() };
                (previous, records)
            }
            _ => unreachable!("the specification has no other command"),
        }
    }

    fn set(&mut self, key: String, value: Option<String>) -> Records {
        let records = vec![(format!("{DATA_PREFIX}{key}"), value.clone())];
        match value {
            Some(value) => self.data.insert(key, value),
            None => self.data.remove(&key),
        };
        records
    }
}

impl Server for Store {
    fn receive(&mut self, host: &mut dyn ServerHost, client: u32, message: String) {
        let Request { sequence, command } = decode(&message);
        if let Some(last) = self.sessions.get(&client).filter(|last| sequence <= last.sequence) {
            host.send(client, encode(last));
            return;
        }
        let (result, mut records) = self.execute(command);
        let response = Response { sequence, result };
        records.push((format!("{SESSION_PREFIX}{client}"), Some(encode(&response))));
        host.write(records);
        host.send(client, encode(&response));
        self.sessions.insert(client, response);
    }
}
