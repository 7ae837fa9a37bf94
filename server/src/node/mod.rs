//! A running store: ports, engines, services, and how they start and stop together.
//!
//! Order of a start: take the ports (a busy one is the commonest mistake and costs nothing to find), lock the data folder, open
//! the engines, then serve. A store that has joined its cluster needs no scheduler for that. Order of a stop: let others lead,
//! refuse new requests, let running ones finish for a bounded time, stop raft, write the engines' memory out.

mod addresses;
pub(crate) mod bootstrap;
mod catch_up;
#[cfg(feature = "rocksdb")]
mod clearance;
mod cluster_time;
mod consistency;
mod deadlocks;
mod dispatch;
mod features;
mod forwarding;
mod garbage;
mod guard;
mod health;
mod inbox;
#[cfg(feature = "rocksdb")]
mod kept_engines;
mod known_schedulers;
mod load;
mod load_reports;
mod member_status;
#[cfg(feature = "rocksdb")]
mod open;
#[cfg(feature = "rocksdb")]
mod raft_log;
#[cfg(feature = "rocksdb")]
mod reclaimer;
mod regions;
mod registration;
#[cfg(feature = "rocksdb")]
pub mod repair;
pub mod replicated;
mod request_threads;
mod resolver;
mod rivals;
mod scheduler_link;
mod scheduler_pings;
mod servers;
pub mod standalone;
pub(crate) mod starts;
mod storage;
#[cfg(test)]
mod tests;

#[cfg(feature = "rocksdb")]
pub use open::{start_replicated, start_standalone};
pub use servers::Ports;
use servers::Servers;

use std::net::SocketAddr;

use tokio::task::JoinHandle;

use crate::Result;
#[cfg(not(without_compat))]
#[cfg(feature = "rocksdb")]
#[allow(deprecated)]
#[doc(no_inline)]
pub use crate::compat::node::{open_replicated, open_standalone};
use crate::stop::StopTrigger;

/// A store that has started.
pub struct Node {
    addr: SocketAddr,
    status_addr: Option<SocketAddr>,
    trigger: StopTrigger,
    task: JoinHandle<Result<()>>,
}

impl Node {
    /// Where gRPC is served. Differs from the configuration if that asked for port 0.
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Where the status port is, if it is on.
    pub fn status_addr(&self) -> Option<SocketAddr> {
        self.status_addr
    }

    /// Stops in order and waits for the end.
    ///
    /// # Errors
    /// What went wrong while the store ran or stopped.
    pub async fn stop(self) -> Result<()> {
        self.trigger.stop();
        self.finished().await
    }

    /// Waits until the store stops by itself, which only an error makes it do, or `signal` comes, and then stops it in order.
    ///
    /// # Errors
    /// As [`Node::stop`].
    pub async fn run_until(mut self, signal: impl Future<Output = ()>) -> Result<()> {
        tokio::select! {
            () = signal => self.stop().await,
            ended = &mut self.task => ended.unwrap_or_else(|e| Err(panicked(&e))),
        }
    }

    async fn finished(self) -> Result<()> {
        self.task.await.unwrap_or_else(|e| Err(panicked(&e)))
    }
}

fn panicked(error: &tokio::task::JoinError) -> crate::Error {
    crate::Error::Serve { server: "store", reason: format!("a task failed: {error}") }
}
