//! Closes stalled connections when the request or response quota is scarce. Each may hold half of what the others have
//! left, so a few of them would starve every other client for as long as they respond to pings.
//!
//! Owner: one task of the store, which samples the quotas and the sockets. Invariant: a connection is closed only if it
//! has unsent responses or an unfinished upload, and not because its writes wait for the store.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use listener::Connections;
use prometheus::IntCounter;

use super::answers::AnswerMemory;
use super::requests::RequestMemory;

const TICK: Duration = Duration::from_secs(1);
/// Counted in ticks, so that a pause of this process is not held against a client.
const STALL_TICKS: u32 = 5;
/// Fewer bytes may be only pings. The slowest supported link carries this much in one tick.
const MIN_PROGRESS: u64 = 8 << 10;
const REASON: &str = "the client has stopped reading or sending, and others need its memory";

/// The connections whose memory waits for their clients.
pub(crate) struct Stalls {
    requests: Arc<RequestMemory>,
    responses: Arc<AnswerMemory>,
    waiting: BTreeMap<SocketAddr, Progress>,
}

/// A connection when it last made progress.
#[derive(Clone, Copy)]
struct Progress {
    transferred: u64,
    /// Grows while a scan runs.
    response_bytes: usize,
    ticks_ago: u32,
}

impl Stalls {
    pub(crate) fn new(requests: Arc<RequestMemory>, responses: Arc<AnswerMemory>) -> Self {
        Self { requests, responses, waiting: BTreeMap::new() }
    }

    /// Watches `connections`. `closed` also counts those that the listener closes by itself.
    pub(crate) async fn run(mut self, connections: Connections, closed: IntCounter) -> Infallible {
        loop {
            tokio::time::sleep(TICK).await;
            self.tick(connections.traffic()).into_iter().for_each(|from| connections.close(from, REASON));
            closed.inc_by(connections.closed().saturating_sub(closed.get()));
        }
    }

    /// Returns the connections to close: the largest stalled ones, until a quarter of each quota is free.
    fn tick(&mut self, traffic: Vec<(SocketAddr, u64, u64)>) -> Vec<SocketAddr> {
        let before = std::mem::take(&mut self.waiting);
        for (from, received, sent) in traffic {
            let response_bytes = self.responses.shares.held(Some(from));
            let transferred = match self.requests.awaits_upload(Some(from)) {
                true => sent + received,
                false if response_bytes > 0 => sent,
                false => continue,
            };
            let progress = match before.get(&from) {
                Some(last)
                    if last.response_bytes == response_bytes
                        && last.transferred.abs_diff(transferred) < MIN_PROGRESS =>
                {
                    Progress { ticks_ago: last.ticks_ago + 1, ..*last }
                }
                _ => Progress { transferred, response_bytes, ticks_ago: 0 },
            };
            self.waiting.insert(from, progress);
        }
        let mut to_close = Vec::new();
        for quota in [&self.requests.shares, &self.responses.shares] {
            let stalled = self.waiting.iter().filter(|(_, progress)| progress.ticks_ago >= STALL_TICKS);
            let mut stalled: Vec<_> = stalled.map(|(from, _)| (quota.held(Some(*from)), *from)).collect();
            stalled.sort_unstable();
            let mut excess = quota.excess();
            while excess > 0
                && let Some((held @ 1.., from)) = stalled.pop()
            {
                excess = excess.saturating_sub(held);
                to_close.push(from);
            }
        }
        to_close
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::Metrics;

    #[test]
    fn only_the_largest_stalled_connection_is_closed_and_only_when_memory_is_scarce() {
        let metrics = Metrics::new();
        let (requests, responses) = (RequestMemory::new(64, &metrics), AnswerMemory::new(64, &metrics));
        let mut stalls = Stalls::new(requests.clone(), responses.clone());
        let [slow, large, small] = [1, 2, 3].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let mut tick = |at: u64| stalls.tick(vec![(slow, 0, at * MIN_PROGRESS), (large, 0, at * 17), (small, 0, 0)]);
        let shares = [(slow, 32), (large, 16), (small, 8)];
        assert!(shares.iter().all(|(from, bytes)| requests.shares.take(Some(*from), *bytes)));
        assert!((0..10).all(|at| tick(at).is_empty()), "these requests wait for the store");
        for (from, bytes) in shares {
            requests.shares.give_back(Some(from), bytes);
            assert!(responses.shares.take(Some(from), bytes));
        }
        assert!((10..15).all(|at| tick(at).is_empty()));
        assert_eq!(tick(15), [large]);
        responses.shares.give_back(Some(large), 16);
        assert!(tick(16).is_empty());
    }
}
