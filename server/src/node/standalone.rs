//! `--standalone`: one node, one engine, no replication.

use std::sync::Arc;

use slog::{Logger, info};
use storage::Engine;
use storage::raw::{Limits, WallClock};

use super::storage::NodeStorage;
use super::{Node, Ports, Servers};
use crate::clock::SystemClock;
#[cfg(not(without_compat))]
#[allow(deprecated)]
#[doc(no_inline)]
pub use crate::compat::node::serve_standalone as serve;
use crate::config::{Config, Settings};
use crate::disk_space::DiskSpace;
use crate::metrics::Metrics;
use crate::service::TikvService;
use crate::service::answers::AnswerMemory;
use crate::service::raft::NoRaft;
use crate::service::raw::RawCommands;
use crate::status::{StatusReport, StatusSource};
use crate::{Result, stop};

/// The limits of the raw API that the configuration sets.
pub(super) fn limits(config: &Config) -> Limits {
    Limits {
        max_key_len: config.storage.max_key_size.as_usize(),
        max_value_len: config.raftstore.max_entry_size.as_usize(),
        max_scan_limit: config.storage.max_scan_limit as usize,
    }
}

/// Serves `engine` on `ports`. `at_end` runs after the last request, to write the engine out.
///
/// # Errors
/// None for now; a start that can fail keeps its signature.
pub async fn start<E: Engine>(
    ports: Ports,
    engine: E,
    Settings { config, slow_log, .. }: &Settings,
    log: &Logger,
    at_end: impl FnOnce() -> Result<()> + Send + 'static,
) -> Result<Node> {
    let (addr, status_addr) = (ports.addr(), ports.status_addr());
    let metrics = Arc::new(Metrics::new().with_slow_log(slow_log, log));
    let clock: Arc<dyn WallClock> = Arc::new(SystemClock);
    let (servers_trigger, servers_stop) = stop::pair();
    let (reserve, data_dir) = (config.storage.reserve_space.0, &config.storage.data_dir);
    let space = DiskSpace::watch(data_dir, reserve, metrics.clone(), servers_stop.clone(), log);
    let storage = NodeStorage::standalone(engine, space.disk);
    let raw = RawCommands::new(storage, limits(config), clock, 0, metrics.clone())
        .with_max_response_bytes(config.storage.max_response_size.as_usize());
    let answers = AnswerMemory::new(config.server.answer_memory.as_usize(), &metrics);
    let concurrency = config.server.batch_concurrency;
    let service = TikvService::new(raw, answers, NoRaft, concurrency, metrics.clone(), servers_stop.clone());
    let source = Arc::new(StandaloneStatus { addr: addr.to_string() });
    let readiness = ports.readiness();
    let servers =
        Servers::start(ports, (service, None), source, metrics, config, (servers_trigger, servers_stop), log).await;
    readiness.set_ready();
    info!(log, "serving"; "mode" => "standalone", "addr" => %addr,
        "status_addr" => status_addr.map_or_else(|| "none".to_owned(), |addr| addr.to_string()));
    let (trigger, signal) = stop::pair();
    let task = tokio::spawn(async move {
        let result = servers.run(signal).await;
        result.and(at_end())
    });
    Ok(Node { addr, status_addr, trigger, task })
}

struct StandaloneStatus {
    addr: String,
}

impl StatusSource for StandaloneStatus {
    fn report(&self) -> StatusReport {
        StatusReport {
            version: program::version().to_owned(),
            mode: "standalone".to_owned(),
            addr: self.addr.clone(),
            pid: std::process::id(),
            ..Default::default()
        }
    }

    fn refresh(&self, metrics: &Metrics) {
        metrics.set_member("standalone store");
    }
}
