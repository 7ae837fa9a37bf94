//! The server: its port, the services and pages on it, and an orderly stop.

mod gate;
mod requests;

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use client::Endpoints;
use listener::{FileBudget, Http2, Listener, Protocol};
use logging::supervisor;
use proto::etcdserverpb::auth_server::AuthServer;
use proto::etcdserverpb::cluster_server::ClusterServer;
use proto::etcdserverpb::kv_server::KvServer;
use proto::etcdserverpb::lease_server::LeaseServer;
use proto::etcdserverpb::maintenance_server::MaintenanceServer;
use proto::etcdserverpb::watch_server::WatchServer;
use proto::featurepb::features_server::FeaturesServer;
use proto::healthpb::clocks_server::ClocksServer;
use proto::healthpb::health_server::HealthServer as ClusterHealthServer;
use proto::keyspacepb::keyspace_server::KeyspaceServer;
use proto::keyspacepb::keyspaceadmin_server::KeyspaceAdminServer;
use proto::memberpb::members_server::MembersServer;
use proto::meta_storagepb::metastorage_server::MetaStorageServer;
use proto::operatorpb::operators_server::OperatorsServer;
use proto::pdpb::pd_server::PdServer;
use proto::resource_manager::resourcemanager_server::ResourceManagerServer;
use proto::v3electionpb::election_server::ElectionServer;
use proto::v3lockpb::lock_server::LockServer;
use security::Security;
use slog::{Logger, info, o, warn};
use storage::Engine;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::service::Routes;
use tonic_health::pb::health_server::HealthServer;

use self::gate::{Gate, Started};
use self::requests::RequestQuotas;
use super::clock::Clock;
use super::config::{ClockDrift, EtcdQuota, InitialSchedulers};
use super::error::{Error, Result};
use super::ext::clocks::{self, ClockService};
use super::ext::etcd::{self, EtcdService, EtcdState, Links, ToLeader};
use super::ext::features::FeatureService;
use super::ext::health::{self, HealthService};
use super::ext::keyspaces::KeyspaceService;
use super::ext::keyspaces::guard::SchedulerGuard;
use super::ext::resource_groups::ResourceGroups;
use super::ext::tinysql::TinySql;
use super::first_start::{self, Decision, Progress, Role};
use super::forwarding::is_forwarded;
use super::health::SchedulerHealth;
use super::http::pages;
use super::members::{self, MemberService};
use super::node::{Identity, Node};
use super::operators::OperatorService;
use super::pd::PdService;
use super::replica::{CORRUPTION_REMEDY, Replica, Threads};
use super::transport::Transport;
use super::{disk_space, tso_window};
use crate::group::status::DiskFault;
use crate::group::{self, Member};
use crate::state::{self, LocationLabels, Options};

/// Calls in progress get this long to finish when the process stops.
const DRAIN: Duration = Duration::from_secs(2);
/// The most calls in flight on one connection.
pub(super) const MAX_STREAMS: u32 = 256;
/// Dead clients are noticed by unanswered pings.
const HTTP2: Http2 = Http2 {
    stream_window: None,
    connection_window: None,
    // What an untrusted client can open on one connection. Clients that want more wait until others end.
    concurrent_streams: Some(MAX_STREAMS),
    ping_interval: Duration::from_secs(10),
    ping_timeout: Duration::from_secs(20),
    // What changes the cluster waits for its disk, and for those of the other schedulers.
    requests_may_block: true,
    // Browsers and scripts look at the pages.
    takes_http1: true,
};
/// Another scheduler gets this long to take the leadership over.
const HAND_OVER: Duration = Duration::from_secs(1);

/// What a server is started with.
pub struct ServeOptions {
    /// How it presents itself.
    pub identity: Identity,
    /// How the state is loaded.
    pub state: Options,
    /// Where time comes from.
    pub clock: Arc<dyn Clock>,
    /// Its certificates, if it has any.
    pub security: Security,
    /// Schedulers whose group it joins if its disk is empty. With none it founds a cluster.
    pub join: Vec<String>,
}

/// The settings that the released [`ServeOptions`] lack.
#[derive(Default)]
pub(super) struct ExtraOptions {
    pub(super) location_labels: LocationLabels,
    pub(super) max_clock_drift: ClockDrift,
    pub(super) initial_schedulers: InitialSchedulers,
    pub(super) etcd_quota_mib: EtcdQuota,
    /// The engine's directory, if it has one.
    pub(super) database: Option<Arc<program::OpenDirectory>>,
    /// An operator lets an outdated directory continue.
    pub(super) accepts_loss: bool,
    /// Runs etcd's connections and commits; by default, the current runtime does.
    pub(super) etcd_runtime: Option<Handle>,
}

/// The configured addresses of the other schedulers.
fn peers(options: &ServeOptions, extra: &ExtraOptions) -> Vec<String> {
    let is_further =
        |address: &&String| **address != options.identity.advertise_addr && !options.join.contains(address);
    options.join.iter().chain(extra.initial_schedulers.0.iter().filter(is_further)).cloned().collect()
}

/// Opens the port.
///
/// # Errors
/// [`Error::AddressInUse`] names the address and the remedy.
pub async fn bind(address: &str) -> Result<TcpListener> {
    TcpListener::bind(address).await.map_err(|source| match source.kind() {
        ErrorKind::AddrInUse => Error::AddressInUse { address: address.to_owned() },
        _ => Error::Bind { address: address.to_owned(), source },
    })
}

/// Serves on `listener` until `shutdown` completes; `ready` is called with the cluster's id once it is known. When it returns, everything
/// acknowledged is durable.
pub async fn serve<E: Engine>(
    engine: E,
    options: ServeOptions,
    listener: TcpListener,
    logger: Logger,
    ready: impl FnOnce(u64) -> Result<()>,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> Result<()> {
    serve_with(engine, options, ExtraOptions::default(), listener, logger, ready, shutdown).await
}

/// [`serve`] with all settings.
pub(super) async fn serve_with<E: Engine>(
    engine: E,
    options: ServeOptions,
    extra: ExtraOptions,
    listener: TcpListener,
    logger: Logger,
    ready: impl FnOnce(u64) -> Result<()>,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> Result<()> {
    let (stop, stopped) = watch::channel(false);
    tokio::pin!(shutdown);
    let mut signal = stopped.clone();
    let files = FileBudget::of_process();
    let listener = Listener::new(listener, Protocol::GRPC_OR_HTTP, files.connections(), &logger)
        .with_reserve(files.reserved_connections());
    let (opener, gate) = Gate::closed();
    let (calls, guard) = (RequestQuotas::new(gate.clone(), listener.connections()), Arc::new(gate.clone()));
    let serving = options.security.serve_guarded(HTTP2, calls, Some(guard), Some(gate.pages()), listener, async move {
        let _closed = signal.wait_for(|stopped| *stopped).await;
    });
    tokio::pin!(serving);
    let (peers, database) = (peers(&options, &extra), extra.database.clone());
    let etcd_runtime = extra.etcd_runtime.clone().unwrap_or_else(Handle::current);
    let (node, threads) = tokio::select! {
        opened = open(engine.clone(), &options, extra, &gate.progress, stopped.clone(), &logger) => opened?,
        () = &mut serving => return Ok(()),
        // Whoever is to take it in may not answer for long.
        () = &mut shutdown => return Ok(()),
    };
    ready(node.cluster_id)?;
    opener.send_replace(Some(Arc::new(services(&node, &options, etcd_runtime.clone(), stopped))));
    info!(logger, "serving"; "cluster_id" => node.cluster_id, "address" => &options.identity.advertise_addr);
    supervisor::started();

    let mut periodic = JoinSet::new();
    periodic.spawn(health::tick(node.clone()));
    periodic.spawn(clocks::keep_comparing(node.clone(), options.security.clone()));
    periodic.spawn_on(etcd::keep_committing(node.clone()), &etcd_runtime);
    periodic.spawn_on(etcd::end_leases(node.clone()), &etcd_runtime);
    periodic.spawn(tso_window::keep_renewing(node.clone()));
    if let Some(database) = database {
        periodic.spawn(disk_space::keep_measuring(node.replica.clone(), database));
    }
    let shutdown = async {
        shutdown.await;
        gate.set_stopping();
        node.replica.with_member(|member| member.process.is_stopping = true);
    };
    let early_end = tokio::select! {
        () = &mut serving => Some(Ok(())),
        result = members::stay_known(node.clone(), peers, options.security.clone()) => Some(result),
        error = node.replica.failed() => {
            stop.send_replace(true);
            Some(Err(Error::State(error.into())))
        }
        Some(panic) = first_panic(&mut periodic) => {
            stop.send_replace(true);
            supervisor::stopping();
            std::panic::resume_unwind(panic.into_panic())
        }
        () = hand_over_at(shutdown, &node, &logger) => None,
    };
    supervisor::stopping();
    if early_end.is_none() {
        stop.send_replace(true);
        if tokio::time::timeout(DRAIN, serving).await.is_err() {
            warn!(logger, "some clients did not close their connections in time");
        }
    }
    // A task that is blocked in a call would panic at its next timer if the runtime had shut down by then. A wait for a
    // lost quorum ends only while the threads run.
    periodic.shutdown().await;
    drop(threads);
    if let Some(result) = early_end {
        return result;
    }
    // What was written without waiting is still to be applied.
    node.replica.flush();
    engine.sync().map_err(state::Error::from)?;
    Ok(())
}

/// Without one of these tasks, a scheduler would keep serving while its leases or its health checks had stopped.
async fn first_panic(tasks: &mut JoinSet<()>) -> Option<JoinError> {
    loop {
        if let Some(panic) = tasks.join_next().await?.err().filter(JoinError::is_panic) {
            return Some(panic);
        }
    }
}

fn services<E: Engine>(
    node: &Arc<Node<E>>,
    options: &ServeOptions,
    etcd_runtime: Handle,
    stopped: watch::Receiver<bool>,
) -> Started {
    let pd = PdServer::new(PdService(node.clone()));
    let features = FeaturesServer::new(FeatureService(node.clone()));
    let health = ClusterHealthServer::new(HealthService(node.clone()));
    let keyspaces = KeyspaceServer::new(KeyspaceService(node.clone()));
    // Links use the file descriptors that are budgeted for SST files, of which a scheduler has few.
    let links = Links::new(options.security.clone(), FileBudget::of_process().connections() / 4);
    let services = Routes::new(ToLeader::new(node.clone(), links.clone(), pd.clone()).only_if(is_forwarded))
        .add_service(TinySql(pd))
        .add_service(OperatorsServer::new(OperatorService(node.clone())))
        .add_service(ToLeader::new(node.clone(), links.clone(), features).only_if(is_forwarded))
        .add_service(ToLeader::new(node.clone(), links.clone(), keyspaces).only_if(is_forwarded))
        .add_service(ToLeader::new(node.clone(), links.clone(), health).only_if(is_forwarded))
        .add_service(KeyspaceAdminServer::new(KeyspaceService(node.clone())))
        .add_service(ClocksServer::new(ClockService(node.clone())))
        .add_service(MembersServer::new(MemberService(node.clone())))
        .add_service(ResourceManagerServer::new(ResourceGroups(node.clone())))
        .add_service(HealthServer::new(SchedulerHealth { stop: stopped }));
    let services = add_etcd(services, node, &links);
    let probed = node.clone();
    Started {
        calls: Routes::from(services.into_axum_router().fallback(unknown_service)).prepare(),
        pages: pages(node.clone(), options.security.clone(), links),
        guard: Arc::new(SchedulerGuard(node.clone())),
        lanes: node.lanes.clone(),
        etcd_runtime,
        obstacle: Box::new(move || obstacle(&probed)),
    }
}

/// Why `/ready` fails. A member without a vote counts as ready, because it may have to wait for others to get one.
fn obstacle<E: Engine>(node: &Node<E>) -> Option<String> {
    let view = node.replica.view().borrow().clone();
    let (status, has_caught_up) =
        node.replica.with_member(|member| (member.status_of(node.own.member_id), member.has_caught_up()));
    if let Some(error) = node.replica.corruption() {
        Some(format!("cannot read its state: {error}. {CORRUPTION_REMEDY}"))
    } else if status.disk_fault() == Some(DiskFault::Hung) {
        Some("disk is hung: a write to the data directory does not finish; check the device".to_owned())
    } else if let Some(storage::Error::Region(timeout)) = &view.failure {
        Some(timeout.message.clone())
    } else if let Some(failure) = view.failure {
        Some(format!("cannot write to the data directory: {failure}"))
    } else if !view.members.contains_key(&node.own.member_id) {
        Some("joining: waiting for the state of the scheduler group".to_owned())
    } else if node.members().1.is_none() {
        Some("no leader: a majority of the schedulers must be running and reachable".to_owned())
    } else if status.has_diverged {
        Some("diverged: it has committed entries that the leader lacks; run `tinykv-ctl health`".to_owned())
    } else if !has_caught_up {
        Some("catching up with the leader".to_owned())
    } else {
        None
    }
}

fn add_etcd<E: Engine>(services: Routes, node: &Arc<Node<E>>, links: &Arc<Links>) -> Routes {
    let service = || EtcdService(node.clone());
    let kv = KvServer::new(service()).max_decoding_message_size(etcd::MAX_MESSAGE_BYTES);
    let meta_storage = MetaStorageServer::new(service()).max_decoding_message_size(etcd::MAX_MESSAGE_BYTES);
    services
        .add_service(ToLeader::new(node.clone(), links.clone(), kv))
        .add_service(ToLeader::new(node.clone(), links.clone(), meta_storage))
        .add_service(ToLeader::new(node.clone(), links.clone(), WatchServer::new(service())))
        .add_service(ToLeader::new(node.clone(), links.clone(), LeaseServer::new(service())))
        .add_service(ToLeader::new(node.clone(), links.clone(), LockServer::new(service())))
        .add_service(ToLeader::new(node.clone(), links.clone(), ElectionServer::new(service())))
        .add_service(ToLeader::new(node.clone(), links.clone(), ClusterServer::new(service())))
        .add_service(MaintenanceServer::new(service()))
        .add_service(AuthServer::new(service()))
}

/// The member on this disk, or a new one, and its threads.
pub(super) async fn open<E: Engine>(
    engine: E,
    options: &ServeOptions,
    extra: ExtraOptions,
    progress: &Progress,
    stopped: watch::Receiver<bool>,
    logger: &Logger,
) -> Result<(Arc<Node<E>>, Threads<E>)> {
    let failed = |error: storage::Error| Error::State(error.into());
    let scheme = options.security.scheme();
    let own = |member_id| options.identity.to_wire(scheme, member_id);
    let found = || group::found(&engine, options.state, own(members::new_id()));
    let mut others = Vec::new();
    let has_state = group::has_state(&engine).map_err(failed)?;
    let identity = match group::identity(&engine).map_err(failed)? {
        Some(identity) => identity,
        None if has_state => found()?,
        None => match create_or_join(options, &extra, progress, logger).await {
            Decision::Create => found()?,
            Decision::Join(addresses) => {
                let endpoints = Endpoints::new(addresses, options.security.clone());
                let (identity, members) = members::join_group(endpoints, own, progress, logger).await?;
                group::join(&engine, identity).map_err(failed)?;
                others = members;
                identity
            }
        },
    };
    let log = logger.new(o!("group" => "schedulers"));
    let mut member = Member::open(engine.clone(), identity, rand::random(), log.clone()).map_err(failed)?;
    member.set_max_clock_drift(extra.max_clock_drift.0);
    if extra.accepts_loss {
        warn!(
            log,
            "accepting the loss of any writes that the data directory lacks, because it has the file ACCEPT_LOSS"
        );
        member.accept_loss();
    } else if let Some(outdated) = member.outdated_error() {
        slog::error!(log, "this scheduler does not vote"; "error" => %outdated);
    }
    let address = options.identity.advertise_addr.clone();
    if has_state && member.is_alone() {
        let mut peers = peers(options, &extra);
        let view = member.view();
        let learners = view.members.values().filter_map(|it| it.address()).filter(|other| *other != address);
        peers.extend(learners.map(str::to_owned));
        if let Some(leader) = first_start::rival_leader(identity.cluster_id, &address, &peers, &options.security).await
        {
            let reason = format!(
                "this data directory knows no other voter, but the scheduler at {leader} leads the same cluster. Move \
                 the directory aside, and start again with --join"
            );
            return Err(Error::Join { reason });
        }
    }
    let transport = Transport::new(identity, address, options.security.clone(), Handle::current(), log.clone());
    let replica = Replica::new(engine, member, transport, options.clock.clone(), log);
    replica.know(&others);
    let threads = replica.start()?;
    let mut node = Node::new(
        own(identity.member_id),
        identity.cluster_id,
        options.state,
        replica,
        options.clock.clone(),
        stopped,
        logger.clone(),
    );
    node.location_labels = extra.location_labels;
    node.etcd = EtcdState::new(extra.etcd_quota_mib);
    Ok((Arc::new(node), threads))
}

/// What a scheduler with an empty database does.
async fn create_or_join(
    options: &ServeOptions,
    extra: &ExtraOptions,
    progress: &Progress,
    logger: &Logger,
) -> Decision {
    let peers = peers(options, extra);
    if peers.is_empty() {
        return Decision::Create;
    }
    supervisor::started();
    let is_first = extra.initial_schedulers.0.first() == Some(&options.identity.advertise_addr);
    let role = if is_first && options.join.is_empty() { Role::Creator } else { Role::Joiner };
    // A directory that has lost only its database is evidence of a cluster.
    progress.set_role(options.state.new_cluster_id.map(|_| role));
    if !options.join.is_empty() {
        return Decision::Join(peers);
    }
    first_start::wait_for_decision(role, &peers, &options.security, progress, logger).await
}

/// Waits for the end, and gives the leadership away before it, so that clients need not wait for an election.
async fn hand_over_at<E: Engine>(shutdown: impl Future<Output = ()>, node: &Node<E>, logger: &Logger) {
    shutdown.await;
    info!(logger, "stopping");
    let mut view = node.replica.view();
    if node.replica.drive(|member, _| member.hand_over()) {
        let successor = view.wait_for(|view| !view.leads && view.leader_id != 0);
        // Without one the others elect somebody by themselves.
        let _late = tokio::time::timeout(HAND_OVER, successor).await;
    }
}

/// A client that asks for a service of a newer scheduler shows this text to its user.
async fn unknown_service(uri: http::Uri) -> http::Response<Body> {
    let what = match uri.path() {
        path if path.starts_with("/keyspacepb.") => "API V3 and its namespaces are not supported; use API V2",
        _ => "this scheduler does not implement the service",
    };
    Status::unimplemented(format!("{}: {what}", uri.path())).into_http()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_is_found_after_a_task_that_has_returned() {
        let mut tasks = JoinSet::new();
        tasks.spawn(async {});
        tasks.spawn(async { panic!("on purpose") });
        assert!(first_panic(&mut tasks).await.is_some_and(|error| error.is_panic()));
        assert!(first_panic(&mut tasks).await.is_none());
    }
}
