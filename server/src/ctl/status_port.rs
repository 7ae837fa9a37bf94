//! What a running store says on its status port.

use std::io::{ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use crate::status::{StatusPage, StatusReport};

const DEADLINE: Duration = Duration::from_secs(5);

pub(super) fn read_status(address: &str) -> std::io::Result<StatusReport> {
    read_status_page(address).map(|page| page.report)
}

/// Answers of this size need no HTTP library: version 1.0 has no pieces, and ends with the connection.
pub(super) fn read_status_page(address: &str) -> std::io::Result<StatusPage> {
    let address = address.to_socket_addrs()?.next().ok_or_else(|| std::io::Error::other("no such host"))?;
    let mut stream = TcpStream::connect_timeout(&address, DEADLINE)?;
    stream.set_read_timeout(Some(DEADLINE))?;
    write!(stream, "GET /status HTTP/1.0\r\nHost: {address}\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => std::io::Error::new(ErrorKind::TimedOut, "timed out waiting for a response"),
        _ => error,
    })?;
    let body = answer.split_once("\r\n\r\n").map_or("", |(_, body)| body);
    Ok(serde_json::from_str(body)?)
}
