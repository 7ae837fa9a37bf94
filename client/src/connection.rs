//! The connection to the scheduler's leader: deadlines and retries.
//!
//! Shared by all clones of a client. The leader is looked up through `GetMembers` at the start and again after each transport error, at all
//! schedulers at once: those that were configured, and those that the others have named since. The cluster id never changes, a scheduler of
//! another cluster is refused. Who knows the cluster's id already can begin while the scheduler is away.
//!
//! A client with forwarding that reaches only followers has one of them forward its requests, and returns to the leader when it can.

use std::any::Any;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock, Weak};
use std::time::{Duration, Instant};

use proto::keyspacepb::{self, keyspace_client::KeyspaceClient};
use proto::memberpb::{self, members_client::MembersClient};
use proto::operatorpb::{self, operators_client::OperatorsClient};
use proto::pdpb::{self, pd_client::PdClient};
use slog::{Logger, debug, error, info, warn};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use crate::BoxFuture;
use crate::attempt::{is_led_by, while_leading};
use crate::backoff::Backoff;
use crate::choice::{choose_cluster, foreign};
use crate::discovery::{Endpoints, Found, KEEPALIVE, Leader, cluster_of, discover, members_over};
use crate::error::{Error, Result};
use crate::link::Path;

/// How long an attempt waits for a silent scheduler, on a path without delay.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Calls ride out so long without a scheduler. Another one may lead after one second, and nobody should wait for much longer than that.
pub(crate) const PATIENCE: Duration = Duration::from_secs(5);
/// How long the calls of a long job wait, which is enough for a member's restart and the election after it.
pub(crate) const JOB_PATIENCE: Duration = Duration::from_secs(60);
const FIRST_DELAY: Duration = Duration::from_millis(50);
const LONGEST_DELAY: Duration = Duration::from_millis(250);
/// A new client waits for so long for schedulers that elect a leader.
const ELECTION: Duration = Duration::from_secs(5);
/// A failure that took this long was a timeout, and not a refused connection.
const SILENT_FAILURE: Duration = Duration::from_secs(2);
/// How often a client that sends through a follower tries the leader again.
const FORWARDING_CHECK: Duration = Duration::from_secs(5);
/// How often a client asks for the members. After a failure it may be too late: all that it knows may be gone.
const MEMBER_CHECK: Duration = Duration::from_secs(2);
/// How every release of the scheduler begins its rejection of a request for another cluster.
const MISMATCH: &str = "mismatched cluster id";

/// Responses carry a header with the cluster id and, on failure, an error.
pub(crate) trait Answer: Any + Send {
    fn header(&self) -> Option<&pdpb::ResponseHeader>;
}

/// Sends a request once. It hides the types of the messages, so that the retry loop is compiled once for all calls.
type SendOnce<'a> = Box<dyn Fn(PdClient<Channel>) -> BoxFuture<'a, Result<Box<dyn Answer>, Status>> + Send + Sync + 'a>;

macro_rules! answers {
    ($package:ident: $($response:ident),* $(,)?) => {
        $(impl Answer for $package::$response {
            fn header(&self) -> Option<&pdpb::ResponseHeader> {
                self.header.as_ref()
            }
        })*
    };
}

answers!(
    pdpb:
    AllocIdResponse,
    AskBatchSplitResponse,
    BootstrapResponse,
    GetAllStoresResponse,
    GetClusterConfigResponse,
    PutClusterConfigResponse,
    GetGcSafePointResponse,
    GetGcStateResponse,
    GetMembersResponse,
    GetOperatorResponse,
    GetRegionResponse,
    GetStoreResponse,
    IsBootstrappedResponse,
    PutStoreResponse,
    ReportBatchSplitResponse,
    ScanRegionsResponse,
    StoreHeartbeatResponse,
    TsoResponse,
    UpdateGcSafePointResponse,
    UpdateServiceGcSafePointResponse,
);

answers!(
    operatorpb:
    AddOperatorResponse,
    ChangeStoreResponse,
    ExplainResponse,
    GetMergeSettingsResponse,
    GetScheduleResponse,
    KeepStoreResponse,
    ListOperatorsResponse,
    PutScheduleResponse,
    RemoveStoreResponse,
);
answers!(memberpb: JoinResponse, RemoveResponse);
answers!(keyspacepb: LoadKeyspaceResponse);

/// See the module's documentation.
pub(crate) struct Connection {
    /// As configured; the addresses of all members once a scheduler has named them.
    endpoints: Endpoints,
    members: RwLock<Vec<String>>,
    cluster_id: u64,
    leader: RwLock<Leader>,
    /// Signals that `leader` has another address.
    moves: watch::Sender<()>,
    /// A call was given up, and no scheduler has been found since.
    is_silent: AtomicBool,
    /// Calls are retried for [`JOB_PATIENCE`].
    pub(crate) serves_long_job: AtomicBool,
    /// A task looks for the leader after a cancelled call.
    is_refreshing: AtomicBool,
    logger: Logger,
}

impl Connection {
    /// Asks all endpoints until one leads to the leader. While they elect one it waits.
    pub(crate) fn open(endpoints: Endpoints, logger: Logger) -> BoxFuture<'static, Result<Arc<Self>>> {
        Box::pin(async move {
            let endpoints = endpoints.normalised()?;
            let (after, addresses) = (endpoints.timeout(), endpoints.addresses.join(", "));
            let mut last = Error::Unreachable { causes: format!("{addresses}: no response within {after:?}") };
            let found = timeout(after, first_leader(&endpoints, &mut last)).await.map_err(|_| last)??;
            debug!(logger, "connected to the scheduler"; "leader" => &found.leader.address, "cluster_id" => found.cluster_id);
            Ok(Self::start(endpoints, found, logger))
        })
    }

    /// A connection to the scheduler of a known cluster, which may be away: the first call looks for it.
    pub(crate) fn unopened(endpoints: Endpoints, cluster_id: u64, logger: Logger) -> Result<Arc<Self>> {
        let endpoints = endpoints.normalised()?;
        let address = endpoints.addresses.first().ok_or(Error::NoEndpoint)?.clone();
        let channel = KEEPALIVE.connect_lazy(endpoints.remote(&address)?);
        let leader = Leader { path: Path::to(&address), address, channel, is_forwarded: false };
        let members = endpoints.remembered.clone();
        Ok(Self::start(endpoints, Found { cluster_id, leader, members }, logger))
    }

    /// A second connection to the same schedulers, with forwarding.
    pub(crate) fn with_forwarding(&self) -> Arc<Self> {
        let leader = self.leader.read().unwrap_or_else(PoisonError::into_inner).clone();
        let found = Found { cluster_id: self.cluster_id, leader, members: self.addresses() };
        Self::start(self.endpoints.clone().with_forwarding(), found, self.logger.clone())
    }

    fn start(endpoints: Endpoints, Found { cluster_id, leader, members }: Found, logger: Logger) -> Arc<Self> {
        let (members, leader) = (RwLock::new(members), RwLock::new(leader));
        let (moves, is_silent, serves_long_job, is_refreshing) = Default::default();
        let connection = Arc::new(Self {
            endpoints,
            members,
            cluster_id,
            leader,
            moves,
            is_silent,
            serves_long_job,
            is_refreshing,
            logger,
        });
        tokio::spawn(Self::follow_members(Arc::downgrade(&connection)));
        if connection.endpoints.may_forward {
            tokio::spawn(Self::end_forwarding(Arc::downgrade(&connection)));
        }
        connection
    }

    pub(crate) fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// As the schedulers have named themselves, and as configured.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let mut addresses = self.members.read().unwrap_or_else(PoisonError::into_inner).clone();
        addresses.extend(self.endpoints.addresses.iter().cloned());
        addresses.sort_unstable();
        addresses.dedup();
        addresses
    }

    pub(crate) async fn foreign_endpoints(&self) -> Vec<(String, u64)> {
        foreign(&self.endpoints, self.addresses(), self.cluster_id).await
    }

    pub(crate) fn logger(&self) -> &Logger {
        &self.logger
    }

    /// The header that every request carries.
    pub(crate) fn header(&self) -> Option<pdpb::RequestHeader> {
        Some(pdpb::RequestHeader { cluster_id: self.cluster_id, ..Default::default() })
    }

    pub(crate) fn channel(&self) -> Channel {
        self.leader.read().unwrap_or_else(PoisonError::into_inner).channel.clone()
    }

    pub(crate) fn path(&self) -> Path {
        self.leader.read().unwrap_or_else(PoisonError::into_inner).path.clone()
    }

    /// Waits for a `call` to the current leader, while that confirms that it leads.
    async fn attempt<T, E>(
        &self,
        call: Pin<&mut impl Future<Output = std::result::Result<T, E>>>,
    ) -> Option<std::result::Result<T, E>> {
        let leader = self.leader.read().unwrap_or_else(PoisonError::into_inner).clone();
        while_leading(leader.path.clone(), call, move || leader.confirm()).await
    }

    /// The limit of a call with all its retries.
    pub(crate) fn timeout(&self) -> Duration {
        self.endpoints.timeout().max(self.job_patience())
    }

    fn job_patience(&self) -> Duration {
        if self.serves_long_job.load(Ordering::Relaxed) { JOB_PATIENCE } else { Duration::ZERO }
    }

    /// Whether requests reach the leader through a follower.
    pub(crate) fn is_forwarded(&self) -> bool {
        self.leader.read().unwrap_or_else(PoisonError::into_inner).is_forwarded
    }

    /// A handle on the current leader; clones share the connection.
    pub(crate) fn leader(&self) -> PdClient<Channel> {
        PdClient::new(self.channel())
    }

    /// The same for the service of operators.
    pub(crate) fn operators(&self) -> OperatorsClient<Channel> {
        OperatorsClient::new(self.channel())
    }

    /// The same for the service through which schedulers are one group.
    pub(crate) fn members(&self) -> MembersClient<Channel> {
        MembersClient::new(self.channel())
    }

    /// The same for the service of keyspaces.
    pub(crate) fn keyspaces(&self) -> KeyspaceClient<Channel> {
        KeyspaceClient::new(self.channel())
    }

    /// Signals each later change of the leader. A stream to a former leader that is cut off gets no error, so it has to watch this.
    pub(crate) fn moves(&self) -> watch::Receiver<()> {
        self.moves.subscribe()
    }

    /// Looks for the leader again. A failure leaves the old one in place: its channel reconnects by itself.
    pub(crate) async fn refresh(&self) {
        if let Err(error) = self.rediscover().await {
            error!(self.logger, "the scheduler address now belongs to another cluster"; "error" => %error);
        }
    }

    /// Like [`refresh`](Self::refresh), but fails if every known address belongs to another cluster.
    fn rediscover(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let members = self.members.read().unwrap_or_else(PoisonError::into_inner).clone();
            match discover(&self.endpoints, &members, Some(self.cluster_id)).await {
                Ok(found) => {
                    *self.members.write().unwrap_or_else(PoisonError::into_inner) = found.members;
                    let mut leader = self.leader.write().unwrap_or_else(PoisonError::into_inner);
                    if leader.address != found.leader.address {
                        info!(self.logger, "scheduler leader changed"; "address" => &found.leader.address);
                        self.moves.send_replace(());
                    }
                    *leader = found.leader;
                    self.is_silent.store(false, Ordering::Relaxed);
                }
                Err(error @ Error::ClusterMismatch { .. }) => return Err(error),
                Err(error) => debug!(self.logger, "scheduler discovery failed"; "error" => %error),
            }
            Ok(())
        })
    }

    /// Turns a rejection by another cluster's scheduler into a transport error, so that the caller retries elsewhere.
    /// Fails if every known address belongs to another cluster.
    pub(crate) async fn skip_foreign(&self, error: Error) -> Result<Error> {
        let Error::Status { code: Code::FailedPrecondition, message, .. } = &error else { return Ok(error) };
        self.rediscover().await?;
        Ok(if message.starts_with(MISMATCH) { Error::Unreachable { causes: message.clone() } } else { error })
    }

    /// Keeps the list of members current, also while the client is idle. Runs until the connection is dropped.
    async fn follow_members(connection: Weak<Self>) {
        loop {
            tokio::time::sleep(MEMBER_CHECK).await;
            let Some(connection) = connection.upgrade() else { return };
            let Leader { address, channel, is_forwarded, .. } =
                connection.leader.read().unwrap_or_else(PoisonError::into_inner).clone();
            match members_over(channel, &connection.endpoints, &address).await {
                Ok(group)
                    if cluster_of(&address, &group).is_ok_and(|id| id == connection.cluster_id)
                        && (is_forwarded || is_led_by(&group, &address)) =>
                {
                    let members = connection.endpoints.addresses_of(&group.members);
                    *connection.members.write().unwrap_or_else(PoisonError::into_inner) = members;
                }
                // The next call reports a scheduler of another cluster.
                _ => _ = connection.rediscover().await,
            }
        }
    }

    /// Returns to the leader once it can be reached again. Runs until the connection is dropped.
    async fn end_forwarding(connection: Weak<Self>) {
        loop {
            tokio::time::sleep(FORWARDING_CHECK).await;
            let Some(connection) = connection.upgrade() else { return };
            if connection.is_forwarded() {
                connection.refresh().await;
            }
        }
    }

    /// Nobody waits for the same silence twice: after a call was given up the next ones look for the scheduler once.
    async fn look_again(&self) {
        if self.is_silent.load(Ordering::Relaxed) {
            tokio::time::sleep(LONGEST_DELAY).await;
            self.refresh().await;
        }
    }

    /// Makes one call, again with backoff while the transport fails; checks the response's header.
    pub(crate) async fn call<Req, Resp, F, Fut>(
        self: &Arc<Self>,
        method: &'static str,
        request: Req,
        send: F,
    ) -> Result<Resp>
    where
        Req: Clone + Send + Sync,
        Resp: Answer,
        F: Fn(PdClient<Channel>, Req) -> Fut + Send + Sync,
        Fut: Future<Output = std::result::Result<Response<Resp>, Status>> + Send,
    {
        let send: SendOnce = Box::new(move |leader| {
            let response = send(leader, request.clone());
            Box::pin(async { Ok(Box::new(response.await?.into_inner()) as Box<dyn Answer>) })
        });
        let response: Box<dyn Any> = self.call_erased(method, send).await?;
        Ok(*response.downcast().expect("invariant: the response comes from `send`"))
    }

    fn call_erased<'a>(
        self: &'a Arc<Self>,
        method: &'static str,
        send: SendOnce<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Answer>>> {
        Box::pin(async move {
            let (unfinished, mut last) = (UnfinishedCall(self), Error::Timeout { method, after: self.timeout() });
            let result = timeout(self.timeout(), self.retry(method, send, &mut last)).await.map_err(|_| last)?;
            std::mem::forget(unfinished);
            result
        })
    }

    /// `last` receives each error that is retried.
    async fn retry(&self, method: &'static str, send: SendOnce<'_>, last: &mut Error) -> Result<Box<dyn Answer>> {
        let (mut backoff, began) = (Backoff::new(FIRST_DELAY, LONGEST_DELAY), Instant::now());
        self.look_again().await;
        let mut attempt = 1;
        loop {
            let result = self.attempt(Pin::new(&mut send(self.leader()))).await;
            let error = match result {
                Some(Ok(response)) => match response.header().map_or(0, |header| header.cluster_id) {
                    // A scheduler serves `GetMembers` and the etcd API to clients of any cluster.
                    other if other != 0 && other != self.cluster_id => {
                        let message = format!("{MISMATCH}: a scheduler of cluster {other} responded");
                        Error::Status { method, code: Code::FailedPrecondition, message }
                    }
                    _ => return check_header(method, response.header()).map(|()| response),
                },
                Some(Err(status)) => Error::from_status(method, &status),
                None => Error::Timeout { method, after: CALL_TIMEOUT },
            };
            let error = self.skip_foreign(error).await?;
            if !error.is_transport() {
                return Err(error);
            }
            if self.is_silent.load(Ordering::Relaxed) || began.elapsed() >= PATIENCE.max(self.job_patience()) {
                self.is_silent.store(true, Ordering::Relaxed);
                return Err(error);
            }
            let delay = backoff.step();
            warn!(self.logger, "scheduler call failed, retrying"; "method" => method, "attempt" => attempt,
                "delay_ms" => delay.as_millis() as u64, "error" => %error);
            attempt += 1;
            *last = error;
            tokio::time::sleep(delay).await;
            self.refresh().await;
        }
    }
}

/// Looks for the leader when a call is cancelled. Otherwise callers whose timeout is shorter than an attempt would
/// never leave a frozen leader.
struct UnfinishedCall<'a>(&'a Arc<Connection>);

impl Drop for UnfinishedCall<'_> {
    fn drop(&mut self) {
        if let Ok(runtime) = Handle::try_current()
            && !self.0.is_refreshing.swap(true, Ordering::Relaxed)
        {
            let connection = self.0.clone();
            runtime.spawn(async move {
                connection.refresh().await;
                connection.is_refreshing.store(false, Ordering::Relaxed);
            });
        }
    }
}

/// Finds the leader for a new client. `last` receives each error that is retried.
async fn first_leader(endpoints: &Endpoints, last: &mut Error) -> Result<Found> {
    let (began, mut cluster_id) = (Instant::now(), None);
    loop {
        let attempt = async {
            if cluster_id.is_none() {
                cluster_id = choose_cluster(endpoints).await?;
            }
            discover(endpoints, &endpoints.remembered, cluster_id).await
        };
        *last = match attempt.await {
            Err(error @ Error::NoLeader { .. }) if began.elapsed() < ELECTION => error,
            // If the link is only slow, the late responses lengthen the next attempt's timeouts.
            Err(error @ Error::Unreachable { .. }) if (SILENT_FAILURE..ELECTION).contains(&began.elapsed()) => error,
            result => return result,
        };
        tokio::time::sleep(ELECTION / 50).await;
    }
}

/// Turns an error in the response's header into one of ours.
pub(crate) fn checked<Resp: Answer>(method: &'static str, response: Resp) -> Result<Resp> {
    check_header(method, response.header())?;
    Ok(response)
}

fn check_header(method: &'static str, header: Option<&pdpb::ResponseHeader>) -> Result<()> {
    let header = header.ok_or(Error::MissingField { method, field: "header" })?;
    match &header.error {
        Some(error) if error.r#type() != pdpb::ErrorType::Ok => Err(Error::from_header(method, error)),
        _ => Ok(()),
    }
}

/// tonic's errors say "transport error" and keep the reason in their sources.
pub(crate) fn with_sources(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_closed_port_is_named_in_the_error() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        drop(listener);
        let logger = Logger::root(slog::Discard, slog::o!());
        let error = Connection::open(vec![address.to_string()].into(), logger).await.err().unwrap();
        assert!(error.is_retryable());
        assert!(error.to_string().contains(&address.to_string()), "{error}");
    }
}
