//! The network side of a store: its two ports, the gRPC server and the status server.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use listener::{FileBudget, Http2, Listener, Protocol};
use proto::cdcpb::changedata_server::ChangeDataServer;
use proto::deadlock::deadlock_server::DeadlockServer;
use proto::tinykvpb::tinykv_server::TinyKvServer;
use security::Security;
use security::limited::Guard;
use slog::{Logger, info, warn};
use storage::kv::AnyStorage;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::HealthReporter;

use super::dispatch::{AnyService, Dispatch};
use super::forwarding::Forwarder;
use crate::change_feed::ChangeDataService;
use crate::config::{Config, ServerConfig};
use crate::metrics::Metrics;
use crate::service::TikvService;
use crate::service::deadlock::DeadlockService;
use crate::service::health::StoreHealth;
use crate::service::requests::RequestMemory;
use crate::service::router::TikvRouter;
use crate::service::stalls::Stalls;
use crate::status::{self, Readiness, StatusSource};
use crate::stop::{StopSignal, StopTrigger};
use crate::{Error, Result};

/// A connection that answers no ping for this long is closed.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(10);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// The ports of a store, taken but not served yet.
pub struct Ports {
    grpc: TcpListener,
    status: StatusPort,
    security: Security,
}

/// The status port, if there is one. Dropping it closes the port.
struct StatusPort {
    addr: Option<SocketAddr>,
    /// Until the port is served.
    socket: Option<TcpListener>,
    task: Option<JoinHandle<()>>,
    readiness: Readiness,
}

impl Drop for StatusPort {
    fn drop(&mut self) {
        self.readiness.close();
        // A reader of /metrics that keeps its connection open must not hold the stop up.
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

impl Ports {
    /// Takes the ports of the configuration.
    ///
    /// # Errors
    /// [`Error::Bind`] naming the address that cannot be had.
    pub async fn bind(config: &ServerConfig) -> Result<Self> {
        let grpc = listen("server.addr", &config.addr).await?;
        let socket = match config.status_addr.as_str() {
            "" => None,
            addr => Some(listen("server.status-addr", addr).await?),
        };
        let addr = socket.as_ref().map(|it| it.local_addr().expect("invariant: a listening socket has an address"));
        let status = StatusPort { addr, socket, task: None, readiness: Readiness::starting() };
        Ok(Self { grpc, status, security: Security::default() })
    }

    /// The same ports for callers with certificates alone, if `security` has any.
    pub fn secured(self, security: Security) -> Self {
        Self { security, ..self }
    }

    /// The certificates of this store.
    pub fn security(&self) -> &Security {
        &self.security
    }

    /// The gRPC address.
    pub fn addr(&self) -> SocketAddr {
        self.grpc.local_addr().expect("invariant: a listening socket has an address")
    }

    /// The status address, if there is one.
    pub fn status_addr(&self) -> Option<SocketAddr> {
        self.status.addr
    }

    /// What `/ready` reports.
    pub(super) fn readiness(&self) -> Readiness {
        self.status.readiness.clone()
    }

    /// Begins to serve the status port, unless it is served already or switched off.
    pub(super) fn serve_status(&mut self, config: &ServerConfig, log: &Logger) {
        let Some(socket) = self.status.socket.take() else { return };
        let listener = Listener::new(socket, Protocol::HTTP, FileBudget::of_process().onlookers(), log);
        let (security, stop) = (self.security.clone(), std::future::pending());
        let serving = status::serve_from_start(listener, security, http2(config), self.readiness(), stop);
        self.status.task = Some(tokio::spawn(serving));
    }
}

async fn listen(key: &'static str, addr: &str) -> Result<TcpListener> {
    TcpListener::bind(addr).await.map_err(|source| Error::Bind { key, addr: addr.to_owned(), source })
}

/// What a member of a cluster serves in addition to the commands.
pub(super) struct MemberServices {
    pub deadlock: DeadlockService,
    pub changes: ChangeDataService,
    pub checks: AnyService,
    pub forwarder: Arc<Forwarder>,
    pub guard: Arc<dyn Guard>,
}

/// The servers of a store while they run.
pub(super) struct Servers {
    grpc: JoinHandle<()>,
    status: StatusPort,
    health: HealthReporter,
    /// Stops the gRPC server and the streams of the service.
    trigger: StopTrigger,
    stop_timeout: Duration,
    log: Logger,
}

impl Servers {
    /// Serves `service`, what else members of a cluster have, and `source`. `trigger` must be the one whose signal the service listens to.
    pub(super) async fn start<S: AnyStorage>(
        mut ports: Ports,
        (service, of_members): (TikvService<S>, Option<MemberServices>),
        source: Arc<dyn StatusSource>,
        metrics: Arc<Metrics>,
        config: &Config,
        (trigger, signal): (StopTrigger, StopSignal),
        log: &Logger,
    ) -> Self {
        let health = HealthReporter::new();
        let health_service = HealthServer::new(StoreHealth::new(health.clone(), signal.clone()));
        health.set_service_status("", ServingStatus::Serving).await;
        health.set_service_status("tikvpb.Tikv", ServingStatus::Serving).await;
        let limit = config.server.grpc_max_message_size.as_usize();
        let tinysql = TinyKvServer::new(service.for_tinysql()).max_decoding_message_size(limit);
        let responses = service.response_memory.clone();
        let tikv = TikvRouter::new(service, limit);
        let memory = config.server.request_memory.as_usize();
        let (requests, stores) =
            (RequestMemory::new(memory, &metrics), RequestMemory::between_stores(memory, &metrics));
        let (tikv, health_service) = (AnyService::new(tikv), AnyService::new(health_service));
        let guard = of_members.as_ref().map(|services| services.guard.clone());
        let (deadlock, changes, checks, forwarder) = match of_members {
            Some(MemberServices { deadlock, changes, checks, forwarder, .. }) => (
                Some(AnyService::new(DeadlockServer::new(deadlock))),
                Some(AnyService::new(ChangeDataServer::new(changes))),
                Some(checks),
                Some(forwarder),
            ),
            None => (None, None, None, None),
        };
        let tinysql = AnyService::new(tinysql);
        ports.serve_status(&config.server, log);
        let http2 = http2(&config.server);
        let files = FileBudget::of_process();
        let listener = Listener::new(ports.grpc, Protocol::GRPC, files.connections(), log)
            .with_reserve(files.reserved_connections());
        let (connections, reserve) = (listener.connections(), RequestMemory::reserve(memory / 4, &metrics));
        let stalls =
            Stalls::new(requests.clone(), responses).run(connections.clone(), metrics.connections_closed.clone());
        let services = Dispatch {
            tikv,
            health: health_service,
            tinysql,
            deadlock,
            changes,
            checks,
            forwarder,
            requests,
            stores,
            reserve,
            connections,
        };
        let (security, grpc_stop) = (ports.security, signal);
        let grpc = tokio::spawn(async move {
            tokio::select! {
                () = security.serve_guarded(http2, services, guard, None, listener, grpc_stop.stopped()) => {}
                never = stalls => match never {},
            }
        });
        let status = ports.status;
        status.readiness.set_sources(source, metrics);
        let stop_timeout = config.server.stop_timeout.duration();
        Self { grpc, status, health, trigger, stop_timeout, log: log.clone() }
    }

    /// Runs until `stop` or until one of the servers fails, then ends both; requests that run get `stop-timeout` to finish.
    pub(super) async fn run(mut self, stop: StopSignal) -> Result<()> {
        let result = tokio::select! {
            () = stop.stopped() => Ok(()),
            ended = &mut self.grpc => ended.map_err(|e| super::panicked(&e)),
        };
        logging::supervisor::stopping();
        self.status.readiness.set_stopping();
        info!(self.log, "shutting down, rejecting new requests");
        self.health.set_service_status("", ServingStatus::NotServing).await;
        self.health.set_service_status("tikvpb.Tikv", ServingStatus::NotServing).await;
        self.trigger.stop();
        if !self.grpc.is_finished() && tokio::time::timeout(self.stop_timeout, &mut self.grpc).await.is_err() {
            warn!(self.log, "shutdown timed out, aborting running requests"; "waited" => %humantime::format_duration(self.stop_timeout));
            self.grpc.abort();
        }
        result
    }
}

fn http2(config: &ServerConfig) -> Http2 {
    let window = |size: crate::config::ByteSize| Some(u32::try_from(size.0).unwrap_or(u32::MAX >> 1));
    Http2 {
        stream_window: window(config.grpc_stream_window),
        connection_window: window(config.grpc_connection_window),
        concurrent_streams: Some(config.grpc_concurrent_streams),
        ping_interval: KEEP_ALIVE_INTERVAL,
        ping_timeout: KEEP_ALIVE_TIMEOUT,
        requests_may_block: false,
        takes_http1: false,
    }
}
