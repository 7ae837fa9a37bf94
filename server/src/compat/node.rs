//! The released entry points that take a [`Config`], which lacks the newer keys.

use std::sync::Arc;

use client::{Endpoints, SchedulerClient};
use raftstore::Engines;
use slog::Logger;
use storage::Engine;

use crate::Result;
use crate::config::Config;
use crate::node::bootstrap::scheduler_error;
use crate::node::replicated::{self, EngineExtras, Membership, wait_for_scheduler};
use crate::node::{Node, Ports, standalone};

/// Runs a store until SIGTERM or SIGINT.
///
/// # Errors
/// The store cannot start, or fails while it runs.
#[cfg(feature = "rocksdb")]
#[deprecated(note = "use `run_with`")]
pub fn run(config: &Config, standalone: bool) -> Result<()> {
    crate::process::run_with(&config.clone().into(), standalone)
}

/// Starts a standalone store over RocksDB.
///
/// # Errors
/// Those of [`crate::node::start_standalone`].
#[cfg(feature = "rocksdb")]
#[deprecated(note = "use `start_standalone`")]
pub async fn open_standalone(config: &Config, log: &Logger) -> Result<Node> {
    crate::node::start_standalone(&config.clone().into(), log).await
}

/// Starts a replicated store over RocksDB.
///
/// # Errors
/// Those of [`crate::node::start_replicated`].
#[cfg(feature = "rocksdb")]
#[deprecated(note = "use `start_replicated`")]
pub async fn open_replicated(config: &Config, log: &Logger) -> Result<Node> {
    crate::node::start_replicated(&config.clone().into(), log).await
}

/// Serves `engine` on `ports`.
///
/// # Errors
/// Those of [`standalone::start`].
#[deprecated(note = "use `standalone::start`")]
pub async fn serve_standalone<E: Engine>(
    ports: Ports,
    engine: E,
    config: &Config,
    log: &Logger,
    at_end: impl FnOnce() -> Result<()> + Send + 'static,
) -> Result<Node> {
    standalone::start(ports, engine, &config.clone().into(), log, at_end).await
}

/// Joins the cluster and serves `engines` on `ports`.
///
/// # Errors
/// Those of [`replicated::start`].
#[deprecated(note = "use `replicated::start`")]
pub async fn serve_replicated<E: Engine>(
    ports: Ports,
    engines: Engines<E>,
    membership: Membership,
    extras: Vec<(&'static str, Arc<dyn EngineExtras>)>,
    config: &Config,
    log: &Logger,
    at_end: impl FnOnce() -> Result<()> + Send + 'static,
) -> Result<Node> {
    replicated::start(ports, engines, membership, extras, &config.clone().into(), log, at_end).await
}

/// Connects to the scheduler that `config` names, and waits for it as long as it takes.
///
/// # Errors
/// The certificates are invalid, or something other than a scheduler responds at the address.
#[deprecated(note = "use `client::SchedulerClient::connect_within`")]
pub async fn connect(config: &Config, log: &Logger) -> Result<SchedulerClient> {
    let security = security::Security::open(&config.security, log)?;
    wait_for_scheduler(Endpoints::new(config.scheduler.endpoints.clone(), security), log).await.map_err(scheduler_error)
}
