//! Reserves TCP ports against other `tinykv up` processes.
//!
//! A reservation is a UDP socket with the same number: the kernel grants it to one process, frees it however that
//! process ends, and still lets a member listen. Invariant: a port stays reserved before its member has started, and
//! while it is down.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};

/// The ports that this process has reserved.
#[derive(Default)]
pub struct Reservations(BTreeMap<u16, UdpSocket>);

impl Reservations {
    /// Returns whether the port is now reserved for this process.
    pub fn reserve(&mut self, port: u16) -> bool {
        let Entry::Vacant(entry) = self.0.entry(port) else { return true };
        // Reserve first: the probe would make another cluster's member fail to listen.
        let Ok(socket) = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)) else { return false };
        let is_free = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        if is_free {
            entry.insert(socket);
        }
        is_free
    }
}

pub fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}
