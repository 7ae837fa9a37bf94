//! What a store says about itself on its status port.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::Cluster;
use crate::wait::wait_until;

/// Looks at the stores' status pages in a row that take longer than two ticks.
const SAME_LOOKS: u32 = 6;

/// Raft positions of one region on one store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Position {
    pub term: u64,
    pub commit: u64,
    pub applied: u64,
}

/// GET `path` from a local HTTP server; the status line and the body.
pub async fn http_response(addr: &str, path: &str) -> Result<(String, String), String> {
    let mut stream = TcpStream::connect(addr).await.map_err(|error| format!("connect to {addr}: {error}"))?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {addr}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.map_err(|error| error.to_string())?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.map_err(|error| error.to_string())?;
    let answer = String::from_utf8_lossy(&answer).into_owned();
    let (head, body) = answer.split_once("\r\n\r\n").ok_or("an answer without a blank line")?;
    Ok((head.lines().next().unwrap_or_default().to_owned(), body.to_owned()))
}

/// GET `path` from a local HTTP server; the body as text when the answer is 200.
pub async fn http_get(addr: &str, path: &str) -> Result<String, String> {
    let (status, body) = http_response(addr, path).await?;
    if status.split_whitespace().nth(1) == Some("200") { Ok(body) } else { Err(format!("{path}: {status}")) }
}

/// The raft positions of every region on the store with this status port.
pub async fn positions(status_addr: &str) -> Result<BTreeMap<u64, Position>, String> {
    let body = http_get(status_addr, "/status").await?;
    let status: Value = serde_json::from_str(&body).map_err(|error| format!("{error} in {body}"))?;
    let regions = status["regions"].as_array().ok_or_else(|| format!("no regions in {body}"))?;
    let number = |region: &Value, name: &str| {
        region[name].as_u64().ok_or_else(|| format!("a region without a number `{name}` in {body}"))
    };
    let mut positions = BTreeMap::new();
    for region in regions {
        let position = Position {
            term: number(region, "term")?,
            commit: number(region, "commit")?,
            applied: number(region, "applied")?,
        };
        positions.insert(number(region, "id")?, position);
    }
    Ok(positions)
}

impl Cluster {
    /// A figure of a store, by its name and labels as `/metrics` has them; `None` if there is none yet.
    pub async fn metric(&self, store: usize, name: &str) -> Option<f64> {
        let text = http_get(self.status_addr(store), "/metrics").await.expect("the metrics of a store");
        text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }

    /// One of the counters that every store has from its start, such as `raftstore_peers_woken`.
    pub async fn counter(&self, store: usize, name: &str) -> u64 {
        let count = self.metric(store, &format!("tinykv_{name}_total")).await;
        count.unwrap_or_else(|| panic!("store {store} has no counter {name}")) as u64
    }

    /// Waits until every store has applied the same index of every region and nothing is left to apply.
    ///
    /// Callers stop all writers first, or this may never come true.
    pub async fn wait_equal_applied(&self, bound: Duration) {
        let addresses: Vec<&str> = (0..self.store_count()).map(|number| self.status_addr(number)).collect();
        // A status is as old as the last tick, and the last entries may be younger. So it has to be the same in some looks in a row.
        let steady = Mutex::new((Vec::new(), 0));
        wait_until("all stores to have applied the same entries", bound, || {
            let (addresses, steady) = (addresses.clone(), &steady);
            async move {
                let mut all = Vec::new();
                for address in addresses {
                    let positions = positions(address).await?;
                    if positions.is_empty() || positions.values().any(|at| at.applied != at.commit) {
                        return Err(format!("{address} is still applying: {positions:?}"));
                    }
                    all.push(positions);
                }
                if all.windows(2).any(|pair| pair[0] != pair[1]) {
                    return Err(format!("positions differ: {all:?}"));
                }
                let mut steady = steady.lock().expect("nobody panics here");
                let looks = if steady.0 == all { steady.1 + 1 } else { 0 };
                *steady = (all, looks);
                if looks >= SAME_LOOKS { Ok(()) } else { Err(format!("positions have just changed: {steady:?}")) }
            }
        })
        .await;
    }
}
